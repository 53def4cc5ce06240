//! Cluster time, taken from a quorum of seed nodes because any single clock can be wrong.
//!
//! Each node lease grant carries the seed node's wall-clock time. Only its offset from the local
//! monotonic clock is stored, so it stays valid if the local wall clock is set or seed nodes go
//! down. Used by `partition::clock`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;

/// Clocks within this distance agree.
pub const AGREES: Duration = Duration::from_secs(1);
/// A reply this fast gives the time well within [`AGREES`].
const PROMPT: Duration = Duration::from_millis(500);
/// Two monotonic clocks drift apart by a fraction of a second in this time.
const KEPT: Duration = Duration::from_secs(60 * 60);

/// Per node: its wall-clock time at the origin of the local monotonic clock, and when that was
/// measured.
#[derive(Debug, Clone, Default)]
pub struct Clocks(BTreeMap<NodeId, (Duration, Duration)>);

impl Clocks {
    /// Records that a node's wall clock read `wall` at some point between the request and now.
    ///
    /// Delays are often asymmetric, so a slow reply moves the estimate only as far as it
    /// contradicts it. Without an estimate, the earliest possible time is used.
    pub fn record_sample(&mut self, from: NodeId, (sent_at, now): (Duration, Duration), wall: Duration) {
        let (earliest, took) = (wall.saturating_sub(now), now.saturating_sub(sent_at));
        let began = match self.0.get(&from) {
            _ if took <= PROMPT => earliest + took / 2,
            Some((known, _)) => (*known).clamp(earliest, earliest + took),
            None => earliest,
        };
        self.0.insert(from, (began, now));
    }

    /// The wall-clock time of a quorum of seed nodes at the origin of the local monotonic clock. `own` is this node's
    /// value. If they disagree, returns the earliest, so that events may be late but never early. `None` if too few
    /// have reported.
    pub fn began(
        &self,
        (me, own): (NodeId, Duration),
        seeds: &BTreeSet<NodeId>,
        now: Duration,
    ) -> Option<Duration> {
        let is_fresh = |(_, (_, at)): &(&NodeId, &(Duration, Duration))| *at + KEPT > now;
        let others = self.0.iter().filter(|(node, _)| seeds.contains(node) && **node != me).filter(is_fresh);
        let mut all: Vec<Duration> = others.map(|(_, (began, _))| *began).collect();
        if all.is_empty() {
            return None;
        }
        // A sole seed node's clock is no more reliable than this node's.
        let is_beside_one = seeds.len() == 1;
        all.extend((is_beside_one || seeds.contains(&me)).then_some(own));
        let half = (seeds.len() + usize::from(is_beside_one)) / 2;
        if all.len() <= half {
            return None;
        }
        all.sort_unstable();
        // If a majority agrees, it includes the median.
        let middle = *all.get(all.len() / 2)?;
        let agree = all.iter().filter(|began| began.abs_diff(middle) <= AGREES).count();
        if agree > half { Some(middle) } else { all.first().copied() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;

    /// Node 1's cluster time at second 100 of its clock, given the times that the seed nodes report.
    fn time(seeds: u64, own: u64, others: &[u64]) -> Option<u64> {
        let at = Duration::from_secs(100);
        let mut clocks = Clocks::default();
        for (node, wall) in (2..).zip(others) {
            clocks.record_sample(NodeId(node), (at, at), Duration::from_secs(*wall));
        }
        let own = Duration::from_secs(own) - at;
        let began = clocks.began((NodeId(1), own), &(1..=seeds).map(NodeId).collect(), at)?;
        Some((began + at).as_secs())
    }

    #[test]
    fn cluster_time_follows_a_quorum_of_seed_nodes() {
        let now = 9 * HOUR;
        assert_eq!(time(3, now + HOUR, &[now, now + 1]), Some(now + 1), "this node's clock is wrong");
        assert_eq!(time(3, now, &[now, now - HOUR]), Some(now), "another's is");
        assert_eq!(time(5, now, &[now + HOUR, now, now - HOUR, now]), Some(now));
    }

    #[test]
    fn the_earliest_clock_wins_a_disagreement_and_too_few_reports_give_no_time() {
        let now = 9 * HOUR;
        assert_eq!(time(3, now + HOUR, &[now]), Some(now), "one against one");
        assert_eq!(time(3, now, &[now + HOUR]), Some(now));
        assert_eq!(time(3, now, &[now + HOUR, now - HOUR]), Some(now - HOUR));
        assert_eq!(time(5, now, &[now]), None);
        assert_eq!(time(1, now, &[]), None, "a single node uses its own clock");
    }

    #[test]
    fn asymmetric_delays_do_not_move_a_correct_clock() {
        let (mut clocks, at) = (Clocks::default(), Duration::from_secs);
        let mut receive = |sent_at, wall, now| {
            (2..=3).for_each(|seed| clocks.record_sample(NodeId(seed), (at(sent_at), at(now)), at(wall)));
            clocks.began((NodeId(1), at(HOUR)), &(1..=3).map(NodeId).collect(), at(now))
        };
        assert_eq!(receive(0, HOUR + 20, 20), Some(at(HOUR)), "the first request was slow");
        assert_eq!(receive(30, HOUR + 30, 30), Some(at(HOUR)));
        assert_eq!(receive(40, HOUR + 60, 60), Some(at(HOUR)), "timers would fire ten seconds early");
        assert_eq!(receive(70, HOUR + 70, 90), Some(at(HOUR)), "the answer was slow");
        assert_eq!(receive(100, 2 * HOUR + 120, 120), Some(at(2 * HOUR)), "their clocks were set");
    }

    #[test]
    fn a_sole_seed_node_does_not_advance_another_nodes_clock() {
        let time = |own: u64, seed: u64| {
            let (mut clocks, at) = (Clocks::default(), Duration::ZERO);
            clocks.record_sample(NodeId(1), (at, at), Duration::from_secs(seed));
            clocks
                .began((NodeId(2), Duration::from_secs(own)), &[NodeId(1)].into(), at)
                .map(|it| it.as_secs())
        };
        assert_eq!([time(HOUR, 2 * HOUR), time(2 * HOUR, HOUR), time(HOUR, HOUR)], [Some(HOUR); 3]);
    }
}
