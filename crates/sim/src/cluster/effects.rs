//! Executes core effects: work dispatch and messages between partitions.
//!
//! This is a minimal model of the server's dispatcher: one delivery per work item at a time,
//! repeated after a timeout.

use engine::id::PartitionId;
use engine::partition::command::{AcknowledgeMessages, Command};
use partition::dispatch::{Ended, Work};
use partition::messages::{Event, Perform, Request};

use super::World;
use super::process::CATALOG;
use super::queue::{Asker, HandOut, MS, ProcessId, SimEvent};
use crate::violation::Violation;

/// The timeout for a worker's result.
const PATIENCE: u64 = 400 * MS;

impl World {
    pub(super) fn perform(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        perform: Perform,
    ) -> Result<(), Violation> {
        if let Perform::Provide { .. } | Perform::Deliver { .. } | Perform::Acknowledge { .. } = &perform {
            self.serves(life, partition, "a message")?;
        }
        match perform {
            Perform::OfferTurn { instance, .. } => self.offer(life, partition, Work::Turn { instance }),
            Perform::OfferActivity { activity, .. } => {
                self.offer(life, partition, Work::Activity { key: activity });
            }
            Perform::OfferBatch(entity) => self.offer(life, partition, Work::Batch { entity }),
            Perform::BatchEnded(entity, ended) => {
                self.ended(life, partition, &Work::Batch { entity }, ended);
            }
            Perform::TurnEnded(instance, ended) => {
                self.ended(life, partition, &Work::Turn { instance }, ended);
            }
            Perform::ActivityEnded(key, ended) => self.ended(life, partition, &Work::Activity { key }, ended),
            Perform::Provide { to, part } => {
                self.marks.reach("payload for another partition");
                self.tell_peer(to, part.into());
            }
            Perform::Deliver { to, messages } => self.tell_peer(to, Command::ReceiveMessages(messages)),
            Perform::Acknowledge { to, upto } => {
                let (from_lineage, from_index) = self
                    .resident(life, partition)
                    .map_or((0, 0), |it| (it.core.lineage().0, it.core.dependency_index()));
                let acknowledged = AcknowledgeMessages { from: partition.0, from_lineage, upto, from_index };
                self.tell_peer(to, Command::AcknowledgeMessages(acknowledged));
            }
            Perform::LeadingEnded => {
                self.marks.reach("leader deposed with a dirty working set");
                if let Some(resident) = self.resident(life, partition) {
                    resident.out.clear();
                    resident.webhook_sender = None;
                    // Pending replies are still checked, but must not reach the next leadership's
                    // webhook sender.
                    let its =
                        resident.askers.values_mut().filter(|it| matches!(it.asker, Asker::WebhookSender));
                    its.for_each(|asked| asked.asker = Asker::Peer);
                    resident.ticker = None;
                }
                self.notice(life.node, Some(partition));
            }
            Perform::Leading(_) if partition == CATALOG => {}
            Perform::Leading(_) => {
                self.queue.push(self.now, SimEvent::TellWanted(life, partition));
                // A thaw starts a new leadership.
                if self.resident(life, partition).is_some_and(|it| it.core.is_frozen()) {
                    self.marks.reach("leader elected while frozen");
                } else if !self.setup.is_recovery() {
                    self.start_sender(life, partition);
                    self.begin_ticker(life, partition);
                }
            }
            Perform::OwnedBy(owner) => return self.owned_by(life, partition, &owner),
            Perform::ScheduleMoved(..) => self.schedule_moved(life, partition),
            Perform::FeedGrew(by) => self.feed_grew(life, partition, by),
            Perform::InstanceChanged(..)
            | Perform::TerminationForced(_)
            | Perform::StartDropped(_)
            | Perform::TimersFired { .. } => {}
        }
        Ok(())
    }

    /// Checks the node lease when a partition has an externally visible effect.
    pub(super) fn serves(
        &mut self,
        life: ProcessId,
        partition: PartitionId,
        what: &str,
    ) -> Result<(), Violation> {
        if self.setup.sites == 0 || partition == CATALOG {
            return Ok(());
        }
        if self.now < self.catalog_mute_until && self.leader(CATALOG).is_none() {
            self.marks.reach("work goes on without the catalog");
        }
        self.checkers.serving.on_served(life, what, self.now)
    }

    fn offer(&mut self, life: ProcessId, partition: PartitionId, work: Work) {
        let at = self.soon(20, MS);
        let Some(resident) = self.resident(life, partition) else { return };
        if resident.out.contains_key(&work) {
            return;
        }
        resident.out.insert(work.clone(), 1);
        self.queue.push(at, SimEvent::HandOut(HandOut { life, partition, work, generation: 1 }));
    }

    fn ended(&mut self, life: ProcessId, partition: PartitionId, work: &Work, ended: Ended) {
        let Some(resident) = self.resident(life, partition) else { return };
        match ended {
            Ended::Accepted => drop(resident.out.remove(work)),
            Ended::Refused => self.marks.reach("completion refused as stale"),
        }
    }

    pub(crate) fn tell_peer(&mut self, to: PartitionId, command: Command) {
        let node = self.leader(to).unwrap_or(0);
        if self.random.chance(if self.healed { 0 } else { self.network.lost }) {
            return;
        }
        let request = Box::new(Request::Partition(command));
        let is_slow = crate::entities::locks_race(self.setup.seed) && !self.healed && self.random.chance(200);
        let at = self.soon(50, if is_slow { 50 * MS } else { MS });
        self.queue.push(at, SimEvent::Ask { to: node, partition: to, request, asker: Asker::Peer });
    }

    /// Builds the work item from the current state and dispatches it to a free worker.
    pub(super) fn hand_out(&mut self, hand_out: &HandOut) -> Result<(), Violation> {
        let HandOut { life, partition, work, generation } = hand_out;
        let now = self.now;
        let Some(machine) = self.nodes.get_mut(life.node) else { return Ok(()) };
        machine.catch_up(now);
        let Some(process) = machine.process(*life) else { return Ok(()) };
        let stamp = process.stamp();
        let Some(resident) = process.residents.get_mut(partition) else { return Ok(()) };
        if resident.out.get(work) != Some(generation) {
            return Ok(());
        }
        if !resident.core.may_hand_out(work) {
            self.queue.push(now + 5 * MS, SimEvent::HandOut(hand_out.clone()));
            return Ok(());
        }
        let item = match resident.core.build(work, stamp) {
            Ok(Some(item)) => item,
            Ok(None) => {
                resident.out.remove(work);
                return Ok(());
            }
            Err(halt) => return self.feed(*life, *partition, Event::from(&halt)),
        };
        let committed = resident.core.committed().index;
        if let Some(reference) = self.checkers.references.get(partition.0 as usize) {
            reference.on_work_item(committed)?;
        }
        if let Work::Activity { key } = work {
            self.serves(*life, *partition, "an activity")?;
            let needed = self.setup.activities();
            if self.checkers.ahead.on_handed_out(*partition, key, committed, needed)? {
                self.marks.reach("activity ran ahead of its turn");
            }
        }
        self.queue.push(now + PATIENCE, SimEvent::Overdue(hand_out.clone()));
        let twice = !self.healed && self.random.chance(40);
        if twice {
            self.marks.reach("work item handed out twice");
        }
        for _ in 0..=usize::from(twice) {
            self.work(*partition, &item)?;
        }
        Ok(())
    }

    pub(super) fn overdue(&mut self, mut overdue: HandOut) -> Result<(), Violation> {
        let Some(resident) = self.resident(overdue.life, overdue.partition) else { return Ok(()) };
        let Some(generation) = resident.out.get_mut(&overdue.work) else { return Ok(()) };
        if *generation != overdue.generation {
            return Ok(());
        }
        *generation += 1;
        overdue.generation = *generation;
        self.marks.reach("turn handed out again");
        self.hand_out(&overdue)
    }
}
