//! Decides whether nodes can stop without costing any Raft group its quorum.
//!
//! Placement is no proof: membership lags behind it, and an upgrade domain may hold a majority. The check therefore
//! uses what the replicas themselves report. A voter that has not reported counts as down.

use std::collections::BTreeSet;
use std::fmt;

use engine::id::NodeId;
use engine::recovery::{Condition, Evidence, Membership, Role};

/// A voter that is more log entries behind would stall writes while it catches up.
pub const LAG_MAX: u64 = 4_096;

/// Voters of which a majority must keep running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterSet {
    /// Names the group in messages.
    pub group: String,
    /// The number of voters.
    pub size: usize,
    /// The nodes whose voter is running, intact and caught up.
    pub healthy: BTreeSet<NodeId>,
}

impl VoterSet {
    /// Whether it tolerates the loss of a voter when all are healthy.
    pub fn is_redundant(&self) -> bool {
        self.size >= 3
    }
}

/// A group that would have no quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopBlocker {
    /// The group's name.
    pub group: String,
    /// Its number of voters.
    pub size: usize,
    /// The healthy voters that would keep running.
    pub remaining: usize,
}

impl fmt::Display for StopBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, size, remaining } = self;
        write!(f, "{group} would have {remaining} of {size} voters healthy, and a quorum is {}", size / 2 + 1)
    }
}

impl std::error::Error for StopBlocker {}

/// Checks that every set keeps a healthy majority without the `stopping` nodes.
pub fn check(sets: &[VoterSet], stopping: &BTreeSet<NodeId>) -> Result<(), StopBlocker> {
    for set in sets {
        let remaining = set.healthy.difference(stopping).count();
        if remaining <= set.size / 2 {
            return Err(StopBlocker { group: set.group.clone(), size: set.size, remaining });
        }
    }
    Ok(())
}

/// The voter sets of a group's committed membership and of every pending change.
///
/// Without a leader the membership is uncertain, so none of its `placed` replicas counts as healthy.
pub fn voter_sets(group: &str, placed: usize, replicas: &[Evidence]) -> Vec<VoterSet> {
    let leaders = replicas.iter().filter(|it| it.role() == Role::Leader && !it.memberships.is_empty());
    let Some(leader) = leaders.max_by_key(|it| (it.lineage, it.term)) else {
        return vec![VoterSet {
            group: format!("{group} (no leader)"),
            size: placed,
            healthy: BTreeSet::new(),
        }];
    };
    let is_healthy = |it: &&Evidence| {
        matches!(it.role(), Role::Leader | Role::Follower)
            && it.condition() == Condition::Intact
            && (it.lineage, it.term, it.last.term) == (leader.lineage, leader.term, leader.last.term)
            && leader.commit.saturating_sub(it.last.index) <= LAG_MAX
    };
    let set = |voters: &[u64]| {
        let healthy = replicas.iter().filter(is_healthy).filter(|it| voters.contains(&it.replica));
        VoterSet {
            group: group.to_owned(),
            size: voters.len(),
            healthy: healthy.map(|it| NodeId(it.node)).collect(),
        }
    };
    let committed = leader.memberships.iter().rposition(|it| it.index <= leader.commit).unwrap_or(0);
    leader.memberships.iter().skip(committed).flat_map(Membership::halves).map(set).collect()
}

#[cfg(test)]
mod tests {
    use engine::recovery::Position;

    use super::*;

    /// Voters 1 to 3, led by 1, and learner 4.
    fn group() -> Vec<Evidence> {
        let replica = |id| Evidence {
            node: id,
            replica: id,
            role: i32::from(if id == 1 { Role::Leader } else { Role::Follower }),
            term: 2,
            last: Position { term: 2, index: 9_000 },
            commit: 9_000,
            memberships: vec![Membership {
                voters: vec![1, 2, 3],
                learners: vec![4],
                ..Membership::default()
            }],
            condition: Condition::Intact.into(),
            ..Evidence::default()
        };
        (1..=4).map(replica).collect()
    }

    fn may_stop(replicas: &[Evidence], nodes: &[u64]) -> bool {
        check(&voter_sets("orders/0", 3, replicas), &nodes.iter().copied().map(NodeId).collect()).is_ok()
    }

    #[test]
    fn only_a_minority_of_voters_may_stop() {
        assert!(may_stop(&group(), &[1, 4]));
        assert!(!may_stop(&group(), &[2, 3]));
        assert!(!may_stop(&group()[1..], &[4]), "there is no leader");
    }

    #[test]
    fn an_impaired_voter_may_stop_but_does_not_cover_for_another() {
        let faults: [fn(&mut Evidence); 4] = [
            |it| it.last.index -= LAG_MAX + 1,
            |it| it.last.term = 1,
            |it| it.set_condition(Condition::Recovering),
            |it| it.set_role(Role::Stopped),
        ];
        for fault in faults {
            let mut replicas = group();
            fault(&mut replicas[2]);
            assert!(may_stop(&replicas, &[3]) && !may_stop(&replicas, &[2]), "{:?}", replicas[2]);
        }
    }

    #[test]
    fn a_pending_membership_needs_its_own_quorum() {
        let mut replicas = group();
        let joint =
            Membership { index: 9_001, voters: vec![1, 2, 5], outgoing: vec![1, 2, 3], learners: vec![] };
        replicas[0].memberships.push(joint);
        assert!(may_stop(&replicas, &[3]) && !may_stop(&replicas, &[2]));
    }
}
