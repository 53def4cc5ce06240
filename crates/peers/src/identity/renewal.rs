//! Renews a node's certificate, for the same key, in its last year.
//!
//! A node with the CA key signs its own. Others try their known peers and present the old certificate, which
//! may be expired. A cluster whose certificates have all expired therefore recovers once a node with the CA
//! key starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use platform::Clock;
use runtime::observe::codes;
use runtime::observe::metrics::{Certificate, Metrics};
use tokio::time::timeout;

use super::admission::Request;
use super::files::{Files, NodeRecord};
use super::joining::{ANSWERED_WITHIN, refusal, submit};
use super::validity::{begins_after, end_of, is_signed};
use crate::Refusal;
use crate::credentials::{Identity, certificate, is_for};
use crate::net::Connector;
use crate::net::wire::{PROTOCOL, PROTOCOL_OLDEST};

/// How long before expiry a certificate is renewed.
const EARLY: Duration = Duration::from_secs(365 * 86_400);
/// The interval between expiry checks.
const POLL_INTERVAL: Duration = Duration::from_secs(3_600);
/// The interval once the certificate has expired and peers reject it.
const HURRY: Duration = Duration::from_secs(5);
/// The minimum interval between warnings about failed renewals.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Renews this node's certificate when it is due.
#[derive(Debug)]
pub struct CertificateRenewer {
    /// The node's identity files.
    pub files: Files,
    /// The node's record.
    pub kept: NodeRecord,
    /// The live identity that presents the certificate.
    pub identity: Arc<Identity>,
    /// Connects to peers.
    pub way: Connector,
    /// The clock for certificate validity.
    pub clock: Arc<dyn Clock>,
    /// The clock for signing. It is never ahead, because peers would reject a certificate that begins in the future.
    pub signing_clock: Arc<dyn Clock>,
}

impl CertificateRenewer {
    /// Checks periodically until cancelled. `nodes` returns the peers' current addresses.
    pub async fn run(&self, metrics: Arc<Metrics>, nodes: impl Fn() -> BTreeMap<NodeId, String>) {
        let mut warned_at = None;
        loop {
            let checked = self.renew_if_due(nodes()).await;
            self.export_expiry(&metrics);
            // Renewal starts a year early, so failures matter only near expiry.
            let is_soon = metrics.certificates.is_soon(Certificate::Node, self.clock.wall());
            let now = self.clock.monotonic();
            if let Err(why) = checked
                && is_soon
                && warned_at.is_none_or(|at| at + WARN_INTERVAL <= now)
            {
                warned_at = Some(now);
                tracing::warn!(code = why.code.id, %why, "failed to renew the node certificate");
            }
            let has_ended = self.ends() <= self.clock.wall();
            tokio::time::sleep(if has_ended { HURRY } else { POLL_INTERVAL }).await;
        }
    }

    /// Exports the expiry times of the node and CA certificates.
    fn export_expiry(&self, metrics: &Metrics) {
        metrics.certificates.ends(Certificate::Node, Some(self.ends()));
        metrics.certificates.ends(Certificate::Authority, end_of(&self.identity.ca));
    }

    fn ends(&self) -> Duration {
        end_of(&self.identity.shown.now()).unwrap_or_default()
    }

    /// Renews the certificate if it is due.
    pub async fn renew_if_due(&self, nodes: BTreeMap<NodeId, String>) -> Result<(), Refusal> {
        if self.is_good(self.clock.wall()) || self.sign_here()? {
            return Ok(());
        }
        let mut last = Refusal::new(&codes::PEER_UNREACHABLE, "no other node is known");
        for (_, address) in nodes.into_iter().filter(|(node, _)| *node != self.kept.node) {
            match self.submit(&address).await {
                Ok(()) => return Ok(()),
                Err(why) => last = why,
            }
        }
        let text = format!("no node with the CA key (ca.key) signed it; last error: {last}");
        Err(Refusal::new(&codes::CERTIFICATE_ENDS, text))
    }

    fn is_good(&self, now: Duration) -> bool {
        now + EARLY < self.ends() && !self.is_issued_in_future(now)
    }

    /// Whether the issuer's clock was far ahead. If the local time precedes even the CA certificate, the
    /// local clock is the wrong one.
    fn is_issued_in_future(&self, now: Duration) -> bool {
        begins_after(&self.identity.shown.now(), now) && !begins_after(&self.identity.ca, now)
    }

    /// Renews locally if it is due and this node has the CA key. Returns whether it has the key.
    pub fn sign_here(&self) -> Result<bool, Refusal> {
        let Some(authority) = self.files.authority(&self.kept)? else { return Ok(false) };
        let now = self.signing_clock.wall();
        if self.is_good(now) {
            return Ok(true);
        }
        let key = self.files.own_key()?;
        let signed = authority.sign(self.kept.node, &key.public, now);
        let signed = signed.map_err(|why| Refusal::new(&codes::IDENTITY_UNUSABLE, why.to_string()))?;
        self.take(&signed, &key.public)?;
        Ok(true)
    }

    async fn submit(&self, address: &str) -> Result<(), Refusal> {
        let key = self.files.own_key()?;
        let request = Request {
            protocol: PROTOCOL_OLDEST,
            cluster_version: PROTOCOL,
            public_key: key.public.clone(),
            certificate: self.identity.shown.now().to_vec(),
            ..Request::default()
        };
        let any_node = (self.identity.fingerprint(), None);
        let pending = submit(address, any_node, &request, &self.way, Arc::clone(&self.clock));
        let late = |_| Refusal::new(&codes::PEER_UNREACHABLE, format!("request to {address} timed out"));
        let answer = timeout(ANSWERED_WITHIN, pending).await.map_err(late)?;
        let answer = answer.map_err(|error| refusal(address, error))?;
        if !answer.code.is_empty() {
            return Err(Refusal::from_peer(&answer.code, &answer.text));
        }
        self.take(&answer.certificate, &key.public)
    }

    /// Persists a new certificate and starts presenting it.
    pub(super) fn take(&self, pem: &str, public_key: &[u8]) -> Result<(), Refusal> {
        let nonsense = |why: &str| Refusal::new(&codes::PEER_NONSENSE, format!("the new certificate {why}"));
        let new = certificate("the new certificate", pem).map_err(|why| nonsense(&why.to_string()))?;
        if !is_for(&new, self.kept.cluster, self.kept.node) || !is_signed(&new, &self.identity.ca, public_key)
        {
            return Err(nonsense("is not for this node, or was not issued by its CA"));
        }
        let is_future =
            [&self.clock, &self.signing_clock].iter().any(|it| self.is_issued_in_future(it.wall()));
        if end_of(&new) <= Some(self.ends()) && !is_future {
            return Err(nonsense("expires no later than the old one"));
        }
        self.files.persist_certificate(pem)?;
        self.identity.shown.renew(new);
        tracing::info!(node = self.kept.node.0, "renewed the node certificate");
        Ok(())
    }
}
