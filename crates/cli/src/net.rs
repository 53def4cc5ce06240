//! An emulated network for the demo and the black-box tests, with latency and one-way partitions.
//!
//! Each host reaches the others through its own proxy (`peers.proxy`), which identifies both ends of a
//! connection without decrypting it. A *door* is a load balancer that forwards clients to a live host. A cut
//! link neither loses data nor closes connections: bytes wait until it is healed.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

/// How long a client stays connected to an unreachable host, as with a load balancer's health check.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Connect timeout on a cut link.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Bytes per read from a connection.
const CHUNK_BYTES: usize = 32 << 10;
/// Chunks in flight in one direction of a connection.
const IN_FLIGHT_MAX: usize = 128;
/// The head of a request to a proxy is two lines.
const HEAD_BYTES_MAX: usize = 1 << 10;

/// The emulated network. Hosts are identified by their index in the list of names.
#[derive(Debug)]
pub struct Net {
    hosts: Vec<Host>,
    /// Links by source and destination host. A host's link to itself carries its clients' traffic.
    links: BTreeMap<(usize, usize), Link>,
}

#[derive(Debug)]
struct Host {
    name: String,
    /// The real listener addresses, by emulated port.
    listens: Mutex<BTreeMap<u16, SocketAddr>>,
}

#[derive(Debug)]
struct Link {
    delay: Duration,
    is_cut: watch::Sender<bool>,
}

impl Link {
    /// Returns once the link has been cut for [`UNREACHABLE_TIMEOUT`].
    async fn lost(&self) {
        let mut is_cut = self.is_cut.subscribe();
        loop {
            // Cannot fail, because `self` owns the sender.
            drop(is_cut.wait_for(|is_cut| *is_cut).await);
            if timeout(UNREACHABLE_TIMEOUT, is_cut.wait_for(|is_cut| !is_cut)).await.is_err() {
                return;
            }
        }
    }

    async fn whole(&self) {
        if *self.is_cut.borrow() {
            // Cannot fail, because `self` owns the sender.
            drop(self.is_cut.subscribe().wait_for(|is_cut| !is_cut).await);
        }
    }
}

impl Net {
    /// Creates a network from host names and the one-way latency between hosts.
    pub fn new(names: Vec<String>, delay: impl Fn(usize, usize) -> Duration) -> Arc<Self> {
        let places = 0..names.len();
        let pairs = places.clone().flat_map(|from| places.clone().map(move |to| (from, to)));
        let link = |(from, to)| Link { delay: delay(from, to), is_cut: watch::Sender::new(false) };
        let links = pairs.map(|pair| (pair, link(pair))).collect();
        let hosts = names.into_iter().map(|name| Host { name, listens: Mutex::default() }).collect();
        Arc::new(Self { hosts, links })
    }

    /// Replaces a host's listeners. An empty map means that the host is down.
    pub fn offer(&self, host: usize, listens: BTreeMap<u16, SocketAddr>) {
        *self.hosts[host].listens.lock().unwrap_or_else(PoisonError::into_inner) = listens;
    }

    /// Cuts or heals the link from one host to another, in that direction only.
    pub fn cut(&self, from: usize, to: usize, is_cut: bool) {
        self.links[&(from, to)].is_cut.send_replace(is_cut);
    }

    /// Cuts or heals all links between these hosts and the rest. Links among them are unchanged.
    pub fn isolate(&self, hosts: &[usize], is_cut: bool) {
        for (from, to) in self.links.keys() {
            let is_within = hosts.contains(from) && hosts.contains(to) && from != to;
            if !is_within && (hosts.contains(from) || hosts.contains(to)) {
                self.cut(*from, *to, is_cut);
            }
        }
    }

    /// Starts the proxy through which a host reaches the others.
    pub async fn proxy(self: &Arc<Self>, from: usize) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let net = Arc::clone(self);
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&net).lead(from, near));
            }
        });
        Ok(address)
    }

    /// Forwards clients from `listener` to `port` on the first live host in `hosts`.
    pub fn load_balance(self: &Arc<Self>, listener: TcpListener, port: u16, hosts: Vec<usize>) {
        let net = Arc::clone(self);
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let (net, hosts) = (Arc::clone(&net), hosts.clone());
                tokio::spawn(async move {
                    for host in hosts {
                        let link = &net.links[&(host, host)];
                        let Some(address) = net.listens(host, port).filter(|_| !*link.is_cut.borrow()) else {
                            continue;
                        };
                        if let Ok(far) = TcpStream::connect(address).await {
                            tokio::select! {
                                biased;
                                () = link.lost() => {}
                                () = forward_connection(near, far, (link, link)) => {}
                            }
                            return;
                        }
                    }
                });
            }
        });
    }

    fn listens(&self, host: usize, port: u16) -> Option<SocketAddr> {
        self.hosts[host].listens.lock().unwrap_or_else(PoisonError::into_inner).get(&port).copied()
    }

    /// Resolves the target of a proxy request.
    fn find(&self, head: &str) -> Option<(usize, SocketAddr)> {
        let (name, port) = head.strip_prefix("CONNECT ")?.split(' ').next()?.rsplit_once(':')?;
        let host = self.hosts.iter().position(|host| host.name == name)?;
        Some((host, self.listens(host, port.parse().ok()?)?))
    }

    /// Forwards a host's connection to its requested target.
    async fn lead(self: Arc<Self>, from: usize, mut near: TcpStream) {
        let Ok(head) = read_head(&mut near).await else { return };
        let refused = b"HTTP/1.1 502 Nobody listens there\r\n\r\n";
        let Some((to, address)) = self.find(&head) else {
            drop(near.write_all(refused).await);
            return;
        };
        let links = (&self.links[&(from, to)], &self.links[&(to, from)]);
        let there_and_back = async {
            links.0.whole().await;
            links.1.whole().await;
            tokio::time::sleep(links.0.delay + links.1.delay).await;
        };
        if timeout(CONNECT_MAX, there_and_back).await.is_err() {
            return;
        }
        match TcpStream::connect(address).await {
            Ok(far) => {
                if near.write_all(b"HTTP/1.1 200 Connected\r\n\r\n").await.is_ok() {
                    forward_connection(near, far, links).await;
                }
            }
            Err(_) => drop(near.write_all(refused).await),
        }
    }
}

async fn read_head(stream: &mut TcpStream) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_BYTES_MAX {
        head.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

/// Copies bytes in both directions until both are closed.
async fn forward_connection(near: TcpStream, far: TcpStream, (there, back): (&Link, &Link)) {
    // Do not delay small messages. A failure here only adds latency.
    let _unset = (near.set_nodelay(true), far.set_nodelay(true));
    let (near_reads, near_writes) = near.into_split();
    let (far_reads, far_writes) = far.into_split();
    tokio::join!(pass(near_reads, far_writes, there), pass(far_reads, near_writes, back));
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, link: &Link) {
    let (sends, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(IN_FLIGHT_MAX);
    let reading = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = tokio::select! {
                biased;
                () = sends.closed() => return,
                read = from.read(&mut buffer) => read,
            };
            let Ok(length @ 1..) = read else { return };
            let arrives = Instant::now() + link.delay;
            if sends.send((arrives, buffer[..length].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((arrives, bytes)) = in_flight.recv().await {
            if !link.delay.is_zero() {
                sleep_until(arrives).await;
            }
            link.whole().await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
        // A cut link also delays the close.
        link.whole().await;
        drop(to.shutdown().await);
    };
    tokio::join!(reading, writing);
}
