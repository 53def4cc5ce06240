//! Collects writes whose outcome is unknown, and adds them to the receipt of the next change of owner.
//!
//! The receipt tells an operator what to check after a site loss. Each node reports the writes that it handled
//! itself. `peers::route` decides when an outcome is unknown.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use engine::catalog::{self, RecordUnknownWrites, UNKNOWN_WRITES_MAX, UnknownWrite};
use engine::id::{InstanceId, NodeId};
use engine::partition::command::Command;
use partition::clock::timestamp;
use platform::Clock;

use crate::catalog::CatalogClient;
use crate::{Hub, queued};

/// Older writes are unrelated to a change of owner that happens now.
const RETENTION: Duration = Duration::from_secs(15 * 60);

/// The most recent such writes of one hub on this node.
#[derive(Debug)]
pub struct UnknownWrites {
    node: NodeId,
    clock: Arc<dyn Clock>,
    kept: Mutex<Vec<Inner>>,
}

#[derive(Debug, Clone, PartialEq)]
struct Inner {
    /// The lease epoch in which the write began.
    epoch: u64,
    /// When the caller got the error, by the monotonic clock.
    failed_at: Duration,
    write: UnknownWrite,
}

/// A client write in flight: its operation and the epoch in which it began.
#[derive(Debug, Clone, Copy)]
pub struct InFlightWrite {
    verb: &'static str,
    epoch: u64,
}

impl UnknownWrites {
    /// Creates an empty list.
    pub fn new(node: NodeId, clock: Arc<dyn Clock>) -> Self {
        Self { node, clock, kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, Vec<Inner>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a write whose outcome is unknown to its caller.
    pub fn note(&self, InFlightWrite { verb, epoch }: InFlightWrite, instance: &InstanceId) {
        let write = UnknownWrite {
            verb: verb.to_owned(),
            instance: instance.as_str().to_owned(),
            at: timestamp(self.clock.wall()).into(),
            node: self.node.0,
        };
        self.keep([Inner { epoch, failed_at: self.clock.monotonic(), write }]);
    }

    fn keep(&self, more: impl IntoIterator<Item = Inner>) {
        let mut kept = self.kept();
        kept.extend(more);
        let too_many = kept.len().saturating_sub(UNKNOWN_WRITES_MAX);
        kept.drain(..too_many);
    }

    /// Removes and returns the writes of the oldest epoch, if it has ended.
    fn take_ended(&self, epoch: u64) -> Vec<Inner> {
        let mut kept = self.kept();
        let now = self.clock.monotonic();
        kept.retain(|kept| kept.failed_at + RETENTION > now);
        let Some(oldest) = kept.iter().map(|kept| kept.epoch).min().filter(|oldest| *oldest < epoch) else {
            return Vec::new();
        };
        kept.extract_if(.., |kept| kept.epoch == oldest).collect()
    }
}

impl Hub {
    /// Tracks a command while it is in flight. `None` if it is not a client write.
    pub(crate) fn in_flight(&self, command: &Command) -> Option<InFlightWrite> {
        let epoch = || self.links.lease.borrow().as_ref().map_or(0, |lease| lease.epoch);
        queued::verb(command).map(|verb| InFlightWrite { verb, epoch: epoch() })
    }

    /// Adds the writes of ended epochs to those epochs' receipts.
    pub(crate) async fn report_unknown_writes(&self, catalog: &CatalogClient) {
        let Some(epoch) = self.links.lease.borrow().as_ref().map(|lease| lease.epoch) else { return };
        loop {
            let ended = self.unknown_writes().take_ended(epoch);
            let Some(Inner { epoch, .. }) = ended.first() else { break };
            let writes = ended.iter().map(|kept| kept.write.clone()).collect();
            let command = RecordUnknownWrites { hub: self.id().0, epoch: *epoch, writes };
            match catalog.propose(catalog::Command::RecordUnknownWrites(command)).await {
                Ok(catalog::Reply::Refused(why)) => {
                    tracing::debug!(hub = self.name(), ?why, "no receipt for writes with unknown outcome");
                }
                Ok(_) => {}
                Err(why) => {
                    tracing::debug!(hub = self.name(), %why, "cannot record writes with unknown outcome; retrying");
                    self.unknown_writes().keep(ended);
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimClock;

    use super::*;

    #[test]
    fn the_newest_writes_are_kept_until_their_epoch_has_ended() {
        let clock = Arc::new(SimClock::new(RETENTION));
        let unsettled = UnknownWrites::new(NodeId(7), Arc::<SimClock>::clone(&clock));
        let instance = |number: usize| InstanceId::parse(&format!("order-{number}")).expect("an id");
        for number in 0..UNKNOWN_WRITES_MAX + 1 {
            unsettled
                .note(InFlightWrite { verb: "start", epoch: 1 + u64::from(number > 1) }, &instance(number));
        }
        assert!(unsettled.take_ended(1).is_empty(), "its epoch continues");
        let first = unsettled.take_ended(3);
        let names: Vec<&str> = first.iter().map(|kept| kept.write.instance.as_str()).collect();
        assert_eq!(names, ["order-1"], "one was too many");
        assert_eq!(first[0].write.node, 7);
        unsettled.keep(first.clone());
        assert_eq!(unsettled.take_ended(2), first, "it could not be notified");
        assert_eq!(unsettled.take_ended(3).len(), UNKNOWN_WRITES_MAX - 1);
        unsettled.keep(first);
        clock.advance(RETENTION);
        assert!(unsettled.take_ended(3).is_empty(), "it is too old");
    }
}
