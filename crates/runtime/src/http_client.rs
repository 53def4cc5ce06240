//! Builds every HTTP client of the server and the CLI.
//!
//! A client follows no redirect, so the settings always show the real destination. It repeats no request, and ignores
//! the proxy variables of the environment.

use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http_body_util::{BodyExt as _, Collected, LengthLimitError, Limited};
use reqwest::{Body, Client, ClientBuilder, RequestBuilder};
use rustls::{ClientConfig, RootCertStore};

use crate::observe::codes;
use crate::observe::log::with_causes;

/// Shared among a host's addresses. Without it, a dead address would time out every request.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The default `User-Agent`.
pub const USER_AGENT: &str = concat!("outlast/", env!("CARGO_PKG_VERSION"));

/// The system's trusted CAs, or those named by `SSL_CERT_FILE` and `SSL_CERT_DIR`. Unusable ones are skipped.
pub fn system_authorities() -> RootCertStore {
    let mut authorities = RootCertStore::empty();
    authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    authorities
}

/// The system's CAs if the client will use HTTPS, and otherwise none, because loading them is slow.
pub fn authorities(uses_https: bool) -> RootCertStore {
    let authorities = if uses_https { system_authorities() } else { RootCertStore::empty() };
    if uses_https && authorities.is_empty() {
        let why = rustls_native_certs::load_native_certs().errors.first().map(|error| with_causes(error));
        tracing::error!(code = codes::NO_AUTHORITIES.id, why, "HTTPS requests will fail");
    }
    authorities
}

/// TLS that trusts these CAs.
pub fn tls(authorities: RootCertStore) -> ClientConfig {
    ClientConfig::builder_with_provider(crate::crypto::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .with_root_certificates(authorities)
        .with_no_client_auth()
}

/// A client that trusts these CAs.
pub fn new(authorities: RootCertStore) -> Client {
    with_options(tls(authorities), |builder| builder)
}

/// A client with further options, which must be valid.
pub fn with_options(tls: ClientConfig, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Client {
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .connect_timeout(CONNECT_TIMEOUT)
        .user_agent(USER_AGENT);
    options(builder).build().expect("the options are valid, and reqwest uses our version of rustls")
}

/// Waits for the response head. The error omits the URL, which may hold a secret.
pub async fn send(request: RequestBuilder) -> reqwest::Result<(Parts, Body)> {
    let response = request.send().await.map_err(reqwest::Error::without_url)?;
    Ok(http::Response::from(response).into_parts())
}

/// Why a response body was not read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It exceeds the caller's limit.
    #[error("the response is too large")]
    TooLarge,
    /// The connection failed.
    #[error("{0}")]
    Interrupted(String),
}

/// Reads a whole response body, with its trailers.
pub async fn read(body: Body, bytes_max: usize) -> Result<Collected<Bytes>, BodyError> {
    Limited::new(body, bytes_max).collect().await.map_err(|error| {
        if error.is::<LengthLimitError>() {
            BodyError::TooLarge
        } else {
            BodyError::Interrupted(with_causes(&*error))
        }
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// Requests a URL with a secret from a server that sends `response` and closes the connection.
    async fn get(response: &str) -> reqwest::Result<(Parts, Body)> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hunter2?sig=hunter2", listener.local_addr().unwrap());
        let serve = async {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b"\r\n\r\n") && stream.read_buf(&mut request).await.unwrap() > 0 {}
            stream.write_all(response.as_bytes()).await.unwrap();
        };
        tokio::join!(send(new(RootCertStore::empty()).get(url)), serve).0
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed() {
        let response = get("HTTP/1.1 307 Moved\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n").await;
        assert_eq!(response.unwrap().0.status, 307);
    }

    #[tokio::test]
    async fn a_body_is_read_only_up_to_its_limit() {
        let body = async || get("HTTP/1.1 200 OK\r\n\r\nabc").await.unwrap().1;
        assert_eq!(read(body().await, 3).await.unwrap().to_bytes(), "abc");
        assert_eq!(read(body().await, 2).await.unwrap_err(), BodyError::TooLarge);
    }

    #[tokio::test]
    async fn errors_omit_the_url() {
        let no_head = with_causes(&get("").await.unwrap_err());
        let (_, body) = get("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nabc").await.unwrap();
        let short_body = read(body, 9).await.unwrap_err().to_string();
        assert!(!no_head.contains("hunter2") && !short_body.contains("hunter2"), "{no_head}\n{short_body}");
    }
}
