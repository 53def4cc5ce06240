//! What a listener asks of those who connect: nothing, or TLS and a proof of who calls.
//!
//! A connection's certificate or each call's `authorization: Bearer TOKEN` is the proof; a token that is
//! there counts. Not here: what the caller may do (`authorize`).

pub mod failures;
pub mod tls;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::catalog::CredentialView;
use engine::time::Timestamp;
use http::{HeaderMap, header};
use platform::Clock;
use rustls::pki_types::{CertificateDer, UnixTime};
use server::auth::unauthenticated::{UnauthenticatedConnection, UnauthenticatedConnections};
use server::node::credentials::{Access, AuthError};
use server::partition::clock::timestamp;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use self::failures::Failures;
use self::tls::{Certificates, Protocol, Trust};

/// Connections of one address that have proved nothing: a quarter of what an HTTP listener has, and enough for many
/// behind one balancer.
pub const NEWCOMERS_MAX: usize = 256;
/// How long a connection may take until it is encrypted and says something.
pub const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// So many times as long it may stay without a proof, to ask for health: longer than one that makes no call
/// takes to be closed in order.
const UNPROVED_STAY: u32 = 7;

/// See the file's header.
#[derive(Debug, Clone)]
pub enum ListenerAuth {
    /// Whoever can reach the address may do everything.
    Open,
    /// Only who proves who he is comes in.
    Proof(Arc<Authenticator>),
}

/// Looks at proofs, for one kind of listener.
#[derive(Debug)]
pub struct Authenticator {
    /// What is spoken behind the door.
    pub protocol: Protocol,
    /// Whom it lets in.
    pub access: Arc<Access>,
    /// What it shows itself.
    pub certificates: Arc<Certificates>,
    /// Who was turned away.
    pub failures: Arc<Failures>,
    /// Who has not proved anything yet.
    pub newcomers: Arc<UnauthenticatedConnections>,
    /// When it is, until the node is up.
    pub clock: Arc<dyn Clock>,
    /// How long he waits for somebody to say something: [`HANDSHAKE_MAX`].
    pub patience: Duration,
}

impl Authenticator {
    /// Encrypts a connection; `None`: it did not come about, in time or at all, or its address has too many.
    pub(crate) async fn receive(
        self: Arc<Self>,
        stream: TcpStream,
    ) -> Option<(TlsStream<TcpStream>, Arc<ClientConnection>)> {
        let address = stream.peer_addr().ok()?.ip();
        let newcomer = Mutex::new(Some(self.newcomers.admit(address, NEWCOMERS_MAX)?));
        // Before the handshake, which may end under what it began with.
        let trust = self.certificates.trust();
        let encrypting = async {
            let acceptor = TlsAcceptor::from(self.certificates.offered(self.protocol));
            let mut stream = acceptor.accept(stream).await?;
            // Who says nothing more does not keep the place of others.
            stream.fill_buf().await?;
            std::io::Result::Ok(stream)
        };
        let stream = tokio::time::timeout(self.patience, encrypting).await.ok()?.ok()?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let came = UnixTime::since_unix_epoch(self.clock.wall());
        Some((stream, Arc::new(ClientConnection { porter: self, address, chain, came, trust, newcomer })))
    }

    /// Returns once a credential lets nobody in any more: for what lasts longer than a call.
    pub(crate) async fn until_over(&self, credential: &CredentialView) {
        let Some(expires) = credential.expires else { return self.access.until_revoked(credential).await };
        let left = expires.since(self.now());
        drop(tokio::time::timeout(left, self.access.until_revoked(credential)).await);
    }

    fn now(&self) -> Timestamp {
        timestamp(self.access.clock.get().unwrap_or(&self.clock).wall())
    }
}

/// Whoever is at the other end of a connection.
#[derive(Debug)]
pub struct ClientConnection {
    pub(crate) porter: Arc<Authenticator>,
    pub(super) address: IpAddr,
    /// His own certificate first, if he has shown one.
    chain: Vec<CertificateDer<'static>>,
    came: UnixTime,
    trust: watch::Receiver<Trust>,
    /// Until he has proved who he is.
    newcomer: Mutex<Option<UnauthenticatedConnection>>,
}

impl ClientConnection {
    /// Who makes a call with these headers. A "no" takes its time.
    pub(crate) async fn identify(&self, headers: &HeaderMap) -> Result<Arc<CredentialView>, AuthError> {
        let mut found = self.look(headers);
        if matches!(found, Err(AuthError::Unknown)) {
            // It may have been made a moment ago, through another node.
            self.porter.access.catch_up().await;
            found = self.look(headers);
        }
        if found.is_ok() {
            *self.newcomer.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        if matches!(found, Err(AuthError::Missing | AuthError::Unknown | AuthError::Expired)) {
            let wait = self.porter.failures.note(self.address, self.porter.clock.monotonic());
            tokio::time::sleep(wait).await;
        }
        found
    }

    /// The same at once, for who has been let in before.
    pub(crate) fn look(&self, headers: &HeaderMap) -> Result<Arc<CredentialView>, AuthError> {
        let Authenticator { access, .. } = &*self.porter;
        match (headers.get(header::AUTHORIZATION), self.chain.first()) {
            (Some(said), _) => {
                let said = said.to_str().map_err(|_| AuthError::Unknown)?;
                let (scheme, token) = said.split_once(' ').ok_or(AuthError::Unknown)?;
                if !scheme.eq_ignore_ascii_case("bearer") {
                    return Err(AuthError::Unknown);
                }
                access.by_token(token.trim(), self.porter.now())
            }
            (None, Some(certificate)) => access.by_certificate(certificate, self.porter.now()),
            (None, None) => Err(AuthError::Missing),
        }
    }

    /// Serves his connection, but not for long unless he proves who he is: it takes the place of another. And not after
    /// the authority of his certificate was taken away.
    pub(crate) async fn stay(&self, connection: impl Future<Output = ()>) {
        let (connection, distrusted) = (pin!(connection), pin!(self.until_distrusted()));
        let mut connection = futures_util::future::select(connection, distrusted);
        let has_ended =
            tokio::time::timeout(UNPROVED_STAY * self.porter.patience, &mut connection).await.is_ok();
        if !has_ended && self.newcomer.lock().unwrap_or_else(PoisonError::into_inner).is_none() {
            connection.await;
        }
    }

    async fn until_distrusted(&self) {
        let mut trust = self.trust.clone();
        if let Some((own, above)) = self.chain.split_first() {
            while trust.changed().await.is_ok() {
                // As of when he came: that a certificate has ended since ends no connection.
                let verified = trust.borrow().as_ref().map(|it| it.verify_client_cert(own, above, self.came));
                if !matches!(verified, Some(Ok(_))) {
                    return;
                }
            }
        }
        std::future::pending().await
    }
}
