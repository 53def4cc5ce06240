//! URLs, trusted CAs and authentication for requests to a server.
//!
//! A token is never taken from a command-line argument, which every user of the machine could read.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use http::HeaderValue;
use runtime::http_client;
use rustls::RootCertStore;

use crate::args::Global;
use crate::endpoints;
use crate::failed::Failed;

/// How long the first frame of HTTP/2 may take.
const FIRST_FRAME_MAX: Duration = Duration::from_secs(1);

/// The path and query of a request. URL parsers remove the segments `.` and `..`, which would change its meaning, so
/// such a name goes into the query, with `-` in its place.
pub(super) fn target(request: &api::Request<()>) -> String {
    let mut segments = Vec::from_iter(request.path.split('/'));
    let Some(last) = segments.iter().rposition(|it| matches!(*it, "." | "..")) else {
        return request.target();
    };
    let names = segments[..=last].iter_mut().filter(|it| matches!(**it, "." | ".." | "-"));
    let mut query = Vec::from_iter(names.map(|name| format!("id={}", std::mem::replace(name, "-"))));
    query.extend((!request.query.is_empty()).then(|| request.query.clone()));
    format!("{}?{}", segments.join("/"), query.join("&"))
}

/// The CAs to trust: those in `--ca`, or else the system's.
pub(super) fn trusted_roots(global: &Global, server: &str) -> Result<RootCertStore, Failed> {
    match &global.ca {
        Some(path) => read_roots(path),
        None => Ok(http_client::authorities(server.starts_with("https://"))),
    }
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
