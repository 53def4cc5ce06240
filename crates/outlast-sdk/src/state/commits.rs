//! Group commit: concurrent transactions on one partition share a request and a log entry.
//!
//! The server runs operations in order, so committing a concatenation equals committing its transactions one after
//! another. A refused group has changed nothing, and its transactions are then sent separately.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use http::Method;
use tokio::sync::oneshot;

use super::nodes::Response;
use super::wire::{Commit, Operation};
use super::{Store, lock};

/// Groups in flight. Transactions that arrive meanwhile form the next one.
const SENDERS_MAX: usize = 2;
/// Both are within the server's limits for one transaction.
const GROUP_OPERATIONS_MAX: usize = 256;
const GROUP_BYTES_MAX: usize = 256 << 10;

/// The server's response, or why the outcome is unknown.
type Outcome = Result<Response, String>;

#[derive(Debug)]
struct Pending {
    operations: Vec<Operation>,
    done: oneshot::Sender<Outcome>,
}

#[derive(Debug, Default)]
struct Backlog {
    pending: VecDeque<Pending>,
    senders: usize,
}

/// Commits to one partition under one fence.
#[derive(Debug)]
pub(super) struct Committer {
    pub(super) store: Store,
    /// The query parameter that selects the partition.
    pub(super) selector: String,
    pub(super) fence: Option<u64>,
    backlog: Mutex<Backlog>,
}

impl Committer {
    pub(super) fn new(store: Store, selector: String, fence: Option<u64>) -> Self {
        Self { store, selector, fence, backlog: Mutex::default() }
    }

    pub(super) async fn commit(self: &Arc<Self>, operations: Vec<Operation>) -> Outcome {
        let (done, outcome) = oneshot::channel();
        self.submit(Pending { operations, done });
        outcome.await.unwrap_or_else(|_| Err("the async runtime is shutting down".to_owned()))
    }

    /// Checks that the reads are still current, and changes nothing.
    pub(super) async fn validate(&self, reads: &[Operation]) -> Outcome {
        self.send(Vec::from_iter(reads), true).await
    }

    /// Sending is a task of its own, so that a cancelled caller does not strand the others in its group.
    fn submit(self: &Arc<Self>, transaction: Pending) {
        let mut backlog = lock(&self.backlog);
        backlog.pending.push_back(transaction);
        if backlog.senders < SENDERS_MAX {
            backlog.senders += 1;
            tokio::spawn(Arc::clone(self).send_backlog());
        }
    }

    async fn send_backlog(self: Arc<Self>) {
        while let Some(group) = self.next_group() {
            let outcome = self.send(concatenate(&group), false).await;
            if group.len() > 1 && matches!(&outcome, Ok(response) if !response.status.is_success()) {
                let separately: Vec<_> = group.into_iter().map(|it| self.send_alone(it)).collect();
                join_all(separately).await;
            } else {
                for transaction in group {
                    drop(transaction.done.send(outcome.clone()));
                }
            }
        }
    }

    async fn send_alone(&self, Pending { operations, done }: Pending) {
        let outcome = self.send(Vec::from_iter(&operations), false).await;
        drop(done.send(outcome));
    }

    /// Returning `None` retires the calling sender.
    fn next_group(&self) -> Option<Vec<Pending>> {
        let mut backlog = lock(&self.backlog);
        let (mut group, mut count, mut bytes) = (Vec::new(), 0, 0);
        while let Some(next) = backlog.pending.pop_front() {
            if next.done.is_closed() {
                continue;
            }
            count += next.operations.len();
            bytes += next.operations.iter().map(Operation::bytes).sum::<usize>();
            if !group.is_empty() && (count > GROUP_OPERATIONS_MAX || bytes > GROUP_BYTES_MAX) {
                backlog.pending.push_front(next);
                break;
            }
            group.push(next);
        }
        if group.is_empty() {
            backlog.senders -= 1;
            return None;
        }
        Some(group)
    }

    async fn send(&self, operations: Vec<&Operation>, dry_run: bool) -> Outcome {
        let body = serde_json::to_vec(&Commit { operations, fence: self.fence, dry_run });
        let mut call = self.store.call(Method::POST, format!("transactions?{}", self.selector));
        call.body = body.map_err(|error| error.to_string())?.into();
        call.idempotency_key = (!dry_run).then(|| self.store.idempotency_key());
        self.store.nodes.send(call).await
    }
}

fn concatenate(group: &[Pending]) -> Vec<&Operation> {
    group.iter().flat_map(|it| &it.operations).collect()
}
