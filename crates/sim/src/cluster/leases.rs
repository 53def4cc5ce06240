//! Models the catalog's part in moving the hub's lease to another site.
//!
//! Requests to raise a partition's epoch may be lost or repeated late. Some nodes learn of the new
//! owner independently.

use engine::id::PartitionId;
use engine::partition::command::{Command, RaiseEpoch};
use partition::dispatch::Owner;
use partition::dispatch::Work;
use partition::messages::{Event, Request};

use super::World;
use super::queue::{DeliveryAttempt, MS, ProcessId, Requester, SimEvent};
use crate::violation::Violation;

/// Sites that may own the hub.
const SITES: u64 = 3;
/// Maximum delay of a repeated request, by which time the lease may have moved again.
const LATE: u64 = 400 * MS;

/// The owner app of an epoch. Every third epoch allows any app.
pub(crate) fn app(epoch: u64) -> String {
    ["", "blue", "green"][(epoch % 3) as usize].to_owned()
}

impl World {
    /// Moves the lease to a random site and the next app.
    pub(super) fn move_lease(&mut self) {
        self.marks.reach("lease moved");
        self.lease.epoch.0 += 1;
        self.lease.site = format!("site-{}", self.random.below(SITES));
        self.lease.app = app(self.lease.epoch.0);
        self.raise_lease();
    }

    /// Asks every partition to raise its epoch to the latest lease.
    pub(super) fn raise_lease(&mut self) {
        let owner = self.lease.clone();
        let (lease, site, app) = (owner.epoch.0, owner.site.clone(), owner.app.clone());
        let command = RaiseEpoch { lease, owner: site, app, ..RaiseEpoch::default() };
        for partition in (0..self.setup.partitions).map(PartitionId) {
            self.send_to_peer(partition, Command::RaiseEpoch(command.clone()));
            let request = Box::new(Request::Partition(Command::RaiseEpoch(command.clone())));
            let to = self.leader(partition).unwrap_or(0);
            let late = self.soon(MS, LATE);
            self.queue.push(late, SimEvent::Ask { to, partition, request, requester: Requester::Peer });
            let process_ids: Vec<ProcessId> =
                (0..self.nodes.len()).filter_map(|node| self.process_id(node)).collect();
            for process_id in process_ids {
                if self.random.chance(300) {
                    let event = Box::new(Event::OwnedBy(owner.clone()));
                    let at = self.soon(0, LATE);
                    self.queue.push(at, SimEvent::Feed(process_id, partition, event));
                }
            }
        }
    }

    /// Handles a partition's new owner: outstanding turns and batches are invalid, and are dispatched again.
    pub(super) fn owned_by(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        owner: &Owner,
    ) -> Result<(), Violation> {
        let at = self.soon(20, MS);
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return Ok(()) };
        let term = hosted.led_in();
        let mut again = Vec::new();
        for (work, generation) in &mut hosted.out {
            if !matches!(work, Work::Activity { .. }) {
                *generation += 1;
                again.push(DeliveryAttempt {
                    process_id,
                    partition,
                    work: work.clone(),
                    generation: *generation,
                });
            }
        }
        if !again.is_empty() {
            self.marks.reach("lease moved with turns out");
        }
        for hand_out in again {
            self.queue.push(at, SimEvent::DeliverWork(hand_out));
        }
        self.checkers.owners.on_owned(partition, term, owner)
    }

    /// Claims the last committed epoch for another site or app, as a restored catalog would.
    pub(super) fn claim_lease(&mut self) {
        for partition in (0..self.setup.partitions).map(PartitionId) {
            let Some(process_id) = self.leader(partition).and_then(|node| self.process_id(node)) else {
                continue;
            };
            let Some(core) = self.hosted_replica(process_id, partition).map(|hosted| &mut hosted.core) else {
                continue;
            };
            let Some(meta) = core.meta().ok().filter(|meta| meta.applied == core.committed()) else {
                continue;
            };
            let Owner { epoch, mut site, mut app } = Owner::from(&meta);
            if epoch == self.lease.epoch {
                self.marks.reach("lease claimed for another owner");
                let other = if self.random.chance(500) { &mut site } else { &mut app };
                other.push_str("other");
                let command = RaiseEpoch { lease: epoch.0, owner: site, app, ..RaiseEpoch::default() };
                self.send_to_peer(partition, Command::RaiseEpoch(command));
            }
        }
    }
}
