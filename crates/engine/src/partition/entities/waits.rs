//! Detects deadlocks between critical sections.
//!
//! None should occur: locks are acquired in a global order, and a section that holds locks cannot
//! request more. A cycle needs a lock acquired under other rules, for example before a restore, so
//! cycles are reported but never broken automatically.

use std::collections::{BTreeMap, BTreeSet};

use crate::partition::command::Section;
use crate::partition::view::LockedEntity;

/// Critical sections that are blocked, directly or transitively, by a wait cycle.
pub fn circle(locks: &[LockedEntity]) -> BTreeSet<&Section> {
    // How many locks each section awaits, and the waiters behind each holder.
    let mut stopped: BTreeMap<&Section, usize> = BTreeMap::new();
    let mut behind: BTreeMap<&Section, Vec<&Section>> = BTreeMap::new();
    for lock in locks {
        for waiter in &lock.waiters {
            *stopped.entry(&waiter.section).or_default() += 1;
            behind.entry(&lock.holder.section).or_default().push(&waiter.section);
        }
    }
    // Repeatedly remove unblocked sections. The remainder is deadlocked.
    let mut free: Vec<&Section> = behind.keys().copied().filter(|it| !stopped.contains_key(*it)).collect();
    while let Some(holder) = free.pop() {
        for waiter in behind.remove(holder).unwrap_or_default() {
            let Some(awaited) = stopped.get_mut(waiter) else { continue };
            *awaited -= 1;
            if *awaited == 0 {
                stopped.remove(waiter);
                free.push(waiter);
            }
        }
    }
    stopped.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EntityId;
    use crate::partition::view::LockView;
    use crate::time::Timestamp;

    fn view(instance: &str) -> LockView {
        let section =
            Section { instance: instance.to_owned(), execution: "e".to_owned(), id: "s".to_owned() };
        LockView { section, since: Timestamp::ZERO }
    }

    fn locked(entity: &str, holder: &str, waiters: &[&str]) -> LockedEntity {
        LockedEntity {
            entity: EntityId::trusted(entity),
            holder: view(holder),
            waiters: waiters.iter().map(|waiter| view(waiter)).collect(),
        }
    }

    fn circle_of(locks: &[LockedEntity]) -> Vec<String> {
        circle(locks).into_iter().map(|section| section.instance.clone()).collect()
    }

    #[test]
    fn a_queue_is_not_a_deadlock() {
        assert_eq!(circle_of(&[]), [] as [&str; 0]);
        let locks = [locked("@a@1", "x", &["y", "z"]), locked("@a@2", "y", &["z"])];
        assert_eq!(circle_of(&locks), [] as [&str; 0]);
    }

    #[test]
    fn a_long_queue_is_traversed_once() {
        let link = |it: u32| locked(&format!("@a@{it}"), &it.to_string(), &[(it + 1).to_string().as_str()]);
        let mut locks: Vec<LockedEntity> = (0..30_000).map(link).collect();
        assert!(circle(&locks).is_empty());
        locks.push(locked("@a@last", "30000", &["29999"]));
        assert_eq!(circle_of(&locks), ["29999", "30000"]);
    }

    #[test]
    fn a_deadlock_includes_the_cycle_and_its_waiters() {
        let locks = [locked("@a@1", "x", &["y"]), locked("@a@2", "y", &["x", "z"]), locked("@a@3", "w", &[])];
        assert_eq!(circle_of(&locks), ["x", "y", "z"]);
    }
}
