//! HTTP requests to the provider. They are bounded in time and size, and follow no redirects.

use std::time::Duration;

use http::header;
use reqwest::RequestBuilder;
use serde_json::Value;

use crate::config::parse_receiver;
use crate::http_client;
use crate::observe::log::with_causes;
use crate::retry::Throttle;

const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Client {
    issuer: String,
    http: reqwest::Client,
    throttle: Throttle,
}

impl Client {
    pub(super) fn new(issuer: &str) -> Self {
        let tls = http_client::tls(http_client::authorities(issuer.starts_with("https://")));
        Self {
            issuer: issuer.to_owned(),
            http: http_client::with_options(tls, |builder| builder.pool_max_idle_per_host(0)),
            throttle: Throttle::default(),
        }
    }

    /// Looks up an endpoint, such as `jwks_uri`, in the discovery document.
    pub(super) async fn endpoint(&self, name: &str) -> Result<String, String> {
        self.endpoint_in(&self.discover().await?, name)
    }

    pub(super) async fn discover(&self) -> Result<Value, String> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let document = self.get(&url).await?;
        if document["issuer"] != self.issuer.as_str() {
            return Err(format!(
                "oidc.issuer must equal the provider's issuer, {:.200}",
                document["issuer"].to_string()
            ));
        }
        Ok(document)
    }

    pub(super) fn endpoint_in(&self, document: &Value, name: &str) -> Result<String, String> {
        let is_secure = |url: &&str| url.starts_with("https://") || self.issuer.starts_with("http://");
        let url = document[name].as_str().filter(is_secure).filter(|url| parse_receiver(url).is_ok());
        url.map(str::to_owned).ok_or_else(|| format!("the discovery document has no https {name}"))
    }

    /// Returns the JSON body of a successful response.
    pub(super) async fn get(&self, url: &str) -> Result<Value, String> {
        self.send(url, self.http.get(url)).await
    }

    /// Posts an encoded form, and returns the JSON body of a successful response.
    pub(super) async fn post(
        &self,
        url: &str,
        form: String,
        authorization: Option<String>,
    ) -> Result<Value, String> {
        let mut request =
            self.http.post(url).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        self.send(url, request.body(form)).await
    }

    async fn send(&self, url: &str, request: RequestBuilder) -> Result<Value, String> {
        let request = request.header(header::ACCEPT, "application/json, application/jwk-set+json");
        let result = tokio::time::timeout(TIMEOUT, self.exchange(request)).await;
        result
            .unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")))
            .map_err(|why| format!("{url}: {why}"))
    }

    async fn exchange(&self, request: RequestBuilder) -> Result<Value, String> {
        self.throttle.wait(TIMEOUT / 2).await?;
        let (head, body) = http_client::send(request).await.map_err(|error| with_causes(&error))?;
        self.throttle.record(&head);
        let status = head.status;
        let body = http_client::read(body, BODY_BYTES_MAX).await;
        match serde_json::from_slice::<Value>(&body.map_err(|error| error.to_string())?.to_bytes()) {
            Ok(json) if status.is_success() => Ok(json),
            Ok(json) => Err(format!(
                "answered {status}: {:.100}",
                json.get("error").unwrap_or(&json["message"]).to_string()
            )),
            Err(_) => Err(format!("answered {status} without JSON")),
        }
    }
}
