//! Routes worker results to the current leader of their partition.
//!
//! The worker's slot is freed when the result arrives, but the work item is not dispatched again
//! until the partition has replied. The matcher runs on the leader's node; a remote matcher frees
//! the slot when the call reaches it.

use engine::id::InstanceId;
use engine::partition::command::Command;
use engine::partition::effect::Reply;

use super::hub::Hub;
use super::request_counts::Counted;
use crate::dispatch::Token;
use crate::partition::messages::Unavailable;
use crate::peers::route::Answered;

impl Hub {
    /// Sends a worker's result to its partition and waits until it is durable.
    pub async fn answer(&self, token: &Token, command: Box<Command>) -> Result<Reply, Unavailable> {
        let counted = Counted::of(&command);
        let span = self.dispatch().tracer().and_then(|tracer| tracer.result(token));
        let answering = Answering::begin(self, token);
        let answered = Answered { dispatch: self.dispatch(), token };
        let reply = self.ask_member(self.member(token.partition)?, command, Some(answered)).await;
        if let Some(span) = span {
            span.finish(reply.as_ref());
        }
        let reply = reply?;
        answering.spoken();
        counted.count(&reply, self.metrics());
        Ok(reply)
    }

    /// Handles a work item that its worker abandoned.
    pub fn abandoned(&self, token: &Token) {
        self.gateway.answered(self.dispatch(), token);
        if !self.gives_back(token, false) {
            self.dispatch().abandoned(token);
        }
    }

    /// Reassigns a work item because its worker has not registered `name`.
    pub fn lacked(&self, token: &Token, name: &str) {
        self.gateway.answered(self.dispatch(), token);
        let answered = Answered { dispatch: self.dispatch(), token };
        let member = self.member(token.partition);
        if !member.is_ok_and(|member| member.route.gives_back_lacked(answered, name)) {
            self.dispatch().lacked(token, name);
        }
    }

    /// Redispatches a work item whose result is unusable, possibly to the same worker.
    pub fn spoilt(&self, token: &Token) {
        self.gateway.answered(self.dispatch(), token);
        if !self.gives_back(token, true) {
            self.dispatch().spoilt(token);
        }
    }

    /// A turn was answered without a token: it goes to another worker.
    pub fn unnamed(&self, instance: &InstanceId) {
        let route = self.member(instance.partition(self.partitions())).map(|member| &member.route);
        if !route.is_ok_and(|route| route.gives_back_unnamed(instance)) {
            self.dispatch().unnamed(instance);
        }
    }

    /// Notifies the node that dispatched the item, if it is remote. Returns whether it did.
    fn gives_back(&self, token: &Token, spoilt: bool) -> bool {
        let answered = Answered { dispatch: self.dispatch(), token };
        self.member(token.partition).is_ok_and(|member| member.route.gives_back(answered, spoilt))
    }
}

/// A result in flight to its partition. If dropped before the reply, the item is dispatched again:
/// at worst it runs twice and the second result is refused.
struct Answering<'a> {
    hub: &'a Hub,
    token: &'a Token,
    open: bool,
}

impl<'a> Answering<'a> {
    fn begin(hub: &'a Hub, token: &'a Token) -> Self {
        hub.gateway.answered(hub.dispatch(), token);
        hub.dispatch().answered(token);
        Self { hub, token, open: true }
    }

    fn spoken(mut self) {
        self.open = false;
    }
}

impl Drop for Answering<'_> {
    fn drop(&mut self) {
        if self.open && !self.hub.gives_back(self.token, false) {
            self.hub.dispatch().unanswered(self.token);
        }
    }
}
