//! Connects to `HOST:PORT` even if DNS servers, or some of the host's addresses, are slow or down.
//!
//! The OS waits five seconds for a dead DNS server and minutes for a dead address, and always tries the same ones
//! first, so a connect with a timeout would never succeed. A lookup therefore outlives its caller, its result is cached
//! as a fallback (RFC 8767), and addresses are tried concurrently (RFC 8305, 5). The caller handles timeouts and
//! retries.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long to wait for a lookup before also trying the cached addresses.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);
/// How long to wait for an address before also trying the next.
const ADDRESS_WAIT: Duration = Duration::from_millis(200);

/// A host name and its cached addresses. Clones share the cache.
#[derive(Debug, Clone)]
pub struct Host {
    name: Arc<str>,
    resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    /// The result of the last successful lookup.
    addresses: Vec<SocketAddr>,
    /// The error of the last failed lookup.
    failure: String,
    /// Closed when the latest lookup ends. Only one runs at a time, because each occupies a thread and cannot be
    /// cancelled.
    lookup: Option<watch::Receiver<()>>,
    /// The last address connected to. The next attempt starts after it, because a hung process still accepts
    /// connections.
    reached: Option<SocketAddr>,
}

impl Host {
    /// Takes `HOST:PORT`, with a name or an IP address. Does not resolve it yet.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            resolve: |name| Ok(name.to_socket_addrs()?.collect()),
            known: Arc::default(),
        }
    }

    /// Resolves the name, without a timeout, unless a lookup has already succeeded. A timeout on [`Self::connect`] then
    /// need not allow for DNS. The error is the OS error with the name added.
    pub async fn find(&self) -> io::Result<()> {
        let is_known = !self.known().addresses.is_empty();
        if is_known { Ok(()) } else { self.look_up().await.map(drop) }
    }

    /// Connects to the first address that accepts. Fails if all fail, or if the name has never resolved.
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

    /// The current addresses, or else the cached ones.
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

    /// Joins the lookup in progress, or starts one.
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

    /// A fake resolver: a name lists its addresses, each followed by a comma.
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
    async fn slow_lookup_runs_once_and_its_result_is_cached() {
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
    async fn changed_address_is_followed_and_a_failed_lookup_uses_the_cache() {
        let (_listener, address) = listening().await;
        let lost = Host { resolve: spelled, ..Host::new("lost") };
        assert!(lost.find().await.unwrap_err().to_string().starts_with("lost has no address: "));
        let named = |name: &str| Host { name: name.into(), ..lost.clone() };
        let refused = named("127.0.0.1:1,").connect().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(reached(&named(&format!("{address},"))).await, address);
        assert_eq!(reached(&lost).await, address);
    }

    /// Linux ignores connection attempts while a listener's accept queue is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn unresponsive_address_does_not_block_the_next() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (silent, _full) = (socket.local_addr().unwrap(), socket.listen(1).unwrap());
        let _queued = [TcpStream::connect(silent).await.unwrap(), TcpStream::connect(silent).await.unwrap()];
        let (_listener, address) = listening().await;
        let host = Host { resolve: spelled, ..Host::new(&format!("{silent},{address},")) };
        assert_eq!(timeout(Duration::from_secs(60), reached(&host)).await, Ok(address));
    }

    #[tokio::test]
    async fn connections_rotate_through_reachable_addresses() {
        let ((_first, first), (_second, second)) = (listening().await, listening().await);
        let host = Host { resolve: spelled, ..Host::new(&format!("127.0.0.1:1,{first},{second},")) };
        assert_eq!(
            [reached(&host).await, reached(&host).await, reached(&host).await],
            [first, second, first]
        );
    }
}
