//! Groups the responses in one message of the batched stream by partition.
//!
//! A group takes one future, one admission, one message to the runner and one reply. Large results, failures
//! and entity batches are sent singly.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::id::PartitionId;
use futures_util::future::BoxFuture;
use node::{Hub, SmallResult};
use outlast_proto::durable_task::EntityBatchResult;
use outlast_proto::worker::Refusal;
use partition::dispatch::Token;
use tonic::Status;

use super::answers::{self, Checked};
use super::batch;

/// Responses of one message that are now durable or refused.
pub(super) struct Settled {
    /// The message's number.
    pub(super) message: u64,
    /// How many responses, including the refused ones.
    pub(super) count: usize,
    pub(super) refused: Vec<Refusal>,
}

impl Settled {
    fn one(message: u64, signed: String, outcome: Result<(), Status>) -> Self {
        let refused = outcome.err().map(|status| refusal(signed, &status));
        Self { message, count: 1, refused: refused.into_iter().collect() }
    }
}

/// Results for one partition, in parallel lists.
#[derive(Default)]
struct Group {
    /// The tokens as the worker sent them, to name refused results.
    signed: Vec<String>,
    tokens: Vec<Token>,
    results: Vec<SmallResult>,
}

impl Group {
    async fn settle(self, hub: Arc<Hub>, message: u64) -> Settled {
        let Self { signed, tokens, results } = self;
        let replies = hub.answer_all(&tokens, results).await;
        let mut refused = Vec::new();
        for ((signed, token), reply) in signed.into_iter().zip(&tokens).zip(replies) {
            if let Err(status) = answers::check_reply(&hub, token, reply) {
                refused.push(refusal(signed, &status));
            }
        }
        Settled { message, count: tokens.len(), refused }
    }
}

/// Collects the responses of one message.
pub(super) struct ResultBatches<'a> {
    hub: &'a Arc<Hub>,
    message: u64,
    groups: BTreeMap<PartitionId, Group>,
    futures: Vec<BoxFuture<'static, Settled>>,
}

impl<'a> ResultBatches<'a> {
    pub(super) fn new(hub: &'a Arc<Hub>, message: u64) -> Self {
        Self { hub, message, groups: BTreeMap::new(), futures: Vec::new() }
    }

    /// Adds a validated turn or activity result, with its completion token.
    pub(super) fn add(&mut self, checked: Checked, signed: String) {
        let message = self.message;
        let Ok(Some((token, command))) = checked else {
            let settled = Settled::one(message, signed, checked.map(drop));
            return self.futures.push(Box::pin(std::future::ready(settled)));
        };
        match SmallResult::try_from(command) {
            Ok(result) => {
                let group = self.groups.entry(token.partition).or_default();
                if group.results.len() == SmallResult::BATCH_MAX {
                    self.futures.push(Box::pin(std::mem::take(group).settle(Arc::clone(self.hub), message)));
                }
                group.signed.push(signed);
                group.tokens.push(token);
                group.results.push(result);
            }
            Err(command) => {
                let hub = Arc::clone(self.hub);
                self.futures.push(Box::pin(async move {
                    Settled::one(message, signed, answers::answer_with(&hub, &token, command).await)
                }));
            }
        }
    }

    pub(super) fn add_entity_batch(&mut self, answer: EntityBatchResult) {
        let (hub, message, signed) = (Arc::clone(self.hub), self.message, answer.completion_token.clone());
        self.futures
            .push(Box::pin(async move { Settled::one(message, signed, batch::settle(&hub, answer).await) }));
    }

    /// The futures that send the responses. Together they settle each of them once.
    pub(super) fn finish(mut self) -> Vec<BoxFuture<'static, Settled>> {
        for group in self.groups.into_values() {
            self.futures.push(Box::pin(group.settle(Arc::clone(self.hub), self.message)));
        }
        self.futures
    }
}

fn refusal(completion_token: String, status: &Status) -> Refusal {
    Refusal { completion_token, code: status.code() as i32, message: status.message().to_owned() }
}
