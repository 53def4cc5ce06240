//! Admits a joining node: verifies its token, registers it in the catalog and signs its certificate.
//!
//! Registration precedes the response. If the response is lost, the node retries with the same key and gets
//! the same id.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use futures_util::future::BoxFuture;
use platform::Clock;
use runtime::observe::codes;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use super::ca::CertificateAuthority;
use super::discovery::{SecretFile, Stops};
use super::files::{Files, NodeRecord};
use super::{bootstrap, tokens};
use crate::Refusal;
use crate::credentials::is_for;
use crate::net::handshake::HandshakeError;
use crate::net::wire::{HANDSHAKE_BYTES_MAX, Incoming, PROTOCOL, PROTOCOL_OLDEST, write_message};
use crate::net::{JoinHandler, tls};

/// Timeout for registration in the catalog, which may briefly have no leader.
const ADMITTED_WITHIN: Duration = Duration::from_secs(20);

/// A join or renewal request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent options of a join")]
pub(super) struct Request {
    /// The oldest protocol version that the node supports.
    #[prost(uint32, tag = "1")]
    pub protocol: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub secret: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub public_key: Vec<u8>,
    #[prost(string, tag = "4")]
    pub name: String,
    #[prost(string, tag = "5")]
    pub address: String,
    #[prost(string, tag = "6")]
    pub fault_domain: String,
    #[prost(string, tag = "7")]
    pub upgrade_domain: String,
    #[prost(string, tag = "8")]
    pub site: String,
    /// The latest protocol version that it supports; 0 means 1.
    #[prost(uint32, tag = "9")]
    pub cluster_version: u32,
    #[prost(bool, tag = "10")]
    pub witness: bool,
    /// For a renewal, the node's current DER certificate. All other fields except the key are then empty.
    #[prost(bytes = "vec", tag = "11")]
    pub certificate: Vec<u8>,
    /// See [`AdmissionRequest::rejoin`].
    #[prost(bool, tag = "125")]
    pub rejoin: bool,
}

/// The response to a join or renewal request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Answer {
    /// The error code; empty if the node is admitted.
    #[prost(string, tag = "1")]
    pub code: String,
    /// The error message.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The cluster id, 16 bytes.
    #[prost(bytes = "vec", tag = "3")]
    pub cluster: Vec<u8>,
    #[prost(uint64, tag = "4")]
    pub node: u64,
    /// The node's certificate, in PEM format.
    #[prost(string, tag = "5")]
    pub certificate: String,
    /// The CA certificate, in PEM format.
    #[prost(string, tag = "6")]
    pub ca: String,
    /// The addresses of the other nodes.
    #[prost(btree_map = "uint64, string", tag = "7")]
    pub nodes: BTreeMap<u64, String>,
}

impl Answer {
    pub(super) fn refused(why: &Refusal) -> Self {
        Self { code: why.code.id.to_owned(), text: why.text.clone(), ..Self::default() }
    }
}

/// What a joining node authenticates with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinCredential {
    /// A token from `outlast cluster token`.
    Token,
    /// `bootstrap.secret_file`.
    BootstrapSecret,
}

impl JoinCredential {
    /// The actor in the audit log.
    pub fn actor(self) -> &'static str {
        match self {
            Self::Token => "join-token",
            Self::BootstrapSecret => "bootstrap",
        }
    }
}

/// An authenticated request to join.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent options of a join")]
pub struct AdmissionRequest {
    /// The latest cluster version that the node supports.
    pub cluster_version: u32,
    /// Its requested name.
    pub name: String,
    /// Its advertised address.
    pub address: String,
    /// Its fault domain, or empty.
    pub fault_domain: String,
    /// Its upgrade domain, or empty.
    pub upgrade_domain: String,
    /// Its site, or empty. No site may hold a quorum.
    pub site: String,
    /// It stores only the logs of hubs' partitions.
    pub witness: bool,
    /// An idempotency key, unique per node and stable across attempts.
    pub join: [u8; 32],
    /// It replaces the member of the same name, which has lost its data.
    pub rejoin: bool,
    /// How it was authenticated.
    pub credential: JoinCredential,
}

/// The result of [`NodeAdmitter`].
pub type Admitted<'a> = Pin<Box<dyn Future<Output = Result<NodeId, Refusal>> + Send + 'a>>;

/// Assigns node ids.
pub trait NodeAdmitter: Send + Sync + fmt::Debug {
    /// Returns a joining node's id. Idempotent for the same `join`.
    fn admit(&self, request: AdmissionRequest) -> Admitted<'_>;
}

/// Serves join and certificate renewal requests.
#[derive(Debug)]
pub struct Joins {
    files: Files,
    pub(super) kept: NodeRecord,
    pub(super) secret: Option<SecretFile>,
    pub(super) stops: Option<Stops>,
    admits: Arc<dyn NodeAdmitter>,
    clock: Arc<dyn Clock>,
    signing_clock: Arc<dyn Clock>,
    /// Held while a token is verified and bound.
    binding: tokio::sync::Mutex<()>,
}

impl Joins {
    /// The CA key may be absent, but an unusable one is an error.
    pub fn new(
        files: Files,
        kept: NodeRecord,
        admits: Arc<dyn NodeAdmitter>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, Refusal> {
        files.authority(&kept)?;
        let (binding, signing_clock) = (tokio::sync::Mutex::default(), Arc::clone(&clock));
        Ok(Self { files, kept, secret: None, stops: None, admits, clock, signing_clock, binding })
    }

    /// Dates certificates by a clock that is never ahead.
    #[must_use]
    pub fn with_signing_clock(self, signing_clock: Arc<dyn Clock>) -> Self {
        Self { signing_clock, ..self }
    }

    /// Also admits nodes that have the bootstrap secret.
    #[must_use]
    pub fn with_secret(self, secret: Option<SecretFile>) -> Self {
        Self { secret, ..self }
    }

    /// Also tells callers with the bootstrap secret whether a node may stop.
    #[must_use]
    pub fn with_stops(self, stops: Stops) -> Self {
        Self { stops: Some(stops), ..self }
    }

    /// Loaded for each request, because the CA key may be added or removed while the node runs.
    pub(super) fn authority(&self) -> Result<CertificateAuthority, Refusal> {
        let none = || Refusal::new(&codes::NO_IDENTITY, "this node does not have the CA key");
        self.files.authority(&self.kept)?.ok_or_else(none)
    }

    /// Serves one request; `None` if it was a renewal. `nodes` holds the addresses of the other nodes.
    async fn serve_request<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        mut stream: S,
        nodes: BTreeMap<NodeId, String>,
        wait_max: Duration,
    ) -> Result<Option<NodeId>, HandshakeError> {
        let mut incoming = Incoming::new(HANDSHAKE_BYTES_MAX);
        let request = timeout(wait_max, incoming.read_message::<Request>(&mut stream)).await;
        let request = request.map_err(|_| HandshakeError::Late)?.map_err(tls::classify_error)?;
        let is_node = !request.certificate.is_empty();
        let admitted = if is_node {
            self.renew(&request, &nodes)
        } else {
            self.admit(request, nodes, JoinCredential::Token).await
        };
        let answer = match &admitted {
            Ok((_, answer)) => answer.clone(),
            Err(refusal) => Answer::refused(refusal),
        };
        let answering = async {
            write_message(&mut stream, &answer).await?;
            stream.shutdown().await
        };
        timeout(wait_max, answering).await.map_err(|_| HandshakeError::Late)?.map_err(tls::classify_error)?;
        admitted.map(|(node, _)| (!is_node).then_some(node)).map_err(HandshakeError::Refused)
    }

    /// Reissues a certificate for the same key, unless the node was removed. The result is useless without
    /// that key, so the old certificate may be expired.
    fn renew(
        &self,
        request: &Request,
        nodes: &BTreeMap<NodeId, String>,
    ) -> Result<(NodeId, Answer), Refusal> {
        let authority = self.authority()?;
        let old = CertificateDer::from(&request.certificate[..]);
        if !authority.has_signed(&old, &request.public_key) {
            let text = "the old certificate was not issued by this cluster's CA, or is for a different key";
            return Err(Refusal::new(&codes::PEER_NOT_TRUSTED, text));
        }
        let node = nodes.keys().copied().find(|node| is_for(&old, self.kept.cluster, *node));
        let node = node.ok_or_else(|| {
            Refusal::new(&codes::PEER_REMOVED, "it was removed from the cluster, or is not known here yet")
        })?;
        let certificate = authority.sign(node, &request.public_key, self.signing_clock.wall());
        let certificate =
            certificate.map_err(|error| Refusal::new(&codes::JOIN_REFUSED, error.to_string()))?;
        tracing::debug!(node = node.0, "issued a new certificate to a node");
        // Anyone can present a node's certificate, so reveal nothing else.
        Ok((node, Answer { certificate, ..Answer::default() }))
    }

    fn answer(
        &self,
        authority: &CertificateAuthority,
        node: NodeId,
        certificate: String,
        mut nodes: BTreeMap<NodeId, String>,
    ) -> Answer {
        nodes.insert(self.kept.node, self.kept.address.clone());
        nodes.remove(&node);
        Answer {
            cluster: self.kept.cluster.0.to_vec(),
            node: node.0,
            certificate,
            ca: authority.certificate_pem().to_owned(),
            nodes: nodes.into_iter().map(|(node, address)| (node.0, address)).collect(),
            ..Answer::default()
        }
    }

    /// A token is verified here, but the bootstrap secret by the caller.
    pub(super) async fn admit(
        &self,
        request: Request,
        nodes: BTreeMap<NodeId, String>,
        credential: JoinCredential,
    ) -> Result<(NodeId, Answer), Refusal> {
        let Request {
            protocol,
            secret,
            public_key,
            name,
            address,
            fault_domain,
            upgrade_domain,
            site,
            cluster_version,
            witness,
            certificate: _,
            rejoin,
        } = request;
        if !(PROTOCOL_OLDEST..=PROTOCOL).contains(&protocol) {
            let text = format!(
                "it uses protocol version {protocol}, but the cluster supports {PROTOCOL_OLDEST} to \
                 {PROTOCOL}"
            );
            return Err(Refusal::new(&codes::PEER_VERSION, text));
        }
        let authority = self.authority()?;
        bootstrap::check(&name, &address)?;
        if credential == JoinCredential::Token {
            self.bind(secret, public_key.clone(), rejoin.then(|| name.clone())).await?;
        }
        // A key from before a CA rotation may be stolen, and must not identify its old node.
        let join = *blake3::Hasher::new()
            .update(authority.certificate_pem().as_bytes())
            .update(&public_key)
            .finalize()
            .as_bytes();
        let join_request = AdmissionRequest {
            cluster_version,
            name,
            address,
            fault_domain,
            upgrade_domain,
            site,
            witness,
            join,
            rejoin,
            credential,
        };
        let late = |_| Refusal::new(&codes::JOIN_REFUSED, "the catalog request timed out; try again");
        let node = timeout(ADMITTED_WITHIN, self.admits.admit(join_request)).await.map_err(late)??;
        let certificate = authority.sign(node, &public_key, self.signing_clock.wall());
        let certificate =
            certificate.map_err(|error| Refusal::new(&codes::JOIN_REFUSED, error.to_string()))?;
        Ok((node, self.answer(&authority, node, certificate, nodes)))
    }

    /// Verifies a token and binds it to a key, one at a time and on a blocking thread.
    async fn bind(
        &self,
        secret: Vec<u8>,
        public_key: Vec<u8>,
        replaces: Option<String>,
    ) -> Result<(), Refusal> {
        let _one = self.binding.lock().await;
        let (files, now) = (self.files.clone(), self.clock.wall());
        let bound = tokio::task::spawn_blocking(move || {
            tokens::use_up(&files, &secret, &public_key, replaces.as_deref(), now)
        });
        bound.await.unwrap_or_else(|error| Err(Refusal::new(&codes::INTERNAL, error.to_string())))
    }
}

impl JoinHandler for Joins {
    fn serve(
        &self,
        stream: TlsStream<TcpStream>,
        nodes: BTreeMap<NodeId, String>,
        wait_max: Duration,
    ) -> BoxFuture<'_, Result<Option<NodeId>, HandshakeError>> {
        if stream.get_ref().1.alpn_protocol() == Some(tls::BOOTSTRAP) {
            Box::pin(self.serve_bootstrap(stream, nodes))
        } else {
            Box::pin(self.serve_request(stream, nodes, wait_max))
        }
    }
}
