//! The peer handshake, which follows TLS.
//!
//! 1. Both sides send a hello with cluster, node, process and versions.
//! 2. Each checks the hello against the certificate, the node that it dialled and its existing sessions.
//! 3. The node with the higher id sends its verdict. The other then sends its own, which makes this
//!    connection the session unless one exists.
//!
//! Only one side chooses, so the two cannot pick different connections. The caller applies the timeout.

use std::io;
use std::sync::Arc;

use engine::id::NodeId;
use runtime::observe::codes;
use runtime::transport::cluster_version::ClusterVersion;
use runtime::transport::links::Peer;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use super::clones::CloneDetector;
use super::table::{Occupied, Place, Table};
use super::tls;
use super::wire::{HANDSHAKE_BYTES_MAX, Hello, Incoming, PROTOCOL, PROTOCOL_OLDEST, Verdict, write_message};
use crate::Refusal;
use crate::credentials::{ClusterId, Identity, is_for};

/// Why a connection did not become a session.
#[derive(Debug)]
pub enum HandshakeError {
    /// This node rejected the peer.
    Refused(Refusal),
    /// The peer rejected this node.
    RefusedBy(Refusal),
    /// There is a session already.
    Spare,
    /// The stream broke.
    Broken(io::Error),
    /// The handshake timed out.
    Late,
}

/// A connection that has completed the handshake.
#[derive(Debug)]
pub(super) struct EstablishedConnection<S> {
    pub(super) stream: S,
    /// May hold frames already.
    pub(super) incoming: Incoming,
    pub(super) place: Place,
    /// The peer's name, sanitised for display.
    pub(super) name: String,
}

/// The intended target of an outbound connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dialled {
    pub(super) node: NodeId,
    /// Whether the connection is relayed.
    pub(super) is_relayed: bool,
}

/// This process's side of the handshake.
#[derive(Debug)]
pub(super) struct LocalSide {
    /// The cluster version. Peers that do not support it are rejected.
    pub(super) cluster_version: ClusterVersion,
    pub(super) identity: Arc<Identity>,
    pub(super) incarnation: u64,
    pub(super) clones: CloneDetector,
}

impl LocalSide {
    /// Runs the handshake. `dialled` is set for outbound connections.
    pub(super) async fn greet<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut stream: S,
        certificate: Option<CertificateDer<'static>>,
        dialled: Option<Dialled>,
        table: &Arc<Table>,
    ) -> Result<EstablishedConnection<S>, HandshakeError> {
        let mut incoming = Incoming::new(HANDSHAKE_BYTES_MAX);
        let hello = async {
            write_message(
                &mut stream,
                &Hello { is_relayed: dialled.is_some_and(|it| it.is_relayed), ..self.hello() },
            )
            .await?;
            incoming.read_message::<Hello>(&mut stream).await
        };
        let hello = hello.await.map_err(tls::classify_error)?;
        if let Err(refusal) = self.check(&hello, certificate.as_ref(), dialled.map(|it| it.node), table) {
            refuse(stream, &refusal).await;
            return Err(HandshakeError::Refused(refusal));
        }
        let peer = Peer { node: NodeId(hello.node), incarnation: hello.incarnation };
        let is_relayed = hello.is_relayed || dialled.is_some_and(|it| it.is_relayed);
        let place = if self.identity.node < peer.node {
            check_verdict(&incoming.read_message(&mut stream).await.map_err(tls::classify_error)?)?;
            match claim(table, &peer, is_relayed).await {
                Ok(place) => {
                    write_message(&mut stream, &Verdict::default()).await.map_err(tls::classify_error)?;
                    place
                }
                Err(Occupied::Same(_) | Occupied::Relayed(_)) => {
                    finish(stream, &Verdict { spare: true, ..Verdict::default() }).await;
                    return Err(HandshakeError::Spare);
                }
                Err(Occupied::Other(incarnation)) => {
                    let refusal = twice(&peer, incarnation);
                    refuse(stream, &refusal).await;
                    return Err(HandshakeError::Refused(refusal));
                }
            }
        } else {
            write_message(&mut stream, &Verdict::default()).await.map_err(tls::classify_error)?;
            check_verdict(&incoming.read_message(&mut stream).await.map_err(tls::classify_error)?)?;
            take(table, &peer, is_relayed).await?
        };
        // Check again: a node expelled during the handshake had no session to close.
        self.check(&hello, certificate.as_ref(), dialled.map(|it| it.node), table)
            .map_err(HandshakeError::Refused)?;
        let name = hello.name.chars().filter(|letter| !letter.is_control()).take(100).collect();
        Ok(EstablishedConnection { stream, incoming, place, name })
    }

    /// Refuses a peer whose certificate is from the retired CA, and tells it whether it was removed.
    pub(super) async fn dismiss(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        certificate: Option<CertificateDer<'static>>,
        table: &Table,
    ) -> HandshakeError {
        let Some(certificate) = certificate else { return HandshakeError::Refused(tls::no_certificate()) };
        let refusal = match table.find_expelled(|node| is_for(&certificate, self.identity.cluster, node)) {
            Some(node) => removed(node),
            None => Refusal::new(
                &codes::PEER_NOT_TRUSTED,
                "a cluster recovery replaced the CA: run `outlast cluster recover apply` on every survivor",
            ),
        };
        // A node of any release must read on to the verdict.
        if write_message(&mut stream, &Hello { protocol_oldest: PROTOCOL_OLDEST, ..self.hello() })
            .await
            .is_ok()
        {
            refuse(stream, &refusal).await;
        }
        HandshakeError::Refused(refusal)
    }

    fn hello(&self) -> Hello {
        Hello {
            protocol: PROTOCOL,
            protocol_oldest: self.cluster_version.oldest(),
            cluster: self.identity.cluster.0.to_vec(),
            node: self.identity.node.0,
            incarnation: self.incarnation,
            version: outlast_proto::VERSION.to_owned(),
            name: self.identity.name.clone(),
            is_relayed: false,
            padding: vec![0; HANDSHAKE_BYTES_MAX * 3 / 4],
        }
    }

    fn check(
        &self,
        hello: &Hello,
        certificate: Option<&CertificateDer<'_>>,
        wanted: Option<NodeId>,
        table: &Table,
    ) -> Result<(), Refusal> {
        let no = |code, text: String| Err(Refusal::new(code, text));
        let oldest = self.cluster_version.oldest();
        if hello.protocol < oldest || PROTOCOL < hello.protocol_oldest {
            let text = format!(
                "node {} ({}) supports peer protocol versions {} to {}, but node {} ({}) supports {oldest} \
                 to {PROTOCOL}",
                hello.node,
                shown(&hello.version),
                hello.protocol_oldest,
                hello.protocol,
                self.identity.node,
                outlast_proto::VERSION
            );
            return no(&codes::PEER_VERSION, text);
        }
        if hello.cluster != self.identity.cluster.0 {
            let theirs = <[u8; 16]>::try_from(&hello.cluster[..]).map(|id| ClusterId(id).to_string());
            let theirs = theirs.unwrap_or_else(|_| "none".to_owned());
            let text =
                format!("the nodes belong to different clusters, {} and {theirs}", self.identity.cluster);
            return no(&codes::PEER_OTHER_CLUSTER, text);
        }
        let node = NodeId(hello.node);
        let Some(certificate) = certificate else { return Err(tls::no_certificate()) };
        if !is_for(certificate, self.identity.cluster, node) {
            return no(
                &codes::PEER_OTHER_NODE,
                format!("the peer claims to be node {node} but has the certificate of another node"),
            );
        }
        if node == self.identity.node {
            let text = if hello.incarnation == self.incarnation {
                format!("node {node} connected to its own address")
            } else {
                format!("another process also claims to be node {node}")
            };
            return no(&codes::PEER_TWICE, text);
        }
        if wanted.is_some_and(|wanted| wanted != node) {
            let wanted = wanted.unwrap_or_default();
            return no(&codes::PEER_OTHER_NODE, format!("found node {node} at the address of node {wanted}"));
        }
        if table.is_expelled(node) {
            return Err(removed(node));
        }
        let peer = Peer { node, incarnation: hello.incarnation };
        if table.is_severed(node) {
            return no(&codes::FAULT_ACTIVE, format!("an injected fault has cut the link to node {node}"));
        }
        self.check_unique(&peer, table)
    }

    fn check_unique(&self, peer: &Peer, table: &Table) -> Result<(), Refusal> {
        let node = peer.node;
        match table.incarnation(node).filter(|holder| *holder != peer.incarnation) {
            Some(holder) if self.clones.reject(peer, holder) => {
                let text = format!("another process is running as node {node}, so this one is a clone");
                Err(Refusal::new(&codes::NODE_CLONED, text))
            }
            Some(holder) => Err(twice(peer, holder)),
            None if table.is_refused(peer) => {
                let text = format!("other nodes have seen another process of node {node}");
                Err(Refusal::new(&codes::PEER_TWICE, text))
            }
            None => Ok(()),
        }
    }
}

fn removed(node: NodeId) -> Refusal {
    Refusal::new(&codes::PEER_REMOVED, format!("node {node} was removed from the cluster"))
}

/// The error for two live processes with the same node id.
fn twice(peer: &Peer, other: u64) -> Refusal {
    let Peer { node, incarnation } = peer;
    let text = format!(
        "there is a session with another process of node {node} (incarnation {other:x}; this one has {incarnation:x})"
    );
    Refusal::new(&codes::PEER_TWICE, text)
}

fn shown(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(40).collect()
}

fn check_verdict(verdict: &Verdict) -> Result<(), HandshakeError> {
    if verdict.spare {
        return Err(HandshakeError::Spare);
    }
    if verdict.code.is_empty() {
        return Ok(());
    }
    Err(HandshakeError::RefusedBy(Refusal::from_peer(&verdict.code, &verdict.text)))
}

/// Claims the session slot as the choosing side. A direct connection replaces a relayed one.
async fn claim(table: &Arc<Table>, peer: &Peer, is_relayed: bool) -> Result<Place, Occupied> {
    loop {
        match table.claim(peer, is_relayed) {
            Err(Occupied::Relayed(gone)) => {
                table.cut(peer.node);
                gone.wait().await;
            }
            claimed => return claimed,
        }
    }
}

/// Takes the session slot after the peer chose this connection. The peer has already closed any older session
/// with the same process.
async fn take(table: &Arc<Table>, peer: &Peer, is_relayed: bool) -> Result<Place, HandshakeError> {
    loop {
        match table.claim(peer, is_relayed) {
            Ok(place) => return Ok(place),
            Err(Occupied::Same(gone) | Occupied::Relayed(gone)) => {
                table.cut(peer.node);
                gone.wait().await;
            }
            Err(Occupied::Other(incarnation)) => {
                return Err(HandshakeError::Refused(twice(peer, incarnation)));
            }
        }
    }
}

async fn refuse(stream: impl AsyncRead + AsyncWrite + Unpin, refusal: &Refusal) {
    let verdict = Verdict { code: refusal.code.id.to_owned(), text: refusal.text.clone(), spare: false };
    finish(stream, &verdict).await;
}

/// Sends the final message and waits for the peer to close. Closing with unread input would reset the
/// connection and lose the message.
async fn finish(mut stream: impl AsyncRead + AsyncWrite + Unpin, verdict: &Verdict) {
    let ending = async {
        write_message(&mut stream, verdict).await?;
        stream.shutdown().await?;
        let mut incoming = Incoming::new(HANDSHAKE_BYTES_MAX);
        while incoming.fill(&mut stream).await? > 0 {
            while incoming.take()?.is_some() {}
        }
        io::Result::Ok(())
    };
    // Delivery cannot be confirmed.
    drop(ending.await);
}
