//! The ids, certificates and key with which a node authenticates to its peers.
//!
//! A cluster has an id and a private CA. Each node has a number, a key and a certificate for
//! `node-NUMBER.CLUSTER.outlast`.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use engine::id::NodeId;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use sha2::{Digest as _, Sha256};

/// A cluster's id, chosen randomly at creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    /// Parses the 32-digit display form.
    pub fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; 16];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        (!text.contains(char::is_uppercase)).then_some(Self(bytes))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The standard SHA-256 fingerprint of a CA certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// The fingerprint of a certificate.
    pub fn of(certificate: &CertificateDer<'_>) -> Self {
        Self(Sha256::digest(certificate).into())
    }
}

/// The name in a node's certificate.
pub fn host_of(cluster: ClusterId, node: NodeId) -> String {
    format!("node-{node}.{cluster}.outlast")
}

/// A node's certificates and key, as stored in its files.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeCredentials {
    /// The CA certificate, in PEM.
    pub ca: String,
    /// The node's certificate, PEM.
    pub certificate: String,
    /// The node's private key, PEM (PKCS 8).
    pub key: String,
}

impl fmt::Debug for NodeCredentials {
    /// Omits the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proof").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// Why an identity cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// An input is malformed.
    #[error("{what}: {why}")]
    Text {
        /// The item or operation that failed.
        what: &'static str,
        /// The parser's error.
        why: String,
    },
    /// The certificate is for another node or another cluster.
    #[error("the certificate is not for {host}")]
    OtherNode {
        /// The expected host name.
        host: String,
    },
    /// Keys, certificates or settings are inconsistent.
    #[error("{what}: {why}")]
    Tls {
        /// The item or operation that failed.
        what: &'static str,
        /// The library's error.
        why: String,
    },
}

impl Unusable {
    pub(crate) fn tls(what: &'static str) -> impl FnOnce(rustls::Error) -> Self {
        move |error| Self::Tls { what, why: error.to_string() }
    }
}

/// This node's identity and credentials.
#[derive(Debug)]
pub struct Identity {
    /// Which cluster it belongs to.
    pub cluster: ClusterId,
    /// Its number in the catalog.
    pub node: NodeId,
    /// Its display name.
    pub name: String,
    pub(crate) ca: CertificateDer<'static>,
    pub(crate) shown: PresentedCertificate,
    pub(crate) key: PrivateKeyDer<'static>,
    /// The node's identity from before a cluster recovery replaced the CA.
    pub(crate) retired: Option<Box<Self>>,
}

impl Identity {
    /// Parses the credentials and checks that the certificate names this node. Peers check its current validity.
    pub fn new(
        cluster: ClusterId,
        node: NodeId,
        name: String,
        credentials: &NodeCredentials,
    ) -> Result<Self, Unusable> {
        let ca = certificate("the CA certificate", &credentials.ca)?;
        let own = certificate("the node's certificate", &credentials.certificate)?;
        let key = PrivateKeyDer::from_pem_slice(credentials.key.as_bytes())
            .map_err(|error| Unusable::Text { what: "the node's key", why: error.to_string() })?;
        if !is_for(&own, cluster, node) {
            return Err(Unusable::OtherNode { host: host_of(cluster, node) });
        }
        Ok(Self { cluster, node, name, ca, shown: PresentedCertificate::new(own), key, retired: None })
    }

    /// The fingerprint of the cluster's CA.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.ca)
    }
}

/// Parses a PEM certificate. `what` names it in the error.
pub fn certificate(what: &'static str, pem: &str) -> Result<CertificateDer<'static>, Unusable> {
    CertificateDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| Unusable::Text { what, why: error.to_string() })
}

/// Whether a certificate names this node of this cluster. Does not verify the signature.
pub(crate) fn is_for(certificate: &CertificateDer<'_>, cluster: ClusterId, node: NodeId) -> bool {
    let Ok(host) = ServerName::try_from(host_of(cluster, node)) else { return false };
    rustls::server::ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| rustls::client::verify_server_name(&parsed, &host).is_ok())
}

/// The certificate that a node presents, replaceable at run time.
#[derive(Debug, Clone)]
pub(crate) struct PresentedCertificate(Arc<Mutex<CertificateDer<'static>>>);

impl PresentedCertificate {
    fn new(certificate: CertificateDer<'static>) -> Self {
        Self(Arc::new(Mutex::new(certificate)))
    }

    /// The current certificate.
    pub(crate) fn now(&self) -> CertificateDer<'static> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn renew(&self, certificate: CertificateDer<'static>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = certificate;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::identity::ca::{CertificateAuthority, new_key};

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    #[test]
    fn a_cluster_id_round_trips_through_its_display_form() {
        let cluster = ClusterId([0xa1; 16]);
        assert_eq!(ClusterId::parse(&cluster.to_string()), Some(cluster));
        for text in ["", "a1", &"A1".repeat(16), &"g1".repeat(16), &"é1".repeat(11)] {
            assert_eq!(ClusterId::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_certificate_is_for_one_node_of_one_cluster() {
        let cluster = ClusterId([1; 16]);
        let authority = CertificateAuthority::found(cluster, NOW).unwrap();
        let key = new_key().unwrap();
        let credentials = NodeCredentials {
            ca: authority.certificate_pem().to_owned(),
            certificate: authority.sign(NodeId(12), &key.public, NOW).unwrap(),
            key: key.pem,
        };
        let identity = |cluster, node| Identity::new(cluster, NodeId(node), "a".to_owned(), &credentials);
        assert!(identity(cluster, 12).is_ok());
        for (cluster, node) in [(cluster, 1), (cluster, 2), (ClusterId([2; 16]), 12)] {
            assert!(matches!(identity(cluster, node), Err(Unusable::OtherNode { .. })), "{node}");
        }
        assert!(!format!("{credentials:?}").contains(&credentials.key), "a key is not logged by accident");
        let invalid = NodeCredentials { key: "no key".to_owned(), ..credentials.clone() };
        let refused = Identity::new(cluster, NodeId(12), String::new(), &invalid);
        assert!(matches!(refused, Err(Unusable::Text { what: "the node's key", .. })));
    }
}
