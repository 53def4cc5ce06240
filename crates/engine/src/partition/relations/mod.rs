//! Finds parent, child, lock and call relations of which data loss has removed one side.
//!
//! Each partition lists its sides as [`Fact`]s, including those in undelivered messages. [`broken`] joins the facts of
//! a whole hub.

mod facts;

use std::collections::BTreeSet;

use facts::Side;
pub use facts::{Fact, FactsPage, facts};

/// What is missing from a relation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DanglingReference {
    /// The instance waits for a child that is not running and whose result is not in flight.
    LostChild,
    /// A child runs, but the instance has no record of starting it.
    LostParent,
    /// The instance is in a critical section, but the entity is not locked for it.
    LostLock,
    /// The instance waits for locks, but no entity has its request.
    LostLockRequest,
    /// The entity is locked for a critical section that the instance is not in.
    OrphanedLock,
    /// The instance waits for more entity calls than are pending.
    LostCall,
}

/// A relation that cannot complete by itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Broken {
    /// What is missing.
    pub kind: DanglingReference,
    /// The remaining side.
    pub fact: Fact,
}

/// The relations that lack a side.
///
/// Facts that were read at different times can miss a message, so a caller on a running hub must confirm the result.
pub fn broken(mut facts: Vec<Fact>) -> BTreeSet<Broken> {
    facts.sort_unstable();
    let count = |of: &Fact, side: Side, step: &str, other: Option<&str>| {
        let order = |it: &Fact| {
            let wanted = (&of.instance, &of.execution, step, i32::from(side));
            let found = (&it.instance, &it.execution, it.step.as_str(), it.side);
            found.cmp(&wanted).then(other.map(|_| it.other.as_str()).cmp(&other))
        };
        facts.partition_point(|it| order(it).is_le()) - facts.partition_point(|it| order(it).is_lt())
    };
    let check = |fact: &Fact| {
        let lacks = |sides: &[Side]| sides.iter().all(|side| count(fact, *side, &fact.step, None) == 0);
        let lacks_entity = |side| count(fact, side, &fact.step, Some(&fact.other)) == 0;
        let (kind, is_broken) = match fact.side() {
            Side::StartedChild => (
                DanglingReference::LostChild,
                count(fact, Side::AwaitsChildren, "", None) > 0
                    && lacks(&[Side::RunningChild, Side::ChildMessage]),
            ),
            Side::RunningChild => (DanglingReference::LostParent, lacks(&[Side::StartedChild])),
            Side::HoldsLock => (DanglingReference::LostLock, lacks_entity(Side::Locked)),
            Side::AwaitsLocks => (DanglingReference::LostLockRequest, lacks(&[Side::PendingLock])),
            Side::Locked => (
                DanglingReference::OrphanedLock,
                lacks_entity(Side::HoldsLock)
                    && lacks_entity(Side::PendingUnlock)
                    && lacks(&[Side::AwaitsLocks]),
            ),
            Side::AwaitsCalls => {
                (DanglingReference::LostCall, count(fact, Side::PendingCall, "", None) < fact.calls as usize)
            }
            Side::AwaitsChildren
            | Side::ChildMessage
            | Side::PendingLock
            | Side::PendingUnlock
            | Side::PendingCall => {
                return None;
            }
        };
        is_broken.then(|| Broken { kind, fact: fact.clone() })
    };
    facts.iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::Side::*;
    use super::*;

    fn kinds(sides: &[(Side, &str, &str)]) -> Vec<DanglingReference> {
        let fact = |(side, step, other): &(Side, &str, &str)| Fact {
            calls: 2,
            ..Fact::new(*side, ("i", "e"), step, other)
        };
        broken(sides.iter().map(fact).collect()).into_iter().map(|it| it.kind).collect()
    }

    #[test]
    fn a_child_is_lost_only_if_its_parent_waits_and_no_message_is_in_flight() {
        let (waits, started) = ((AwaitsChildren, "", ""), (StartedChild, "1", "c"));
        assert_eq!(kinds(&[waits, started]), [DanglingReference::LostChild]);
        assert_eq!(kinds(&[started]), []);
        assert_eq!(kinds(&[waits, started, (ChildMessage, "1", "")]), []);
        assert_eq!(kinds(&[waits, started, (RunningChild, "1", "c")]), []);
        assert_eq!(
            kinds(&[waits, started, (RunningChild, "2", "c")]),
            [DanglingReference::LostChild, DanglingReference::LostParent]
        );
    }

    #[test]
    fn locks_are_matched_per_entity_and_calls_by_number() {
        let (a, b) = ((Locked, "s", "@a@"), (Locked, "s", "@b@"));
        assert_eq!(kinds(&[a, (HoldsLock, "s", "@a@"), b, (PendingUnlock, "s", "@b@")]), []);
        assert_eq!(
            kinds(&[b, (HoldsLock, "s", "@a@")]),
            [DanglingReference::LostLock, DanglingReference::OrphanedLock]
        );
        assert_eq!(kinds(&[a, (AwaitsLocks, "s", "")]), [DanglingReference::LostLockRequest]);
        assert_eq!(kinds(&[a, (AwaitsLocks, "s", ""), (PendingLock, "s", "")]), []);
        let (waits, call) = ((AwaitsCalls, "3", ""), (PendingCall, "", ""));
        assert_eq!(kinds(&[waits, call]), [DanglingReference::LostCall]);
        assert_eq!(kinds(&[waits, call, call]), []);
    }
}
