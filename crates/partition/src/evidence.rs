//! Builds the [`Evidence`] of a running replica or of a stored log.

use std::collections::BTreeSet;

use engine::id::NodeId;
use engine::recovery::{Condition, Evidence, Membership, Position, Role, Timeline};
use prost::Message as _;
use replication::{Group, LogId, LogSummary, ReplicaId};
use storage::{Applied, GroupKey, GroupLog};

use super::core::Partition;

impl Partition {
    /// What this replica holds. If it has halted, only its checkpoint counts. Corruption of its rows is known to the
    /// replica's handle, so the caller adds that.
    pub fn evidence(&self, node: NodeId) -> Evidence {
        let identity = (node, self.group.replica().0, self.lineage.0);
        let mut evidence = describe(identity, &self.group.summary(), &self.position());
        if let Some(why) = &self.halted {
            let stored = self.tables.applied().ok();
            let condition = if stored.is_some() { Condition::LogDamaged } else { Condition::Unusable };
            let applied =
                stored.map_or_else(Position::default, |it| Position { term: it.term, index: it.index });
            return Evidence { applied, condition: condition.into(), damage: why.clone(), ..evidence };
        }
        evidence.set_role(match self.group.role() {
            replication::Role::Follower => Role::Follower,
            replication::Role::PreCandidate | replication::Role::Candidate => Role::Candidate,
            replication::Role::Elected | replication::Role::Established => Role::Leader,
        });
        evidence
    }

    /// The last index in the table file.
    pub fn checkpoint_index(&self) -> u64 {
        self.stored
    }
}

/// The evidence of a replica that is not running. `stored` is the position of its table file.
pub fn of_log(
    node: NodeId,
    key: GroupKey,
    log: &GroupLog,
    stored: &Applied,
) -> Result<Evidence, replication::Error> {
    let summary = Group::summarize(key, log, LogId { term: stored.term, index: stored.index })?;
    Ok(Evidence { sealed: log.sealed, ..describe((node, key.replica, key.lineage), &summary, stored) })
}

fn describe((node, replica, lineage): (NodeId, u64, u64), log: &LogSummary, rows: &Applied) -> Evidence {
    let position = |LogId { term, index }: LogId| Position { term, index };
    let ids = |replicas: &BTreeSet<ReplicaId>| replicas.iter().map(|replica| replica.0).collect();
    let memberships = log.memberships.iter().map(|(index, members)| Membership {
        index: *index,
        voters: ids(&members.voters),
        outgoing: ids(&members.outgoing),
        learners: ids(&members.learners),
    });
    let condition = if log.is_recovering { Condition::Recovering } else { Condition::Intact };
    Evidence {
        node: node.0,
        replica,
        lineage,
        term: log.term,
        last: position(log.last),
        commit: log.commit,
        applied: Position { term: rows.term, index: rows.index },
        compacted: position(log.compacted),
        terms: log.terms.iter().copied().map(position).collect(),
        memberships: memberships.collect(),
        timeline: Timeline::decode(&rows.meta[..]).unwrap_or_default(),
        condition: condition.into(),
        ..Evidence::default()
    }
}
