//! Speaks to a server: one request, one JSON answer or one [`Failed`].
//!
//! `path` puts addresses together, `connect` reaches the server and says who asks. Every change carries an
//! idempotency key, so that repeating a command's request by hand or by proxy does nothing twice. Not here:
//! what answers look like (`commands`).

mod connect;
mod exit;
mod interrupt;
pub(crate) mod path;

use std::path::Path;
use std::time::Duration;

use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use rustls::RootCertStore;
use serde_json::Value;
use server::observe::codes;

use self::connect::Http;
use self::exit::exit_of;
pub(crate) use self::interrupt::{after_changes, interrupted};
use crate::cli::Global;
use crate::endpoints;
use crate::failed::{Exit, Failed};

/// How long a server may take to answer anything but a wait.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// A server, as commands see it.
#[derive(Debug, Clone)]
pub(crate) struct Api {
    server: String,
    http: Http,
    /// `authorization` of each request.
    proof: Option<HeaderValue>,
    /// How old what is read may be, where it need not be current.
    pub(crate) age_max: Option<HeaderValue>,
    /// Whether what is changed may wait on the server for a leader.
    pub(crate) queues: bool,
    /// Why nothing can be asked; the first request tells it.
    trouble: Option<Failed>,
    telling: Telling,
    run: Run,
}

/// Whether changes are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Run {
    Real,
    /// The requests tell the server to change nothing.
    Dry,
}

/// What is told of each call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Telling {
    Nothing,
    Address,
    /// Its body too; and one that would change something is not made.
    InsteadOfChanging,
}

/// An answer that is no error.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) body: Value,
}

impl Api {
    /// The server that the command line names.
    pub(crate) fn of(global: &Global) -> Self {
        let server = endpoints::server(global);
        let known = connect::authorities(global, &server);
        let (known, proof, trouble) = match (known, connect::proof(global, &server)) {
            (Ok(known), Ok(proof)) => (known, proof, None),
            (Err(failed), _) | (_, Err(failed)) => (RootCertStore::empty(), None, Some(failed)),
        };
        Self {
            server,
            http: connect::http(known),
            proof,
            age_max: None,
            queues: false,
            trouble,
            telling: match (global.explain, global.verbose) {
                (true, _) => Telling::InsteadOfChanging,
                (false, 0) => Telling::Nothing,
                (false, _) => Telling::Address,
            },
            run: Run::Real,
        }
    }

    /// The server at an address of this machine, `http://HOST:PORT`.
    pub(crate) fn at(server: String) -> Self {
        let http = connect::http(RootCertStore::empty());
        Self {
            server,
            http,
            proof: None,
            age_max: None,
            queues: false,
            trouble: None,
            telling: Telling::Nothing,
            run: Run::Real,
        }
    }

    /// The same for an `https` address: trusts the authority in this file, and shows this token.
    pub(crate) fn proving(self, authority: &Path, token: &str) -> Self {
        match (connect::authorities_in(authority), connect::bearer(token)) {
            (Ok(known), Ok(proof)) => Self { http: connect::http(known), proof: Some(proof), ..self },
            (Err(failed), _) | (_, Err(failed)) => Self { trouble: Some(failed), ..self },
        }
    }

    /// For requests that may say themselves that they are a dry run: without an answer, too, nothing was changed.
    pub(crate) fn dry_if(&self, dry_run: bool) -> Self {
        Self { run: if dry_run { Run::Dry } else { Run::Real }, ..self.clone() }
    }

    /// Reads.
    pub(crate) async fn get(&self, path: &str) -> Result<Value, Failed> {
        Ok(self.call(&Method::GET, path, None, ANSWER_MAX).await?.body)
    }

    /// Reads what may take as long as `patience` to come.
    pub(crate) async fn get_within(&self, path: &str, patience: Duration) -> Result<Answer, Failed> {
        self.call(&Method::GET, path, None, patience + ANSWER_MAX).await
    }

    /// Changes.
    pub(crate) async fn post(&self, path: &str, body: Option<&Value>) -> Result<Value, Failed> {
        Ok(self.call(&Method::POST, path, body, ANSWER_MAX).await?.body)
    }

    /// Changes what may take as long as `patience` until it has happened.
    pub(crate) async fn post_within(
        &self,
        path: &str,
        body: &Value,
        patience: Duration,
    ) -> Result<Value, Failed> {
        Ok(self.call(&Method::POST, path, Some(body), patience + ANSWER_MAX).await?.body)
    }

    /// Replaces.
    pub(crate) async fn put(&self, path: &str, body: &Value) -> Result<Value, Failed> {
        Ok(self.call(&Method::PUT, path, Some(body), ANSWER_MAX).await?.body)
    }

    /// Deletes.
    pub(crate) async fn delete(&self, path: &str) -> Result<Value, Failed> {
        Ok(self.call(&Method::DELETE, path, None, ANSWER_MAX).await?.body)
    }

    async fn call(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
        limit: Duration,
    ) -> Result<Answer, Failed> {
        if let Some(trouble) = &self.trouble {
            return Err(trouble.clone());
        }
        let changes = *method != Method::GET && self.run == Run::Real;
        if self.telling != Telling::Nothing {
            note(&format!("{method} {}{path}", self.server));
        }
        if self.telling == Telling::InsteadOfChanging && *method != Method::GET {
            body.inspect(|body| note(&body.to_string()));
            return Err(Failed::explained());
        }
        let request = self.request(method, path, body)?;
        if changes {
            interrupt::sent();
        }
        let exchange = async {
            let answer =
                self.http.request(request).await.map_err(|error| self.unreachable(&error, changes))?;
            let status = answer.status();
            let bytes = answer.into_body().collect().await.map_err(|_| self.lost(changes))?.to_bytes();
            Ok((status, bytes))
        };
        let (status, bytes) =
            tokio::time::timeout(limit, exchange).await.unwrap_or_else(|_| Err(self.lost(changes)))?;
        if changes && status.is_success() {
            interrupt::done();
        }
        let body = if bytes.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&bytes) };
        // A proxy says so, also where the server has got the request.
        let is_ours = body.as_ref().is_ok_and(|body: &Value| body["code"].is_string());
        match body {
            _ if matches!(status.as_u16(), 502 | 504) && !is_ours => Err(self.lost(changes)),
            Ok(body) if status.is_success() => Ok(Answer { status, body }),
            Ok(body) => Err(self.problem(status, &body)),
            Err(_) => Err(self.stranger(&status.to_string())),
        }
    }

    fn request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Request<Full<Bytes>>, Failed> {
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.server));
        if *method != Method::GET {
            request = request.header("idempotency-key", idempotency_key());
        }
        if let Some(proof) = &self.proof {
            request = request.header(header::AUTHORIZATION, proof);
        }
        if let Some(age_max) = self.age_max.as_ref().filter(|_| *method == Method::GET) {
            request = request.header("outlast-age-max", age_max);
        }
        if self.queues && *method != Method::GET {
            request = request.header("outlast-when-unreachable", "queue");
        }
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let bytes = body.map(Value::to_string).unwrap_or_default();
        request
            .body(Full::new(Bytes::from(bytes)))
            .map_err(|_| Failed::usage(format!("{:?} is not the address of a server", self.server)))
    }

    fn unreachable(&self, error: &hyper_util::client::legacy::Error, changes: bool) -> Failed {
        let causes = || std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let is_strange = causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
        if is_strange || (!error.is_connect() && connect::is_for_sdks(&self.server)) {
            return self.stranger("it speaks no HTTP/1.1");
        }
        if !error.is_connect() {
            return self.lost(changes);
        }
        let why = causes().map(|cause| format!(": {cause}")).collect::<String>();
        // The library's error is wrapped so that only its words are left.
        if why.contains("invalid peer certificate") {
            let happened = format!("the certificate of {} is not trusted{why}", self.server);
            return Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened).next(
                "name the authority that signed it with --ca FILE, and the server by a name that is in it",
            );
        }
        let happened = format!("no server answers at {}{why}", self.server);
        Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened)
            .next("start one with `outlast dev`, or name another with --server URL")
    }

    /// The connection ended before the answer came.
    fn lost(&self, changes: bool) -> Failed {
        let happened = format!("{} gave no answer", self.server);
        if !changes {
            return Failed::new(Exit::Unavailable, &codes::UNAVAILABLE, happened);
        }
        Failed::new(Exit::OutcomeUnknown, &codes::OUTCOME_UNKNOWN, happened)
            .not_happened("whether anything was changed is not known")
            .next("look with `outlast instance show` or `outlast hub list` before you repeat it")
    }

    fn problem(&self, status: StatusCode, body: &Value) -> Failed {
        let text = |name: &str| body[name].as_str();
        let (Some(code), Some(detail)) = (text("code"), text("detail")) else {
            return self.stranger(&status.to_string());
        };
        Failed::told(exit_of(status, code), code, detail, text("next").unwrap_or("outlast status"))
    }

    fn stranger(&self, how: &str) -> Failed {
        let happened = format!("what answers at {} ({how}) is not the HTTP API of a server", self.server);
        Failed::new(Exit::Failure, &codes::ROUTE_NOT_FOUND, happened).next(
            "name the server's HTTP address with --server URL, by https:// if it has a certificate; its default port is 4002, and 4001 is for SDKs",
        )
    }
}

/// 128 bits that no other command has; the standard library seeds its hash maps at random.
fn idempotency_key() -> String {
    use std::hash::{BuildHasher, RandomState};
    let half = || RandomState::new().hash_one(std::process::id());
    format!("cli-{:016x}{:016x}", half(), half())
}

/// A line for people.
pub(crate) fn note(text: &str) {
    use std::io::Write;
    // Progress that nobody can see is no reason to stop.
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_code_and_gets_its_exit_code() {
        let api = Api::at("http://h".to_owned());
        let body =
            serde_json::json!({ "code": "OL-2010", "detail": "there is no instance \"x\"", "next": "look" });
        let failed = api.problem(StatusCode::NOT_FOUND, &body);
        assert_eq!(failed, Failed::told(Exit::NotFound, "OL-2010", "there is no instance \"x\"", "look"));
        let body = serde_json::json!({ "code": codes::CONFIRMATION_MISSING.id, "detail": "no" });
        assert_eq!(api.problem(StatusCode::CONFLICT, &body).exit(), Exit::RefusedForSafety);
        assert_eq!(api.problem(StatusCode::BAD_GATEWAY, &Value::Null).exit(), Exit::Failure);
    }

    #[test]
    fn only_a_change_has_an_unknown_outcome() {
        let api = Api::at("http://h".to_owned());
        assert_eq!(api.lost(true).exit(), Exit::OutcomeUnknown);
        assert_eq!(api.lost(false).exit(), Exit::Unavailable);
    }

    #[test]
    fn keys_differ() {
        assert_ne!(idempotency_key(), idempotency_key());
    }
}
