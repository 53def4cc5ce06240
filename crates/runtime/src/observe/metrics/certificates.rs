//! Expiry times of the node's certificates.
//!
//! `peers::identity` parses and renews the certificates.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::Gauges;

/// How long before expiry the node starts warning.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 86_400);

/// The role of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certificate {
    /// Presented to peers.
    Node,
    /// The cluster CA certificate.
    Authority,
    /// Presented to clients and workers.
    Clients,
}

impl Certificate {
    /// Value of the `certificate` label.
    fn label(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Authority => "authority",
            Self::Clients => "clients",
        }
    }

    /// Names the certificate and its file in messages.
    pub fn place(self) -> &'static str {
        match self {
            Self::Node => "the node's peer certificate (cluster/node.pem)",
            Self::Authority => "the cluster CA certificate (cluster/ca.pem)",
            Self::Clients => "the certificate for clients and workers (tls.certificate)",
        }
    }
}

/// Expiry gauges, and the same times for health checks.
#[derive(Debug, Default)]
pub struct CertificateMetrics {
    pub(super) ends: Gauges,
    known: Mutex<BTreeMap<Certificate, Duration>>,
}

impl CertificateMetrics {
    /// Records a certificate's expiry as Unix time.
    pub fn ends(&self, certificate: Certificate, at: Option<Duration>) {
        let Some(at) = at else { return };
        let labels = vec![("certificate", certificate.label().to_owned())];
        self.ends.get_or_create(&labels).set(i64::try_from(at.as_secs()).unwrap_or(i64::MAX));
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(certificate, at);
    }

    /// Whether the certificate has expired or expires soon.
    pub fn is_soon(&self, certificate: Certificate, now: Duration) -> bool {
        self.soon(now).iter().any(|(found, _)| *found == certificate)
    }

    /// Certificates that have expired or expire soon, with their expiry times.
    pub fn soon(&self, now: Duration) -> Vec<(Certificate, Duration)> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known
            .iter()
            .filter(|(_, at)| **at <= now + WARN_BEFORE)
            .map(|(certificate, at)| (*certificate, *at))
            .collect()
    }
}
