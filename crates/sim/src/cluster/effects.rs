//! Executes core effects: work dispatch and messages between partitions.
//!
//! This is a minimal model of the server's dispatcher: one delivery per work item at a time,
//! repeated after a timeout.

use engine::id::PartitionId;
use engine::partition::command::{AcknowledgeMessages, Command};
use partition::dispatch::{Ended, Work};
use partition::messages::{Event, ReleasedEffect, Request};

use super::World;
use super::process::CATALOG;
use super::queue::{DeliveryAttempt, MS, ProcessId, Requester, SimEvent};
use crate::violation::Violation;

/// The timeout for a worker's result.
const TIMEOUT: u64 = 400 * MS;

impl World {
    pub(super) fn perform(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        perform: ReleasedEffect,
    ) -> Result<(), Violation> {
        use ReleasedEffect::{Acknowledge, Deliver, Provide};
        if matches!(perform, Provide { .. } | Deliver { .. } | Acknowledge { .. }) {
            self.serves(process_id, partition, "a message")?;
        }
        match perform {
            ReleasedEffect::OfferTurn { instance, .. } => {
                self.offer(process_id, partition, Work::Turn { instance })
            }
            ReleasedEffect::OfferActivity { activity, .. } => {
                self.offer(process_id, partition, Work::Activity { key: activity });
            }
            ReleasedEffect::OfferBatch(entity) => self.offer(process_id, partition, Work::Batch { entity }),
            ReleasedEffect::BatchEnded(entity, ended) => {
                self.ended(process_id, partition, &Work::Batch { entity }, ended);
            }
            ReleasedEffect::TurnEnded(instance, ended) => {
                self.ended(process_id, partition, &Work::Turn { instance }, ended);
            }
            ReleasedEffect::ActivityEnded(key, ended) => {
                self.ended(process_id, partition, &Work::Activity { key }, ended)
            }
            Provide { to, part } => {
                self.marks.reach("payload for another partition");
                self.send_to_peer(to, part.into());
            }
            Deliver { to, messages } => self.send_to_peer(to, Command::ReceiveMessages(messages)),
            Acknowledge { to, upto } => {
                let (from_lineage, from_index) = self
                    .hosted_replica(process_id, partition)
                    .map_or((0, 0), |it| (it.core.lineage().0, it.core.dependency_index()));
                let acknowledged = AcknowledgeMessages { from: partition.0, from_lineage, upto, from_index };
                self.send_to_peer(to, Command::AcknowledgeMessages(acknowledged));
            }
            ReleasedEffect::LeadingEnded => {
                self.marks.reach("leader deposed with a dirty working set");
                if let Some(hosted) = self.hosted_replica(process_id, partition) {
                    hosted.out.clear();
                    hosted.webhook_sender = None;
                    // Pending replies are still checked, but must not reach the next leadership's
                    // webhook sender.
                    let its = hosted
                        .requesters
                        .values_mut()
                        .filter(|it| matches!(it.requester, Requester::WebhookSender));
                    its.for_each(|pending| pending.requester = Requester::Peer);
                    hosted.ticker = None;
                }
                self.notice(process_id.node, Some(partition));
            }
            ReleasedEffect::Leading(_) if partition == CATALOG => {}
            ReleasedEffect::Leading(_) => {
                self.queue.push(self.now, SimEvent::SendDesiredMembers(process_id, partition));
                // A thaw starts a new leadership.
                if self.hosted_replica(process_id, partition).is_some_and(|it| it.core.is_frozen()) {
                    self.marks.reach("leader elected while frozen");
                } else if !self.setup.is_recovery() {
                    self.start_sender(process_id, partition);
                    self.begin_ticker(process_id, partition);
                }
            }
            ReleasedEffect::OwnedBy(owner) => return self.owned_by(process_id, partition, &owner),
            ReleasedEffect::ScheduleMoved(..) => self.schedule_moved(process_id, partition),
            ReleasedEffect::FeedGrew(by) => self.feed_grew(process_id, partition, by),
            ReleasedEffect::InstanceChanged(..)
            | ReleasedEffect::TerminationForced(_)
            | ReleasedEffect::InstanceHeld(..)
            | ReleasedEffect::StartDropped(_)
            | ReleasedEffect::TimersFired { .. } => {}
        }
        Ok(())
    }

    /// Checks the node lease when a partition has an externally visible effect.
    pub(super) fn serves(
        &mut self,
        process_id: ProcessId,
        partition: PartitionId,
        what: &str,
    ) -> Result<(), Violation> {
        if self.setup.sites == 0 || partition == CATALOG {
            return Ok(());
        }
        if self.now < self.catalog_mute_until && self.leader(CATALOG).is_none() {
            self.marks.reach("work goes on without the catalog");
        }
        self.checkers.serving.on_served(process_id, what, self.now)
    }

    fn offer(&mut self, process_id: ProcessId, partition: PartitionId, work: Work) {
        let at = self.soon(20, MS);
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return };
        if hosted.out.contains_key(&work) {
            return;
        }
        hosted.out.insert(work.clone(), 1);
        self.queue
            .push(at, SimEvent::DeliverWork(DeliveryAttempt { process_id, partition, work, generation: 1 }));
    }

    fn ended(&mut self, process_id: ProcessId, partition: PartitionId, work: &Work, ended: Ended) {
        let Some(hosted) = self.hosted_replica(process_id, partition) else { return };
        match ended {
            Ended::Accepted => drop(hosted.out.remove(work)),
            // It is delivered again when it is overdue.
            Ended::Held => self.marks.reach("turn held"),
            Ended::Refused => self.marks.reach("completion refused as stale"),
        }
    }

    pub(crate) fn send_to_peer(&mut self, to: PartitionId, command: Command) {
        let node = self.leader(to).unwrap_or(0);
        if self.random.chance(if self.healed { 0 } else { self.network.lost }) {
            return;
        }
        let request = Box::new(Request::Partition(command));
        let is_slow = crate::entities::locks_race(self.setup.seed) && !self.healed && self.random.chance(200);
        let at = self.soon(50, if is_slow { 50 * MS } else { MS });
        self.queue.push(at, SimEvent::Ask { to: node, partition: to, request, requester: Requester::Peer });
    }

    /// Builds the work item from the current state and dispatches it to a free worker.
    pub(super) fn hand_out(&mut self, hand_out: &DeliveryAttempt) -> Result<(), Violation> {
        let DeliveryAttempt { process_id, partition, work, generation } = hand_out;
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(process_id.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(*process_id) else { return Ok(()) };
        let stamp = process.stamp();
        let Some(hosted) = process.replicas.get_mut(partition) else { return Ok(()) };
        if hosted.out.get(work) != Some(generation) {
            return Ok(());
        }
        if !hosted.core.may_hand_out(work) {
            self.queue.push(now + 5 * MS, SimEvent::DeliverWork(hand_out.clone()));
            return Ok(());
        }
        let item = match hosted.core.build(work, stamp) {
            Ok(Some(item)) => item,
            Ok(None) => {
                hosted.out.remove(work);
                return Ok(());
            }
            Err(halt) => return self.feed(*process_id, *partition, Event::from(&halt)),
        };
        let committed = hosted.core.committed().index;
        if let Some(reference) = self.checkers.references.get(partition.0 as usize) {
            reference.on_work_item(committed)?;
        }
        if let Work::Activity { key } = work {
            self.serves(*process_id, *partition, "an activity")?;
            let needed = self.setup.activities();
            if self.checkers.ahead.on_handed_out(*partition, key, committed, needed)? {
                self.marks.reach("activity ran ahead of its turn");
            }
        }
        self.queue.push(now + TIMEOUT, SimEvent::Overdue(hand_out.clone()));
        let twice = !self.healed && self.random.chance(40);
        if twice {
            self.marks.reach("work item handed out twice");
        }
        for _ in 0..=usize::from(twice) {
            self.work(*partition, &item)?;
        }
        Ok(())
    }

    pub(super) fn overdue(&mut self, mut overdue: DeliveryAttempt) -> Result<(), Violation> {
        let Some(hosted) = self.hosted_replica(overdue.process_id, overdue.partition) else { return Ok(()) };
        let Some(generation) = hosted.out.get_mut(&overdue.work) else { return Ok(()) };
        if *generation != overdue.generation {
            return Ok(());
        }
        *generation += 1;
        overdue.generation = *generation;
        self.marks.reach("turn handed out again");
        self.hand_out(&overdue)
    }
}
