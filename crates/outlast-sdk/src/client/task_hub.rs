//! Hub-level operations: singletons (leases with fencing tokens) and app lease takeover.
//!
//! These use the server's HTTP API. Requests are infrequent, so each opens its own connection.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use http::uri::{Authority, Scheme};
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use prost::bytes::Bytes;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::access::{self, Access, Bearer};
use super::random_id;
use crate::error::Error;

/// Upper bound on a singleton request, however long the lease is.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Must exceed the 30 seconds after which the server aborts a handover.
const MOVE_MAX: Duration = Duration::from_secs(90);
/// Far above any valid response.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// An HTTP client for a task hub's singletons and app lease.
///
/// ```no_run
/// # use outlast_sdk::TaskHub;
/// # use std::time::Duration;
/// # async fn write_report(number: u64) {}
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let hub = TaskHub::new("http://localhost:4002")?;
/// if let Some(held) = hub.hold("nightly-report", Duration::from_secs(30)).await? {
///     tokio::select! {
///         () = write_report(held.number()) => held.release().await?,
///         () = held.lost() => println!("another program may have it now"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct TaskHub {
    authority: Authority,
    /// `None` disables TLS.
    tls: Option<Arc<ClientConfig>>,
    proof: Option<Bearer>,
    name: String,
}

impl TaskHub {
    /// Creates a client for the `default` task hub at an HTTP address such as `http://localhost:4002`.
    ///
    /// ```
    /// let hub = outlast_sdk::TaskHub::new("http://localhost:4002")?;
    /// # Ok::<(), outlast_sdk::Error>(())
    /// ```
    ///
    /// # Errors
    /// The address is invalid.
    pub fn new(address: &str) -> Result<Self, Error> {
        let invalid = || Error::Address(address.to_owned());
        let parts = address.parse::<Uri>().map_err(|_| invalid())?.into_parts();
        let tls = match parts.scheme {
            Some(scheme) if scheme == Scheme::HTTP => None,
            Some(scheme) if scheme == Scheme::HTTPS => Some(tls(None)),
            Some(_) | None => return Err(invalid()),
        };
        let authority = parts.authority.ok_or_else(invalid)?;
        Ok(Self { authority, tls, proof: None, name: "default".to_owned() })
    }

    /// Selects the task hub.
    ///
    /// ```
    /// # fn example(hub: outlast_sdk::TaskHub) {
    /// let staging = hub.named("staging");
    /// # }
    /// ```
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// Sets the credentials and trusted CA certificates.
    ///
    /// ```
    /// # fn example(hub: outlast_sdk::TaskHub) -> Result<(), outlast_sdk::Error> {
    /// let known = hub.access(&outlast_sdk::Access::token("olt_0123456789abcdef")?);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn access(mut self, access: &Access) -> Self {
        if self.tls.is_some() && access.authorities.is_some() {
            self.tls = Some(tls(access.authorities.clone()));
        }
        self.proof = Some(access.proof.clone());
        self
    }

    /// Acquires a singleton, or returns `None` if it is already held. `span` is the lease duration, from one
    /// second to one day. The lease is renewed in the background until the guard is dropped, and is lost if
    /// no renewal succeeds within `span`.
    ///
    /// ```
    /// # async fn example(hub: outlast_sdk::TaskHub) -> Result<(), outlast_sdk::Error> {
    /// let is_mine = hub.hold("nightly", std::time::Duration::from_secs(30)).await?.is_some();
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The name is invalid, or the request failed.
    pub async fn hold(&self, name: &str, span: Duration) -> Result<Option<SingletonGuard>, Error> {
        let right = SingletonClaim {
            hub: self.clone(),
            path: self.api_path(&format!("singletons/{}", encoded(name))),
            holder: format!("rust-{}", random_id()),
            span: Duration::from_secs(span.as_secs().clamp(1, u32::MAX.into())),
        };
        // Count from before the request, so that the lease expires here before it does on the server.
        let until = Instant::now() + right.span;
        let Some(number) = right.ask().await? else { return Ok(None) };
        let (extend, until) = watch::channel(until);
        let mut renewals = JoinSet::new();
        let right = Arc::new(right);
        renewals.spawn(keep(Arc::clone(&right), number, extend));
        Ok(Some(SingletonGuard { number, right, until, keeping: renewals }))
    }

    /// Moves the task hub's app lease to this server's site, so that workers there receive its work, like
    /// `makeprimary` in Durable Functions. Returns when the handover completes.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), outlast_sdk::Error> {
    /// outlast_sdk::TaskHub::new("http://localhost:4002")?.named("orders").take_over().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The handover is blocked (the error gives the reason), or the request failed.
    pub async fn take_over(&self) -> Result<(), Error> {
        let path = format!("/runtime/webhooks/durabletask/makeprimary?taskHub={}", encoded(&self.name));
        let (status, body) = self.send((Method::POST, &path), String::new(), MOVE_MAX).await?;
        if status.is_success() { Ok(()) } else { Err(refused(status, &body)) }
    }

    /// The same hub and credential at another node.
    pub(crate) fn at(&self, address: &str) -> Result<Self, Error> {
        let other = Self::new(address)?;
        if other.tls.is_some() != self.tls.is_some() {
            return Err(Error::Address(format!("{address}: all nodes must use the same scheme")));
        }
        Ok(Self { authority: other.authority, ..self.clone() })
    }

    pub(crate) fn api_path(&self, rest: &str) -> String {
        format!("/api/v1/hubs/{}/{rest}", encoded(&self.name))
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> http::request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, self.authority.as_str())
            .header(header::CONTENT_TYPE, "application/json");
        match &self.proof {
            Some(bearer) => request.header(header::AUTHORIZATION, bearer.header()),
            None => request,
        }
    }

    pub(super) async fn send(
        &self,
        (method, path): (Method, &str),
        body: String,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), Error> {
        let request = self.request(method, path).body(Full::new(Bytes::from(body)));
        let request = request.map_err(|error| Error::Invalid(error.to_string()))?;
        let answer = tokio::time::timeout(within, self.exchange(request)).await;
        answer.unwrap_or(Err(Error::TimedOut(within)))
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<(StatusCode, Bytes), Error> {
        let mut connection = self.connect().await?;
        let response = connection.send_request(request).await.map_err(broken)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await.map_err(broken)?;
        Ok((status, body.to_bytes()))
    }

    /// Opens a connection, which closes when the returned handle is dropped.
    pub(crate) async fn connect(&self) -> Result<http1::SendRequest<Full<Bytes>>, Error> {
        let host = self.authority.host().trim_start_matches('[').trim_end_matches(']');
        let port = self.authority.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        let Some(tls) = &self.tls else { return handshake(stream).await };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| Error::Address(host.to_owned()))?;
        let stream = TlsConnector::from(Arc::clone(tls)).connect(name, stream).await.map_err(broken)?;
        handshake(stream).await
    }
}

/// The TLS configuration of gRPC calls, with a different ALPN protocol.
fn tls(authorities: Option<RootCertStore>) -> Arc<ClientConfig> {
    let mut config = ClientConfig::clone(&access::tls(authorities));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(config)
}

pub(crate) fn broken(why: impl Display) -> Error {
    Error::Unavailable(why.to_string())
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<http1::SendRequest<Full<Bytes>>, Error> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Identifies a singleton and its prospective holder.
#[derive(Debug)]
struct SingletonClaim {
    hub: TaskHub,
    path: String,
    holder: String,
    span: Duration,
}

#[derive(Deserialize)]
struct Answer {
    number: u64,
}

#[derive(Deserialize)]
struct Problem {
    detail: String,
}

impl SingletonClaim {
    /// Acquires or renews the lease. Returns the fencing token, or `None` if another process holds it.
    async fn ask(&self) -> Result<Option<u64>, Error> {
        let body = serde_json::json!({ "holder": self.holder, "seconds": self.span.as_secs() }).to_string();
        let (status, body) = self.hub.send((Method::POST, &self.path), body, ANSWER_MAX).await?;
        match status {
            StatusCode::CONFLICT => Ok(None),
            status if status.is_success() => Ok(Some(serde_json::from_slice::<Answer>(&body)?.number)),
            status => Err(refused(status, &body)),
        }
    }

    async fn release(&self) -> Result<(), Error> {
        let path = format!("{}?holder={}", self.path, self.holder);
        let (status, body) = self.hub.send((Method::DELETE, &path), String::new(), ANSWER_MAX).await?;
        if status.is_success() { Ok(()) } else { Err(refused(status, &body)) }
    }
}

pub(crate) fn refused(status: StatusCode, body: &[u8]) -> Error {
    let detail = serde_json::from_slice::<Problem>(body).map(|problem| problem.detail);
    let detail = detail.unwrap_or_else(|_| status.to_string());
    match status {
        StatusCode::NOT_FOUND => Error::NotFound(detail),
        StatusCode::UNAUTHORIZED => Error::Other { code: "UNAUTHENTICATED", message: detail },
        StatusCode::FORBIDDEN => Error::Other { code: "PERMISSION_DENIED", message: detail },
        status if status.is_client_error() => Error::Invalid(detail),
        _ => Error::Unavailable(detail),
    }
}

/// Renews the lease after each third of its duration, until it is lost.
async fn keep(right: Arc<SingletonClaim>, number: u64, extend: watch::Sender<Instant>) {
    let (mut pause, mut until) = (right.span / 3, *extend.borrow());
    loop {
        tokio::time::sleep_until(until.min(Instant::now() + pause)).await;
        let sent_at = Instant::now();
        match tokio::time::timeout_at(until, right.ask()).await {
            Ok(Ok(Some(same))) if same == number => {
                until = sent_at + right.span;
                extend.send_replace(until);
                pause = right.span / 3;
            }
            // Another process holds it, or held it in between.
            Ok(Ok(_)) | Err(_) => break,
            Ok(Err(_)) => pause = right.span / 10,
        }
        if Instant::now() >= until {
            break;
        }
    }
}

/// A singleton held by this process. Dropping the guard stops renewal, and the singleton becomes free when
/// its lease expires.
///
/// ```
/// # async fn example(held: outlast_sdk::SingletonGuard) -> Result<(), outlast_sdk::Error> {
/// if held.is_held() {
///     println!("this program is number {}", held.number());
/// }
/// held.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct SingletonGuard {
    number: u64,
    right: Arc<SingletonClaim>,
    /// The lease expiry. Closed once the lease is lost.
    until: watch::Receiver<Instant>,
    keeping: JoinSet<()>,
}

impl SingletonGuard {
    /// Returns the fencing token, which is higher than that of every previous holder. Send it with each
    /// write, and have the receiver reject tokens below the highest it has seen: a paused process may not
    /// know that it lost the singleton.
    ///
    /// ```
    /// # async fn example(held: outlast_sdk::SingletonGuard) -> Result<(), outlast_sdk::Error> {
    /// let write = format!("UPDATE books SET fence = {0} WHERE fence <= {0}", held.number());
    /// # Ok(())
    /// # }
    /// ```
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Whether the lease is still valid, as far as this process knows.
    ///
    /// ```
    /// # async fn example(held: outlast_sdk::SingletonGuard) -> Result<(), outlast_sdk::Error> {
    /// if !held.is_held() {
    ///     return Ok(());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn is_held(&self) -> bool {
        // After a pause, the caller may run before the renewal task.
        self.until.has_changed().is_ok() && Instant::now() < *self.until.borrow()
    }

    /// Waits until the lease is lost or has expired.
    ///
    /// ```
    /// # async fn example(held: outlast_sdk::SingletonGuard) -> Result<(), outlast_sdk::Error> {
    /// held.lost().await;
    /// println!("another program may go on now");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn lost(&self) {
        let _closed = self.until.clone().wait_for(|_| false).await.is_err();
    }

    /// Releases the singleton immediately.
    ///
    /// ```
    /// # async fn example(held: outlast_sdk::SingletonGuard) -> Result<(), outlast_sdk::Error> {
    /// held.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed. The singleton becomes free when its lease expires.
    pub async fn release(mut self) -> Result<(), Error> {
        self.keeping.shutdown().await;
        self.right.release().await
    }
}

/// Percent-encodes a name.
pub(crate) fn encoded(name: &str) -> String {
    let byte = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => char::from(byte).to_string(),
        byte => format!("%{byte:02X}"),
    };
    name.bytes().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    /// A server that sends these responses in order, repeats the last, and records the requests.
    async fn server(
        answers: &'static [(&'static str, &'static str)],
    ) -> (TaskHub, Arc<watch::Sender<Vec<String>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = format!("http://{}", listener.local_addr().expect("it is bound"));
        let requests = Arc::new(watch::Sender::new(Vec::new()));
        let recorder = Arc::clone(&requests);
        tokio::spawn(async move {
            for (status, body) in answers.iter().chain(std::iter::repeat(answers.last().expect("an answer")))
            {
                let (mut stream, _) = listener.accept().await.expect("a request arrives");
                let mut request = vec![0; 4_096];
                let read = stream.read(&mut request).await.expect("a request");
                let line = String::from_utf8_lossy(&request[..read]).lines().next().map(str::to_owned);
                recorder.send_modify(|all| all.extend(line));
                let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(answer.as_bytes()).await.expect("it is read");
            }
        });
        (TaskHub::new(&address).expect("an address"), requests)
    }

    const SEVEN: (&str, &str) = ("200 OK", r#"{"number":7}"#);
    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn singleton_is_renewed_until_another_process_holds_it() {
        let (hub, requests) = server(&[SEVEN, SEVEN, ("409 Conflict", "{}")]).await;
        let held = hub.hold("a b", SECOND).await.expect("an answer").expect("it has no owner");
        assert_eq!((held.number(), held.is_held()), (7, true));
        held.lost().await;
        assert!(!held.is_held());
        assert_eq!(*requests.borrow(), ["POST /api/v1/hubs/default/singletons/a%20b HTTP/1.1"; 3]);
    }

    #[tokio::test]
    async fn singleton_is_lost_if_renewal_is_late() {
        let (hub, _) = server(&[SEVEN, ("503 Service Unavailable", "{}")]).await;
        let began = Instant::now();
        let held = hub.hold("a", SECOND).await.expect("an answer").expect("it has no owner");
        held.lost().await;
        assert!(began.elapsed() >= SECOND * 9 / 10, "it was held until it expired");
    }

    #[tokio::test]
    async fn singleton_that_expired_during_a_process_pause_is_not_held() {
        let (hub, _) = server(&[SEVEN]).await;
        let held = hub.hold("a", 60 * SECOND).await.expect("an answer").expect("it has no owner");
        assert!(held.is_held());
        tokio::time::pause();
        // Advance the clock without running other tasks.
        let _jumped = futures_util::FutureExt::now_or_never(tokio::time::advance(60 * SECOND));
        assert!(!held.is_held());
    }

    #[tokio::test]
    async fn changed_fencing_token_means_the_singleton_was_lost() {
        let (hub, _) = server(&[SEVEN, ("200 OK", r#"{"number":9}"#)]).await;
        hub.hold("a", SECOND).await.expect("an answer").expect("it has no owner").lost().await;
    }

    #[tokio::test]
    async fn take_over_moves_the_hub_to_the_contacted_site_or_returns_the_reason() {
        let (hub, requests) =
            server(&[("200 OK", ""), ("400 Bad Request", r#"{"detail":"it took too long"}"#)]).await;
        let hub = hub.named("orders");
        hub.take_over().await.expect("it is there");
        assert!(matches!(hub.take_over().await, Err(Error::Invalid(why)) if why == "it took too long"));
        assert_eq!(
            requests.borrow()[0],
            "POST /runtime/webhooks/durabletask/makeprimary?taskHub=orders HTTP/1.1"
        );
    }

    #[tokio::test]
    async fn singleton_held_by_another_process_is_not_acquired() {
        let (hub, _) = server(&[("409 Conflict", "{}")]).await;
        assert!(hub.hold("a", SECOND).await.expect("an answer").is_none());
        let (hub, _) = server(&[("422 Unprocessable Entity", r#"{"detail":"no"}"#)]).await;
        assert!(matches!(hub.hold("a", SECOND).await, Err(Error::Invalid(why)) if why == "no"));
    }

    #[tokio::test]
    async fn take_over_calls_makeprimary() {
        let (hub, requests) = server(&[("200 OK", "")]).await;
        hub.take_over().await.expect("the handover succeeds");
        assert!(requests.borrow()[0].contains("/makeprimary"));
    }
}
