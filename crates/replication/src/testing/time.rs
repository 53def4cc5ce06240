//! Advances time in the in-memory cluster, by single ticks or until the replicas converge.

use super::{Cluster, Violation};
use crate::{Group, Input, ReplicaId};

/// An idle replica receives one in this many ticks.
pub const SLOWLY: usize = 10;

impl Cluster {
    /// Ticks one replica, at a reduced rate if it is idle.
    pub(super) fn tick(&mut self, id: u64) -> Result<(), Violation> {
        let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
        replica.skipped_ticks += 1;
        if replica.group.as_ref().is_some_and(Group::is_in_idle_mode) && replica.skipped_ticks < SLOWLY {
            return Ok(());
        }
        replica.skipped_ticks = 0;
        self.step(id, Input::Tick)
    }

    /// Heals all faults and ticks until every replica has caught up. Fails if they do not.
    pub fn converge(&mut self) -> Result<(), Violation> {
        self.cut.clear();
        for _ in 0..400 {
            for id in self.all.clone() {
                self.start(id.0)?;
            }
            self.rest(1)?;
            if self.converged() {
                return Ok(());
            }
        }
        let replicas: Vec<_> = self
            .replicas
            .values()
            .map(|replica| (replica.emitted, &replica.group, replica.group.as_ref().map(Group::members)))
            .collect();
        let detail = format!("no agreement, leader {:?}: {replicas:?}", self.leader());
        Err(Violation { invariant: "Converges", detail })
    }

    /// Runs ticks with no new faults, completing syncs and delivering messages.
    pub fn rest(&mut self, ticks: usize) -> Result<(), Violation> {
        (0..ticks).try_for_each(|_| self.tick_with(|_, _| Ok(())))
    }

    /// Runs one tick, calling `happens` for each replica between its write and its sync.
    pub fn tick_with(
        &mut self,
        mut happens: impl FnMut(&mut Self, u64) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        self.snapshot_ticks.1 += 1;
        for id in self.all.clone() {
            self.advance_snapshots(id.0)?;
            self.tick(id.0)?;
            happens(self, id.0)?;
            self.sync(id.0)?;
            self.answer(id.0)?;
            // As on a server, a checkpoint requires new entries.
            if id.is_witness() && self.replicas.get(&id.0).is_some_and(|it| it.checkpoint != it.emitted) {
                self.checkpoint(id.0)?;
            }
        }
        for (from, message) in std::mem::take(&mut self.network) {
            if !self.cut.contains(&(from, message.to.0)) {
                self.hand_over(from, message)?;
            }
        }
        Ok(())
    }

    /// Makes each snapshot transfer take this many ticks, during which no other starts.
    pub fn set_snapshot_ticks(&mut self, ticks: usize) {
        self.snapshot_ticks.0 = ticks;
    }

    fn advance_snapshots(&mut self, id: u64) -> Result<(), Violation> {
        if self.carried.is_empty() {
            self.snapshot_ticks.1 = 0;
            self.send_snapshots(id)?;
        }
        let (takes, over) = self.snapshot_ticks;
        let arrived = if over < takes { Vec::new() } else { std::mem::take(&mut self.carried) };
        arrived.into_iter().try_for_each(|carried| self.deliver_snapshot(carried))
    }

    fn converged(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(group) = self.group(leader) else { return false };
        let (last, members) = (group.last().index, group.members().clone());
        let has_all = |replica: &ReplicaId| {
            self.replicas.get(&replica.0).is_some_and(|replica| replica.emitted.index == last)
        };
        !members.is_joint() && members.members().iter().all(has_all)
    }
}
