//! The seeded bugs of all simulated crates, and the runs that must find them. Needs the `mutants`
//! feature.

use std::ops::Range;

use crate::scenario::Shape;

/// A seeded bug and the crate it is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mutant {
    /// The crate.
    pub of: &'static str,
    /// Its name there.
    pub name: &'static str,
}

/// The shapes that most seeds run with.
pub const PARTITIONS: &[Shape] = &[Shape::Voters(1), Shape::Voters(3)];

impl Mutant {
    /// The shapes that can detect this bug.
    pub fn shapes(&self) -> &'static [Shape] {
        if CLUSTERS.contains(&self.name) {
            &[Shape::Cluster]
        } else if FLAPPING.contains(&self.name) {
            &[Shape::Flapping]
        } else if archive::mutants::LINKS.contains(&self.name) {
            &[Shape::Link]
        } else if self.name.starts_with("upgrade-") {
            &[Shape::Upgrade]
        } else if self.name.starts_with("rollout-") {
            &[Shape::Rollout]
        } else if self.name.starts_with("clock-") {
            &[Shape::Clocks]
        } else if RESIZES.contains(&self.name) {
            &[Shape::Resize]
        } else if RECOVERIES.contains(&self.name) {
            &[Shape::Recovery]
        } else if self.of == "archive" || BACKUPS.contains(&self.name) {
            &[Shape::Backup]
        } else {
            PARTITIONS
        }
    }

    /// Each of these seeds once, beginning with the one that is known to find it.
    pub fn search(&self, seeds: Range<u64>) -> impl Iterator<Item = u64> + use<> {
        let known = FOUND_BY.iter().find(|(name, seed)| *name == self.name && seeds.contains(seed));
        let known = known.map(|(_, seed)| *seed);
        known.into_iter().chain(seeds.filter(move |seed| Some(*seed) != known))
    }
}

/// The seeded bugs that runs must find.
pub fn sought() -> Vec<Mutant> {
    all().into_iter().filter(|mutant| !ELSEWHERE.contains(&mutant.name)).collect()
}

/// All seeded bugs of all crates.
pub fn all() -> Vec<Mutant> {
    let of = |of, names: &[&'static str]| -> Vec<Mutant> {
        names.iter().map(|name| Mutant { of, name }).collect()
    };
    let mut all = of("engine", engine::mutants::ALL);
    all.extend(of("storage", storage::mutants::ALL));
    all.extend(of("replication", replication::mutants::ALL));
    all.extend(of("archive", archive::mutants::ALL));
    all.extend(of("archive", archive::mutants::LINKS));
    all.extend(of("control", control::mutants::ALL));
    all.extend(of("server", partition::mutants::ALL));
    all
}

/// Seeded bugs that few seeds detect, each with one seed that does. If a simulator change invalidates it, the search
/// tries all seeds and prints a replacement.
const FOUND_BY: &[(&str, u64)] = &[
    ("rollout-stops-the-last-instance", 80),
    ("rollout-forgets-a-dead-node", 21),
    ("rollout-ignores-missing-workers", 31),
    ("transfer-repeats-messages", 24),
    ("rewind-keeps-open-tasks", 23),
    ("holes-ignored", 4),
    ("unarchived-entries-compacted", 32),
    ("snapshot-before-gap-used", 75),
    ("mailbox-reordered", 204),
    ("reset-drops-events", 8),
    ("held-turn-consumes-events", 15),
    ("leader-replaced-by-way-of-four", 167),
    ("silent-voter-waits-for-all", 55),
    ("full-witness-becomes-a-voter", 55),
    ("explained-loss-clears-earlier-ones", 44),
    ("witness-filled-to-the-brim", 79),
    ("witness-lets-go-as-others-do", 247),
    ("doubtful-vote-counts-in-full", 175),
    ("witness-keeps-its-office", 119),
    ("lease-granted-before-all-are-raised", 6),
    ("vouched-without-sync", 92),
    ("replaced-record-carried-forward", 84),
    ("placed-where-it-is-barred", 54),
    ("vote-forgotten", 84),
    ("read-without-quorum", 259),
    ("lost-entries-go-unnoticed", 10),
    ("lease-looked-at-when-asked", 16),
    ("decided-before-it-stood-still", 14),
    ("vote-leaves-unvouched", 65),
    ("lock-request-overtakes", 126),
    ("reply-to-old-execution", 20),
    ("end-of-doubt-not-durable", 68),
    ("lease-granted-by-an-older-move", 63),
    ("half-replaced", 92),
    ("full-disk-keeps-the-lead", 46),
    ("given-up-beside-a-halted-replica", 45),
    ("seed-forgets-what-it-granted", 42),
    ("event-dropped-on-continue-as-new", 37),
    ("lease-told-again", 69),
    ("time-of-one-clock", 11),
    ("recursion-stops-at-children", 25),
    ("blank-replica-votes-below-its-floor", 24),
    ("leader-stays-aside", 216),
    ("alone-by-its-tables-only", 354),
    ("only-voter-listens-to-nobody", 354),
    ("start-not-known-again", 4),
    ("turn-of-an-older-lease", 12),
    ("restart-without-input", 6),
    ("lock-lost-on-leader-change", 3),
    ("age-from-the-start", 9),
    ("schedule-fired-early", 9),
    ("seeds-counted-by-nodes", 4),
    ("overtaken-report-counts", 3),
    ("domains-ignored", 11),
    ("drained-without-another", 3),
    ("silent-chosen", 4),
    ("singleton-taken-early", 3),
    ("node-lease-from-the-answer", 4),
    ("uncommitted-tail-dropped", 6),
    ("resize-misses-removals", 3),
    ("node-lease-before-its-news", 15),
    ("fsync-retried-after-error", 11),
    ("blank-replica-is-a-candidate", 7),
    ("left-before-the-change-is-kept", 6),
    ("log-let-go-while-a-state-is-carried", 4),
    ("witness-takes-more-than-it-may", 7),
    ("witness-forgets-its-checkpoint", 7),
    ("upgrade-trusts-an-old-check", 3),
    ("rollout-stops-before-the-successor", 19),
    ("rollout-starts-with-a-ready-instance", 3),
    ("receipt-includes-the-tail", 14),
    ("refused-work-forgotten", 10),
    ("raised-for-every-app", 4),
    ("leader-outruns-its-tables", 8),
    ("follower-outruns-its-tables", 8),
    ("timers-outrun-the-tables", 8),
    ("node-lease-by-the-wall-clock", 9),
];

/// Seeded bugs in the catalog and what it controls, such as replica moves. They need a cluster run.
const CLUSTERS: &[&str] = &[
    "replica-number-given-again",
    "lease-granted-before-all-are-raised",
    "raised-for-the-old-owner",
    "raised-for-every-app",
    "gone-before-others-vote",
    "silent-voter-waits-for-all",
    "leader-replaced-by-way-of-four",
    "full-witness-becomes-a-voter",
    "given-up-beside-a-halted-replica",
    "lease-looked-at-when-asked",
    "time-of-one-clock",
    "lost-entries-go-unnoticed",
    "blank-replica-votes-below-its-floor",
    "blank-replica-is-a-candidate",
    "alone-by-its-tables-only",
    "only-voter-listens-to-nobody",
    "decided-before-it-stood-still",
    "replicas-wait-for-the-catalog",
    "seeds-wait-for-the-catalog",
    "drained-without-another",
    "copy-left-at-start",
    "domains-ignored",
    "seeds-counted-by-nodes",
    "silent-chosen",
    "placed-where-it-is-barred",
    "half-replaced",
    "lease-epoch-given-again",
    "change-done-again",
    "deed-without-the-one-before",
    "lease-told-again",
    "overtaken-report-counts",
    "lease-granted-by-an-older-move",
    "node-lease-by-the-wall-clock",
    "node-lease-without-margin",
    "node-lease-before-its-news",
    "seed-forgets-what-it-granted",
    "node-lease-from-the-answer",
];

/// Seeded bugs that need flapping workers.
const FLAPPING: &[&str] = &["worker-absences-add-up", "lease-follows-any-app", "flap-budget-ignored"];

/// Seeded bugs that need a backup run, besides those of the `archive` crate.
const BACKUPS: &[&str] = &[
    "founded-at-every-start",
    "raft-entries-not-retained",
    "unarchived-entries-compacted",
    "frozen-leader-accepts-commands",
    "new-leader-forgets-freeze",
];

/// Seeded bugs that need a resize run.
const RESIZES: &[&str] =
    &[engine::mutants::RESIZE_MISSES_REMOVALS, engine::mutants::TRANSFER_REPEATS_MESSAGES];

/// Seeded bugs that need a recovery run.
const RECOVERIES: &[&str] = &[
    "minority-proves-no-loss",
    "first-survivor-chosen",
    "uncommitted-tail-dropped",
    "lost-messages-awaited",
    "past-seed-sets-ignored",
    "receipt-includes-the-tail",
    "recovery-keeps-its-lineage",
    "sealed-table-deleted",
];

/// Seeded bugs in code that is not simulated, such as routing, or that no run reaches. Their own crates' tests detect
/// them.
const ELSEWHERE: &[&str] = &[
    "batch-of-lost-entries-accepted",
    // Found by the engine's simulation of concurrent transactions.
    "stale-process-commits",
    "conflict-keeps-earlier-writes",
    "queue-head-unchecked",
    "older-leader-comes-back",
    "lost-node-still-leads",
    "same-heir-asked-for-ever",
    "forked-replica-replaced",
    "worker-has-more-than-its-slots",
    "queued-write-sent-unmarked",
    "queued-write-forgets-its-first-attempt",
    "table-named-before-its-sync",
    "moved-log-acknowledged",
    "catalog-fences-ignored",
    "seed-set-reported-early",
];

/// Enables one seeded bug for this thread and disables all others.
#[cfg(debug_assertions)]
pub fn set(mutant: Option<Mutant>) {
    let of = |of| mutant.filter(|mutant| mutant.of == of).map(|mutant| mutant.name);
    // Names come from `all`, so each crate knows its own.
    let _known = engine::mutants::activate(of("engine"));
    storage::mutants::set(of("storage"));
    replication::mutants::set(of("replication"));
    archive::mutants::set(of("archive"));
    control::mutants::set(of("control"));
    partition::mutants::set(of("server"));
}

/// Does nothing, because this build has no seeded bugs.
#[cfg(not(debug_assertions))]
pub fn set(_mutant: Option<Mutant>) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_seed_changes_the_order_of_a_search_and_not_its_seeds() {
        for (name, known) in FOUND_BY.iter().copied() {
            let mutant = sought().into_iter().find(|mutant| mutant.name == name).expect("it is sought");
            let around: Vec<_> = mutant.search(known - 1..known + 2).collect();
            assert_eq!(around, [known, known - 1, known + 1]);
            assert!(mutant.search(0..known).eq(0..known));
        }
    }
}
