//! Reads the validity period, names and public key of a certificate. Handshakes are verified in `net::tls`.

use std::net::IpAddr;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use x509_parser::prelude::{ASN1Time, GeneralName, X509Certificate, parse_x509_certificate};

/// The expiry time since the Unix epoch, or `None` if the certificate is malformed.
pub fn end_of(certificate: &CertificateDer<'_>) -> Option<Duration> {
    since_epoch(parse(certificate)?.validity().not_after)
}

/// Whether the certificate is not yet valid at `at`, a time since the Unix epoch.
pub(super) fn begins_after(certificate: &CertificateDer<'_>, at: Duration) -> bool {
    parse(certificate).is_some_and(|parsed| since_epoch(parsed.validity().not_before) > Some(at))
}

/// Whether `ca` issued the certificate for `public_key`. An expired certificate counts, so that it can be renewed.
pub(super) fn is_signed(
    certificate: &CertificateDer<'_>,
    ca: &CertificateDer<'_>,
    public_key: &[u8],
) -> bool {
    let (Ok(parsed), Some(expiry)) = (ParsedCertificate::try_from(certificate), end_of(certificate)) else {
        return false;
    };
    let mut roots = RootCertStore::empty();
    let algorithms = runtime::crypto::provider().signature_verification_algorithms.all;
    let at = UnixTime::since_unix_epoch(expiry);
    has_key(certificate, public_key)
        && roots.add(ca.clone().into_owned()).is_ok()
        && verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], at, algorithms).is_ok()
}

/// Whether `public_key`, in its raw encoding, is the certificate's subject key.
pub(super) fn has_key(certificate: &CertificateDer<'_>, public_key: &[u8]) -> bool {
    parse(certificate).is_some_and(|parsed| *parsed.public_key().subject_public_key.data == *public_key)
}

/// The common name of the certificate's subject.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    Some(parse(certificate)?.subject().iter_common_name().next()?.as_str().ok()?.to_owned())
}

/// The host names and addresses in a certificate, if `ca` has issued it.
pub(super) fn hosts(certificate: &CertificateDer<'_>, ca: &CertificateDer<'_>) -> Option<Vec<String>> {
    let parsed = parse(certificate)?;
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes)
                .map(IpAddr::from)
                .or(<[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        }
        _ => None,
    };
    let hosts =
        parsed.subject_alternative_name().ok()??.value.general_names.iter().filter_map(host).collect();
    is_signed(certificate, ca, &parsed.public_key().subject_public_key.data).then_some(hosts)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, parsed)| parsed)
}

fn since_epoch(time: ASN1Time) -> Option<Duration> {
    time.timestamp().try_into().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_subject_key_matches() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        assert!(has_key(certificate.der(), key.public_key_raw()));
        assert!(!has_key(certificate.der(), &key.public_key_raw()[1..]));
        assert_eq!(end_of(&certificate.der()[..40].into()), None);
    }
}
