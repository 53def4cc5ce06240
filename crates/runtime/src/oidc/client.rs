//! HTTP requests to the provider. They are bounded in time and size, and follow no redirects.

use std::time::Duration;

use bytes::Bytes;
use http::request::Builder;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use serde_json::Value;

use crate::config::parse_receiver;
use crate::observe::log::with_causes;
use crate::retry::Throttle;
use crate::webhook::post::{self, Connections};

const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Client {
    issuer: String,
    connections: Connections,
    throttle: Throttle,
}

impl Client {
    pub(super) fn new(issuer: &str) -> Self {
        Self {
            issuer: issuer.to_owned(),
            connections: post::connect(issuer.starts_with("https://"), 0),
            throttle: Throttle::default(),
        }
    }

    /// Looks up an endpoint, such as `jwks_uri`, in the discovery document.
    pub(super) async fn endpoint(&self, name: &str) -> Result<String, String> {
        self.endpoint_in(&self.discover().await?, name)
    }

    pub(super) async fn discover(&self) -> Result<Value, String> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let document = self.send(Request::get(url), String::new()).await?;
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
    pub(super) async fn send(&self, request: Builder, body: String) -> Result<Value, String> {
        let request = request
            .header(header::ACCEPT, "application/json, application/jwk-set+json")
            .header(header::USER_AGENT, format!("outlast/{}", outlast_proto::VERSION))
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| error.to_string())?;
        let url = request.uri().to_string();
        let result = tokio::time::timeout(TIMEOUT, self.exchange(request)).await;
        result
            .unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")))
            .map_err(|why| format!("{url}: {why}"))
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Value, String> {
        self.throttle.wait(TIMEOUT / 2).await?;
        let response = self.connections.request(request).await.map_err(|error| with_causes(&error))?;
        let (head, body) = response.into_parts();
        self.throttle.record(&head);
        let status = head.status;
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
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
