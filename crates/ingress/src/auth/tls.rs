//! The TLS certificate of the client listeners, reloaded when its files change.
//!
//! TLS 1.2 and 1.3 are offered. An unusable new file is reported once, and the old certificate stays in use.
//! The CA for peer connections (`peers::net::tls`) grants no access here.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use peers::Refusal;
use peers::identity::validity::end_of;
use peers::net::ValidityClock;
use platform::{Clock, Disk};
use runtime::observe::codes;
use runtime::{config, pem, text};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::sync::watch;

/// Maximum size of a certificate or key file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The application protocol on top of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/2.
    Grpc,
    /// HTTP/1.1.
    Http,
}

/// The contents of the files.
#[derive(Clone, PartialEq, Eq)]
struct PemFiles {
    certificate: String,
    key: String,
    client_ca: Option<String>,
}

#[derive(Debug)]
struct ServerConfigs {
    grpc: Arc<ServerConfig>,
    http: Arc<ServerConfig>,
    /// Expiry of the leaf certificate, since the Unix epoch.
    ends: Option<Duration>,
    trust: Trust,
}

/// Verifies client certificates; `None` if none are accepted.
pub(super) type Trust = Option<Arc<dyn ClientCertVerifier>>;

struct ReloadState {
    /// The contents at the last load attempt, valid or not.
    tried: PemFiles,
    /// Consecutive failures to read the files.
    unread: u32,
    offered: ServerConfigs,
}

/// The current TLS configuration and the files that it was loaded from.
pub struct Certificates {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    files: config::Tls,
    now: Mutex<ReloadState>,
    trust: watch::Sender<Trust>,
}

impl std::fmt::Debug for Certificates {
    /// Omits private keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Certificates {
    /// Reads the files; a node whose certificate cannot be used does not start.
    pub fn open(files: &config::Tls, disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Result<Self, Refusal> {
        let refused = |why| Refusal::new(&codes::TLS_UNUSABLE, why);
        let tried = read(files, &*disk).map_err(refused)?;
        let offered = offer(&tried, &clock).map_err(refused)?;
        let trust = watch::Sender::new(offered.trust.clone());
        Ok(Self {
            disk,
            clock,
            files: files.clone(),
            trust,
            now: Mutex::new(ReloadState { tried, unread: 0, offered }),
        })
    }

    /// Reloads the files if they have changed. New connections use the new contents.
    pub fn reload(&self) {
        let read = read(&self.files, &*self.disk);
        let mut now = self.now.lock().unwrap_or_else(PoisonError::into_inner);
        now.unread = if read.is_ok() { 0 } else { now.unread.saturating_add(1) };
        let texts = match read {
            Ok(texts) => texts,
            // The first failure may only mean that a file is being replaced.
            Err(why) if now.unread == 2 => return not_reloaded(&why),
            Err(_) => return,
        };
        if texts == now.tried {
            return;
        }
        let has_expired = |it: &ServerConfigs| it.ends.is_some_and(|end| end <= self.clock.wall());
        match offer(&texts, &self.clock) {
            Ok(offered) if has_expired(&offered) && !has_expired(&now.offered) => {
                not_reloaded("tls.certificate has expired");
            }
            Ok(offered) => {
                now.offered = offered;
                self.trust.send_replace(now.offered.trust.clone());
                tracing::info!(files = ?self.files, "reloaded the TLS certificate for clients and workers");
            }
            Err(why) => not_reloaded(&why),
        }
        now.tried = texts;
    }

    /// Expiry of the current certificate, since the Unix epoch.
    pub fn ends(&self) -> Option<Duration> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner).offered.ends
    }

    /// Changes when the files are reloaded.
    pub(super) fn trust(&self) -> watch::Receiver<Trust> {
        self.trust.subscribe()
    }

    /// The TLS configuration for a new connection.
    pub fn offered(&self, protocol: Protocol) -> Arc<ServerConfig> {
        let now = self.now.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(match protocol {
            Protocol::Grpc => &now.offered.grpc,
            Protocol::Http => &now.offered.http,
        })
    }
}

fn not_reloaded(why: &str) {
    tracing::error!(
        code = codes::TLS_NOT_RELOADED.id,
        why,
        "the new TLS certificate is unusable; keeping the old one"
    );
}

fn read(files: &config::Tls, disk: &dyn Disk) -> Result<PemFiles, String> {
    let one = |path: &Path| {
        let text = text::read(disk, path, FILE_BYTES_MAX).map(text::Decoded::lossy);
        text.map_err(|error| format!("{}: {error}", path.display()))
    };
    Ok(PemFiles {
        certificate: one(&files.certificate)?,
        key: one(&files.key)?,
        client_ca: files.client_ca.as_deref().map(one).transpose()?,
    })
}

fn offer(texts: &PemFiles, clock: &Arc<dyn Clock>) -> Result<ServerConfigs, String> {
    let provider = runtime::crypto::provider();
    let builder =
        ServerConfig::builder_with_details(Arc::clone(&provider), Arc::new(ValidityClock(Arc::clone(clock))))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
    let trust = match &texts.client_ca {
        None => None,
        Some(authority) => {
            let mut roots = RootCertStore::empty();
            for root in pem::certificates(authority).map_err(|why| format!("tls.client_ca: {why}"))? {
                roots.add(root).map_err(|error| format!("tls.client_ca: {error}"))?;
            }
            // A client without a certificate may have a token.
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .allow_unauthenticated()
                .build()
                .map_err(|error| format!("tls.client_ca: {error}"))?;
            Some(verifier)
        }
    };
    let builder = match trust.clone() {
        None => builder.with_no_client_auth(),
        Some(verifier) => builder.with_client_cert_verifier(verifier),
    };
    let key = pem::private_key(&texts.key).map_err(|why| format!("tls.key: {why}"))?;
    let chain = pem::certificates(&texts.certificate).map_err(|why| format!("tls.certificate: {why}"))?;
    let ends = chain.iter().filter_map(end_of).min();
    let mut config = builder
        .with_single_cert(chain, key)
        .map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                "tls.key does not belong to the first certificate in tls.certificate, which must be the server's own"
                    .to_owned()
            }
            rustls::Error::InvalidCertificate(why) => format!(
                "tls.certificate is not a usable X.509 version 3 certificate; issue one with a subjectAltName ({why})"
            ),
            error => format!("tls.certificate: {error}"),
        })?;
    // A client that resumes a session would not present its certificate again.
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    let with_alpn = |alpn: &[u8]| {
        let mut config = config.clone();
        config.alpn_protocols = vec![alpn.to_vec()];
        Arc::new(config)
    };
    Ok(ServerConfigs { grpc: with_alpn(b"h2"), http: with_alpn(b"http/1.1"), ends, trust })
}
