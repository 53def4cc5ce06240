//! The cluster's private certificate authority (CA), which certifies node identities.
//!
//! Certificates are backdated by a week to tolerate clock skew.

use std::time::Duration;

use engine::id::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, date_time_ymd,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};

use super::validity::{common_name, has_key, is_signed};
use crate::credentials::{ClusterId, Unusable, host_of};

/// How far a node's clock may be behind the issuer's.
const BACKDATED: Duration = Duration::from_secs(7 * 86_400);
const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// Lifetime of a node certificate.
const NODE_YEARS: u32 = 10;
/// Lifetime of the CA certificate.
const AUTHORITY_YEARS: u32 = 20;
/// Total validity of a listener certificate. Apple systems reject more than 825 days, even from a private CA.
const LISTENER_VALIDITY: Duration = Duration::from_secs(824 * 86_400);
/// An uncompressed P-256 point: a format byte and two coordinates.
const PUBLIC_KEY_BYTES: usize = 65;

/// A node's key pair.
pub struct NewKey {
    /// The private key, PEM (PKCS 8).
    pub pem: String,
    /// The public key: an uncompressed point of P-256.
    pub public: Vec<u8>,
}

impl NewKey {
    /// Derives the key pair from a private key.
    pub(super) fn load(pem: String) -> Result<Self, Unusable> {
        let key = KeyPair::from_pem(&pem).map_err(failed("read the node's key"))?;
        Ok(Self { pem, public: key.public_key_raw().to_vec() })
    }
}

impl std::fmt::Debug for NewKey {
    /// Omits private keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewKey").field("public", &self.public).finish_non_exhaustive()
    }
}

/// Generates a key from system randomness.
pub fn new_key() -> Result<NewKey, Unusable> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed("generate a key"))?;
    Ok(NewKey { pem: key.serialize_pem(), public: key.public_key_raw().to_vec() })
}

/// The CA's certificate and signing key.
#[derive(Debug)]
pub struct CertificateAuthority {
    cluster: ClusterId,
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl CertificateAuthority {
    /// Creates a CA; `now` is wall-clock time.
    pub fn found(cluster: ClusterId, now: Duration) -> Result<Self, Unusable> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed("generate a key"))?;
        let mut params = authority_params(&name_of(cluster))?;
        set_validity(&mut params, now, AUTHORITY_YEARS);
        let certificate = params.self_signed(&key).map_err(failed("sign the CA certificate"))?.pem();
        Ok(Self { cluster, issuer: Issuer::new(params, key), certificate })
    }

    /// Loads a CA from its PEM certificate and key.
    pub fn load(cluster: ClusterId, certificate: String, key: &str) -> Result<Self, Unusable> {
        let key = KeyPair::from_pem(key).map_err(failed("read the CA key"))?;
        let parsed = CertificateDer::from_pem_slice(certificate.as_bytes())
            .map_err(|error| Unusable::Text { what: "the CA certificate", why: error.to_string() })?;
        // Signatures would not verify if the certificate were for a different key.
        if !has_key(&parsed, key.public_key_raw()) {
            let why = "it does not match the CA certificate".to_owned();
            return Err(Unusable::Text { what: "the CA key", why });
        }
        let params = authority_params(&common_name(&parsed).unwrap_or_default())?;
        Ok(Self { cluster, issuer: Issuer::new(params, key), certificate })
    }

    /// Whether it was created for this cluster, and not for one that this cluster was restored from.
    pub(super) fn is_native(&self) -> bool {
        let own = CertificateDer::from_pem_slice(self.certificate.as_bytes()).ok();
        own.and_then(|own| common_name(&own)) == Some(name_of(self.cluster))
    }

    /// Its certificate, PEM.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// Its private key, PEM (PKCS 8).
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a PEM certificate that binds `public_key` to this node. The key must be an uncompressed P-256
    /// point.
    pub fn sign(&self, node: NodeId, public_key: &[u8], now: Duration) -> Result<String, Unusable> {
        if public_key.len() != PUBLIC_KEY_BYTES || public_key.first() != Some(&4) {
            let why = format!("{} bytes are not a P-256 point", public_key.len());
            return Err(Unusable::Text { what: "the node's public key", why });
        }
        let purposes = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let params = params_for(&[host_of(self.cluster, node)], purposes, now)?;
        let signed = params.signed_by(&Point(public_key), &self.issuer);
        Ok(signed.map_err(failed("sign a node's certificate"))?.pem())
    }

    /// Whether this CA issued the certificate for this key, ignoring expiry.
    pub(super) fn has_signed(&self, certificate: &CertificateDer<'_>, public_key: &[u8]) -> bool {
        let own = CertificateDer::from_pem_slice(self.certificate.as_bytes());
        own.is_ok_and(|own| is_signed(certificate, &own, public_key))
    }

    /// Issues a PEM certificate and key for the client listeners. It cannot impersonate a peer: it has no
    /// node name and is not valid for client authentication.
    pub fn sign_for_clients(&self, names: &[String], now: Duration) -> Result<(String, NewKey), Unusable> {
        let is_node_name =
            |name: &&String| name.trim_end_matches('.').to_ascii_lowercase().ends_with(".outlast");
        if let Some(name) = names.iter().find(is_node_name) {
            let why = format!("{name:?} is reserved for node identities");
            return Err(Unusable::Text { what: "the names", why });
        }
        let is_no_host =
            |name: &&String| ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_err();
        if let Some(name) = names.iter().find(is_no_host) {
            let why = format!("{name:?} must be a host name or an IP address, without scheme or port");
            return Err(Unusable::Text { what: "the names", why });
        }
        let key = new_key()?;
        let mut params = params_for(names, vec![ExtendedKeyUsagePurpose::ServerAuth], now)?;
        params.not_after = params.not_before + LISTENER_VALIDITY;
        let signed = params.signed_by(&Point(&key.public), &self.issuer);
        Ok((signed.map_err(failed("sign a certificate"))?.pem(), key))
    }
}

fn params_for(
    names: &[String],
    purposes: Vec<ExtendedKeyUsagePurpose>,
    now: Duration,
) -> Result<CertificateParams, Unusable> {
    let mut params = CertificateParams::new(names).map_err(failed("name a certificate"))?;
    params.distinguished_name.push(DnType::CommonName, names.first().cloned().unwrap_or_default());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = purposes;
    params.use_authority_key_identifier_extension = true;
    set_validity(&mut params, now, NODE_YEARS);
    Ok(params)
}

fn name_of(cluster: ClusterId) -> String {
    format!("authority of {cluster}")
}

fn authority_params(name: &str) -> Result<CertificateParams, Unusable> {
    let mut params = CertificateParams::new([]).map_err(failed("name a certificate"))?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn set_validity(params: &mut CertificateParams, now: Duration, years: u32) {
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + now.saturating_sub(BACKDATED);
    params.not_after = epoch + now + YEAR * years;
}

fn failed(what: &'static str) -> impl FnOnce(rcgen::Error) -> Unusable {
    move |error| Unusable::Tls { what, why: error.to_string() }
}

/// A public key whose private half is elsewhere.
struct Point<'a>(&'a [u8]);

impl PublicKeyData for Point<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    #[test]
    fn a_ca_round_trips_through_its_files() {
        let cluster = ClusterId([7; 16]);
        let authority = CertificateAuthority::found(cluster, NOW).unwrap();
        let certificate = authority.certificate_pem().to_owned();
        let again = CertificateAuthority::load(cluster, certificate.clone(), &authority.key_pem()).unwrap();
        assert_eq!(again.certificate_pem(), certificate);
        let other = CertificateAuthority::found(cluster, NOW).unwrap();
        let mixed = CertificateAuthority::load(cluster, certificate, &other.key_pem()).unwrap_err();
        assert!(mixed.to_string().contains("does not match"), "{mixed}");
    }

    #[test]
    fn a_listener_certificate_rejects_node_names_and_invalid_host_names() {
        let authority = CertificateAuthority::found(ClusterId([7; 16]), NOW).unwrap();
        let sign = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            authority.sign_for_clients(&names, NOW)
        };
        assert!(sign(&["orders.example", "*.orders.example", "127.0.0.1", "::1"]).is_ok());
        let node = host_of(ClusterId([7; 16]), NodeId(1));
        for name in
            [node.as_str(), "NODE.Outlast", "x.outlast.", "a.example:4443", "https://a", "a,b", "[::1]", ""]
        {
            assert!(sign(&["orders.example", name]).is_err(), "{name}");
        }
    }

    #[test]
    fn an_invalid_public_key_is_not_signed() {
        let authority = CertificateAuthority::found(ClusterId([7; 16]), NOW).unwrap();
        for key in [&[][..], &[4; 64], &[2; 65], &[4; 66]] {
            assert!(authority.sign(NodeId(2), key, NOW).is_err(), "{} bytes", key.len());
        }
    }

    #[test]
    fn a_listener_certificate_is_valid_for_less_than_825_days() {
        let authority = CertificateAuthority::found(ClusterId([7; 16]), NOW).unwrap();
        let (pem, _) = authority.sign_for_clients(&["localhost".to_owned()], NOW).unwrap();
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
        let validity = parsed.validity();
        assert_eq!(validity.not_after.timestamp() - validity.not_before.timestamp(), 824 * 86_400);
    }
}
