//! Mutual TLS 1.3 between nodes, with certificates from the cluster's CA.
//!
//! Certificate names are checked in `handshake`, where both sides can be told what is wrong.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use platform::Clock;
use runtime::observe::{codes, rfc3339};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::time_provider::TimeProvider;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme,
};

use super::handshake::HandshakeError;
use crate::Refusal;
use crate::credentials::{Fingerprint, Identity, PresentedCertificate, Unusable};

/// The ALPN protocol of a peer session.
pub(super) const SESSION: &[u8] = b"outlast-session";
/// The ALPN protocol of a relay request.
pub(super) const RELAY_PROTOCOL: &[u8] = b"outlast-detour";
/// The ALPN protocol of a join request.
pub(crate) const JOIN: &[u8] = b"outlast-join";
/// Probes and joins that are authenticated by the bootstrap secret.
pub(crate) const BOOTSTRAP: &[u8] = b"outlast-bootstrap";

/// The clock for certificate validity.
#[derive(Debug)]
pub struct ValidityClock(pub Arc<dyn Clock>);

impl TimeProvider for ValidityClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(self.0.wall()))
    }
}

/// TLS for the listener. The presence of a client certificate is checked later, because joining nodes have none.
pub(crate) fn listening(identity: &Identity, clock: Arc<dyn Clock>) -> Result<Arc<ServerConfig>, Unusable> {
    let provider = runtime::crypto::provider();
    let roots = Arc::new(roots(&identity.ca)?);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider))
        .allow_unauthenticated()
        .build()
        .map_err(|error| Unusable::Tls { what: "load the CA certificate", why: error.to_string() })?;
    let mut config = ServerConfig::builder_with_details(provider, Arc::new(ValidityClock(clock)))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(Unusable::tls("enable TLS 1.3"))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(CertificateResolver::of(identity)?));
    config.alpn_protocols =
        vec![SESSION.to_vec(), RELAY_PROTOCOL.to_vec(), JOIN.to_vec(), BOOTSTRAP.to_vec()];
    // A resumed connection would not show its certificate again.
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// TLS for a dialler.
pub(super) fn dialling(identity: &Identity, clock: Arc<dyn Clock>) -> Result<Arc<ClientConfig>, Unusable> {
    let provider = runtime::crypto::provider();
    let trust = Trust::Authority(roots(&identity.ca)?);
    let verifier = ClusterCaVerifier { trust, algorithms: algorithms(&provider) };
    let mut config = ClientConfig::builder_with_details(provider, Arc::new(ValidityClock(clock)))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(Unusable::tls("enable TLS 1.3"))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(CertificateResolver::of(identity)?));
    config.alpn_protocols = vec![SESSION.to_vec(), ca_tag(identity)];
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(Arc::new(config))
}

/// An ALPN entry that is never selected. It tells the listener which CA the dialler trusts.
fn ca_tag(identity: &Identity) -> Vec<u8> {
    format!("outlast-ca-{:.16}", hex::encode(identity.fingerprint().0)).into_bytes()
}

/// Whether a dialler wants a session but does not announce this node's CA.
pub(super) fn expects_other_ca(hello: &ClientHello<'_>, identity: &Identity) -> bool {
    let offers = |name: &[u8]| hello.alpn().is_some_and(|mut all| all.any(|it| it == name));
    offers(SESSION) && !offers(&ca_tag(identity))
}

/// TLS for dialling a relay.
pub(super) fn relay_config(dialling: &ClientConfig) -> Arc<ClientConfig> {
    let mut config = dialling.clone();
    config.alpn_protocols = vec![RELAY_PROTOCOL.to_vec()];
    Arc::new(config)
}

/// TLS for a joining node, which has no certificate and knows only the CA's fingerprint.
pub(crate) fn joining(
    fingerprint: Fingerprint,
    clock: Arc<dyn Clock>,
) -> Result<Arc<ClientConfig>, Unusable> {
    without_certificate(Trust::Fingerprint(fingerprint), JOIN, clock)
}

/// TLS for a node that knows no CA. The caller must authenticate the server by the bootstrap secret.
pub(crate) fn bootstrapping(clock: Arc<dyn Clock>) -> Result<Arc<ClientConfig>, Unusable> {
    without_certificate(Trust::Presented, BOOTSTRAP, clock)
}

fn without_certificate(
    trust: Trust,
    protocol: &[u8],
    clock: Arc<dyn Clock>,
) -> Result<Arc<ClientConfig>, Unusable> {
    let provider = runtime::crypto::provider();
    let verifier = ClusterCaVerifier { trust, algorithms: algorithms(&provider) };
    let mut config = ClientConfig::builder_with_details(provider, Arc::new(ValidityClock(clock)))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(Unusable::tls("enable TLS 1.3"))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(Arc::new(config))
}

/// TLS wants a name even where none is checked.
pub(crate) fn any_name() -> ServerName<'static> {
    ServerName::try_from("node.outlast").expect("a name of two labels")
}

/// Presents the node's current certificate, which may have been renewed.
#[derive(Debug)]
struct CertificateResolver {
    shown: PresentedCertificate,
    ca: CertificateDer<'static>,
    key: Arc<dyn SigningKey>,
}

impl CertificateResolver {
    fn of(identity: &Identity) -> Result<Self, Unusable> {
        let (shown, ca) = (identity.shown.clone(), identity.ca.clone());
        let chain = vec![shown.now(), ca.clone()];
        let whole = CertifiedKey::from_der(chain, identity.key.clone_key(), &runtime::crypto::provider());
        let key = whole.map_err(Unusable::tls("use the node's certificate"))?.key;
        Ok(Self { shown, ca, key })
    }

    fn now(&self) -> Arc<CertifiedKey> {
        let chain = vec![self.shown.now(), self.ca.clone()];
        Arc::new(CertifiedKey::new(chain, Arc::clone(&self.key)))
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.now())
    }
}

impl ResolvesClientCert for CertificateResolver {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.now())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn roots(ca: &CertificateDer<'static>) -> Result<RootCertStore, Unusable> {
    let mut roots = RootCertStore::empty();
    roots.add(ca.clone()).map_err(Unusable::tls("load the CA certificate"))?;
    Ok(roots)
}

fn algorithms(provider: &CryptoProvider) -> WebPkiSupportedAlgorithms {
    provider.signature_verification_algorithms
}

/// Accepts any certificate from the cluster's CA, regardless of its name.
#[derive(Debug)]
struct ClusterCaVerifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
}

/// How the CA is identified.
#[derive(Debug)]
enum Trust {
    Authority(RootCertStore),
    Fingerprint(Fingerprint),
    /// Whichever CA the server presents, which authenticates nothing.
    Presented,
}

impl Trust {
    /// The trusted CA. Peers present it along with their own certificate.
    fn roots(&self, shown: &[CertificateDer<'_>]) -> Result<Cow<'_, RootCertStore>, rustls::Error> {
        let authority = match self {
            Self::Authority(roots) => return Ok(Cow::Borrowed(roots)),
            Self::Fingerprint(wanted) => shown.iter().find(|shown| Fingerprint::of(shown) == *wanted),
            Self::Presented => shown.first(),
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.ok_or(CertificateError::UnknownIssuer)?.clone().into_owned())?;
        Ok(Cow::Owned(roots))
    }
}

impl ServerCertVerifier for ClusterCaVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        rustls::client::verify_server_cert_signed_by_trust_anchor(
            &parsed,
            self.trust.roots(intermediates)?.as_ref(),
            intermediates,
            now,
            self.algorithms.all,
        )?;
        // A join has no handshake to check the node name. Certificates for client listeners are told apart by
        // being valid for server authentication only.
        if matches!(self.trust, Trust::Fingerprint(_)) {
            let roots = Arc::new(self.trust.roots(intermediates)?.into_owned());
            let of_nodes = WebPkiClientVerifier::builder_with_provider(roots, runtime::crypto::provider());
            let of_nodes = of_nodes.build().map_err(|error| rustls::Error::General(error.to_string()))?;
            of_nodes.verify_client_cert(end_entity, intermediates, now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.2 is not supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Classifies a stream error. A TLS error is a rejection by either side. With TLS 1.3, a dialler learns that its
/// certificate was rejected only when it reads.
pub(crate) fn classify_error(error: io::Error) -> HandshakeError {
    use rustls::Error as Tls;
    if error.kind() == io::ErrorKind::InvalidData && error.get_ref().is_some_and(|inner| !inner.is::<Tls>()) {
        return HandshakeError::Refused(Refusal::new(&codes::PEER_NONSENSE, error.to_string()));
    }
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Tls>()) {
        None => HandshakeError::Broken(error),
        Some(Tls::InvalidCertificate(why)) => HandshakeError::Refused(certificate_refused(why)),
        Some(Tls::NoCertificatesPresented) => HandshakeError::Refused(no_certificate()),
        Some(Tls::AlertReceived(alert)) => HandshakeError::RefusedBy(alerted(*alert)),
        Some(other) => HandshakeError::Refused(Refusal::new(&codes::PEER_NONSENSE, other.to_string())),
    }
}

/// The error for a peer that presented no certificate.
pub(super) fn no_certificate() -> Refusal {
    Refusal::new(&codes::PEER_NOT_TRUSTED, "the peer presented no certificate")
}

fn certificate_refused(why: &CertificateError) -> Refusal {
    match why {
        CertificateError::ExpiredContext { not_after, .. } => {
            let ended = rfc3339::since_1970(Duration::from_secs(not_after.as_secs()));
            let text = format!(
                "the peer's certificate has expired ({ended}) by this node's clock: the peer renews it once \
                 it is running and reaches a node with the CA key (ca.key)"
            );
            Refusal::new(&codes::PEER_CLOCK, text)
        }
        CertificateError::Expired
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => Refusal::new(
            &codes::PEER_CLOCK,
            format!(
                "the peer's certificate is not valid at this time ({why}): check the clocks of both machines"
            ),
        ),
        other => Refusal::new(
            &codes::PEER_NOT_TRUSTED,
            format!("the peer's certificate was not issued by this cluster's CA ({other})"),
        ),
    }
}

fn alerted(alert: AlertDescription) -> Refusal {
    match alert {
        AlertDescription::CertificateExpired => Refusal::new(
            &codes::PEER_CLOCK,
            "by the peer's clock, this node's certificate (cluster/node.pem) has expired or is not valid \
             yet: `outlast status` shows its expiry; if that is not soon, check the clocks of both machines",
        ),
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::DecryptError
        | AlertDescription::AccessDenied
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateRequired => Refusal::new(
            &codes::PEER_NOT_TRUSTED,
            format!("the peer does not trust this node's certificate ({alert:?})"),
        ),
        other => Refusal::new(&codes::PEER_NONSENSE, format!("the peer aborted TLS ({other:?})")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joining_node_rejects_a_listener_certificate_as_a_node_certificate() {
        use rustls::pki_types::pem::PemObject as _;

        use crate::credentials::ClusterId;
        use crate::identity::ca::CertificateAuthority;
        use crate::net::testing::NOW;

        let authority = CertificateAuthority::found(ClusterId([7; 16]), NOW).unwrap();
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let ca = der(authority.certificate_pem());
        let (shown, _) = authority.sign_for_clients(&["orders.example".to_owned()], NOW).unwrap();
        let trust = Trust::Fingerprint(Fingerprint::of(&ca));
        let verifier = ClusterCaVerifier { trust, algorithms: algorithms(&runtime::crypto::provider()) };
        let now = UnixTime::since_unix_epoch(NOW);
        assert!(verifier.verify_server_cert(&der(&shown), &[ca], &any_name(), &[], now).is_err());
    }
}
