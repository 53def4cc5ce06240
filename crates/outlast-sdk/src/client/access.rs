//! Credentials and trusted CA certificates.
//!
//! `transport` makes the connection that uses them.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use http::HeaderValue;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::error::Error;

/// Credentials and TLS trust settings for a server. When they are set, a remote address without a scheme
/// defaults to `https`.
///
/// ```no_run
/// # use outlast_sdk::{Access, Client, Worker};
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let access = Access::token(&std::fs::read_to_string("shop.token")?)?
///     .ca_certificate(&std::fs::read_to_string("ca.pem")?)?;
/// let client = Client::new("https://orders.example:4001")?.access(&access);
/// let worker = Worker::new("https://orders.example:4001").access(access);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Access {
    pub(super) proof: Bearer,
    /// `None` uses the system's CA certificates.
    pub(super) authorities: Option<RootCertStore>,
}

/// The current `authorization` header, and whether it has been renewed. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Bearer(Arc<RwLock<(HeaderValue, bool)>>);

impl Bearer {
    pub(super) fn header(&self) -> HeaderValue {
        self.0.read().unwrap_or_else(PoisonError::into_inner).0.clone()
    }

    pub(super) fn was_renewed(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).1
    }
}

/// `std::fs::read_to_string` keeps it.
const BYTE_ORDER_MARK: char = '\u{feff}';

fn header_of(token: &str) -> Result<HeaderValue, Error> {
    let header =
        HeaderValue::try_from(format!("Bearer {}", token.trim_start_matches(BYTE_ORDER_MARK).trim()));
    let mut header = header.map_err(|_| Error::Invalid("token".to_owned()))?;
    header.set_sensitive(true);
    Ok(header)
}

impl fmt::Debug for Access {
    /// Omits the token.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Access").finish_non_exhaustive()
    }
}

impl Access {
    /// Authenticates with a bearer token.
    ///
    /// ```
    /// let access = outlast_sdk::Access::token("olt_0123456789abcdef")?;
    /// # Ok::<(), outlast_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// The token contains invalid characters.
    pub fn token(text: &str) -> Result<Self, Error> {
        Ok(Self { proof: Bearer(Arc::new(RwLock::new((header_of(text)?, false)))), authorities: None })
    }

    /// Replaces the token in every client and worker that uses this value or a clone of it. Call it before the
    /// current token expires. A worker keeps its running activities.
    ///
    /// ```
    /// let access = outlast_sdk::Access::token("first")?;
    /// let worker = outlast_sdk::Worker::new("https://orders.example:4001").access(access.clone());
    /// access.renew("second")?;
    /// # Ok::<(), outlast_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// The token contains invalid characters. The current one stays in use.
    pub fn renew(&self, token: &str) -> Result<(), Error> {
        let header = header_of(token)?;
        *self.proof.0.write().unwrap_or_else(PoisonError::into_inner) = (header, true);
        Ok(())
    }

    /// Verifies the server against the CA certificates in `pem` instead of the system's. Repeated calls add
    /// certificates.
    ///
    /// ```no_run
    /// # fn example(access: outlast_sdk::Access) -> Result<(), Box<dyn std::error::Error>> {
    /// let access = access.ca_certificate(&std::fs::read_to_string("ca.pem")?)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `pem` contains no certificate, or an invalid one.
    pub fn ca_certificate(mut self, pem: &str) -> Result<Self, Error> {
        let invalid = || Error::Invalid("CA certificate is not valid PEM".to_owned());
        let mut roots = self.authorities.take().unwrap_or_else(RootCertStore::empty);
        for root in CertificateDer::pem_slice_iter(pem.replace(BYTE_ORDER_MARK, "").as_bytes()) {
            roots.add(root.map_err(|_| invalid())?).map_err(|_| invalid())?;
        }
        if roots.is_empty() {
            return Err(invalid());
        }
        self.authorities = Some(roots);
        Ok(self)
    }
}

/// Builds the TLS configuration from the given CA certificates, or the system's.
pub(super) fn tls(authorities: Option<RootCertStore>) -> Arc<ClientConfig> {
    let authorities = authorities.unwrap_or_else(|| {
        let mut roots = RootCertStore::empty();
        // The system store may contain invalid certificates.
        let _counts = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots
    });
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but aws-lc is a heavy C build")]
    let mut config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("the provider has all that TLS needs")
        .with_root_certificates(authorities)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_redacted_and_an_invalid_one_is_rejected() {
        let access = Access::token("olt_secret\n").unwrap();
        assert!(!format!("{access:?} {:?}", access.proof).contains("secret"));
        assert!(Access::token("a\nb").is_err());
        assert!(
            access.clone().ca_certificate("").is_err() && access.ca_certificate("no certificate").is_err()
        );
    }
}
