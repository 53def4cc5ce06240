//! Routes worker results to the current leader of their partition.
//!
//! The worker's slot is freed when the result arrives, but the work item is not dispatched again
//! until the partition has replied. The matcher runs on the leader's node; a remote matcher frees
//! the slot when the call reaches it.

use std::sync::Arc;

use engine::id::InstanceId;
use engine::partition::command::Command;
use engine::partition::effect::Reply;
use engine::payload;
use partition::batching::is_batchable;
use partition::dispatch::{CommandSpan, Token};
use partition::messages::{Outcome, Request, Unavailable};
use peers::gateway::work::ResultsInFlight;
use peers::route::Answered;

use super::request_counts::Counted;
use crate::hub::Hub;

/// A worker's result that may be sent in a batch: it is cheap to apply and has no payload to upload.
#[derive(Debug)]
pub struct SmallResult {
    request: Box<Request>,
    counted: Counted,
}

impl SmallResult {
    /// Results in one batch, which a runner applies without a pause.
    pub const BATCH_MAX: usize = 128;
}

impl TryFrom<Box<Command>> for SmallResult {
    type Error = Box<Command>;

    fn try_from(mut command: Box<Command>) -> Result<Self, Box<Command>> {
        let mut is_small = is_batchable(&command);
        // Text that could pass for a reference must be uploaded, however short it is.
        command.visit_texts(&mut |text| is_small = is_small && !payload::has_mark(text));
        if !is_small {
            return Err(command);
        }
        Ok(Self { counted: Counted::of(&command), request: Box::new(Request::Partition(*command)) })
    }
}

impl Hub {
    /// Sends a worker's result to its partition and waits until it is durable.
    pub async fn answer(&self, token: &Token, command: Box<Command>) -> Result<Reply, Unavailable> {
        let observed = (Counted::of(&command), self.result_span(token));
        let mut answering = Answering::begin(self, std::slice::from_ref(token));
        let answered = Answered { dispatch: self.dispatch(), token };
        let reply = self.submit_to_member(self.member(token.partition)?, command, Some(answered)).await;
        answering.finish_next(observed, &reply);
        reply
    }

    /// Like [`Self::answer`] for results of one partition, with a token each. Replies are in the same order.
    pub async fn answer_all(
        &self,
        tokens: &[Token],
        results: Vec<SmallResult>,
    ) -> Vec<Result<Reply, Unavailable>> {
        let Some(first) = tokens.first() else { return Vec::new() };
        debug_assert!(
            tokens.len() == results.len() && tokens.iter().all(|it| it.partition == first.partition)
        );
        let packs = self.payload_thresholds().packs;
        let (requests, observed): (Vec<_>, Vec<_>) = std::iter::zip(results, tokens)
            .map(|(mut result, token)| {
                if packs && let Request::Partition(command) = &mut *result.request {
                    command.visit_texts(&mut payload::packed::pack);
                }
                (result.request, (result.counted, self.result_span(token)))
            })
            .unzip();
        let mut answering = Answering::begin(self, tokens);
        let outcomes = match self.member(first.partition) {
            Ok(member) => member.route.ask_all(&self.admission, requests, self.dispatch(), tokens).await,
            Err(why) => vec![Err(why); tokens.len()],
        };
        let replies = outcomes.into_iter().zip(observed).map(|(outcome, observed)| {
            let reply = outcome.and_then(Outcome::into_partition);
            answering.finish_next(observed, &reply);
            reply
        });
        replies.collect()
    }

    fn result_span(&self, token: &Token) -> Option<CommandSpan> {
        self.dispatch().tracer()?.result(token)
    }

    /// Handles a work item that its worker abandoned.
    pub fn abandoned(&self, token: &Token) {
        self.gateway.answered(self.dispatch(), token);
        if !self.abandon_remote(token, false) {
            self.dispatch().abandoned(token);
        }
    }

    /// Reassigns a work item because its worker has not registered `name`.
    pub fn reassign_unregistered(&self, token: &Token, name: &str) {
        self.gateway.answered(self.dispatch(), token);
        let answered = Answered { dispatch: self.dispatch(), token };
        let member = self.member(token.partition);
        if !member.is_ok_and(|member| member.route.abandon_unregistered(answered, name)) {
            self.dispatch().reassign_unregistered(token, name);
        }
    }

    /// Redispatches a work item whose result is unusable, possibly to the same worker.
    pub fn on_invalid_response(&self, token: &Token) {
        self.gateway.answered(self.dispatch(), token);
        if !self.abandon_remote(token, true) {
            self.dispatch().on_invalid_response(token);
        }
    }

    /// Reassigns a turn to another worker because its result had no token.
    pub fn unnamed(&self, instance: &InstanceId) {
        let route = self.member(instance.partition(self.partitions())).map(|member| &member.route);
        if !route.is_ok_and(|route| route.abandon_tokenless(instance)) {
            self.dispatch().unnamed(instance);
        }
    }

    /// Notifies the node that dispatched the item, if it is remote. Returns whether it did.
    fn abandon_remote(&self, token: &Token, is_invalid: bool) -> bool {
        let answered = Answered { dispatch: self.dispatch(), token };
        self.member(token.partition).is_ok_and(|member| member.route.abandon_remote(answered, is_invalid))
    }
}

/// Results in flight to their partition. An item whose result gets no reply is dispatched again: at worst it
/// runs twice and the second result is refused.
struct Answering<'a> {
    hub: &'a Hub,
    unfinished: &'a [Token],
    _in_flight: Option<Arc<ResultsInFlight>>,
}

impl<'a> Answering<'a> {
    fn begin(hub: &'a Hub, tokens: &'a [Token]) -> Self {
        let in_flight = tokens.first().and_then(|token| hub.gateway.track_result(token));
        for token in tokens {
            hub.gateway.answered(hub.dispatch(), token);
        }
        hub.dispatch().answered_all(tokens);
        Self { hub, unfinished: tokens, _in_flight: in_flight }
    }

    /// Records the outcome of the first unfinished result.
    fn finish_next(
        &mut self,
        (counted, span): (Counted, Option<CommandSpan>),
        reply: &Result<Reply, Unavailable>,
    ) {
        let Some((token, rest)) = self.unfinished.split_first() else { return };
        self.unfinished = rest;
        if let Some(span) = span {
            span.finish(reply.as_ref());
        }
        match reply {
            Ok(reply) => counted.count(reply, self.hub.metrics()),
            Err(_) => self.redispatch(token),
        }
    }

    fn redispatch(&self, token: &Token) {
        if !self.hub.abandon_remote(token, false) {
            self.hub.dispatch().unanswered(token);
        }
    }
}

impl Drop for Answering<'_> {
    fn drop(&mut self) {
        self.unfinished.iter().for_each(|token| self.redispatch(token));
    }
}
