//! Leaves a worker its activities and entity batches after its stream has ended, while its connection lives.
//!
//! SDKs close the stream but not the connection to stop gracefully or to reconnect. No SDK acknowledges an item, so
//! each wait is bounded unless the worker is known to have received everything.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use node::Hub;
use partition::dispatch::UNCONFIRMED_MAX;
use peers::gateway::work::{Items, token_of};
use tokio::sync::watch;

use crate::auth::loopback::is_forwarded;
use crate::grpc::call::{Call, is_rust_sdk};
use crate::grpc::peer::Peer;
use crate::grpc::rpc::Rpc;
use crate::grpc::serve::{Phase, Shared};

/// An item sent this shortly before a worker closed its stream may not have been read.
const TRANSIT: Duration = Duration::from_secs(2);
/// The wait for work that may well be lost.
const DOUBTFUL_MAX: Duration = Duration::from_secs(30);
/// The Go SDK before 1.0 either reconnects at once, or has cancelled its activities.
const GO_RECONNECT_MAX: Duration = Duration::from_secs(3);
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// What a connection shows about its workers.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Liveness(watch::Sender<ConnectionActivity>);

#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct ConnectionActivity {
    is_proxy: bool,
    is_closed: bool,
    streams_opened: u64,
    streams_ended: u64,
    /// Calls that failed authentication, and the responses to work items among them.
    rejected_calls: u64,
    rejected_results: u64,
}

impl Liveness {
    pub(in crate::grpc) fn set_proxy(&self, is_proxy: bool) {
        self.0.send_modify(|activity| activity.is_proxy = is_proxy);
    }

    pub(in crate::grpc) fn on_unauthenticated(&self, rpc: Rpc) {
        let is_result = matches!(
            rpc,
            Rpc::CompleteActivityTask
                | Rpc::CompleteEntityTask
                | Rpc::AbandonTaskActivityWorkItem
                | Rpc::AbandonTaskEntityWorkItem
        );
        self.0.send_modify(|activity| {
            activity.rejected_calls += 1;
            activity.rejected_results += u64::from(is_result);
        });
    }

    fn activity(&self) -> ConnectionActivity {
        *self.0.borrow()
    }
}

/// Marks a connection as closed when dropped, which must happen before its streams are.
pub(in crate::grpc) struct OpenConnection(pub(in crate::grpc) Arc<Peer>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.liveness.0.send_modify(|activity| activity.is_closed = true);
    }
}

/// Why a stream ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamEnd {
    /// By the worker or a proxy.
    Closed,
    /// By the server, after everything that it had sent.
    TokenExpired,
    /// The worker's results may not reach this node any more.
    Dismissed,
}

/// When an SDK finishes the work of an ended stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SdkDrainMode {
    Always,
    IfItReconnects,
    /// It stops gracefully with its stream open, so closing that is an abort.
    IfServerEnded,
    Never,
}

/// The facts that decide how long an ended stream keeps its work.
#[derive(Debug, Clone, Copy)]
struct GracePolicy {
    finishes: SdkDrainMode,
    /// `work.proxy_grace`, if the worker is behind a proxy.
    proxy_grace: Option<Duration>,
    end: StreamEnd,
    /// From its last item to its end.
    idle: Duration,
    /// `rejected_results` as of the stream's start; the rest as of its end.
    before: ConnectionActivity,
}

impl GracePolicy {
    /// The longest wait for the worker's next result.
    fn wait_max(&self, now: ConnectionActivity) -> Duration {
        let is_expired = self.end == StreamEnd::TokenExpired;
        let is_dropped = self.finishes == SdkDrainMode::Never
            || self.finishes == SdkDrainMode::IfServerEnded && !is_expired;
        if is_dropped || self.end == StreamEnd::Dismissed {
            return Duration::ZERO;
        }
        if let Some(grace) = self.proxy_grace {
            return if is_expired { grace.max(UNCONFIRMED_MAX) } else { grace };
        }
        let has_reconnected = now.streams_opened > self.before.streams_opened;
        let is_locked_out = now.rejected_calls > self.before.rejected_calls && !has_reconnected;
        let has_stream = now.streams_opened > now.streams_ended;
        // Another stream keeps the connection open, so its close will not reveal an unread item.
        let may_hide_loss = !is_expired && self.idle < TRANSIT && has_stream;
        if now.is_closed {
            Duration::ZERO
        } else if self.finishes == SdkDrainMode::IfItReconnects && !has_reconnected && !has_stream {
            GO_RECONNECT_MAX
        } else if now.rejected_results > self.before.rejected_results || is_locked_out || may_hide_loss {
            DOUBTFUL_MAX
        } else if is_expired && has_reconnected {
            Duration::MAX
        } else {
            UNCONFIRMED_MAX
        }
    }
}

/// A worker's attachment to dispatch, which may outlive its stream.
pub(super) struct Attachment {
    pub(super) items: Items,
    hub: Arc<Hub>,
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    grace_policy: GracePolicy,
    sent_at: Duration,
}

impl Attachment {
    pub(super) fn new(call: &Call, hub: Arc<Hub>, items: Items, is_early_go: bool) -> Self {
        let finishes = if call.metadata.contains_key("outlast-keeps-work") {
            SdkDrainMode::IfServerEnded
        } else if is_rust_sdk(&call.metadata) || call.metadata.contains_key("outlast-history") {
            // Earlier Rust SDKs and Durable Functions providers discard queued items with their stream.
            SdkDrainMode::Never
        } else if is_early_go {
            SdkDrainMode::IfItReconnects
        } else {
            SdkDrainMode::Always
        };
        call.peer.liveness.0.send_modify(|activity| activity.streams_opened += 1);
        let before = call.peer.liveness.activity();
        let is_proxied = before.is_proxy || is_forwarded(call.metadata.as_ref());
        if is_proxied {
            items.expect_responses_anywhere();
        }
        let proxy_grace = is_proxied.then(|| call.shared.node.config().work.proxy_grace);
        let grace_policy =
            GracePolicy { finishes, proxy_grace, end: StreamEnd::Closed, idle: Duration::ZERO, before };
        let (shared, peer) = (Arc::clone(&call.shared), Arc::clone(&call.peer));
        Self { items, hub, shared, peer, grace_policy, sent_at: Duration::ZERO }
    }

    pub(super) fn is_proxied(&self) -> bool {
        self.grace_policy.proxy_grace.is_some()
    }

    /// Whether the worker's SDK may discard items that it has not read when its stream ends.
    pub(super) fn may_discard_unread(&self) -> bool {
        matches!(self.grace_policy.finishes, SdkDrainMode::Always | SdkDrainMode::IfItReconnects)
    }

    pub(super) fn on_sent(&mut self) {
        if self.may_discard_unread() {
            self.sent_at = self.now();
        }
    }

    fn now(&self) -> Duration {
        self.shared.node.platform().clock.monotonic()
    }

    /// Disconnects the worker, now or once it has finished its running work.
    pub(super) fn end(mut self, end: StreamEnd) {
        self.peer.liveness.0.send_modify(|activity| activity.streams_ended += 1);
        let activity = self.peer.liveness.activity();
        let before =
            ConnectionActivity { rejected_results: self.grace_policy.before.rejected_results, ..activity };
        self.grace_policy =
            GracePolicy { end, idle: self.now().saturating_sub(self.sent_at), before, ..self.grace_policy };
        let node = &self.shared.node;
        // In a cluster, an item stops counting before its result has reached the leader.
        let may_have_work = node.gateway().is_clustered() || self.items.running() > 0;
        if !self.grace_policy.wait_max(activity).is_zero()
            && may_have_work
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            self.items.detach();
            runtime.spawn(self.retain());
        }
    }

    async fn retain(mut self) {
        let (shared, mut changes) = (Arc::clone(&self.shared), self.peer.liveness.0.subscribe());
        let mut dismissed = pin!(shared.until_disconnect(Phase::Draining));
        let (mut held, mut since) = (self.items.running(), self.now());
        loop {
            let (running, now) = (self.items.running(), self.now());
            if running < held {
                (held, since) = (running, now);
            }
            // The last results may not have reached their leaders yet.
            let limit = if running == 0 { DOUBTFUL_MAX } else { Duration::MAX };
            if now.saturating_sub(since)
                >= self.grace_policy.wait_max(self.peer.liveness.activity()).min(limit)
            {
                return;
            }
            tokio::select! {
                biased;
                _ = &mut dismissed => return,
                unsent = poll_fn(|context| self.items.poll_next(context)) => {
                    let Some(unsent) = unsent else { return };
                    token_of(&unsent, self.hub.dispatch()).iter().for_each(|token| self.hub.abandoned(token));
                }
                _ = tokio::time::timeout(CHECK_EVERY, changes.changed()) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_follows_the_evidence_that_the_worker_has_its_work() {
        let open = ConnectionActivity::default();
        let (closed, back) = (
            ConnectionActivity { is_closed: true, ..open },
            ConnectionActivity { streams_opened: 1, ..open },
        );
        let stopped = GracePolicy {
            finishes: SdkDrainMode::Always,
            proxy_grace: None,
            end: StreamEnd::Closed,
            idle: Duration::ZERO,
            before: open,
        };
        let expired = GracePolicy { end: StreamEnd::TokenExpired, ..stopped };
        let go = GracePolicy { finishes: SdkDrainMode::IfItReconnects, idle: TRANSIT, ..stopped };
        for (grace_policy, activity, wait) in [
            (stopped, open, UNCONFIRMED_MAX),
            (stopped, closed, Duration::ZERO),
            (stopped, back, DOUBTFUL_MAX),
            (go, open, GO_RECONNECT_MAX),
            (go, back, UNCONFIRMED_MAX),
            (expired, ConnectionActivity { rejected_calls: 1, ..back }, Duration::MAX),
            (expired, ConnectionActivity { rejected_calls: 1, ..open }, DOUBTFUL_MAX),
            (expired, ConnectionActivity { rejected_results: 1, ..back }, DOUBTFUL_MAX),
            (expired, ConnectionActivity { is_closed: true, ..back }, Duration::ZERO),
            (GracePolicy { end: StreamEnd::Dismissed, ..stopped }, back, Duration::ZERO),
            (GracePolicy { finishes: SdkDrainMode::IfServerEnded, ..stopped }, open, Duration::ZERO),
            (GracePolicy { finishes: SdkDrainMode::IfServerEnded, ..expired }, back, Duration::MAX),
            (GracePolicy { finishes: SdkDrainMode::Never, ..expired }, back, Duration::ZERO),
            (GracePolicy { proxy_grace: Some(Duration::ZERO), ..stopped }, open, Duration::ZERO),
            (GracePolicy { proxy_grace: Some(TRANSIT), ..stopped }, closed, TRANSIT),
            (GracePolicy { proxy_grace: Some(Duration::ZERO), ..expired }, closed, UNCONFIRMED_MAX),
        ] {
            assert_eq!(grace_policy.wait_max(activity), wait, "{grace_policy:?} {activity:?}");
        }
    }
}
