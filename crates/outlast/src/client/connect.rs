//! How a server is reached, encrypted where its address says `https`, and the proof of who asks.
//!
//! A token never comes from the command line itself, where every user of the machine could read it. Not
//! here: what is asked (`super`).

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
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::cli::Global;
use crate::endpoints;
use crate::failed::Failed;

/// How long the first frame of HTTP/2 may take.
const FIRST_FRAME_MAX: Duration = Duration::from_secs(1);

/// How long a server may take to accept a connection.
const CONNECT_MAX: Duration = Duration::from_secs(3);

/// Makes connections.
pub(super) type Http = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Connections that trust these authorities.
pub(super) fn http(authorities: RootCertStore) -> Http {
    let config = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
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

/// Whom to trust where the server's address is encrypted: the file of `--ca`, else whom the system trusts.
pub(super) fn authorities(global: &Global, server: &str) -> Result<RootCertStore, Failed> {
    if let Some(path) = &global.ca {
        return authorities_in(path);
    }
    let mut roots = RootCertStore::empty();
    if server.starts_with("https://") {
        // A system may trust some that are not good any more.
        let _counts = roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    Ok(roots)
}

/// The authorities of a file, PEM.
pub(super) fn authorities_in(path: &Path) -> Result<RootCertStore, Failed> {
    let mut roots = RootCertStore::empty();
    let unusable = |why: String| Failed::usage(format!("--ca {}: {why}", path.display()));
    let all = CertificateDer::pem_file_iter(path).map_err(|error| unusable(error.to_string()))?;
    for root in all {
        let added = root.map_err(|error| error.to_string());
        let added = added.and_then(|root| roots.add(root).map_err(|error| error.to_string()));
        added.map_err(unusable)?;
    }
    if roots.is_empty() {
        return Err(unusable("there is no certificate in it".to_owned()));
    }
    Ok(roots)
}

/// What proves who asks: the token of a file, or of the variable. It never crosses a network unencrypted.
pub(super) fn proof(global: &Global, server: &str) -> Result<Option<HeaderValue>, Failed> {
    let unreadable = |path: &Path, error| Failed::usage(format!("--token-file {}: {error}", path.display()));
    let token = match &global.token_file {
        Some(path) => Some(std::fs::read_to_string(path).map_err(|error| unreadable(path, error))?),
        None => std::env::var("OUTLAST_TOKEN").ok(),
    };
    if token.is_some() && !server.starts_with("https://") && !endpoints::is_here(server) {
        return Err(Failed::usage(format!("the token could be read on its way to {server}"))
            .not_happened("nothing was sent")
            .next("name the server by https://, or leave out --token-file and OUTLAST_TOKEN if it wants no proof"));
    }
    token.as_deref().map(bearer).transpose()
}

/// A token, as it is shown.
pub(super) fn bearer(token: &str) -> Result<HeaderValue, Failed> {
    let mut proof = HeaderValue::try_from(format!("Bearer {}", token.trim()))
        .map_err(|_| Failed::usage("the token cannot be one: it has characters that none has"))?;
    proof.set_sensitive(true);
    Ok(proof)
}

/// Whether HTTP/2 alone is spoken there. Such a port may end a connection before one could see why.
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
