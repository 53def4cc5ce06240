//! Joins an empty data directory to a cluster, using a join token.
//!
//! The key is persisted before the request, and the identity after the response. After a crash at any point,
//! the join can be retried with the same token. The other side is `admission`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use platform::Clock;
use runtime::config::{host_of, is_this_machine};
use runtime::observe::codes;
use tokio::time::timeout;

use super::admission::{Answer, Request};
use super::bootstrap;
use super::ca::NewKey;
use super::files::{Files, NodeRecord};
use super::tokens::JoinToken;
use crate::Refusal;
use crate::credentials::{ClusterId, Fingerprint, Identity, NodeCredentials, is_for};
use crate::net::handshake::HandshakeError;
use crate::net::wire::{Incoming, PROTOCOL, PROTOCOL_OLDEST, write_message};
use crate::net::{Connector, tls};

/// How long connecting may take.
const CONNECTED_WITHIN: Duration = Duration::from_secs(10);
/// How long the cluster may take to answer.
pub(super) const ANSWERED_WITHIN: Duration = Duration::from_secs(30);
/// An answer holds two certificates and an address for each node.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The properties that a joining node declares.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent options of a join")]
pub struct JoinProperties {
    /// Its name, unique in the cluster. If empty, one is derived from its key.
    pub name: String,
    /// Its advertised address, `HOST:PORT`.
    pub address: String,
    /// Its fault domain, `/region/zone/rack`, or empty.
    pub fault_domain: String,
    /// Its upgrade domain, or empty.
    pub upgrade_domain: String,
    /// Its site, or empty. No site may hold a quorum.
    pub site: String,
    /// It stores only the logs of hubs' partitions.
    pub witness: bool,
    /// It replaces the member of the same name, which has lost its data.
    pub rejoin: bool,
}

/// Joins with a token. Succeeds without changes if the directory already belongs to the token's cluster, so that a node
/// can restart with the same arguments. Rejects a directory of another cluster or with standalone data.
pub async fn join(
    files: &Files,
    token: &JoinToken,
    mut wanted: JoinProperties,
    way: &Connector,
    clock: Arc<dyn Clock>,
) -> Result<NodeRecord, Refusal> {
    if let Some(kept) = files.read()? {
        // Compare cluster ids, because the CA may have been rotated since.
        if kept.cluster == token.maker.0 {
            return Ok(kept);
        }
        let text = format!(
            "it is node {} of cluster {}, but the token is for another cluster",
            kept.node, kept.cluster
        );
        return Err(Refusal::new(&codes::IDENTITY_EXISTS, text));
    }
    if files.has_data()? {
        return Err(Refusal::new(
            &codes::JOIN_DATA_EXISTS,
            "the data directory contains data of a standalone node",
        ));
    }
    token.check_time(clock.wall())?;
    let key = files.own_key()?;
    if wanted.name.is_empty() {
        let digits = blake3::hash(&key.public).to_hex();
        wanted.name = format!("node-{}", digits.chars().take(8).collect::<String>());
    }
    bootstrap::check(&wanted.name, &wanted.address)?;
    check_reached(token, &wanted.address)?;
    let request = request(&token.secret, &wanted, &key);
    let expected_peer = (token.fingerprint, Some(token.maker));
    let pending = timeout(ANSWERED_WITHIN, submit(&token.address, expected_peer, &request, way, clock));
    let answer = pending.await.unwrap_or(Err(HandshakeError::Late));
    let answer = answer.map_err(|error| refusal(&token.address, error))?;
    if !answer.code.is_empty() {
        return Err(Refusal::from_peer(&answer.code, &answer.text));
    }
    let (kept, credentials, authority) = read_answer(wanted, key, answer)?;
    if authority != token.fingerprint {
        return Err(Refusal::new(&codes::PEER_NONSENSE, "invalid response: its CA does not match the token"));
    }
    files.keep(&kept, &credentials)?;
    Ok(kept)
}

/// Persists a changed advertised address. Peers learn it when the node starts.
pub fn move_to(
    files: &Files,
    token: &JoinToken,
    kept: NodeRecord,
    address: &str,
) -> Result<NodeRecord, Refusal> {
    if kept.address == address {
        return Ok(kept);
    }
    bootstrap::check(&kept.name, address)?;
    check_reached(token, address)?;
    let kept = NodeRecord { address: address.to_owned(), ..kept };
    files.remember(&kept)?;
    Ok(kept)
}

/// Rejects a local-only address if the cluster is on other machines. The mistake would otherwise go unnoticed until the
/// node that connects to all of them is gone.
fn check_reached(token: &JoinToken, address: &str) -> Result<(), Refusal> {
    if !is_this_machine(host_of(address)) || is_this_machine(host_of(&token.address)) {
        return Ok(());
    }
    let text = format!(
        "the cluster is at {}, and nodes on other machines cannot reach this one at {address}: give a \
         reachable address with `--address HOST:PORT`",
        token.address
    );
    Err(Refusal::new(&codes::JOIN_REFUSED, text))
}

/// Sends the request to an address. The peer must be certified by this CA, and be the node `only` if given.
pub(super) async fn submit(
    address: &str,
    (authority, only): (Fingerprint, Option<(ClusterId, NodeId)>),
    request: &Request,
    way: &Connector,
    clock: Arc<dyn Clock>,
) -> Result<Answer, HandshakeError> {
    let config = tls::joining(authority, clock)
        .map_err(|error| HandshakeError::Refused(Refusal::new(&codes::INTERNAL, error.to_string())))?;
    way.first_hop(address).find().await.map_err(HandshakeError::Broken)?;
    let connecting = timeout(CONNECTED_WITHIN, way.connect(address));
    let stream = connecting.await.map_err(|_| HandshakeError::Late)?.map_err(HandshakeError::Broken)?;
    let connector = tokio_rustls::TlsConnector::from(config);
    let mut stream = connector.connect(tls::any_name(), stream).await.map_err(tls::classify_error)?;
    // A removed node still has a valid certificate, and could use the secret to join.
    if let Some((cluster, node)) = only {
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        if !shown.is_some_and(|shown| is_for(shown, cluster, node)) {
            let text = format!(
                "the token was issued by node {node}, but a different node is listening at {address}"
            );
            return Err(HandshakeError::Refused(Refusal::new(&codes::PEER_OTHER_NODE, text)));
        }
    }
    write_message(&mut stream, request).await.map_err(tls::classify_error)?;
    Incoming::new(ANSWER_BYTES_MAX).read_message(&mut stream).await.map_err(tls::classify_error)
}

pub(super) fn request(secret: &[u8], wanted: &JoinProperties, key: &NewKey) -> Request {
    Request {
        protocol: PROTOCOL_OLDEST,
        cluster_version: PROTOCOL,
        secret: secret.to_vec(),
        public_key: key.public.clone(),
        name: wanted.name.clone(),
        address: wanted.address.clone(),
        fault_domain: wanted.fault_domain.clone(),
        upgrade_domain: wanted.upgrade_domain.clone(),
        site: wanted.site.clone(),
        witness: wanted.witness,
        rejoin: wanted.rejoin,
        certificate: Vec::new(),
    }
}

/// Validates the identity that an admitted node was given. The fingerprint is that of its CA.
pub(super) fn read_answer(
    wanted: JoinProperties,
    key: NewKey,
    answer: Answer,
) -> Result<(NodeRecord, NodeCredentials, Fingerprint), Refusal> {
    let nonsense = |why: String| Refusal::new(&codes::PEER_NONSENSE, format!("invalid response: {why}"));
    let cluster =
        <[u8; 16]>::try_from(answer.cluster).map_err(|_| nonsense("invalid cluster id".to_owned()))?;
    let kept = NodeRecord {
        cluster: ClusterId(cluster),
        node: NodeId(answer.node),
        name: wanted.name,
        address: wanted.address,
        nodes: answer.nodes.into_iter().map(|(node, address)| (NodeId(node), address)).collect(),
        gone: BTreeSet::new(),
    };
    let credentials = NodeCredentials { ca: answer.ca, certificate: answer.certificate, key: key.pem };
    let identity = Identity::new(kept.cluster, kept.node, kept.name.clone(), &credentials);
    let identity = identity.map_err(|error| nonsense(error.to_string()))?;
    Ok((kept, credentials, identity.fingerprint()))
}

/// Converts a failed request to `address` into an error.
pub(super) fn refusal(address: &str, cause: HandshakeError) -> Refusal {
    let unreachable =
        |why: String| Refusal::new(&codes::PEER_UNREACHABLE, format!("request to {address} failed: {why}"));
    match cause {
        HandshakeError::Refused(refusal) | HandshakeError::RefusedBy(refusal) => refusal,
        HandshakeError::Broken(error) => unreachable(error.to_string()),
        HandshakeError::Late => unreachable("timed out".to_owned()),
        HandshakeError::Spare => unreachable("the peer declined the connection".to_owned()),
    }
}
