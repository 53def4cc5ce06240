//! Whether the survivors can still elect a leader.

use super::{Condition, Evidence, Membership, Survivors};

impl Survivors {
    /// Whether a survivor can win an election, and then commit under every membership in its log.
    /// Sealed and damaged replicas do not vote.
    pub fn has_quorum(&self) -> bool {
        self.voters().any(|candidate| {
            let memberships = || candidate.memberships.iter().skip(candidate.committed_membership());
            let is_voter = |it: &Membership| it.halves().any(|half| half.contains(&candidate.replica));
            memberships().next().is_some_and(is_voter)
                && memberships().flat_map(Membership::halves).all(|half| self.elects(candidate, half))
        })
    }

    fn voters(&self) -> impl Iterator<Item = &Evidence> {
        let current = self.replicas.iter().filter(|it| it.lineage == self.lineage.0 && !it.sealed);
        current.filter(|it| matches!(it.condition(), Condition::Intact | Condition::Recovering))
    }

    /// The voting rule of `replication`: votes of recovering replicas count only in a quorum that
    /// shares two voters with every majority.
    fn elects(&self, candidate: &Evidence, half: &[u64]) -> bool {
        let votes = || self.voters().filter(|it| half.contains(&it.replica) && it.last <= candidate.last);
        let majority = half.len() / 2 + 1;
        votes().filter(|it| it.condition() == Condition::Intact).count() >= majority
            || votes().count() >= (half.len() + 2 - majority).min(half.len())
    }
}

impl Evidence {
    /// The offset in `memberships` of the last one that it knows to be committed.
    pub(super) fn committed_membership(&self) -> usize {
        self.memberships.iter().rposition(|it| it.index <= self.known_commit()).unwrap_or(0)
    }
}

impl Membership {
    /// Each set of voters of which a quorum needs a majority.
    pub fn halves(&self) -> impl Iterator<Item = &[u64]> {
        [self.voters.as_slice(), self.outgoing.as_slice()].into_iter().filter(|half| !half.is_empty())
    }
}
