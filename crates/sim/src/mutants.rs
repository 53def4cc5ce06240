//! Bugs put in on purpose, in all crates that are simulated, and the runs that must find them.
//!
//! Not here: the bugs. Without the feature `mutants` there are none to switch on.

use crate::scenario::Shape;

/// A seeded bug and the crate it is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mutant {
    /// The crate.
    pub of: &'static str,
    /// Its name there.
    pub name: &'static str,
}

/// What most seeds are run with.
pub const PARTITIONS: &[Shape] = &[Shape::Voters(1), Shape::Voters(3)];

impl Mutant {
    /// What finds it.
    pub fn shapes(&self) -> &'static [Shape] {
        if CLUSTERS.contains(&self.name) { &[Shape::Cluster] } else { PARTITIONS }
    }
}

/// All seeded bugs of all crates.
pub fn all() -> Vec<Mutant> {
    let of = |of, names: &[&'static str]| -> Vec<Mutant> {
        names.iter().map(|name| Mutant { of, name }).collect()
    };
    let mut all = of("engine", engine::mutants::ALL);
    all.extend(of("storage", storage::mutants::ALL));
    all.extend(of("replication", replication::mutants::ALL));
    all.extend(of("server", server::partition::mutants::ALL));
    all.retain(|mutant| !ELSEWHERE.contains(&mutant.name));
    all
}

/// Seeded bugs of what a catalog says and what follows from it: whole clusters find them.
const CLUSTERS: &[&str] = &[
    "replica-number-given-again",
    "lease-granted-before-all-are-raised",
    "raised-for-the-old-owner",
    "raised-for-every-app",
    "gone-before-others-vote",
    "lease-looked-at-when-asked",
    "time-of-one-clock",
    "lost-entries-go-unnoticed",
];

/// Seeded bugs that take more accidents in a row than random runs have, or members that come and go, or
/// that sit between nodes of a server: tests of their own crates play these.
const ELSEWHERE: &[&str] = &[
    "vouched-without-sync",
    "blank-replica-votes-below-its-floor",
    "blank-replica-is-a-candidate",
    "vote-leaves-unvouched",
    "change-forgotten-at-compaction",
    "change-written-before-the-commit-of-the-last",
    "installed-before-durable",
    "members-of-snapshot-forgotten",
    "left-before-the-change-is-kept",
    "log-let-go-while-a-state-is-carried",
    "witness-lets-go-as-others-do",
    "witness-takes-more-than-it-may",
    "witness-filled-to-the-brim",
    "witness-keeps-its-office",
    "dozes-before-the-others",
    "copy-left-at-start",
    "cut-taken-for-a-compaction",
    "salvaged-without-its-end",
    "salvaged-without-its-state",
    "replaced-record-carried-forward",
    "explained-loss-clears-earlier-ones",
    "domains-ignored",
    "placed-where-it-is-barred",
    "drained-without-another",
    "half-replaced",
    "silent-chosen",
    "lease-epoch-given-again",
    "lease-granted-by-an-older-move",
    "lease-of-two-owners",
    "lease-of-two-apps",
    "lease-told-again",
    "singleton-taken-early",
    "deed-without-the-one-before",
    "overtaken-report-counts",
    "decided-before-it-stood-still",
    "node-lease-by-the-wall-clock",
    "node-lease-without-margin",
    "node-lease-from-the-answer",
    "node-lease-before-its-news",
    "seed-forgets-what-it-granted",
    "refused-work-forgotten",
    "older-leader-comes-back",
    "lost-node-still-leads",
    "worker-has-more-than-its-slots",
    "joined-before-all-know-it",
    "queued-write-sent-unmarked",
    "queued-write-forgets-its-first-attempt",
];

/// Switches one seeded bug on for this thread, and every other off.
#[cfg(feature = "mutants")]
pub fn set(mutant: Option<Mutant>) {
    let of = |of| mutant.filter(|mutant| mutant.of == of).map(|mutant| mutant.name);
    // Names come from `all`, so each crate knows its own.
    let _known = engine::mutants::activate(of("engine"));
    storage::mutants::set(of("storage"));
    replication::mutants::set(of("replication"));
    server::partition::mutants::set(of("server"));
}

/// Switches nothing: this program was built without seeded bugs.
#[cfg(not(feature = "mutants"))]
pub fn set(_mutant: Option<Mutant>) {}
