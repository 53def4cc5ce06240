//! Routes commands and queries to a partition's leader, local or remote.
//!
//! Without a leader, a request waits for a while. It is retried after a "not the leader" rejection, and after
//! an unknown outcome if the next leader can deduplicate it (`request_ids`).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use engine::id::{InstanceId, NodeId};
use futures_util::future::join_all;
use partition::address::{Address, Outcomes, Waiting};
use partition::core::Halt;
use partition::dispatch::{Dispatch, Token};
use partition::mailbox::Admission;
use partition::messages::{Event, Outcome, Query, QueryResult, Request, Unavailable};
use partition::query::TypedQuery;
use runtime::observe::codes;
use runtime::transport::frame;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::calls::{self, Malformed};
use super::endpoint::Endpoint;
use super::fail_fast::until_quorum_lost;
use super::hold;
use super::request_ids::{RequestIds, is_sent_again};
use super::routing::{Key, Leading};
use crate::hold::LEADER_WAIT;

/// Covers up to two seconds to detect a lost leader, plus the election.
const ELECTION_MAX: Duration = Duration::from_secs(3);
/// A frame may have been lost if its session ends within this time.
const SESSION_LOSS_WINDOW: Duration = Duration::from_secs(30);
/// How long an abandoned item waits for its leader to become reachable.
const ABANDON_WAIT_MAX: Duration = Duration::from_secs(60 * 60);
/// How long to wait for a replaced leader's reply. It may know a call's outcome, which its successor does not.
const LAST_WORD_WAIT: Duration = Duration::from_secs(1);
/// Delay before retrying a node that replied that it is not the leader.
const AGAIN: Duration = Duration::from_millis(50);

/// A cloneable route to one partition's leader.
#[derive(Debug, Clone)]
pub struct Route {
    key: Key,
    leading: watch::Receiver<Leading>,
    endpoint: Arc<Endpoint>,
    /// Why the partition will have no leader until a restart.
    halted: Arc<OnceLock<String>>,
}

/// A command or query for a partition.
pub trait PartitionRequest: Clone + Send + Sync + 'static {
    /// The reply type.
    type Response: Send + 'static;
    /// The error for a lost reply.
    const LOST: Unavailable;

    fn post(self: Box<Self>, address: &Address, waiting: Waiting<Self::Response>);
    fn put(&self, call: &mut frame::Call);
    fn read(outcome: Bytes) -> Result<Result<Self::Response, Unavailable>, Malformed>;
    /// Whether it is safe to retry. Call this before the first attempt.
    fn may_repeat(&mut self, numbering: &RequestIds) -> bool;
    /// Marks it as the retry of an attempt that may have been applied.
    fn is_repeated(&mut self);
}

impl PartitionRequest for Request {
    type Response = Outcome;
    const LOST: Unavailable = Unavailable::Unknown;

    fn post(self: Box<Self>, address: &Address, waiting: Waiting<Outcome>) {
        address.submit(self, waiting);
    }

    fn put(&self, call: &mut frame::Call) {
        call.request = calls::request(self);
    }

    fn read(outcome: Bytes) -> Result<Result<Outcome, Unavailable>, Malformed> {
        calls::read_outcome(outcome)
    }

    fn may_repeat(&mut self, numbering: &RequestIds) -> bool {
        match self {
            Self::Partition(command) => numbering.number(command),
            Self::Catalog(command) => command.request().is_some(),
        }
    }

    fn is_repeated(&mut self) {
        match self {
            Self::Partition(command) => is_sent_again(command),
            Self::Catalog(_) => {}
        }
    }
}

impl PartitionRequest for Query {
    type Response = QueryResult;
    const LOST: Unavailable = Unavailable::NotLeading;

    fn post(self: Box<Self>, address: &Address, waiting: Waiting<QueryResult>) {
        address.submit_query(self, waiting);
    }

    fn put(&self, call: &mut frame::Call) {
        call.query = calls::encode_query(self);
    }

    fn read(outcome: Bytes) -> Result<Result<QueryResult, Unavailable>, Malformed> {
        calls::read_answer(outcome)
    }

    fn may_repeat(&mut self, _: &RequestIds) -> bool {
        true
    }

    fn is_repeated(&mut self) {}
}

/// The delivery that a command completes.
#[derive(Debug, Clone, Copy)]
pub struct Answered<'a> {
    pub dispatch: &'a Dispatch,
    pub token: &'a Token,
}

enum Posted<A: PartitionRequest> {
    /// Sent to the local replica. In a cluster, a copy is kept for retries.
    Here(oneshot::Receiver<Result<A::Response, Unavailable>>, Option<Box<A>>),
    /// Not sent, because this node is not the leader.
    Back(Box<A>),
}

/// A query or command in flight.
struct InFlightRequest<'a, A> {
    admission: &'a Admission,
    asked: Box<A>,
    answered: Option<Answered<'a>>,
    may_repeat: bool,
    /// When to stop waiting for a leader.
    held_until: Instant,
    /// The retry deadline. It counts from before the attempt that may have been applied, so that a process pause cannot
    /// extend it.
    repeat_until: Instant,
}

impl<A> InFlightRequest<'_, A> {
    /// The deadline for further attempts.
    fn until(&self, may_have_happened: bool) -> Instant {
        if may_have_happened { self.held_until.min(self.repeat_until) } else { self.held_until }
    }

    /// Whether this error may be retried with another leader.
    fn is_retryable(&self, why: &Unavailable) -> bool {
        match why {
            Unavailable::NotLeading | Unavailable::NotServing => true,
            Unavailable::Unknown => self.may_repeat,
            Unavailable::Overloaded
            | Unavailable::Halted(_)
            | Unavailable::Frozen
            | Unavailable::DiskFull
            | Unavailable::Undeliverable { .. }
            | Unavailable::TooLarge { .. } => false,
        }
    }
}

impl Route {
    pub(super) fn new(key: Key, leading: watch::Receiver<Leading>, endpoint: Arc<Endpoint>) -> Self {
        Self { key, leading, endpoint, halted: Arc::default() }
    }

    /// Records that the local replica has halted or failed to open. In a single-node deployment, calls then fail
    /// instead of waiting for an election.
    pub fn halted_here(&self, why: &Halt) {
        if self.endpoint.is_alone() {
            self.halted.get_or_init(|| why.to_string());
        }
    }

    /// Fails if the partition is known to have halted.
    pub fn check(&self) -> Result<(), Unavailable> {
        self.halted.get().map_or(Ok(()), |why| Err(Unavailable::Halted(why.clone())))
    }

    /// Waits until local leadership equals `here`. Never returns if that cannot happen.
    pub async fn until_here(&self, here: bool) {
        let mut leading = self.leading.clone();
        let is = |leading: &Leading| matches!(leading, Leading::Here { .. }) == here;
        if leading.wait_for(is).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until a node leads.
    pub async fn until_at(&self, node: NodeId) {
        self.until_led_by(|leader| leader == node).await;
    }

    /// Waits until a node other than `node` leads, for as long as an election may take.
    pub async fn await_other_than(&self, node: NodeId) {
        // The caller rechecks the leader whether or not this times out.
        let _late = tokio::time::timeout(ELECTION_MAX, self.until_led_by(|leader| leader != node)).await;
    }

    /// Waits until a matching node leads.
    async fn until_led_by(&self, is_match: impl Fn(NodeId) -> bool) {
        let (mut leading, me) = (self.leading.clone(), self.endpoint.me);
        let is = |leading: &Leading| match leading {
            Leading::Here { .. } => is_match(me),
            Leading::At { node, .. } => is_match(*node),
            Leading::Nobody => false,
        };
        if leading.wait_for(is).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Whether this node knows a reachable leader.
    pub fn is_led(&self) -> bool {
        !matches!(&*self.leading.borrow(), Leading::Nobody)
    }

    /// Whether a new request would wait for a leader.
    pub(super) fn awaits_a_leader(&self) -> bool {
        !self.is_led() && self.check().is_ok()
    }

    /// The other node that leads, if one does.
    pub fn is_at(&self) -> Option<NodeId> {
        match &*self.leading.borrow() {
            Leading::At { node, .. } => Some(*node),
            Leading::Nobody | Leading::Here { .. } => None,
        }
    }

    /// Waits for a leader, for at most [`LEADER_WAIT`].
    pub async fn leads(&self) -> Result<(), Unavailable> {
        self.leads_within(LEADER_WAIT).await
    }

    /// Waits for a leader, for at most `timeout`.
    pub async fn leads_within(&self, timeout: Duration) -> Result<(), Unavailable> {
        let mut leading = self.leading.clone();
        let led = leading.wait_for(|leading| !matches!(leading, Leading::Nobody));
        match tokio::time::timeout(timeout, led).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Unavailable::NotLeading),
        }
    }

    /// Sends a command without waiting for its outcome. It may be lost.
    pub fn send_one_way(&self, request: Request) {
        let node = match &*self.leading.borrow() {
            Leading::Nobody => return,
            Leading::Here { address, .. } => {
                return address.send(Event::asked(request, None));
            }
            Leading::At { node, .. } => *node,
        };
        let mut call = self.empty_call();
        request.put(&mut call);
        self.endpoint.backlog.send(node, frame::Kind::Call(call));
    }

    /// Calls `with` on the partition's address, if the leader is local.
    pub fn at_home<T>(&self, with: impl FnOnce(&Address) -> T) -> Option<T> {
        match &*self.leading.borrow() {
            Leading::Here { address, .. } => Some(with(address)),
            Leading::Nobody | Leading::At { .. } => None,
        }
    }

    /// Sends a command or query to the leader, and returns once the outcome is committed.
    pub fn submit<A: PartitionRequest>(
        &self,
        admission: &Admission,
        request: A,
        answered: Option<Answered<'_>>,
    ) -> impl Future<Output = Result<A::Response, Unavailable>> + Send {
        // It is posted in a box anyway, and boxing early keeps the waiting futures small.
        self.submit_boxed(admission, Box::new(request), answered)
    }

    /// Like [`Self::submit`], with the query's own result type.
    pub async fn query<Q: TypedQuery>(
        &self,
        admission: &Admission,
        query: Q,
    ) -> Result<Q::Output, Unavailable> {
        Q::output(self.submit::<Query>(admission, query.into(), None).await)
    }

    async fn submit_boxed<A: PartitionRequest>(
        &self,
        admission: &Admission,
        mut request: Box<A>,
        answered: Option<Answered<'_>>,
    ) -> Result<A::Response, Unavailable> {
        let may_repeat = request.may_repeat(&self.endpoint.numbering);
        let (held_until, repeat_until) = (hold::until(), hold::repeat_until());
        let attempt = |request| InFlightRequest {
            admission,
            asked: request,
            answered,
            may_repeat,
            held_until,
            repeat_until,
        };
        let mut unknown = false;
        let attempt = match self.post(admission, request)? {
            Posted::Here(reply, copy) => {
                match (self.await_local_reply(reply, A::LOST).await, copy.map(attempt)) {
                    (Err(why), Some(attempt)) if attempt.is_retryable(&why) => {
                        unknown = why == Unavailable::Unknown;
                        attempt
                    }
                    (reply, _) => return reply,
                }
            }
            Posted::Back(request) => attempt(request),
        };
        // Boxed, so that calls to a local leader do not pay for the size of this future.
        Box::pin(self.retry(attempt, unknown)).await
    }

    /// Sends worker results, one for each token. They share one admission and one wait. After a leader change, each
    /// is routed as by [`Self::submit`].
    pub async fn ask_all(
        &self,
        admission: &Admission,
        mut requests: Vec<Box<Request>>,
        dispatch: &Dispatch,
        tokens: &[Token],
    ) -> Outcomes {
        let (held_until, repeat_until) = (hold::until(), hold::repeat_until());
        let posted = self.at_home(|address| {
            let (waiting, reply) = Waiting::new(admission.enter_many(requests.len())?);
            // Without other nodes nothing is retried.
            let sent =
                if self.endpoint.is_alone() { std::mem::take(&mut requests) } else { requests.clone() };
            address.ask_all(sent, waiting);
            Some(reply)
        });
        let outcomes = match posted.flatten() {
            Some(reply) => self.await_local_reply(reply, Unavailable::Unknown).await,
            None => Box::pin(self.call_all(admission, &requests, (dispatch, tokens), held_until)).await,
        };
        let mut outcomes = outcomes.unwrap_or_else(|why| vec![Err(why); tokens.len()]);
        let mut retries = Vec::new();
        for ((request, token), outcome) in requests.into_iter().zip(tokens).zip(&mut outcomes) {
            let answered = Some(Answered { dispatch, token });
            // The partition deduplicates worker results.
            let attempt = InFlightRequest {
                admission,
                asked: request,
                answered,
                may_repeat: true,
                held_until,
                repeat_until,
            };
            if outcome.as_ref().is_err_and(|why| attempt.is_retryable(why)) {
                retries.push(self.retry_into(attempt, outcome));
            }
        }
        join_all(retries).await;
        outcomes
    }

    /// Makes the first attempt of [`Self::ask_all`] at a remote leader. Unsent results fail with `NotLeading`.
    async fn call_all(
        &self,
        admission: &Admission,
        requests: &[Box<Request>],
        (dispatch, tokens): (&Dispatch, &[Token]),
        held_until: Instant,
    ) -> Result<Outcomes, Unavailable> {
        let node = self.is_at().ok_or(Unavailable::NotLeading)?;
        let _admitted = admission.enter_many(requests.len()).ok_or(Unavailable::NotLeading)?;
        let sent = requests.iter().zip(tokens).map_while(|(request, token)| {
            let (request, token) = (calls::request(request), dispatch.sign(token));
            self.endpoint.call(node, frame::Call { request, token, ..self.empty_call() })
        });
        let sent: Vec<_> = sent.collect();
        let mut outcomes = vec![Err(Unavailable::Unknown); sent.len()];
        outcomes.resize(requests.len(), Err(Unavailable::NotLeading));
        let replies = async {
            for (called, outcome) in sent.into_iter().zip(&mut outcomes) {
                *outcome = read_reply::<Request>(node, called.reply().await);
            }
        };
        // Without a reply, the outcome stays unknown.
        let _late = tokio::time::timeout_at(held_until, self.unless_replaced(node, replies)).await;
        Ok(outcomes)
    }

    /// Replaces a failed attempt's outcome with the final one.
    async fn retry_into(
        &self,
        attempt: InFlightRequest<'_, Request>,
        outcome: &mut Result<Outcome, Unavailable>,
    ) {
        let unknown = matches!(outcome, Err(Unavailable::Unknown));
        *outcome = self.retry(attempt, unknown).await;
    }

    /// Follows the leader until the hold ends. `unknown`: an earlier attempt may have been applied.
    async fn retry<A: PartitionRequest>(
        &self,
        attempt: InFlightRequest<'_, A>,
        mut unknown: bool,
    ) -> Result<A::Response, Unavailable> {
        let held_until = attempt.held_until;
        let attempt = self.retry_until_reply(attempt, &mut unknown);
        match tokio::time::timeout_at(held_until, attempt).await.unwrap_or(Err(Unavailable::NotLeading)) {
            // The last leader has changed nothing, but one before it may have.
            Err(_) if unknown => Err(A::LOST),
            Err(Unavailable::NotLeading) if !self.endpoint.serves() => Err(Unavailable::NotServing),
            // No other replica leads either, so their disks are full too.
            Err(Unavailable::NotLeading) if self.endpoint.is_full(self.key) => Err(Unavailable::DiskFull),
            outcome => outcome,
        }
    }

    fn post<A: PartitionRequest>(
        &self,
        admission: &Admission,
        request: Box<A>,
    ) -> Result<Posted<A>, Unavailable> {
        let leading = self.leading.borrow();
        let Leading::Here { address, .. } = &*leading else { return Ok(Posted::Back(request)) };
        let admitted = admission.enter().ok_or(Unavailable::Overloaded)?;
        let (waiting, reply) = Waiting::new(admitted);
        let copy = (!self.endpoint.is_alone()).then(|| request.clone());
        request.post(address, waiting);
        Ok(Posted::Here(reply, copy))
    }

    /// Waits for the local replica's reply. If its runner stops or stalls, the outcome is unknown.
    async fn await_local_reply<T>(
        &self,
        reply: oneshot::Receiver<Result<T, Unavailable>>,
        lost: Unavailable,
    ) -> Result<T, Unavailable> {
        let reply = match self.endpoint.is_alone() {
            true => Some(reply.await),
            false => Box::pin(self.unless_replaced(self.endpoint.me, reply)).await,
        };
        reply.and_then(Result::ok).unwrap_or(Err(lost))
    }

    /// Waits for the reply of a node's replica. `None` if it was replaced as leader without replying, which can happen
    /// while its node stays reachable.
    async fn unless_replaced<T>(&self, node: NodeId, reply: impl Future<Output = T>) -> Option<T> {
        let replaced = async {
            self.until_led_by(|leader| leader != node).await;
            tokio::time::sleep(LAST_WORD_WAIT).await;
        };
        tokio::select! {
            biased;
            reply = reply => Some(reply),
            () = replaced => None,
        }
    }

    /// Retries until there is a reply. `unknown` is set while an attempt may have been applied.
    async fn retry_until_reply<A: PartitionRequest>(
        &self,
        mut attempt: InFlightRequest<'_, A>,
        unknown: &mut bool,
    ) -> Result<A::Response, Unavailable> {
        let mut leading = self.leading.clone();
        while !hold::is_over(attempt.until(*unknown)) {
            let node = match &*leading.borrow_and_update() {
                Leading::Here { .. } => Some(None),
                Leading::At { node, .. } => Some(Some(*node)),
                Leading::Nobody => None,
            };
            let before = *unknown;
            if before {
                attempt.asked.is_repeated();
            } else {
                attempt.repeat_until = hold::repeat_until();
            }
            let reply = match node {
                None => {
                    let changed = tokio::select! {
                        biased;
                        changed = tokio::time::timeout_at(attempt.until(before), leading.changed()) => changed,
                        () = Box::pin(until_quorum_lost(&self.endpoint, self.key)) => break,
                    };
                    changed.ok().and_then(Result::ok).ok_or(Unavailable::NotLeading)?;
                    continue;
                }
                Some(None) => match self.post(attempt.admission, attempt.asked.clone()) {
                    Ok(Posted::Here(reply, _)) => {
                        *unknown = true;
                        self.await_local_reply(reply, A::LOST).await
                    }
                    Ok(Posted::Back(_)) => continue,
                    Err(why) => Err(why),
                },
                Some(Some(node)) => self.call(node, &attempt, unknown).await,
            };
            *unknown = before || matches!(reply, Err(Unavailable::Unknown));
            match reply {
                Err(why) if attempt.is_retryable(&why) => {}
                reply => return reply,
            }
            // The node is not the leader, and its reply may arrive before the routing update.
            if let Ok(Err(_hub_is_gone)) = tokio::time::timeout(AGAIN, leading.changed()).await {
                break;
            }
        }
        Err(Unavailable::NotLeading)
    }

    async fn call<A: PartitionRequest>(
        &self,
        node: NodeId,
        attempt: &InFlightRequest<'_, A>,
        unknown: &mut bool,
    ) -> Result<A::Response, Unavailable> {
        let _admitted = attempt.admission.enter().ok_or(Unavailable::Overloaded)?;
        let mut call = self.empty_call();
        attempt.asked.put(&mut call);
        if let Some(Answered { dispatch, token }) = attempt.answered {
            call.token = dispatch.sign(token);
        }
        let called = self.endpoint.call(node, call).ok_or(Unavailable::NotLeading)?;
        *unknown = true;
        read_reply::<A>(node, self.unless_replaced(node, called.reply()).await.flatten())
    }

    /// Returns an item to the remote leader. `false` if there is none.
    pub fn abandon_remote(&self, Answered { dispatch, token }: Answered<'_>, is_invalid: bool) -> bool {
        let token = || dispatch.sign(token);
        self.send_back(|back| frame::AbandonedItem { token: token(), is_invalid, ..back })
    }

    /// Like [`Self::abandon_remote`], for an item whose worker reported `name` as unregistered.
    pub fn abandon_unregistered(&self, Answered { dispatch, token }: Answered<'_>, name: &str) -> bool {
        let token = || dispatch.sign(token);
        self.send_back(|back| frame::AbandonedItem { token: token(), unregistered: name.to_owned(), ..back })
    }

    /// Like [`Self::abandon_remote`], for a turn whose response had no token.
    pub fn abandon_tokenless(&self, instance: &InstanceId) -> bool {
        self.send_back(|back| frame::AbandonedItem { instance: instance.as_str().to_owned(), ..back })
    }

    fn send_back(&self, fill: impl FnOnce(frame::AbandonedItem) -> frame::AbandonedItem) -> bool {
        let back = || fill(frame::AbandonedItem { hub: self.key.0.0, ..frame::AbandonedItem::default() });
        let Some(node) = self.is_at() else {
            if !self.is_led() && !self.endpoint.is_alone() {
                self.send_back_later(back());
            }
            return false;
        };
        let back = back();
        // Without a token a retry could hit the next delivery. The turn eventually times out anyway.
        if !back.token.is_empty() {
            self.send_back_again(back.clone());
        }
        self.endpoint.backlog.send(node, frame::Kind::Abandoned(back));
        true
    }

    /// The session may be dead already, and the worker's stream at another node: nothing else would free the item.
    fn send_back_again(&self, back: frame::AbandonedItem) {
        let (mut route, Ok(runtime)) = (self.clone(), tokio::runtime::Handle::try_current()) else { return };
        route.leading.mark_unchanged();
        runtime.spawn(async move {
            if let Ok(Ok(())) = tokio::time::timeout(SESSION_LOSS_WINDOW, route.leading.changed()).await {
                route.send_back_later(back);
            }
        });
    }

    /// The dispatching node may still lead while unreachable from here, and may reach the worker through
    /// another node.
    fn send_back_later(&self, back: frame::AbandonedItem) {
        let (route, Ok(runtime)) = (self.clone(), tokio::runtime::Handle::try_current()) else { return };
        runtime.spawn(async move {
            if let (Ok(()), Some(node)) = (route.leads_within(ABANDON_WAIT_MAX).await, route.is_at()) {
                route.endpoint.backlog.send(node, frame::Kind::Abandoned(back));
            }
        });
    }

    fn empty_call(&self) -> frame::Call {
        frame::Call { hub: self.key.0.0, partition: self.key.1.0, ..frame::Call::default() }
    }
}

/// Decodes a remote leader's reply, if there was one.
fn read_reply<A: PartitionRequest>(node: NodeId, reply: Option<Bytes>) -> Result<A::Response, Unavailable> {
    A::read(reply.ok_or(A::LOST)?).unwrap_or_else(|malformed| {
        tracing::warn!(code = codes::PEER_MISUNDERSTOOD.id, %node, %malformed, "received a malformed response from a peer");
        Err(A::LOST)
    })
}
