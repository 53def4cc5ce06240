//! Sends the typed requests of the `api` crate over HTTP.
//!
//! Every write carries an idempotency key, so a request that a proxy repeats is applied once.

mod connect;
mod exit;
mod interrupt;
pub(crate) mod kubernetes;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::body::Bytes;
use runtime::http_client;
use runtime::observe::codes;
use rustls::RootCertStore;
use serde_json::Value;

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
    http: reqwest::Client,
    authorization: Option<HeaderValue>,
    /// An unusable CA file or token, which the first request reports.
    setup_error: Option<Failed>,
    trace: Trace,
}

/// The trusted CAs and the token of a command. They are read once, because their files may be pipes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Credentials(Arc<OnceLock<(Result<RootCertStore, Failed>, Token)>>);

type Token = Result<Option<HeaderValue>, Failed>;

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
        let read = || (connect::trusted_roots(global, &server), connect::authorization(global, &server));
        let (roots, token) = global.credentials.0.get_or_init(read).clone();
        let trace = match (global.explain, global.verbose) {
            (true, _) => Trace::Explain,
            (false, 0) => Trace::Off,
            (false, _) => Trace::Verbose,
        };
        Self { trace, ..Self::at(server).secured(roots, token) }
    }

    /// A client without credentials.
    pub(crate) fn at(server: String) -> Self {
        let http = http_client::new(RootCertStore::empty());
        Self { server, http, authorization: None, setup_error: None, trace: Trace::Off }
    }

    /// Trusts the CA in this file and authenticates with this token.
    pub(crate) fn with_credentials(self, ca: &Path, token: &str) -> Self {
        self.secured(connect::read_roots(ca), connect::bearer(token).map(Some))
    }

    fn secured(self, roots: Result<RootCertStore, Failed>, token: Token) -> Self {
        match (roots, token) {
            (Ok(roots), Ok(authorization)) => Self { http: http_client::new(roots), authorization, ..self },
            (Err(failed), _) | (_, Err(failed)) => Self { setup_error: Some(failed), ..self },
        }
    }

    /// The bearer token, for connections of the SDK.
    pub(crate) fn token(&self) -> Option<&str> {
        self.authorization.as_ref()?.to_str().ok()?.strip_prefix("Bearer ")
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
        let needs_key = is_write && request.headers.iter().all(|(name, _)| *name != "idempotency-key");
        let request = if needs_key { request.idempotency_key(idempotency_key()) } else { request };
        self.exchange(self.encode(&request)?, is_write && !request.is_dry_run, request.wait).await
    }

    /// The body at `path`, whatever its format.
    pub(crate) async fn get(&self, path: &str) -> Result<Bytes, Failed> {
        let (mut request, _) = api::status().split();
        request.path = path.to_owned();
        self.send_untyped(request).await
    }

    fn encode(&self, request: &api::Request<()>) -> Result<reqwest::Request, Failed> {
        let mut builder =
            Request::builder().method(&request.method).uri(self.server.clone() + &connect::target(request));
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        if let Some(authorization) = &self.authorization {
            builder = builder.header(header::AUTHORIZATION, authorization);
        }
        if request.body.is_some() {
            builder = builder.header(header::CONTENT_TYPE, "application/json");
        }
        let built = builder.body(request.body.clone().unwrap_or_default()).ok();
        built
            .and_then(|it| reqwest::Request::try_from(it).ok())
            .filter(|it| matches!(it.url().scheme(), "http" | "https"))
            .ok_or_else(|| Failed::usage(format!("{:?} is not a valid server address", self.server)))
    }

    /// Returns the body of a 2xx response.
    async fn exchange(
        &self,
        request: reqwest::Request,
        changes: bool,
        wait: Duration,
    ) -> Result<Bytes, Failed> {
        if changes {
            interrupt::sent();
        }
        let path = request.url().path().to_owned();
        let exchange = async {
            let response =
                self.http.execute(request).await.map_err(|error| self.unreachable(&error, changes))?;
            let status = response.status();
            Ok((status, response.bytes().await.map_err(|_| self.lost(changes))?))
        };
        let (status, body) = tokio::time::timeout(TIMEOUT + wait, exchange)
            .await
            .unwrap_or_else(|_| Err(self.lost(changes)))?;
        if !status.is_success() {
            return Err(self.problem(status, &body, changes).with_hub_of(&path));
        }
        if changes {
            interrupt::done();
        }
        Ok(body)
    }

    fn unreachable(&self, error: &reqwest::Error, changes: bool) -> Failed {
        let causes = || std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let is_protocol_error =
            causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
        if is_protocol_error || (!error.is_connect() && connect::is_for_sdks(&self.server)) {
            return self.not_the_api("not HTTP/1.1");
        }
        if !error.is_connect() {
            return self.lost(changes);
        }
        // The first cause only says that connecting failed.
        let why = causes().skip(1).map(|cause| format!(": {cause}")).collect::<String>();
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
            .next(if self.server == endpoints::SERVER_DEFAULT && !Path::new(endpoints::CONFIG_PACKAGED).exists() {
                "select a server with --server URL, or start one with `outlast dev`. If a cluster is down, run `outlast \
                 recovery status --config FILE` on one of its nodes"
            } else {
                "check the address. If the cluster is down, run `outlast recovery status --config FILE` on one of its nodes"
            })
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

/// For a request that a command makes in passing, which is not worth waiting for a slow store.
pub(crate) fn without_wait<T>(mut request: api::Request<T>) -> api::Request<T> {
    request.wait = Duration::ZERO;
    request
}

fn decode<T>(decoder: api::Decoder<T>, body: &[u8]) -> serde_json::Result<Document<T>> {
    let json = if body.is_empty() { Value::Null } else { tolerant::parse(body)? };
    Ok(Document { value: decoder(body)?, json })
}

/// The option of a command that a script may repeat.
#[derive(Debug, clap::Args)]
pub(crate) struct IdempotencyKey {
    /// Repeating the command with the same key gets the same answer, and does nothing twice [default: a random key]
    #[arg(long, value_name = "KEY", value_parser = parse_key)]
    idempotency_key: Option<String>,
}

impl IdempotencyKey {
    pub(crate) fn or_random(&self) -> String {
        self.idempotency_key.clone().unwrap_or_else(idempotency_key)
    }
}

fn parse_key(text: &str) -> Result<String, &'static str> {
    let is_valid = (1..=128).contains(&text.len()) && text.bytes().all(|it| matches!(it, b' '..=b'~'));
    is_valid.then(|| text.to_owned()).ok_or("use 1 to 128 printable ASCII characters")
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
        let url = |id| client.encode(&api::show_instance("h", id).split().0).unwrap().url().to_string();
        assert_eq!(url("a/b ü?"), "http://h/api/v1/hubs/h/instances/a%2Fb%20%C3%BC%3F");
        assert_eq!(url(".."), "http://h/api/v1/hubs/h/instances/-?id=..");
        assert_eq!(url("-"), "http://h/api/v1/hubs/h/instances/-");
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
