//! Turns a store's options into an HTTP client: proxies, private CAs, timeouts and the connection pool.

use std::time::Duration;

use base64_simd::STANDARD_NO_PAD;
use http::HeaderValue;
use percent_encoding::percent_decode_str;
use reqwest::{Client, NoProxy, Proxy};
use runtime::http_client::{self, CONNECT_TIMEOUT, USER_AGENT};
use rustls::{ClientConfig, RootCertStore};
use url::{Host, Url};

use super::options::Options;

/// As many as a restore uses at once.
const IDLE_CONNECTIONS_MAX: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone)]
pub(super) struct Connector {
    tls: ClientConfig,
    pub(super) proxies: Proxies,
    user_agent: HeaderValue,
    connect_timeout: Duration,
    idle_timeout: Duration,
    idle_max: usize,
}

impl Connector {
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let idle_max = options.parse("POOL_MAX_IDLE_PER_HOST", "a number", |it| it.parse().ok())?;
        let user_agent =
            options.parse("USER_AGENT", "printable text", |it| HeaderValue::from_str(it).ok())?;
        Ok(Self {
            tls: http_client::tls(authorities(options)?),
            proxies: Proxies::new(options)?,
            user_agent: user_agent.unwrap_or(HeaderValue::from_static(USER_AGENT)),
            connect_timeout: options.duration("CONNECT_TIMEOUT")?.unwrap_or(CONNECT_TIMEOUT),
            idle_timeout: options.duration("POOL_IDLE_TIMEOUT")?.unwrap_or(IDLE_TIMEOUT),
            idle_max: idle_max.unwrap_or(IDLE_CONNECTIONS_MAX),
        })
    }

    /// A client with an empty pool.
    pub(super) fn client(&self) -> Client {
        let proxies = self.proxies.clone();
        let proxy = Proxy::custom(move |target| proxies.select(target).cloned());
        http_client::with_options(self.tls.clone(), |builder| {
            builder
                .proxy(proxy.no_proxy(NoProxy::from_string(&self.proxies.excluded)))
                .user_agent(self.user_agent.clone())
                .connect_timeout(self.connect_timeout)
                .pool_idle_timeout(self.idle_timeout)
                .pool_max_idle_per_host(self.idle_max)
        })
    }
}

fn authorities(options: &Options) -> Result<RootCertStore, String> {
    let mut roots = match options.flag("DISABLE_SYSTEM_CERTIFICATES")? {
        Some(true) => RootCertStore::empty(),
        Some(false) | None => http_client::system_authorities(),
    };
    for (name, pem) in &options.authorities {
        let certificates = runtime::pem::certificates(pem).map_err(|why| format!("{name}: {why}"))?;
        if roots.add_parsable_certificates(certificates).0 == 0 {
            return Err(format!("{name} holds no valid certificate"));
        }
    }
    Ok(roots)
}

/// The proxy for each scheme. A URL may hold a password, so this is not `Debug`.
#[derive(Clone, Default)]
pub(super) struct Proxies {
    http: Option<Url>,
    https: Option<Url>,
    /// In the format of `NO_PROXY`. The client applies it after [`Self::select`].
    excluded: String,
}

impl Proxies {
    fn new(options: &Options) -> Result<Self, String> {
        let excluded =
            ["PROXY_EXCLUDES", "NO_PROXY"].map(|name| options.get(name).unwrap_or_default()).join(",");
        // The client applies the wildcard to names only.
        if excluded.split(',').any(|it| it.trim() == "*") {
            return Ok(Self::default());
        }
        let proxy = |own: &str| {
            let name =
                ["PROXY_URL", own].into_iter().find(|it| options.get(it).is_some()).unwrap_or("ALL_PROXY");
            // The client would connect directly if it cannot use the URL.
            options.parse(name, "a URL such as http://USER:PASSWORD@HOST:PORT", |text| {
                let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
                let url = Url::parse(&text).ok().filter(|it| matches!(it.scheme(), "http" | "https"))?;
                (url.path() == "/" && url.as_str().parse::<http::Uri>().is_ok()).then_some(url)
            })
        };
        Ok(Self { http: proxy("HTTP_PROXY")?, https: proxy("HTTPS_PROXY")?, excluded })
    }

    /// A metadata service is never asked through a proxy, which would answer with its own machine's identity.
    pub(super) fn select(&self, target: &Url) -> Option<&Url> {
        let is_metadata = match target.host()? {
            Host::Domain(name) => name == "metadata.google.internal",
            Host::Ipv4(address) => address.is_link_local(),
            Host::Ipv6(address) => address.segments().starts_with(&[0xfd00, 0xec2]),
        };
        let proxy = if target.scheme() == "http" { &self.http } else { &self.https };
        proxy.as_ref().filter(|_| !is_metadata)
    }

    /// The `Proxy-Authorization` of requests that are not tunnelled, which an error response may echo.
    pub(super) fn secret(&self) -> Option<String> {
        let proxy = self.http.as_ref()?;
        let pair = format!("{}:{}", proxy.username(), proxy.password()?);
        Some(STANDARD_NO_PAD.encode_to_string(Vec::from_iter(percent_decode_str(&pair))))
    }
}
