//! Connects to `HOST:PORT` while name servers are slow or gone, and while some of the name's machines are.
//!
//! The system waits five seconds for a dead name server and minutes for a dead address, and begins with the same ones
//! each time: under a limit of time it would never get through. So a lookup outlives who asked for it, its answer
//! stands in for later ones (RFC 8767), and addresses are tried side by side (RFC 8305, 5).
//! Not here: limits of time, and trying again.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a lookup has before the last answer is tried too.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);
/// How long an address has before the next is tried too.
const ADDRESS_WAIT: Duration = Duration::from_millis(200);

/// Whom to connect to, and what is known of where that is. Clones share it.
#[derive(Debug, Clone)]
pub struct Host {
    name: Arc<str>,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// What the last lookup has found that found anything.
    addresses: Vec<SocketAddr>,
    /// What the last one has said that did not.
    failure: String,
    /// Closed at the end of the last lookup. One at a time: each takes a thread, and cannot be called off.
    lookup: Option<watch::Receiver<()>>,
    /// Where the last connection went. The next begins behind it: a process that hangs still takes connections.
    reached: Option<SocketAddr>,
}

impl Host {
    /// For `HOST:PORT`, with a name or an address. Nothing is looked up yet.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            resolve: |name| Ok(name.to_socket_addrs()?.collect()),
            known: Arc::default(),
        }
    }

    /// Looks it up unless that has succeeded before, for as long as the system takes. After this a limit on
    /// [`Self::connect`] need not allow for name servers. The error is the system's, with the name.
    pub async fn find(&self) -> io::Result<()> {
        let is_known = !self.known().addresses.is_empty();
        if is_known { Ok(()) } else { self.look_up().await.map(drop) }
    }

    /// A connection to the first of its addresses that takes one. Fails when all have, or where it has never had any.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        let mut lookup = pin!(self.look_up());
        let addresses = match timeout(LOOKUP_WAIT, &mut lookup).await {
            Ok(found) => found?,
            Err(_) => {
                let earlier = self.known().addresses.clone();
                tokio::select! {
                    biased;
                    Ok(stream) = self.first_of(earlier) => return Ok(stream),
                    found = lookup => found?,
                }
            }
        };
        self.first_of(addresses).await
    }

    /// Its addresses as they are now, or else as they were.
    async fn look_up(&self) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = self.name.parse() {
            return Ok(vec![address]);
        }
        let _closed = self.lookup().changed().await;
        let known = self.known();
        if known.addresses.is_empty() {
            return Err(io::Error::other(format!("{} has no address: {}", self.name, known.failure)));
        }
        Ok(known.addresses.clone())
    }

    /// The one that is under way, or a new one.
    fn lookup(&self) -> watch::Receiver<()> {
        let mut known = self.known();
        if let Some(lookup) = known.lookup.as_ref().filter(|lookup| lookup.has_changed().is_ok()) {
            return lookup.clone();
        }
        let (host, (under_way, lookup)) = (self.clone(), watch::channel(()));
        tokio::task::spawn_blocking(move || {
            match (host.resolve)(&host.name) {
                Ok(addresses) => host.known().addresses = addresses,
                Err(error) => host.known().failure = error.to_string(),
            }
            drop(under_way);
        });
        known.lookup.insert(lookup).clone()
    }

    async fn first_of(&self, mut addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
        let reached = self.known().reached;
        let behind = addresses.iter().position(|address| Some(*address) == reached).map_or(0, |at| at + 1);
        addresses.rotate_left(behind);
        let (mut untried, mut attempts) = (addresses.into_iter(), JoinSet::new());
        let mut failure = io::ErrorKind::AddrNotAvailable.into();
        loop {
            if let Some(address) = untried.next() {
                attempts.spawn(TcpStream::connect(address));
            }
            let Ok(ended) = timeout(ADDRESS_WAIT, attempts.join_next()).await else { continue };
            let Some(ended) = ended else { return Err(failure) };
            match ended? {
                Ok(stream) => {
                    self.known().reached = stream.peer_addr().ok();
                    return Ok(stream);
                }
                Err(error) => failure = error,
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::net::TcpListener;

    use super::*;

    /// A name of these tests is its addresses, each with a comma behind it.
    fn spelled(name: &str) -> io::Result<Vec<SocketAddr>> {
        name.split_terminator(',').map(|address| address.parse().map_err(io::Error::other)).collect()
    }

    async fn listening() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    async fn reached(host: &Host) -> SocketAddr {
        host.connect().await.unwrap().peer_addr().unwrap()
    }

    #[tokio::test]
    async fn a_slow_lookup_is_made_once_and_its_answer_stands_in_for_the_next() {
        static ANSWERS: Barrier = Barrier::new(2);
        static ASKED: AtomicUsize = AtomicUsize::new(0);
        let resolve = |name: &str| {
            ASKED.fetch_add(1, Ordering::Relaxed);
            ANSWERS.wait();
            spelled(name)
        };
        let (_listener, address) = listening().await;
        let host = Host { resolve, ..Host::new(&format!("{address},")) };
        for _ in 0..3 {
            assert!(timeout(Duration::ZERO, host.connect()).await.is_err());
        }
        let mut first = host.lookup();
        ANSWERS.wait();
        let _closed = first.changed().await;
        assert_eq!([reached(&host).await, reached(&host).await], [address; 2]);
        ANSWERS.wait();
        assert_eq!(ASKED.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn a_name_that_has_moved_is_followed_and_one_that_is_not_found_is_where_it_was() {
        let (_listener, address) = listening().await;
        let lost = Host { resolve: spelled, ..Host::new("lost") };
        assert!(lost.find().await.unwrap_err().to_string().starts_with("lost has no address: "));
        let named = |name: &str| Host { name: name.into(), ..lost.clone() };
        let refused = named("127.0.0.1:1,").connect().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(reached(&named(&format!("{address},"))).await, address);
        assert_eq!(reached(&lost).await, address);
    }

    /// Linux says nothing to those for whom a listener's queue has no room.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn an_address_that_says_nothing_does_not_hide_the_next() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (silent, _full) = (socket.local_addr().unwrap(), socket.listen(1).unwrap());
        let _queued = [TcpStream::connect(silent).await.unwrap(), TcpStream::connect(silent).await.unwrap()];
        let (_listener, address) = listening().await;
        let host = Host { resolve: spelled, ..Host::new(&format!("{silent},{address},")) };
        assert_eq!(timeout(Duration::from_secs(60), reached(&host)).await, Ok(address));
    }

    #[tokio::test]
    async fn addresses_that_take_connections_take_turns() {
        let ((_first, first), (_second, second)) = (listening().await, listening().await);
        let host = Host { resolve: spelled, ..Host::new(&format!("127.0.0.1:1,{first},{second},")) };
        assert_eq!(
            [reached(&host).await, reached(&host).await, reached(&host).await],
            [first, second, first]
        );
    }
}
