//! Sends exactly one reply to each call that a peer makes to a local partition.
//!
//! The calling side is `pending_calls`.

use std::sync::Arc;

use bytes::Bytes;
use engine::id::NodeId;
use engine::partition::effect::{Refusal, Reply};
use partition::address::RemoteReplier;
use partition::dispatch::{CommandSpan, Dispatch, Token};
use partition::messages::{Outcome, Query, QueryResult, Unavailable};
use runtime::transport::frame::FRAME_BYTES_MAX;
use runtime::transport::frame::{Call, CallReply, Kind};

use super::backlog::SendBacklog;
use super::calls;

/// The maximum reply size, leaving space for framing.
const REPLY_BYTES_MAX: usize = FRAME_BYTES_MAX - (64 << 10);
/// The largest result buffered on a full session. All admitted queries together then use a quarter of the send backlog.
const KEPT_BYTES_MAX: usize = 256;

/// The reply handle of a peer's call.
#[derive(Debug)]
pub(super) struct Caller {
    post: Arc<SendBacklog>,
    node: NodeId,
    call: u64,
    /// Builds the reply for an unknown outcome; `None` once a reply was sent.
    unknown: Option<fn() -> Bytes>,
    /// The delivery that the call completes.
    answers: Option<(Dispatch, Token)>,
    span: Option<CommandSpan>,
}

impl Caller {
    pub(super) fn new(
        backlog: &Arc<SendBacklog>,
        node: NodeId,
        call: &Call,
        answers: Option<(Dispatch, Token)>,
    ) -> Self {
        let unknown: fn() -> Bytes = match call.request.is_empty() {
            true => || calls::answer(&Err(Unavailable::NotLeading)),
            false => || calls::outcome(&Err(Unavailable::Unknown)),
        };
        let span = answers.as_ref().and_then(|(dispatch, token)| dispatch.tracer()?.result(token));
        Self { post: Arc::clone(backlog), node, call: call.call, unknown: Some(unknown), answers, span }
    }

    /// Converts this into the reply handle for a query.
    pub(super) fn asking(self, query: &Query) -> Box<dyn RemoteReplier<QueryResult>> {
        if query.bytes_max().is_some() { Box::new(ReservingCaller(self)) } else { Box::new(self) }
    }

    pub(super) fn send_reply(&mut self, outcome: Bytes) {
        self.unknown = None;
        if self.call > 0 {
            self.post.send(self.node, Kind::CallReply(CallReply { call: self.call, outcome }));
        }
    }

    fn unanswered(&mut self) {
        if let Some((dispatch, token)) = self.answers.take() {
            dispatch.unanswered(&token);
        }
    }
}

/// Replaces a reply that exceeds the frame size, such as a page of large values, with an error.
fn short(payload: Bytes, or: impl Fn(Unavailable) -> Bytes) -> Bytes {
    if payload.len() <= REPLY_BYTES_MAX {
        return payload;
    }
    or(Unavailable::TooLarge { bytes: payload.len(), bytes_max: REPLY_BYTES_MAX })
}

impl RemoteReplier<Outcome> for Caller {
    fn respond(mut self: Box<Self>, outcome: Result<Outcome, Unavailable>) {
        match (self.span.take(), &outcome) {
            (Some(span), Ok(Outcome::Partition(reply))) => span.finish::<Unavailable>(Ok(reply)),
            (Some(span), Err(why)) => span.finish(Err(why)),
            (None, _) | (_, Ok(Outcome::Catalog(_))) => {}
        }
        if let (Err(Unavailable::NotLeading), Some((dispatch, token))) = (&outcome, &self.answers) {
            dispatch.await_retry(token);
        } else if outcome.is_err() {
            self.unanswered();
        } else if matches!(outcome, Ok(Outcome::Partition(Reply::Refused(Refusal::PayloadMissing))))
            && let Some((dispatch, token)) = &self.answers
        {
            // The gateway may upload the payloads again, or give up without notifying this node.
            dispatch.on_invalid_response(token);
        }
        self.send_reply(short(calls::outcome(&outcome), |why| calls::outcome(&Err(why))));
    }
}

impl RemoteReplier<QueryResult> for Caller {
    fn respond(mut self: Box<Self>, answer: Result<QueryResult, Unavailable>) {
        self.send_reply(short(calls::answer(&answer), |why| calls::answer(&Err(why))));
    }
}

/// A caller that retries with a reservation if the result is too large (`downloads`). On a congested session
/// nearly every result is.
#[derive(Debug)]
struct ReservingCaller(Caller);

impl RemoteReplier<QueryResult> for ReservingCaller {
    fn respond(self: Box<Self>, answer: Result<QueryResult, Unavailable>) {
        let (Self(mut caller), outcome) = (*self, calls::answer(&answer));
        let bytes = outcome.len();
        if bytes <= KEPT_BYTES_MAX {
            caller.send_reply(outcome);
        } else if caller.post.send_now(caller.node, Kind::CallReply(CallReply { call: caller.call, outcome }))
        {
            caller.unknown = None;
        } else {
            caller
                .send_reply(calls::answer(&Err(Unavailable::TooLarge { bytes, bytes_max: KEPT_BYTES_MAX })));
        }
    }
}

/// Reports an unknown outcome if the partition drops the call without a reply.
impl Drop for Caller {
    fn drop(&mut self) {
        if let Some(unknown) = self.unknown.take() {
            self.unanswered();
            self.send_reply(unknown());
        }
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::view::{HistoryPage, RecordedEvent};
    use runtime::transport::frame::Frame;
    use runtime::transport::links::{Lane, Links, Transport};

    use super::*;

    /// A session that rejects every frame.
    #[derive(Debug)]
    struct Full;

    impl Transport for Full {
        fn send(&self, _to: NodeId, _lane: Lane, _frame: Frame) -> bool {
            false
        }
    }

    #[test]
    fn thousands_of_medium_sized_results_do_not_close_a_full_session() {
        let backlog = Arc::new(SendBacklog::new(Links::new(Arc::new(Full))));
        backlog.connected(NodeId(2));
        let events = vec![RecordedEvent { event: vec![0; 60_000].into(), visible: true }];
        let answer = QueryResult::History(Some(HistoryPage { execution: String::new(), events, next: None }));
        let within = Query::Within(64 << 10, Box::new(Query::Counts));
        for (query, lasts) in [(within, true), (Query::Counts, false)] {
            for call in 1..2_000 {
                let caller = Caller::new(&backlog, NodeId(2), &Call { call, ..Call::default() }, None);
                caller.asking(&query).respond(Ok(answer.clone()));
            }
            assert_eq!(backlog.has_sessions(), lasts, "{query:?}");
        }
    }
}
