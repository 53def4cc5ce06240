//! Dials one peer whenever there is no session with it.
//!
//! Retries use jittered backoff, so that both sides do not redial simultaneously, and the node with the
//! higher id waits slightly longer. If the direct path fails, a relay is used until a direct connection
//! replaces it.

use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use platform::Entropy;
use runtime::observe::codes;
use runtime::retry::RetryPolicy;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use super::handshake::{Dialled, EstablishedConnection, HandshakeError};
use super::relay;
use super::session;
use super::sessions::{Addresses, Shared};
use super::tls;

const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_millis(100), PAUSE_MAX);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Interval between direct attempts while relayed, in multiples of `silence_max`.
const DIRECT_RETRY_FACTOR: u32 = 2;
/// The extra delay of the node with the higher id before each attempt, in addition to the backoff.
const YIELDED: Duration = Duration::from_millis(300);

/// Runs until the node leaves the peer list.
pub(super) async fn run(shared: Arc<Shared>, node: NodeId, addresses: watch::Receiver<Addresses>) {
    let mut failures = 0;
    // The relayed session, which ends with this dialler.
    let mut relays = JoinSet::new();
    loop {
        shared.table.lacks_straight(node).await;
        while relays.try_join_next().is_some() {}
        let before = shared.table.is_relayed(node);
        let yielded = if shared.own.identity.node < node { Duration::ZERO } else { YIELDED };
        let pause = if failures == 0 { Duration::ZERO } else { RETRY.delay(failures, None) };
        let pausing =
            if before.is_some() { shared.settings.silence_max * DIRECT_RETRY_FACTOR } else { pause };
        tokio::time::sleep(drawn(&*shared.entropy, pausing) + yielded).await;
        let nodes = addresses.borrow().clone();
        let Some(address) = nodes.get(&node) else { return };
        let found = shared.way.first_hop(address).find().await;
        if shared.table.is_relayed(node) != before {
            continue;
        }
        let began = shared.clock.monotonic();
        let stream = match found {
            Ok(()) => connect(&shared, address).await,
            Err(error) => Err(HandshakeError::Broken(error)),
        };
        match greet(&shared, stream, Dialled { node, is_relayed: false }).await {
            Ok(connection) => {
                shared.quiet.forget(node);
                run_session(&shared, connection).await;
                let lived = shared.clock.monotonic().saturating_sub(began);
                failures = if lived > PAUSE_MAX { 1 } else { failures + 1 };
            }
            Err(cause) => {
                failures += 1;
                shared.quiet.log_outbound(node, address, &cause);
                record_refusal(&shared, node, &cause);
                let is_cut_off =
                    matches!(cause, HandshakeError::Broken(_) | HandshakeError::Late) && before.is_none();
                if is_cut_off && let Some(connection) = dial_via_relay(&shared, node, &nodes).await {
                    let shared = Arc::clone(&shared);
                    relays.spawn(async move { run_session(&shared, connection).await });
                }
            }
        }
    }
}

/// Notes what a failed handshake reveals about this node's membership.
fn record_refusal(shared: &Shared, by: NodeId, cause: &HandshakeError) {
    let code = if let HandshakeError::RefusedBy(refusal) = cause { Some(refusal.code) } else { None };
    let is_clone = code == Some(&codes::NODE_CLONED);
    shared.table.set_contested(by, is_clone || code == Some(&codes::PEER_TWICE));
    // Two processes may each have some of the peers. Only the one that is left without any gives up.
    if is_clone && shared.table.is_contested() {
        shared.is_clone.send_replace(true);
    }
    if code == Some(&codes::PEER_REMOVED) {
        shared.handler.removed();
    }
}

/// Runs a session and logs its start and end.
pub(super) async fn run_session<S>(shared: &Shared, connection: EstablishedConnection<S>)
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let (node, name) = (connection.place.peer.node.0, connection.name.clone());
    tracing::info!(node, name, "peer session established");
    let why = session::run(
        connection,
        Arc::clone(&shared.handler),
        shared.settings.silence_max,
        shared.sent.clone(),
    )
    .await;
    match why {
        session::CloseReason::Closed => tracing::info!(node, name, "peer session closed"),
        session::CloseReason::Silent(_)
        | session::CloseReason::Stalled(_)
        | session::CloseReason::Ended
        | session::CloseReason::Broken(_)
        | session::CloseReason::Malformed(_) => {
            tracing::warn!(code = codes::PEER_LOST.id, node, name, %why, "peer session lost");
        }
    }
}

async fn connect(shared: &Shared, address: &str) -> Result<TcpStream, HandshakeError> {
    let connecting = timeout(shared.settings.silence_max, shared.way.connect(address));
    connecting.await.map_err(|_| HandshakeError::Late)?.map_err(HandshakeError::Broken)
}

async fn greet<S: AsyncRead + AsyncWrite + Unpin>(
    shared: &Shared,
    stream: Result<S, HandshakeError>,
    dialled: Dialled,
) -> Result<EstablishedConnection<TlsStream<S>>, HandshakeError> {
    let stream = stream?;
    let handshake = async {
        let connector = tokio_rustls::TlsConnector::from(Arc::clone(&shared.dialling));
        let stream = connector.connect(tls::any_name(), stream).await.map_err(tls::classify_error)?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
        shared.own.greet(stream, certificate.map(|it| it.into_owned()), Some(dialled), &shared.table).await
    };
    timeout(shared.settings.handshake_timeout(), handshake).await.map_err(|_| HandshakeError::Late)?
}

/// Opens a session through a third node that reaches both ends.
async fn dial_via_relay(
    shared: &Shared,
    node: NodeId,
    nodes: &Addresses,
) -> Option<EstablishedConnection<TlsStream<TlsStream<TcpStream>>>> {
    let (carrier, stream) = relay::find(shared, node, nodes).await?;
    let connection = greet(shared, Ok(stream), Dialled { node, is_relayed: true }).await.ok()?;
    let (node, carrier) = (node.0, carrier.0);
    tracing::warn!(code = codes::PEER_DETOUR.id, node, carrier, "connected to a peer through a relay node");
    Some(connection)
}

/// Jitters a delay to between half and all of it.
fn drawn(entropy: &dyn Entropy, pause: Duration) -> Duration {
    let half = pause / 2;
    let millis = u64::try_from(half.as_millis()).unwrap_or(0);
    half + Duration::from_millis(entropy.next_u64().checked_rem(millis + 1).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use platform::fault::SimEntropy;

    use super::*;

    #[test]
    fn jitter_keeps_at_least_half_of_the_delay() {
        let entropy = SimEntropy::new(1);
        let found: Vec<_> = (0..20).map(|_| drawn(&entropy, PAUSE_MAX)).collect();
        assert!(found.iter().all(|pause| (PAUSE_MAX / 2..=PAUSE_MAX).contains(pause)));
        assert!(found.windows(2).any(|pair| pair[0] != pair[1]));
        assert_eq!(drawn(&entropy, Duration::ZERO), Duration::ZERO);
    }
}
