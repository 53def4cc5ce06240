//! Until when a certificate is good, whoever signed it.
//!
//! Not here: whether it is good now, which those look at to whom it is shown (`net::tls`).

use std::time::Duration;

use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};

/// When a certificate ends, since 1970. `None`: it is none that can be read.
pub fn end_of(certificate: &CertificateDer<'_>) -> Option<Duration> {
    // Whoever asks whether it is good at the end of time is told when it ends, before anything else is looked at.
    match verify(certificate, &RootCertStore::empty(), Duration::MAX) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(Duration::from_secs(not_after.as_secs()))
        }
        Ok(()) | Err(_) => None,
    }
}

/// Whether a certificate's time has not come at `at`, since 1970.
pub(super) fn begins_after(certificate: &CertificateDer<'_>, at: Duration) -> bool {
    let verdict = verify(certificate, &RootCertStore::empty(), at);
    matches!(verdict, Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })))
}

/// Whether an authority has signed a certificate for the key of which this is the public half. The certificate may
/// have ended.
pub(super) fn is_signed(
    certificate: &CertificateDer<'_>,
    by: &CertificateDer<'_>,
    public_key: &[u8],
) -> bool {
    let mut roots = RootCertStore::empty();
    let is_read = roots.add(by.clone().into_owned()).is_ok();
    let is_good = |end| verify(certificate, &roots, end).is_ok();
    is_read && has_key(certificate, public_key) && end_of(certificate).is_some_and(is_good)
}

/// Whether a certificate is for this public key, which stands in it as it is.
pub(super) fn has_key(certificate: &CertificateDer<'_>, public_key: &[u8]) -> bool {
    !public_key.is_empty() && certificate.windows(public_key.len()).any(|window| window == public_key)
}

fn verify(certificate: &CertificateDer<'_>, roots: &RootCertStore, at: Duration) -> Result<(), Error> {
    let algorithms = ring::default_provider().signature_verification_algorithms.all;
    let parsed = ParsedCertificate::try_from(certificate)?;
    let at = UnixTime::since_unix_epoch(at);
    rustls::client::verify_server_cert_signed_by_trust_anchor(&parsed, roots, &[], at, algorithms)
}
