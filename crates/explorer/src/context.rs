//! What a page knows about its request, and reads that fall back to the local replica.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::Session;
use bytes::Bytes;

use crate::client::{Call, Client, Result, unreadable};
use crate::params::{Params, url};

/// Longer than an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) struct Context<'a> {
    pub(crate) api: Client<'a>,
    pub(crate) session: Session,
    /// The query of a GET request, or the form of a POST request.
    pub(crate) params: Params,
    /// The selected task hub.
    pub(crate) hub: String,
    /// Start of the request, in Unix milliseconds.
    pub(crate) now: i64,
    /// Set once a leader has failed to answer, so that the page waits only once.
    reads_locally: AtomicBool,
}

impl<'a> Context<'a> {
    pub(crate) fn new(api: Client<'a>, session: Session, params: &Params) -> Self {
        let usual = session.hubs.iter().find(|hub| *hub == "default").or(session.hubs.first());
        let hub = params.optional("hub").or(usual.cloned()).unwrap_or_else(|| "default".to_owned());
        let spellings = Vec::from_iter(session.hubs.iter().filter(|it| it.eq_ignore_ascii_case(&hub)));
        let hub = if let [only] = spellings[..] { only.clone() } else { hub };
        let (now, reads_locally) = (millis(api.host.now()), AtomicBool::new(!session.serving));
        Self { params: params.with(&[("hub", &hub)]), api, session, hub, now, reads_locally }
    }

    pub(crate) fn elapsed_ms(&self) -> i64 {
        millis(self.api.host.now()) - self.now
    }

    /// A link that keeps the selected hub.
    pub(crate) fn url(&self, page: &str, params: &[(&str, &str)]) -> String {
        url(page, &[&[("hub", self.hub.as_str())], params].concat())
    }

    /// The selected hub if it exists, or else nothing, which selects the usual one.
    pub(crate) fn existing_hub(&self) -> &str {
        if self.session.hubs.contains(&self.hub) || !self.session.serving { &self.hub } else { "" }
    }

    /// A link that keeps all current parameters except for `changes`.
    pub(crate) fn url_with(&self, page: &str, changes: &[(&str, &str)]) -> String {
        self.params.with(changes).with(&[("done", "")]).url(page)
    }

    /// Reads from the leader, or else from the local replica. The page must show the response's `as_of`.
    pub(crate) async fn read<T>(&self, request: api::Request<T>) -> Result<T> {
        let (request, decode) = request.split();
        decode(&self.read_bytes(request.into()).await?).map_err(|error| unreadable(&error))
    }

    async fn read_bytes(&self, call: Call) -> Result<Bytes> {
        if !self.reads_locally.load(Ordering::Relaxed) {
            match tokio::time::timeout(LEADER_TIMEOUT, self.api.send(call.clone())).await {
                Ok(Ok(body)) => return Ok(body),
                Ok(Err(problem)) if problem.status < 500 => return Err(problem),
                Ok(Err(_)) | Err(_) => self.reads_locally.store(true, Ordering::Relaxed),
            }
        }
        self.api.send(call.header("outlast-age-max", Some("any".to_owned()))).await.map_err(|mut problem| {
            problem.detail += " (read from this node's replicas, because no leader answered)";
            problem
        })
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
