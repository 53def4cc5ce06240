//! Relays a connection through a third node when there is no direct path.
//!
//! The dialler asks its connected peers to forward bytes. The endpoints run mutual TLS through the relay, so
//! the relay need not be trusted. `dialler` decides when to use one.

use std::io;
use std::time::Duration;

use engine::id::NodeId;
use runtime::observe::codes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{client, server};

use super::handshake::HandshakeError;
use super::sessions::{Addresses, Shared};
use super::tls;
use super::wire::{HANDSHAKE_BYTES_MAX, Incoming, Relay, Verdict, write_message};
use crate::Refusal;
use crate::credentials::is_for;

/// Relay candidates per attempt. In a larger cluster the next attempt tries others.
const ASKED_MAX: usize = 3;
/// Maximum connections that one node relays at once.
pub(super) const RELAYED_MAX: usize = 256;
const BUFFER_BYTES: usize = 64 << 10;

/// Returns a relayed connection and its relay; `None` if no candidate can reach the node.
pub(super) async fn find(
    shared: &Shared,
    node: NodeId,
    addresses: &Addresses,
) -> Option<(NodeId, client::TlsStream<TcpStream>)> {
    let mut others: Vec<NodeId> =
        shared.table.straight().into_iter().filter(|other| *other != node).collect();
    if !others.is_empty() {
        let first = shared.entropy.next_u64() % u64::try_from(others.len()).unwrap_or(1);
        others.rotate_left(usize::try_from(first).unwrap_or(0));
    }
    for other in others.into_iter().take(ASKED_MAX) {
        let Some(address) = addresses.get(&other) else { continue };
        let request = timeout(shared.settings.silence_max, submit(shared, address, node));
        if let Ok(Ok(stream)) = request.await {
            return Some((other, stream));
        }
    }
    None
}

async fn submit(
    shared: &Shared,
    address: &str,
    node: NodeId,
) -> Result<client::TlsStream<TcpStream>, HandshakeError> {
    let stream = shared.way.connect(address).await.map_err(HandshakeError::Broken)?;
    let connector = tokio_rustls::TlsConnector::from(shared.relay_tls.clone());
    let mut stream = connector.connect(tls::any_name(), stream).await.map_err(tls::classify_error)?;
    write_message(&mut stream, &Relay { node: node.0 }).await.map_err(tls::classify_error)?;
    // The target waits for this side to send first, so no data follows the verdict yet.
    let verdict: Verdict =
        Incoming::new(HANDSHAKE_BYTES_MAX).read_message(&mut stream).await.map_err(tls::classify_error)?;
    match verdict.code.is_empty() {
        true => Ok(stream),
        false => Err(HandshakeError::RefusedBy(Refusal::from_peer(&verdict.code, &verdict.text))),
    }
}

/// Relays a peer's connection until it ends, provided that this node has a direct session with the target.
pub(super) async fn forward_connection(
    shared: &Shared,
    mut stream: server::TlsStream<TcpStream>,
    addresses: &Addresses,
) -> Result<(), HandshakeError> {
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let shown = shown.ok_or_else(|| HandshakeError::Refused(tls::no_certificate()))?;
    if let Some(node) = shared.table.find_expelled(|node| is_for(shown, shared.own.identity.cluster, node)) {
        let text = format!("node {node} was removed from the cluster");
        return Err(HandshakeError::Refused(Refusal::new(&codes::PEER_REMOVED, text)));
    }
    let wait_max = shared.settings.handshake_timeout();
    let connecting = async {
        let wanted: Relay = Incoming::new(HANDSHAKE_BYTES_MAX).read_message(&mut stream).await?;
        let node = NodeId(wanted.node);
        let address = addresses.get(&node).filter(|_| shared.table.straight().contains(&node));
        let Some(address) = address else {
            return Ok(Err(format!("node {node} is also unreachable from the relay")));
        };
        io::Result::Ok(shared.way.connect(address).await.map_err(|error| error.to_string()))
    };
    let connected = timeout(wait_max, connecting)
        .await
        .map_err(|_| HandshakeError::Late)?
        .map_err(tls::classify_error)?;
    let verdict = match &connected {
        Ok(_) => Verdict::default(),
        Err(text) => {
            Verdict { code: codes::PEER_UNREACHABLE.id.to_owned(), text: text.clone(), spare: false }
        }
    };
    let sent = timeout(wait_max, write_message(&mut stream, &verdict)).await;
    sent.map_err(|_| HandshakeError::Late)?.map_err(tls::classify_error)?;
    let Ok(far) = connected else { return Ok(()) };
    let (near_reads, near_writes) = tokio::io::split(stream);
    let (far_reads, far_writes) = far.into_split();
    let there = pass(near_reads, far_writes, wait_max);
    let back = pass(far_reads, near_writes, wait_max);
    // However it ends, both ends notice.
    drop(tokio::try_join!(there, back));
    Ok(())
}

/// Copies bytes until the stream ends or has been silent for `silence_max`.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    silence_max: Duration,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = timeout(silence_max, from.read(&mut buffer)).await??;
        let passing = async {
            match buffer.get(..length) {
                None | Some([]) => to.shutdown().await,
                Some(bytes) => {
                    to.write_all(bytes).await?;
                    to.flush().await
                }
            }
        };
        timeout(silence_max, passing).await??;
        if length == 0 {
            return Ok(());
        }
    }
}
