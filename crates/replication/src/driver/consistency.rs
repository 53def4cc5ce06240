//! Consistency check: replicas that applied the same entries must have the same state.
//!
//! The caller periodically reports a state digest at some index. Replicas exchange digests, and each judges
//! only itself: one that differs from a majority of the voters is wrong. Without an agreeing majority (two
//! replicas and a witness, for example) the mismatch is reported as *disputed*. The same applies if the logs
//! have *forked*: the outvoted replica may be the only one with acknowledged writes, so it does not stop.
//!
//! Lost digests are not resent, because a divergence also shows in the next digest.

use std::collections::{BTreeMap, BTreeSet};

use super::Driver;
use crate::error::Refusal;
use crate::types::{Event, Outgoing, ReplicaId, Sum};
use crate::validate::Verdict;
use crate::wire::{self, Incoming, Kind};

/// Number of indexes whose digests are retained. A replica further behind is not compared until it catches
/// up.
const KEPT_MAX: usize = 8;

/// Reported digests by index and replica, including this replica's.
#[derive(Debug, Default)]
pub(super) struct ConsistencyCheck(BTreeMap<u64, BTreeMap<ReplicaId, Sum>>);

impl ConsistencyCheck {
    fn put(&mut self, from: ReplicaId, sum: Sum) {
        self.0.entry(sum.upto).or_default().insert(from, sum);
        while self.0.len() > KEPT_MAX {
            self.0.pop_first();
        }
    }

    /// Whether, at the latest comparison, a voter differs from `own` and no majority agrees with `own`.
    fn has_state_mismatch(&self, own: ReplicaId, voters: &BTreeSet<ReplicaId>) -> bool {
        let compared = self.0.values().rev().find_map(|all| {
            let (mine, reported) = (all.get(&own)?, all.iter().filter(|(from, _)| voters.contains(from)));
            let agree = reported.clone().filter(|(_, sum)| sum.value == mine.value).count();
            Some((agree, reported.count())).filter(|(_, reported)| *reported > 1)
        });
        compared.is_some_and(|(agree, reported)| agree < reported && agree * 2 <= voters.len())
    }

    /// Whether a majority of the voters agree on a digest that differs from that of `own`.
    fn contradicts(&self, own: ReplicaId, upto: u64, voters: &BTreeSet<ReplicaId>) -> bool {
        let Some(all) = self.0.get(&upto) else { return false };
        let Some(mine) = all.get(&own) else { return false };
        let others = voters.iter().filter_map(|voter| all.get(voter));
        let mut counts = BTreeMap::new();
        for sum in others.filter(|sum| sum.value != mine.value) {
            *counts.entry(sum.value).or_insert(0) += 1;
        }
        counts.into_values().any(|count: usize| count * 2 > voters.len())
    }
}

impl Driver {
    /// See [`crate::Group::has_state_mismatch`].
    pub(crate) fn has_state_mismatch(&self) -> bool {
        self.is_forked() || self.agreement.has_state_mismatch(self.replica(), &self.members().voters)
    }

    /// See [`crate::Group::is_forked`].
    pub(crate) fn is_forked(&self) -> bool {
        self.forked.iter().any(|other| self.members().contains(*other))
    }

    /// Records a fork until a later message shows that the logs match.
    pub(super) fn note_fork(
        &mut self,
        Incoming { kind, message, .. }: &Incoming,
        verdict: Result<Verdict, Refusal>,
    ) {
        let from = ReplicaId(message.from);
        let matches = *kind == Kind::Append || (*kind == Kind::AppendResponse && !message.reject);
        if verdict == Err(Refusal::Forked) && self.members().contains(from) {
            self.forked.insert(from);
        } else if verdict.is_ok() && matches {
            self.forked.remove(&from);
        }
    }

    /// Records and broadcasts this replica's digest.
    pub(super) fn applied(&mut self, sum: Sum) {
        let (group, own) = (self.config.group, self.replica());
        for to in self.members().members().into_iter().filter(|to| *to != own) {
            self.own_words.push(Outgoing { to, bytes: wire::encode_sum(group, to, sum) });
        }
        self.compare(self.replica(), sum);
    }

    /// Records another replica's digest.
    pub(super) fn on_peer_digest(&mut self, from: ReplicaId, sum: Sum) -> Result<(), Refusal> {
        if !self.members().contains(from) {
            return Err(Refusal::UnknownSender);
        }
        self.compare(from, sum);
        Ok(())
    }

    fn compare(&mut self, from: ReplicaId, sum: Sum) {
        self.agreement.put(from, sum);
        if self.agreement.contradicts(self.replica(), sum.upto, &self.members().voters) {
            self.events.push(Event::Differs { upto: sum.upto });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: [ReplicaId; 3] = [ReplicaId(1), ReplicaId(2), ReplicaId(3)];

    fn sum(value: u64) -> Sum {
        Sum { upto: 8, value }
    }

    /// Whether these digests contradict replica 1.
    fn is_wrong(reported: [Option<Sum>; 3]) -> bool {
        let mut agreement = ConsistencyCheck::default();
        for (voter, sum) in VOTERS.into_iter().zip(reported) {
            sum.into_iter().for_each(|sum| agreement.put(voter, sum));
        }
        agreement.contradicts(VOTERS[0], 8, &VOTERS.into())
    }

    #[test]
    fn only_an_agreeing_majority_contradicts_a_replica() {
        assert!(is_wrong([Some(sum(5)), Some(sum(6)), Some(sum(6))]));
        assert!(!is_wrong([Some(sum(5)), Some(sum(5)), Some(sum(6))]), "the third is wrong");
        assert!(!is_wrong([Some(sum(5)), Some(sum(6)), Some(sum(7))]), "no digest has a majority");
        assert!(!is_wrong([Some(sum(5)), Some(sum(6)), None]), "one against one");
        assert!(!is_wrong([None, Some(sum(6)), Some(sum(6))]), "it has not come so far");
    }

    #[test]
    fn mismatch_is_disputed_until_a_majority_agrees_or_the_other_voter_leaves() {
        let mut agreement = ConsistencyCheck::default();
        agreement.put(VOTERS[0], sum(5));
        agreement.put(VOTERS[1], sum(6));
        agreement.put(VOTERS[0], Sum { upto: 16, value: 7 });
        assert!(agreement.has_state_mismatch(VOTERS[0], &VOTERS.into()));
        assert!(!agreement.has_state_mismatch(VOTERS[0], &[VOTERS[0], VOTERS[2]].into()));
        agreement.put(VOTERS[2], sum(5));
        assert!(!agreement.has_state_mismatch(VOTERS[0], &VOTERS.into()));
    }

    #[test]
    fn old_digests_are_dropped() {
        let mut agreement = ConsistencyCheck::default();
        (0..100).for_each(|upto| agreement.put(VOTERS[1], Sum { upto, ..sum(1) }));
        assert_eq!((agreement.0.len(), agreement.0.first_key_value().map(|(upto, _)| *upto)), (8, Some(92)));
    }
}
