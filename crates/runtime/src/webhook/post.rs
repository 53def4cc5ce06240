//! Sends one webhook request with a timeout, and classifies the response.

use std::time::Duration;

use http::response::Parts;
use http::{HeaderMap, StatusCode, Uri};
use reqwest::Client;
use tokio::sync::OwnedSemaphorePermit;

use crate::http_client;
use crate::observe::log::with_causes;

/// Size and time limits for draining a response body. A connection is reused only if its body is fully read.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_WAIT: Duration = Duration::from_secs(1);

/// A webhook request.
#[derive(Debug)]
pub struct Post {
    pub url: Uri,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
    /// Held while the request occupies its connection.
    pub permit: Option<OwnedSemaphorePermit>,
}

/// Sends a request and waits for the response head.
pub async fn send(client: &Client, post: Post, timeout: Duration) -> Outcome {
    match exchange(client, post, HeaderMap::new(), timeout).await {
        Ok(head) => judged(head.status),
        Err(outcome) => outcome,
    }
}

/// Sends a request with extra headers, and returns the response head.
pub async fn exchange(
    client: &Client,
    post: Post,
    headers: HeaderMap,
    timeout: Duration,
) -> Result<Parts, Outcome> {
    let mut request = client.post(post.url.to_string()).body(post.body);
    for (name, value) in post.headers {
        request = request.header(name, value);
    }
    match tokio::time::timeout(timeout, http_client::send(request.headers(headers))).await {
        Ok(Ok((head, body))) => {
            // Drain the body in the background: some receivers send it 40 ms after the head.
            tokio::spawn(async move {
                let _read = tokio::time::timeout(BODY_WAIT, http_client::read(body, BODY_BYTES_MAX)).await;
                drop(post.permit);
            });
            Ok(head)
        }
        Ok(Err(error)) if error.is_builder() => {
            Err(Outcome::Refused("cannot build an HTTP request for the event".to_owned()))
        }
        Ok(Err(error)) => Err(Outcome::Failed(with_causes(&error))),
        Err(_) => Err(Outcome::Failed(format!("no response within {timeout:?}"))),
    }
}

/// Classifies a status. One that every retry would also get is a permanent refusal.
pub fn judged(status: StatusCode) -> Outcome {
    let why = format!("answered {status}");
    match status {
        status if status.is_success() => Outcome::Taken,
        StatusCode::BAD_REQUEST
        | StatusCode::GONE
        | StatusCode::UNSUPPORTED_MEDIA_TYPE
        | StatusCode::PAYLOAD_TOO_LARGE
        | StatusCode::UNPROCESSABLE_ENTITY => Outcome::Refused(why),
        _ => Outcome::Failed(why),
    }
}

/// The outcome of a webhook request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The receiver accepted it.
    Taken,
    /// The receiver rejected it permanently.
    Refused(String),
    /// The outcome is unknown, or the failure is retryable.
    Failed(String),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use rustls::{RootCertStore, ServerConfig};
    use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    async fn read_post(stream: &mut (impl AsyncRead + Unpin)) {
        let mut request = Vec::new();
        while !request.ends_with(b"{}") && stream.read_buf(&mut request).await.is_ok_and(|read| read > 0) {}
    }

    /// Starts a TLS receiver that accepts every request. Returns its port and certificate.
    async fn receiver() -> (u16, CertificateDer<'static>) {
        let key = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let certificate = key.cert.der().clone();
        let config = ServerConfig::builder_with_provider(crate::crypto::provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.clone()],
                PrivateKeyDer::try_from(key.signing_key.serialize_der()).expect("a key"),
            )
            .expect("a certificate with its key");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = acceptor.accept(stream).await else { continue };
                read_post(&mut stream).await;
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.expect("it is read");
            }
        });
        (port, certificate)
    }

    #[tokio::test]
    async fn https_receiver_requires_a_trusted_certificate() {
        let (port, certificate) = receiver().await;
        let post = async |trusted: &[&CertificateDer<'static>]| {
            let mut authorities = RootCertStore::empty();
            trusted.iter().for_each(|one| authorities.add((*one).clone()).expect("a certificate"));
            let url = format!("https://localhost:{port}/hook").parse().expect("a URL");
            let post = Post { url, headers: Vec::new(), body: "{}".to_owned(), permit: None };
            send(&http_client::new(authorities), post, Duration::from_secs(30)).await
        };
        assert_eq!(post(&[&certificate]).await, Outcome::Taken);
        let Outcome::Failed(why) = post(&[]).await else { panic!("it was not to be trusted") };
        assert!(why.contains("UnknownIssuer"), "{why}");
    }

    #[tokio::test]
    async fn connection_is_reused_even_if_the_response_body_is_delayed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url: Uri =
            format!("http://{}/", listener.local_addr().expect("it is bound")).parse().expect("a URL");
        let (client, posts) =
            (http_client::new(RootCertStore::empty()), Arc::new(tokio::sync::Semaphore::new(1)));
        let post = async || {
            let permit = Arc::clone(&posts).acquire_owned().await.ok();
            let post = Post { url: url.clone(), headers: Vec::new(), body: "{}".to_owned(), permit };
            send(&client, post, Duration::from_secs(30)).await
        };
        let answer = async |mut stream: tokio::net::TcpStream| {
            read_post(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n").await.expect("it is open");
            stream
        };
        let (first, mut stream) =
            tokio::join!(post(), async { answer(listener.accept().await.expect("a caller").0).await });
        tokio::task::yield_now().await;
        stream.write_all(b"ok").await.expect("it is open");
        let (second, _stream) = tokio::join!(post(), answer(stream));
        assert_eq!([first, second], [Outcome::Taken, Outcome::Taken]);
    }
}
