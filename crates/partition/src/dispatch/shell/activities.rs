//! The calls for heartbeats, cancellation and the status of activities.

use engine::id::InstanceId;
use engine::partition::command::ActivityKey;
use engine::partition::view::OpenActivity;

use super::{Dispatch, Offer};
use crate::dispatch::activity_status::{ActivityStatus, ActivityWorker, Selector};

impl Dispatch {
    /// Has an activity fail once no worker runs it. `is_inherited`: an earlier leader may have delivered it.
    pub(crate) fn offer_cancelled(&self, offer: Offer, is_inherited: bool) {
        self.change_now(|matcher| matcher.offer_cancelled(offer, is_inherited));
    }

    /// The sender of a heartbeat, if earlier ones identify it.
    pub(crate) fn heartbeat_sender(&self, id: &InstanceId, selector: &Selector) -> Option<ActivityKey> {
        self.lock().matcher.heartbeat_sender(id, selector)
    }

    pub(crate) fn record_heartbeat(&self, key: &ActivityKey, selector: &Selector, progress: Option<String>) {
        self.change_now(|matcher| matcher.record_heartbeat(key, selector, progress));
    }

    pub(crate) fn activity_status(&self, open: OpenActivity) -> ActivityStatus {
        let now = self.clock().monotonic();
        let mut inner = self.lock();
        inner.matcher.it_is(now);
        let (status, stream) = inner.matcher.activity_status(open);
        let route = stream.and_then(|id| inner.routes.get(&id));
        let worker =
            route.map(|it| ActivityWorker { label: it.label.clone(), node: it.node.map(|node| node.0) });
        ActivityStatus { worker, ..status }
    }
}
