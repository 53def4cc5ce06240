//! Session test fixtures: a cluster CA, loopback nodes, event recorders, and a proxy that can cut connections.
//!
//! Every wait is for a state, with a deadline.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::id::NodeId;
use platform::fault::{SimClock, SimEntropy};
use runtime::transport::cluster_version::ClusterVersion;
use runtime::transport::frame::{Frame, Kind, Row, Rows};
use runtime::transport::links::{FrameHandler, Peer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::clones::CloneDetector;
use super::handshake::LocalSide;
use super::{Connector, Sessions, Settings, Start};
use crate::credentials::{ClusterId, Identity, NodeCredentials};
use crate::identity::ca::{CertificateAuthority, new_key};

pub(crate) const NOW: Duration = Duration::from_secs(1_800_000_000);
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(500);
/// A test that waits that long has failed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);

/// A snapshot chunk of about this size.
pub(super) fn rows(part: u32, bytes: usize) -> Frame {
    let row = Row { key: Bytes::new(), value: vec![7; bytes].into() };
    Kind::Rows(Rows { part, rows: vec![row], ..Rows::default() }).into()
}

/// An event that a node received.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum PeerEvent {
    Connected(Peer),
    Received(NodeId, Frame),
    Lost(Peer),
    Removed,
}

#[derive(Debug, Default)]
pub(crate) struct RecordingHandler(watch::Sender<Vec<PeerEvent>>);

impl RecordingHandler {
    fn push(&self, event: PeerEvent) {
        self.0.send_modify(|all| all.push(event));
    }

    /// Returns all events once they satisfy `wanted`.
    pub(crate) async fn until(&self, wanted: impl Fn(&[PeerEvent]) -> bool) -> Vec<PeerEvent> {
        let mut all = self.0.subscribe();
        let waiting = all.wait_for(|all| wanted(all));
        let found = tokio::time::timeout(TIMEOUT, waiting).await;
        found.unwrap_or_else(|_| panic!("still {:?}", self.events())).expect("the sender is here").clone()
    }

    /// The events other than frames.
    pub(super) fn events(&self) -> Vec<PeerEvent> {
        self.0.borrow().iter().filter(|event| !matches!(event, PeerEvent::Received(..))).cloned().collect()
    }
}

impl FrameHandler for RecordingHandler {
    fn connected(&self, peer: Peer) {
        self.push(PeerEvent::Connected(peer));
    }

    fn on_frame(&self, from: NodeId, frame: Frame) {
        self.push(PeerEvent::Received(from, frame));
    }

    fn lost(&self, peer: Peer) {
        self.push(PeerEvent::Lost(peer));
    }

    fn removed(&self) {
        self.push(PeerEvent::Removed);
    }
}

/// A cluster that issues identities without the join protocol.
pub(super) struct World {
    pub(super) cluster: ClusterId,
    authority: CertificateAuthority,
    /// The failure timeout of nodes started from now on.
    pub(super) silence_max: Duration,
}

impl World {
    pub(super) fn new() -> Self {
        let cluster = ClusterId([9; 16]);
        Self {
            cluster,
            authority: CertificateAuthority::found(cluster, NOW).unwrap(),
            silence_max: SILENCE_MAX,
        }
    }

    pub(super) fn identity(&self, node: u64) -> Identity {
        let key = new_key().unwrap();
        let certificate = self.authority.sign(NodeId(node), &key.public, NOW).unwrap();
        let credentials =
            NodeCredentials { ca: self.authority.certificate_pem().to_owned(), certificate, key: key.pem };
        Identity::new(self.cluster, NodeId(node), format!("n{node}"), &credentials).unwrap()
    }

    pub(super) async fn node(&self, node: u64, incarnation: u64) -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let recorder = Arc::new(RecordingHandler::default());
        let sessions = Sessions::start(Start {
            cluster_version: ClusterVersion::not_yet(),
            expelled: Vec::new(),
            identity: Arc::new(self.identity(node)),
            incarnation,
            listener,
            handler: recorder.clone(),
            settings: Settings { silence_max: self.silence_max },
            way: Connector::default(),
            joins: None,
            clock: clock(),
            entropy: Arc::new(SimEntropy::new(node)),
            sent: Default::default(),
        });
        Node {
            sessions: sessions.unwrap(),
            received: recorder,
            address,
            peer: Peer { node: NodeId(node), incarnation },
        }
    }
}

pub(crate) fn clock() -> Arc<SimClock> {
    Arc::new(SimClock::new(NOW))
}

/// One side of a handshake.
pub(super) fn own(identity: Identity, incarnation: u64) -> LocalSide {
    let clones = CloneDetector::new(clock(), SILENCE_MAX);
    LocalSide {
        identity: Arc::new(identity),
        incarnation,
        cluster_version: ClusterVersion::not_yet(),
        clones,
    }
}

pub(super) struct Node {
    pub(super) sessions: Arc<Sessions>,
    pub(super) received: Arc<RecordingHandler>,
    pub(super) address: SocketAddr,
    pub(super) peer: Peer,
}

impl Node {
    pub(super) fn know(&self, nodes: &[(u64, SocketAddr)]) {
        self.sessions.know(nodes.iter().map(|(node, at)| (NodeId(*node), at.to_string())).collect());
    }

    /// Waits until there have been this many sessions with a peer.
    pub(super) async fn connected(&self, peer: &Peer, times: usize) {
        let wanted = PeerEvent::Connected(peer.clone());
        self.received.until(|all| all.iter().filter(|event| **event == wanted).count() >= times).await;
    }

    pub(super) async fn lost(&self, peer: &Peer) {
        let wanted = PeerEvent::Lost(peer.clone());
        self.received.until(|all| all.contains(&wanted)).await;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wire {
    /// Bytes pass.
    Whole,
    /// Bytes are held, and connections stay open.
    Mute,
    /// Connections are closed; new ones may come.
    Cut,
}

/// A TCP proxy between two nodes.
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    pub(super) wire: watch::Sender<Wire>,
}

impl Proxy {
    pub(super) async fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let wire = watch::Sender::new(Wire::Whole);
        let state = wire.subscribe();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(target).await else { continue };
                let (near_read, near_write) = near.into_split();
                let (far_read, far_write) = far.into_split();
                tokio::spawn(pass(near_read, far_write, state.clone()));
                tokio::spawn(pass(far_read, near_write, state.clone()));
            }
        });
        Self { address, wire }
    }

    /// Closes open connections and allows new ones.
    pub(super) fn cut(&self) {
        self.wire.send_replace(Wire::Cut);
        self.wire.send_replace(Wire::Whole);
    }
}

async fn pass(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    mut wire: watch::Receiver<Wire>,
) {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let wire_now = *wire.borrow_and_update();
        tokio::select! {
            biased;
            // Any change except muting closes open connections.
            changed = wire.changed() => if changed.is_err() || *wire.borrow() != Wire::Mute { return },
            read = from.read(&mut buffer), if wire_now == Wire::Whole => match read {
                Ok(length) if length > 0 => if to.write_all(&buffer[..length]).await.is_err() { return },
                _ => return,
            },
        }
    }
}
