//! Membership changes and snapshot transfers in the in-memory cluster.

use super::{Cluster, Violation};
use crate::{Input, LogId, MemberChange, Membership, ReplicaId};

/// A snapshot in flight.
#[derive(Debug, Clone)]
pub(super) struct InFlightSnapshot {
    pub(super) to: u64,
    pub(super) id: LogId,
    pub(super) membership: Membership,
}

impl Cluster {
    pub(super) fn change(&mut self, id: u64) -> Result<(), Violation> {
        // Prefer the leader, where the request can succeed.
        let id = self.leader().filter(|_| self.random.percent(80)).unwrap_or(id);
        match self.random.below(4) {
            0 => {
                let changes = self.random_changes(id);
                self.step(id, Input::ChangeMembers(changes))
            }
            1 => self.send_snapshots(id),
            _ if self.carried.is_empty() => Ok(()),
            _ => {
                let at = self.random.below(self.carried.len());
                let doubled = self.random.per_mille(self.faults.doubled);
                let carried = if doubled { self.carried[at].clone() } else { self.carried.remove(at) };
                if self.random.per_mille(self.faults.lost) {
                    return Ok(());
                }
                let to = carried.to;
                self.deliver_snapshot(carried)?;
                // A crash here tests that the snapshot and the log agree on disk.
                if self.random.percent(10) { self.crash(to) } else { Ok(()) }
            }
        }
    }

    /// One or two changes that leave at least three voters, so that no replica holds the only copy.
    fn random_changes(&mut self, id: u64) -> Vec<MemberChange> {
        let members = self.group(id).map(|group| group.members().clone()).unwrap_or_default();
        let mut changes = Vec::new();
        let mut voters = members.voters.len();
        for _ in 0..=self.random.below(2) {
            let replica = ReplicaId(self.pick());
            let with_state = members.voters.iter().filter(|voter| !voter.is_witness()).count();
            let is_spare = replica.is_witness() || with_state > 2;
            let is_removed = members.voters.contains(&replica) && replica.0 != id && voters > 3 && is_spare;
            voters -= usize::from(is_removed);
            changes.push(match (is_removed, members.learners.contains(&replica)) {
                (true, _) if self.random.percent(50) => MemberChange::Learner(replica),
                (true, _) => MemberChange::Remove(replica),
                (false, true) if self.random.percent(20) => MemberChange::Remove(replica),
                (false, true) => MemberChange::Voter(replica),
                (false, false) if members.voters.contains(&replica) => MemberChange::Voter(replica),
                (false, false) => MemberChange::Learner(replica),
            });
        }
        changes
    }

    /// Sends the leader's snapshot to every member that needs one.
    pub(super) fn send_snapshots(&mut self, id: u64) -> Result<(), Violation> {
        let wants = self.group(id).map(|group| group.wants_snapshot()).unwrap_or_default();
        for (to, at_least) in wants {
            let Some(replica) = self.replicas.get_mut(&id) else { return Ok(()) };
            if replica.checkpoint.index < at_least {
                replica.checkpoint = replica.emitted;
            }
            let (state, group) = (replica.checkpoint, replica.group.as_ref());
            let membership = group.and_then(|group| group.members_at(state.index)).cloned();
            if let Some(membership) = membership.filter(|_| state.index >= at_least) {
                self.carried.push(InFlightSnapshot { to: to.0, id: state, membership });
                self.input(id, Input::SnapshotStarted { to, upto: state.index })?;
            }
        }
        Ok(())
    }

    /// Delivers a snapshot.
    pub(super) fn deliver_snapshot(&mut self, carried: InFlightSnapshot) -> Result<(), Violation> {
        let InFlightSnapshot { to, id, membership } = carried;
        let Some(group) = self.group(to) else { return Ok(()) };
        if group.step(Input::Install { id, membership }).is_ok()
            && let Some(replica) = self.replicas.get_mut(&to)
        {
            replica.staged = Some(id);
        }
        self.take_outputs(to)
    }
}
