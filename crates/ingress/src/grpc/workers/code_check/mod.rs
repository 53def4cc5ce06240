//! Replays histories on a candidate worker, for `outlast instance check-code`.
//!
//! - `service`: the part of the protocol that such a worker needs. `candidate`: its work items and their verdicts.
//!
//! There is no node behind the listener. A turn has no new event, and its actions are only compared with the history.

mod candidate;
mod service;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::partition::view::RecordedEvent;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use self::candidate::{Candidate, Past};
use super::wire::TurnAnswer;

/// Replays that a worker gets at once, unless it declares fewer slots.
pub const IN_FLIGHT_MAX: u16 = 64;

/// An instance to replay.
#[derive(Debug, Clone, Default)]
pub struct History {
    pub instance: String,
    pub name: String,
    /// Empty if it has none.
    pub version: String,
    pub execution: String,
    /// The whole history of the execution, with all payloads.
    pub events: Vec<RecordedEvent>,
}

/// The result of a replay, with its cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The code reached the end of the history.
    Replayed,
    /// No turn has run, so any code matches.
    NotStarted,
    /// No mismatch was found, but the SDK does not reveal all of them.
    Unverified(&'static str),
    /// The code does not match the history.
    Mismatch(String),
    /// The worker did not replay it.
    Unchecked(String),
}

/// A listener for one worker at a time, and its replays in flight.
#[derive(Debug)]
pub struct CodeCheck {
    /// How long a worker may be absent or silent.
    timeout: Duration,
    candidate: watch::Sender<Option<Arc<Candidate>>>,
    /// By instance id, which is all that some SDKs return of a work item.
    replays: Mutex<BTreeMap<String, Replay>>,
    answers: AtomicU64,
    stopped: OnceLock<String>,
}

/// A replay that awaits its response.
#[derive(Debug)]
struct Replay {
    /// `HistoryChunk`s, if the work item omits the history.
    chunks: Vec<Bytes>,
    /// The parts of the response so far.
    parts: Option<TurnAnswer>,
    /// Dropped if the worker abandons the work item.
    answer: oneshot::Sender<TurnAnswer>,
}

impl CodeCheck {
    /// Serves workers on the current runtime until that ends.
    pub fn listen(listener: TcpListener, timeout: Duration) -> Arc<Self> {
        let check = Arc::new(Self {
            timeout,
            candidate: watch::Sender::new(None),
            replays: Mutex::default(),
            answers: AtomicU64::new(0),
            stopped: OnceLock::new(),
        });
        tokio::spawn(service::serve(Arc::clone(&check), listener));
        check
    }

    /// The address and SDK of the last worker that connected.
    pub fn worker(&self) -> Option<String> {
        self.candidate.borrow().as_ref().map(|it| it.describe())
    }

    /// Why no more instances can be checked.
    pub fn stopped(&self) -> Option<&str> {
        self.stopped.get().map(String::as_str)
    }

    /// Replays an instance that is not being replayed already.
    pub async fn replay(&self, history: &History) -> Verdict {
        let past = match Past::of(history) {
            Ok(past) => past,
            Err(error) => return Verdict::Unchecked(format!("its history cannot be decoded: {error}")),
        };
        // The second attempt runs alone, so that an instance that ends the worker takes no other with it.
        for is_alone in [false, true] {
            if let Some(verdict) = self.attempt(&past, is_alone).await {
                return verdict;
            }
        }
        Verdict::Unchecked("the worker disconnected twice during its replay".to_owned())
    }

    /// `None` if the worker disconnected after it got the work item.
    async fn attempt(&self, past: &Past<'_>, is_alone: bool) -> Option<Verdict> {
        let (candidate, _slots) = loop {
            let candidate = match self.connected().await {
                Ok(candidate) => candidate,
                Err(verdict) => return Some(verdict),
            };
            let slots = candidate.reserve(is_alone).await;
            if !candidate.items.is_closed() && self.stopped().is_none() {
                break (candidate, slots);
            }
        };
        let (item, chunks) = match candidate.work_item(past) {
            Ok(prepared) => prepared,
            Err(verdict) => return Some(verdict),
        };
        let ((answer, mut answered), id) = (oneshot::channel(), &past.history.instance);
        self.replays().insert(id.clone(), Replay { chunks, parts: None, answer });
        // A failure shows as a closed channel below.
        _ = candidate.items.send(Ok(item)).await;
        let verdict = loop {
            let answers = self.answers.load(Ordering::Relaxed);
            tokio::select! {
                biased;
                answer = &mut answered => break Some(candidate.verdict(past, answer.ok())),
                () = candidate.items.closed() => break None,
                // It may be queued at a worker that is still answering others.
                () = tokio::time::sleep(self.timeout) => if answers == self.answers.load(Ordering::Relaxed) {
                    break Some(self.stop(format!("the worker sent no response for {:?}", self.timeout)));
                },
            }
        };
        self.replays().remove(id);
        verdict
    }

    async fn connected(&self) -> Result<Arc<Candidate>, Verdict> {
        if let Some(why) = self.stopped() {
            return Err(Verdict::Unchecked(why.to_owned()));
        }
        let mut changes = self.candidate.subscribe();
        let connected = changes.wait_for(|it| it.as_ref().is_some_and(|it| !it.items.is_closed()));
        let candidate =
            tokio::time::timeout(self.timeout, connected).await.ok().and_then(|it| it.ok()?.clone());
        candidate.ok_or_else(|| self.stop(format!("no worker was connected for {:?}", self.timeout)))
    }

    fn stop(&self, why: String) -> Verdict {
        Verdict::Unchecked(self.stopped.get_or_init(|| why).clone())
    }

    fn replays(&self) -> MutexGuard<'_, BTreeMap<String, Replay>> {
        self.replays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a response, or one part of it.
    fn on_answer(&self, mut part: TurnAnswer) {
        let (mut replays, id) = (self.replays(), part.instance.clone());
        let Some(mut replay) = replays.remove(&id) else { return };
        self.answers.fetch_add(1, Ordering::Relaxed);
        if let Some(mut earlier) = replay.parts.take() {
            earlier.actions.append(&mut part.actions);
            part = TurnAnswer { is_partial: part.is_partial, ..earlier };
        }
        if part.is_partial {
            replays.insert(id, Replay { parts: Some(part), ..replay });
        } else {
            _ = replay.answer.send(part);
        }
    }

    fn on_abandoned(&self, instance: &str) {
        if self.replays().remove(instance).is_some() {
            self.answers.fetch_add(1, Ordering::Relaxed);
        }
    }
}
