//! EverythingIsTold: each committed lifecycle event is delivered at least once, with identical
//! content each time, and in order per instance except for events that the receiver rejected.

use std::collections::{BTreeMap, BTreeSet};

use engine::id::PartitionId;
use engine::partition::feed::LifecycleEvent;

use crate::violation::{Violation, require};

/// The events that the webhook receiver has accepted or rejected.
#[derive(Debug, Default)]
pub struct Deliveries {
    received: BTreeMap<(PartitionId, u64), LifecycleEvent>,
    /// The highest event number received for each instance.
    last: BTreeMap<(PartitionId, String), u64>,
    /// Rejected events, which may arrive out of order.
    refused: BTreeSet<(PartitionId, u64)>,
}

impl Deliveries {
    /// The receiver rejected these events, which become dead letters.
    pub fn on_refused(&mut self, partition: PartitionId, events: &[LifecycleEvent]) {
        self.refused.extend(events.iter().map(|event| (partition, event.number)));
    }

    /// Checks events that the receiver accepted.
    pub fn on_received(
        &mut self,
        partition: PartitionId,
        events: &[LifecycleEvent],
    ) -> Result<(), Violation> {
        for event in events {
            if let Some(known) = self.received.get(&(partition, event.number)) {
                require(known == event, "EverythingIsTold", || {
                    format!("{partition:?} told {known:?} and now {event:?}")
                })?;
                continue;
            }
            let last = self.last.entry((partition, event.instance.clone())).or_default();
            let before = std::mem::replace(last, event.number.max(*last));
            let is_late = self.refused.contains(&(partition, event.number))
                // A dead letter of the hub before a resize.
                || event.carried.as_ref().is_some_and(|it| it.awaited_by.is_empty());
            require(event.number > before || is_late, "EverythingIsTold", || {
                format!("{partition:?}: event {event:?} comes for the first time after number {before}")
            })?;
            self.received.insert((partition, event.number), event.clone());
        }
        Ok(())
    }

    /// Checks that every published event was received.
    pub fn check_all(&self, partition: PartitionId, reported: &[LifecycleEvent]) -> Result<(), Violation> {
        for event in reported {
            let received = self.received.get(&(partition, event.number));
            require(received == Some(event), "EverythingIsTold", || {
                format!("{partition:?}: event {event:?} did not arrive, but {received:?}")
            })?;
        }
        Ok(())
    }
}
