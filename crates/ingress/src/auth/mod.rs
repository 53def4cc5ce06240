//! Listener authentication: TLS plus credentials, the rules for loopback, or none.
//!
//! The credential is the connection's client certificate or a call's `authorization: Bearer TOKEN`. A token
//! takes precedence. Permissions are checked by `authorize`.

pub mod failures;
pub mod loopback;
pub mod refusals;
pub mod tls;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::catalog::CredentialView;
use engine::time::Timestamp;
use http::{HeaderMap, header};
use node::catalog::credentials::{Access, AuthError};
use partition::clock::timestamp;
use platform::Clock;
use runtime::auth::Principal;
use runtime::auth::unauthenticated::{UnauthenticatedConnection, UnauthenticatedConnections};
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use self::failures::Failures;
use self::loopback::{ClientTrust, LoopbackAuth};
use self::tls::{Certificates, Protocol, Trust};

/// Unauthenticated connections per address: a quarter of an HTTP listener's limit, which is enough for many
/// clients behind one load balancer.
pub const UNAUTHENTICATED_MAX: usize = 256;
/// Timeout for the TLS handshake and the first byte.
pub const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// Lifetime of an unauthenticated connection (used for health checks), in handshake timeouts. It is longer
/// than the graceful close of an unused connection takes.
const UNPROVED_STAY: u32 = 7;
/// Dapr's SDKs can send a token only in this header.
const DAPR_TOKEN: &str = "dapr-api-token";

/// What a listener requires of its clients.
#[derive(Debug, Clone)]
pub enum ListenerAuth {
    /// Anyone who can reach the address has full access.
    Open,
    /// A token limits its caller, and trusted callers without one have full access.
    Loopback(Arc<LoopbackAuth>),
    /// Clients must authenticate over TLS.
    Proof(Arc<Authenticator>),
}

impl ListenerAuth {
    /// `None` if the listener ignores credentials.
    pub fn verifier(&self) -> Option<&Verifier> {
        match self {
            Self::Open => None,
            Self::Loopback(loopback) => Some(&loopback.verifier),
            Self::Proof(authenticator) => Some(&authenticator.verifier),
        }
    }
}

/// Verifies credentials for all listeners of a node.
#[derive(Debug)]
pub struct Verifier {
    /// The cluster's credentials.
    pub access: Arc<Access>,
    pub failures: Failures,
    /// The time source until the node is up.
    pub clock: Arc<dyn Clock>,
}

impl Verifier {
    /// Returns when the credential expires or is revoked. Used to end long-lived calls.
    pub async fn until_over(&self, credential: &CredentialView) {
        let Some(expires) = credential.expires else { return self.access.until_revoked(credential).await };
        let left = expires.since(self.now());
        drop(tokio::time::timeout(left, self.access.until_revoked(credential)).await);
    }

    fn now(&self) -> Timestamp {
        timestamp(self.access.clock.get().unwrap_or(&self.clock).wall())
    }
}

/// Terminates TLS for one kind of listener.
#[derive(Debug)]
pub struct Authenticator {
    /// The application protocol on top of TLS.
    pub protocol: Protocol,
    pub verifier: Arc<Verifier>,
    /// The server's TLS certificates.
    pub certificates: Arc<Certificates>,
    pub unauthenticated: Arc<UnauthenticatedConnections>,
    /// Handshake timeout, normally [`HANDSHAKE_MAX`].
    pub timeout: Duration,
}

impl Authenticator {
    /// Performs the TLS handshake. `None` if it fails, times out, or the address has too many unauthenticated
    /// connections.
    pub async fn receive(
        self: Arc<Self>,
        stream: TcpStream,
    ) -> Option<(TlsStream<TcpStream>, Arc<ClientConnection>)> {
        let address = stream.peer_addr().ok()?.ip();
        let unauthenticated = Mutex::new(Some(self.unauthenticated.admit(address, UNAUTHENTICATED_MAX)?));
        // Subscribe first: the trusted CAs may change during the handshake.
        let trust = self.certificates.trust();
        let encrypting = async {
            let acceptor = TlsAcceptor::from(self.certificates.offered(self.protocol));
            let mut stream = acceptor.accept(stream).await?;
            // A client that sends nothing must not hold a connection slot.
            stream.fill_buf().await?;
            std::io::Result::Ok(stream)
        };
        let stream = tokio::time::timeout(self.timeout, encrypting).await.ok()?.ok()?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let came = UnixTime::since_unix_epoch(self.verifier.clock.wall());
        let client = TlsClient { chain, came, trust, unauthenticated, timeout: self.timeout };
        let (verifier, transport) = (Arc::clone(&self.verifier), Transport::Tls(client));
        Some((stream, Arc::new(ClientConnection { verifier, address, transport })))
    }
}

/// The authentication state of one client connection.
#[derive(Debug)]
pub struct ClientConnection {
    pub verifier: Arc<Verifier>,
    address: IpAddr,
    transport: Transport,
}

#[derive(Debug)]
enum Transport {
    Tls(TlsClient),
    Loopback(ClientTrust),
}

#[derive(Debug)]
struct TlsClient {
    /// The client's certificate chain, leaf first; empty if it presented none.
    chain: Vec<CertificateDer<'static>>,
    came: UnixTime,
    trust: watch::Receiver<Trust>,
    /// Held until the client authenticates.
    unauthenticated: Mutex<Option<UnauthenticatedConnection>>,
    /// The listener's handshake timeout.
    timeout: Duration,
}

impl ClientConnection {
    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.tls().is_some()
    }

    fn tls(&self) -> Option<&TlsClient> {
        match &self.transport {
            Transport::Tls(client) => Some(client),
            Transport::Loopback(_) => None,
        }
    }

    /// Whether [`Self::identify`] would return [`Principal::Local`].
    pub fn is_local(&self, headers: &HeaderMap) -> bool {
        matches!(self.transport, Transport::Loopback(trust) if !has_token(headers) && trust.check(headers).is_ok())
    }

    /// Authenticates a call. Failures are delayed.
    pub async fn identify(&self, headers: &HeaderMap) -> Result<Principal, AuthError> {
        let Verifier { access, failures, clock } = &*self.verifier;
        let mut found = self.recheck(headers);
        // The credential may have just been created through another node. And a node without TLS refreshes its
        // credentials only from the first token on.
        if matches!(found, Err(AuthError::Unknown))
            || (!self.is_encrypted() && has_token(headers) && !access.has_caught_up())
        {
            access.catch_up().await;
            found = self.recheck(headers);
        }
        if let (Err(AuthError::Oidc(why)), Some(provider)) = (&found, access.oidc.get())
            && why.needs_keys()
        {
            provider.refresh_keys().await;
            found = self.recheck(headers);
        }
        match (&found, self.tls()) {
            (Ok(_), Some(tls)) => *tls.unauthenticated.lock().unwrap_or_else(PoisonError::into_inner) = None,
            (Ok(_), None) | (Err(AuthError::NotReady), _) => {}
            (Err(_), _) => tokio::time::sleep(failures.note(self.address, clock.monotonic())).await,
        }
        found
    }

    /// Rechecks an already authenticated call, without waiting.
    pub fn recheck(&self, headers: &HeaderMap) -> Result<Principal, AuthError> {
        if let Transport::Loopback(trust) = self.transport
            && !has_token(headers)
        {
            return trust.check(headers).map(|()| Principal::Local);
        }
        let (access, now) = (&self.verifier.access, self.verifier.now());
        let found = match (headers.get(header::AUTHORIZATION), self.tls().and_then(|it| it.chain.first())) {
            (Some(header_value), _) => {
                let header_value = header_value.to_str().map_err(|_| AuthError::Unknown)?;
                let (scheme, token) = header_value.split_once(' ').ok_or(AuthError::Unknown)?;
                if !scheme.eq_ignore_ascii_case("bearer") {
                    return Err(AuthError::Unknown);
                }
                access.by_token(token.trim(), now)
            }
            (None, Some(certificate)) => access.by_certificate(certificate, now),
            (None, None) => {
                let token = headers.get(DAPR_TOKEN).ok_or(AuthError::Missing)?;
                access.by_token(token.to_str().map_err(|_| AuthError::Unknown)?, now)
            }
        };
        found.map(Principal::Known)
    }

    /// Serves the connection. Closes one with TLS if the client does not authenticate in time, since it occupies a
    /// slot, or if the CA of its certificate is no longer trusted.
    pub async fn stay(&self, connection: impl Future<Output = ()>) {
        let connection = pin!(connection);
        let Some(tls) = self.tls() else { return connection.await };
        let distrusted = pin!(tls.until_distrusted());
        let mut connection = futures_util::future::select(connection, distrusted);
        let has_ended = tokio::time::timeout(UNPROVED_STAY * tls.timeout, &mut connection).await.is_ok();
        if !has_ended && tls.unauthenticated.lock().unwrap_or_else(PoisonError::into_inner).is_none() {
            connection.await;
        }
    }
}

fn has_token(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name == header::AUTHORIZATION || name.as_str() == DAPR_TOKEN)
}

impl TlsClient {
    async fn until_distrusted(&self) {
        let mut trust = self.trust.clone();
        if let Some((own, above)) = self.chain.split_first() {
            while trust.changed().await.is_ok() {
                // Verify as of the connection time: a certificate that expires later does not close it.
                let verified = trust.borrow().as_ref().map(|it| it.verify_client_cert(own, above, self.came));
                if !matches!(verified, Some(Ok(_))) {
                    return;
                }
            }
        }
        std::future::pending().await
    }
}
