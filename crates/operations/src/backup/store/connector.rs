//! Opens connections to a store, directly or through an HTTP proxy, with the system's and private CAs.

use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{HeaderValue, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use runtime::observe::log::with_causes;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tower_service::Service;

use super::options::Options;

/// Shared among a host's addresses. Without it, a dead address would time out every request.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Yields the stream over which a request, or its TLS session, runs.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    tls: Arc<ClientConfig>,
    proxies: Arc<Matcher>,
}

impl Connector {
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(options.duration("CONNECT_TIMEOUT")?.unwrap_or(CONNECT_TIMEOUT)));
        let tls = ClientConfig::builder_with_provider(runtime::crypto::provider())
            .with_safe_default_protocol_versions()
            .map_err(|why| why.to_string())?
            .with_root_certificates(authorities(options)?)
            .with_no_client_auth();
        Ok(Self { tcp, tls: Arc::new(tls), proxies: Arc::new(proxies(options)?) })
    }

    pub(super) fn with_tls(&self) -> HttpsConnector<Self> {
        HttpsConnector::from((self.clone(), Arc::clone(&self.tls)))
    }

    /// A metadata service is never asked through a proxy, which would answer with its own machine's identity.
    pub(super) fn proxy_for(&self, target: &Uri) -> Option<Intercept> {
        let host = target.host()?;
        let is_metadata = host == "metadata.google.internal"
            || host.starts_with("[fd00:ec2:")
            || host.parse::<Ipv4Addr>().is_ok_and(|it| it.is_link_local());
        self.proxies.intercept(target).filter(|_| !is_metadata)
    }

    /// The `Proxy-Authorization` of a request that is not tunnelled.
    pub(super) fn authorization(&self, target: &Uri) -> Option<HeaderValue> {
        self.proxy_for(target).filter(|_| is_plain(target))?.basic_auth().cloned()
    }

    async fn open(mut self, target: Uri) -> Result<Stream, BoxError> {
        let Some(proxy) = self.proxy_for(&target) else {
            let io = MaybeHttpsStream::Http(self.tcp.call(target).await?);
            return Ok(Stream { io, is_forwarded: false });
        };
        let (mut to_proxy, is_forwarded) = (HttpsConnector::from((self.tcp, self.tls)), is_plain(&target));
        let io = if is_forwarded {
            to_proxy.call(proxy.uri().clone()).await.map_err(|why| with_causes(&*why))
        } else {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
            if let Some(authorization) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(authorization.clone());
            }
            tunnel.call(target).await.map_err(|why| with_causes(&why))
        };
        Ok(Stream { io: io.map_err(|why| format!("proxy {}: {why}", proxy.uri()))?, is_forwarded })
    }
}

fn is_plain(target: &Uri) -> bool {
    target.scheme_str() == Some("http")
}

fn authorities(options: &Options) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    if options.flag("DISABLE_SYSTEM_CERTIFICATES")? != Some(true) {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    for (name, pem) in &options.authorities {
        let certificates = runtime::pem::certificates(pem).map_err(|why| format!("{name}: {why}"))?;
        if roots.add_parsable_certificates(certificates).0 == 0 {
            return Err(format!("{name} holds no valid certificate"));
        }
    }
    Ok(roots)
}

fn proxies(options: &Options) -> Result<Matcher, String> {
    let excluded = ["PROXY_EXCLUDES", "NO_PROXY"].map(|name| options.get(name).unwrap_or_default()).join(",");
    // `Matcher` applies the wildcard to names only.
    if excluded.split(',').any(|it| it.trim() == "*") {
        return Matcher::builder().build_strict().map_err(|why| why.to_string());
    }
    let proxy = |own: &str| {
        let name = ["PROXY_URL", own].into_iter().find(|it| options.get(it).is_some()).unwrap_or("ALL_PROXY");
        // `Matcher` would accept a SOCKS proxy, and its error does not name the variable.
        let url = options.parse(name, "a URL such as http://USER:PASSWORD@HOST:PORT", |text| {
            let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
            let url = url::Url::parse(&text).ok().filter(|it| matches!(it.scheme(), "http" | "https"))?;
            (url.path() == "/" && url.as_str().parse::<Uri>().is_ok()).then(|| url.to_string())
        });
        url.map(Option::unwrap_or_default)
    };
    let rules = Matcher::builder().http(proxy("HTTP_PROXY")?).https(proxy("HTTPS_PROXY")?).no(excluded);
    rules.build_strict().map_err(|why| why.to_string())
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Stream, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().open(target))
    }
}

pub(super) struct Stream {
    io: MaybeHttpsStream<TokioIo<TcpStream>>,
    /// A proxy reads the requests, so they must carry absolute URLs.
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
