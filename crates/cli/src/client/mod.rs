//! Sends the typed requests of the `api` crate over HTTP.
//!
//! Every write carries an idempotency key, so a request that a proxy repeats is applied once.

mod connect;
mod exit;
mod interrupt;
pub(crate) mod kubernetes;

use std::path::Path;
use std::time::Duration;

use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use runtime::observe::codes;
use rustls::RootCertStore;
use serde_json::Value;

use self::connect::Http;
use self::exit::exit_of;
pub(crate) use self::interrupt::{after_changes, interrupted};
use crate::args::Global;
use crate::endpoints;
use crate::failed::{Exit, Failed};
use crate::output::{Document, note, tolerant};

/// Response timeout, not counting time that a request asks the server to wait.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A connection pool for one server.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    server: String,
    http: Http,
    authorization: Option<HeaderValue>,
    /// An unusable CA file or token, which the first request reports.
    setup_error: Option<Failed>,
    trace: Trace,
    is_dry_run: bool,
    timeout: Duration,
}

/// What is printed about each request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trace {
    Off,
    /// The method and URL.
    Verbose,
    /// Also the body of the first write, which is not sent.
    Explain,
}

impl Client {
    /// A client for the server that the global options select.
    pub(crate) fn of(global: &Global) -> Self {
        let server = endpoints::server(global);
        let (roots, token) =
            (connect::trusted_roots(global, &server), connect::authorization(global, &server));
        let trace = match (global.explain, global.verbose) {
            (true, _) => Trace::Explain,
            (false, 0) => Trace::Off,
            (false, _) => Trace::Verbose,
        };
        Self { trace, ..Self::at(server).secured(roots, token) }
    }

    /// A client without credentials.
    pub(crate) fn at(server: String) -> Self {
        let http = connect::http(RootCertStore::empty());
        Self {
            server,
            http,
            authorization: None,
            setup_error: None,
            trace: Trace::Off,
            is_dry_run: false,
            timeout: TIMEOUT,
        }
    }

    /// Trusts the CA in this file and authenticates with this token.
    pub(crate) fn with_credentials(self, ca: &Path, token: &str) -> Self {
        self.secured(connect::read_roots(ca), connect::bearer(token).map(Some))
    }

    fn secured(
        self,
        roots: Result<RootCertStore, Failed>,
        token: Result<Option<HeaderValue>, Failed>,
    ) -> Self {
        match (roots, token) {
            (Ok(roots), Ok(authorization)) => Self { http: connect::http(roots), authorization, ..self },
            (Err(failed), _) | (_, Err(failed)) => Self { setup_error: Some(failed), ..self },
        }
    }

    /// The bearer token, for connections of the SDK.
    pub(crate) fn token(&self) -> Option<&str> {
        self.authorization.as_ref()?.to_str().ok()?.strip_prefix("Bearer ")
    }

    /// For requests that themselves ask for a dry run: a lost response then means that nothing changed.
    pub(crate) fn dry_if(&self, is_dry_run: bool) -> Self {
        Self { is_dry_run, ..self.clone() }
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    /// For requests that the server may hold for up to `wait`.
    pub(crate) fn waiting(&self, wait: Duration) -> Self {
        Self { timeout: TIMEOUT.saturating_add(wait), ..self.clone() }
    }

    pub(crate) async fn send<T>(&self, request: api::Request<T>) -> Result<Document<T>, Failed> {
        let (request, decoder) = request.split();
        let body = Box::pin(self.send_untyped(request)).await?;
        decode(decoder, &body).map_err(|error| after_changes(self.not_the_api(&error.to_string())))
    }

    /// Everything that does not depend on the response type, so that it is compiled once.
    async fn send_untyped(&self, request: api::Request<()>) -> Result<Bytes, Failed> {
        if let Some(failed) = &self.setup_error {
            return Err(failed.clone());
        }
        let is_write = request.method != Method::GET;
        if self.trace != Trace::Off {
            note(&format!("{} {}{}", request.method, self.server, request.target()));
        }
        if self.trace == Trace::Explain && is_write {
            request.body.iter().for_each(|body| note(body));
            return Err(Failed::explained());
        }
        let request = if is_write { request.idempotency_key(idempotency_key()) } else { request };
        self.exchange(self.encode(&request)?, is_write && !self.is_dry_run).await
    }

    /// The body at `path`, whatever its format.
    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, Failed> {
        let (mut request, _) = api::status().split();
        request.path = path.to_owned();
        self.send_untyped(request).await
    }

    fn encode(&self, request: &api::Request<()>) -> Result<Request<Full<Bytes>>, Failed> {
        let mut builder =
            Request::builder().method(&request.method).uri(self.server.clone() + &request.target());
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        if let Some(authorization) = &self.authorization {
            builder = builder.header(header::AUTHORIZATION, authorization);
        }
        if request.body.is_some() {
            builder = builder.header(header::CONTENT_TYPE, "application/json");
        }
        builder
            .body(Full::from(request.body.clone().unwrap_or_default()))
            .map_err(|_| Failed::usage(format!("{:?} is not a valid server address", self.server)))
    }

    /// Returns the body of a 2xx response.
    async fn exchange(&self, request: Request<Full<Bytes>>, changes: bool) -> Result<Bytes, Failed> {
        if changes {
            interrupt::sent();
        }
        let path = request.uri().path().to_owned();
        let exchange = async {
            let response =
                self.http.request(request).await.map_err(|error| self.unreachable(&error, changes))?;
            let status = response.status();
            Ok((status, response.into_body().collect().await.map_err(|_| self.lost(changes))?.to_bytes()))
        };
        let (status, body) =
            tokio::time::timeout(self.timeout, exchange).await.unwrap_or_else(|_| Err(self.lost(changes)))?;
        if !status.is_success() {
            return Err(self.problem(status, &body, changes).with_hub_of(&path));
        }
        if changes {
            interrupt::done();
        }
        Ok(body)
    }

    fn unreachable(&self, error: &hyper_util::client::legacy::Error, changes: bool) -> Failed {
        let causes = || std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let is_protocol_error =
            causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
        if is_protocol_error || (!error.is_connect() && connect::is_for_sdks(&self.server)) {
            return self.not_the_api("not HTTP/1.1");
        }
        if !error.is_connect() {
            return self.lost(changes);
        }
        let why = causes().map(|cause| format!(": {cause}")).collect::<String>();
        // The rustls error is wrapped in a way that leaves only its message.
        if why.contains("invalid peer certificate") {
            let happened = format!("the certificate of {} is not trusted{why}", self.server);
            return Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened)
                .next("pass its CA with --ca FILE, and use a host name that the certificate contains; if it has expired, replace it");
        }
        if let Some(address) = self.server.strip_prefix("https://") {
            let happened = if why.contains("corrupt message") {
                Some(format!("{address} does not use TLS"))
            } else {
                (why.contains("handshake eof") || why.contains("reset"))
                    .then(|| format!("{address} closed the connection during the TLS handshake"))
            };
            if let Some(happened) = happened {
                return Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened).next(format!(
                    "use --server http://{address} for a port without TLS, or give the port of a TLS listener"
                ));
            }
        }
        Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, format!("cannot connect to {}{why}", self.server))
            .next("start a server with `outlast dev`, or select another with --server URL")
    }

    /// The request may have arrived, but no response did.
    fn lost(&self, changes: bool) -> Failed {
        let happened = format!("no response from {}", self.server);
        if !changes {
            return Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened);
        }
        Failed::new(Exit::OutcomeUnknown, &codes::OUTCOME_UNKNOWN, happened)
            .not_happened("the change may or may not have been applied")
            .next("check the current state before you retry, for example with `outlast instance show`")
    }

    fn problem(&self, status: StatusCode, body: &[u8], changes: bool) -> Failed {
        match serde_json::from_slice(body) {
            Ok(api::ProblemBody { code, detail, next, .. }) => {
                Failed::from_server(exit_of(status, &code), &code, &detail, &next)
            }
            // A proxy returns these even if the server received the request.
            Err(_) if matches!(status.as_u16(), 502 | 504) => self.lost(changes),
            Err(_) => self.not_the_api(&status.to_string()),
        }
    }

    fn not_the_api(&self, evidence: &str) -> Failed {
        let happened = format!("unexpected response from {}: {evidence}", self.server);
        Failed::new(Exit::Failure, &codes::ROUTE_NOT_FOUND, happened).next(
            "check that --server is the HTTP API (port 4002 by default; 4001 is gRPC), with https:// if it uses TLS",
        )
    }
}

fn decode<T>(decoder: api::Decoder<T>, body: &[u8]) -> serde_json::Result<Document<T>> {
    let json = if body.is_empty() { Value::Null } else { tolerant::parse(body)? };
    Ok(Document { value: decoder(body)?, json })
}

/// 128 random bits, taken from the standard library's hash seeds.
fn idempotency_key() -> String {
    use std::hash::{BuildHasher, RandomState};
    let half = || RandomState::new().hash_one(std::process::id());
    format!("cli-{:016x}{:016x}", half(), half())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_code_and_gets_its_exit_code() {
        let client = Client::at("http://h".to_owned());
        let problem = |status, code: &str| {
            let body = api::ProblemBody {
                code: code.into(),
                detail: "why".into(),
                next: "look".into(),
                ..Default::default()
            };
            client.problem(status, &serde_json::to_vec(&body).unwrap(), true)
        };
        assert_eq!(
            problem(StatusCode::NOT_FOUND, "OL-2010"),
            Failed::from_server(Exit::NotFound, "OL-2010", "why", "look")
        );
        assert_eq!(
            problem(StatusCode::CONFLICT, codes::CONFIRMATION_MISSING.id).exit(),
            Exit::RefusedForSafety
        );
        assert_eq!(client.problem(StatusCode::NOT_FOUND, b"", true).exit(), Exit::Failure);
        assert_eq!(client.problem(StatusCode::BAD_GATEWAY, b"", true).exit(), Exit::OutcomeUnknown);
    }

    #[test]
    fn json_output_keeps_unknown_fields_and_the_digits_of_numbers() {
        let body = r#"{"added":[10.10,12345678901234567890123],"id":"i","queued":7,"schema":1}"#;
        let response = decode(
            api::restart_instance("h", "i", &Default::default()).or_queue(true).split().1,
            body.as_bytes(),
        )
        .unwrap();
        assert_eq!(response.json.to_string(), body);
        assert!(matches!(response.value, api::MaybeQueued::Queued(write) if write.queued == 7));
    }

    #[test]
    fn any_id_fits_into_a_url() {
        let client = Client::at("http://h".to_owned());
        let url = |id| client.encode(&api::show_instance("h", id).split().0).unwrap().uri().to_string();
        assert_eq!(url("a/b ü?"), "http://h/api/v1/hubs/h/instances/a%2Fb%20%C3%BC%3F");
        assert_eq!(url(".."), "http://h/api/v1/hubs/h/instances/..");
    }

    #[test]
    fn only_a_change_has_an_unknown_outcome() {
        let client = Client::at("http://h".to_owned());
        assert_eq!(client.lost(true).exit(), Exit::OutcomeUnknown);
        assert_eq!(client.lost(false).exit(), Exit::Unavailable);
    }

    #[test]
    fn keys_differ() {
        assert_ne!(idempotency_key(), idempotency_key());
    }
}
