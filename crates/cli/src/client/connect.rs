//! TLS and authentication for connections to a server.
//!
//! A token is never taken from a command-line argument, which every user of the machine could read.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use http::HeaderValue;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use rustls::{ClientConfig, RootCertStore};

use crate::args::Global;
use crate::endpoints;
use crate::failed::Failed;

/// How long the first frame of HTTP/2 may take.
const FIRST_FRAME_MAX: Duration = Duration::from_secs(1);

/// How long a server may take to accept a connection.
const CONNECT_MAX: Duration = Duration::from_secs(3);

pub(super) type Http = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Builds an HTTP client that trusts these CAs.
pub(super) fn http(authorities: RootCertStore) -> Http {
    let config = ClientConfig::builder_with_provider(runtime::crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has all that TLS needs")
        .with_root_certificates(authorities)
        .with_no_client_auth();
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(CONNECT_MAX));
    connector.set_nodelay(true);
    connector.enforce_http(false);
    let builder = HttpsConnectorBuilder::new().with_tls_config(config).https_or_http().enable_http1();
    Client::builder(TokioExecutor::new()).build(builder.wrap_connector(connector))
}

/// The CAs to trust: those in `--ca`, or else the system's.
pub(super) fn trusted_roots(global: &Global, server: &str) -> Result<RootCertStore, Failed> {
    if let Some(path) = &global.ca {
        return read_roots(path);
    }
    let mut roots = RootCertStore::empty();
    if server.starts_with("https://") {
        // The system store may hold certificates that cannot be parsed.
        let _counts = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    Ok(roots)
}

/// Reads CA certificates from a PEM file.
pub(super) fn read_roots(path: &Path) -> Result<RootCertStore, Failed> {
    let mut roots = RootCertStore::empty();
    let unusable = |why: String| Failed::usage(format!("--ca {}: {why}", path.display()));
    let pem = crate::args::text_file::read_pem(path).map_err(|error| unusable(error.to_string()))?;
    for root in runtime::pem::certificates(&pem).map_err(unusable)? {
        roots.add(root).map_err(|error| unusable(error.to_string()))?;
    }
    Ok(roots)
}

/// The `authorization` header, from `--token-file` or `OUTLAST_TOKEN`. Fails if the token would cross a
/// network unencrypted.
pub(super) fn authorization(global: &Global, server: &str) -> Result<Option<HeaderValue>, Failed> {
    let unreadable = |path: &Path, error| Failed::usage(format!("--token-file {}: {error}", path.display()));
    let token = match &global.token_file {
        Some(path) => Some(crate::args::text_file::read(path).map_err(|error| unreadable(path, error))?),
        None => std::env::var("OUTLAST_TOKEN").ok(),
    };
    if token.is_some() && !server.starts_with("https://") && !endpoints::is_here(server) {
        return Err(Failed::usage(format!("refusing to send the token unencrypted to {server}"))
            .not_happened("nothing was sent")
            .next("use an https:// address, or omit --token-file and OUTLAST_TOKEN if no token is needed"));
    }
    token.as_deref().map(bearer).transpose()
}

pub(super) fn bearer(token: &str) -> Result<HeaderValue, Failed> {
    if token.trim().is_empty() {
        return Err(Failed::usage("the token is empty")
            .next("set it, or omit --token-file and unset OUTLAST_TOKEN if no token is needed"));
    }
    let mut bearer = HeaderValue::try_from(format!("Bearer {}", token.trim()))
        .map_err(|_| Failed::usage("the token contains invalid characters"))?;
    bearer.set_sensitive(true);
    Ok(bearer)
}

/// Whether the address speaks only HTTP/2, as the gRPC port does. It may close an HTTP/1.1 connection without
/// a response.
pub(super) fn is_for_sdks(server: &str) -> bool {
    let Some(address) = server.strip_prefix("http://") else { return false };
    let mut frame = [0; 9];
    let mut ask = || {
        let mut stream = TcpStream::connect(address.trim_end_matches('/'))?;
        stream.set_read_timeout(Some(FIRST_FRAME_MAX))?;
        stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")?;
        stream.read_exact(&mut frame)
    };
    // The first frame of each side holds its settings.
    ask().is_ok() && frame[3] == 4
}
