//! Fails a cancelled activity once no worker runs it.
//!
//! A delivered one ends with its result or its first timeout. It is never delivered again. A worker that has
//! disconnected may still be running it, so the failure then waits until its heartbeats have stopped.

use std::time::Duration;

use super::{End, ItemId, Matcher, Offer, State, Verdict, Work};

#[derive(Debug)]
pub(super) struct Cancellation {
    /// An earlier leader may have delivered it.
    is_inherited: bool,
    /// When it was first found without a delivery.
    lost_at: Option<Duration>,
}

impl Matcher {
    /// Like [`Self::offer`], for a cancelled activity. It is taken even if the matcher is full.
    pub(in crate::dispatch) fn offer_cancelled(&mut self, offer: Offer, is_inherited: bool) {
        let cancellation = Cancellation { is_inherited, lost_at: None };
        let Some(id) = self.find(offer.work.name()) else {
            let (hash, lane) = (self.by_work.hash(offer.work.name()), self.join_lane(&offer));
            let share = self.tenants.share_of(&offer);
            let id = self.insert(offer, hash, lane, share);
            self.cancellations.insert(id, cancellation);
            return self.place_unless_running(id);
        };
        self.cancellations.entry(id).or_insert(cancellation);
        if let Some(item) = self.items.get(&id).filter(|item| item.state == State::Waiting) {
            self.lanes.withdraw(item.lane, item.place);
            self.place(id, End::Front);
        }
    }

    /// Fails or delays an item instead of queueing it, if it is cancelled.
    pub(super) fn place_cancelled(&mut self, id: ItemId) -> Option<()> {
        let cancellation = self.cancellations.get_mut(&id)?;
        let (lost_at, is_inherited) =
            (*cancellation.lost_at.get_or_insert(self.now), cancellation.is_inherited);
        let item = self.items.get(&id)?;
        let Work::Activity { key } = &*item.work else { return None };
        let heartbeat = self.heartbeats.get(key).map(|it| it.at);
        let was_delivered = item.attempts > 0 || item.losses > 0 || item.timeouts > 0;
        let due = heartbeat.unwrap_or_default().max(lost_at) + self.stop_wait(item);
        self.after_backup.forget(item.partition, id);
        if (is_inherited || was_delivered || heartbeat.is_some()) && self.now < due {
            self.items.get_mut(&id)?.state = State::Delayed { due };
            self.delayed.insert((due, id));
        } else {
            self.fail(id, Verdict::Cancelled);
        }
        Some(())
    }
}
