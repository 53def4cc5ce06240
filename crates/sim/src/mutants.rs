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
    all.extend(of("server", server::partition::mutants::ALL));
    all
}

/// Seeded bugs of what a catalog says and what follows from it, such as replicas that move: whole clusters find them.
const CLUSTERS: &[&str] = &[
    "replica-number-given-again",
    "lease-granted-before-all-are-raised",
    "raised-for-the-old-owner",
    "raised-for-every-app",
    "gone-before-others-vote",
    "lease-looked-at-when-asked",
    "time-of-one-clock",
    "lost-entries-go-unnoticed",
    "decided-before-it-stood-still",
    "drained-without-another",
    "copy-left-at-start",
    "domains-ignored",
    "silent-chosen",
    "lease-epoch-given-again",
    "lease-granted-by-an-older-move",
    "node-lease-by-the-wall-clock",
    "node-lease-without-margin",
    "node-lease-from-the-answer",
];

/// Seeded bugs that take more accidents in a row than random runs have, or sit in what is not simulated, such as
/// blank replicas, routing and the audit log: tests of their own crates play these.
const ELSEWHERE: &[&str] = &[
    "blank-replica-votes-below-its-floor",
    "blank-replica-is-a-candidate",
    "change-written-before-the-commit-of-the-last",
    "log-let-go-while-a-state-is-carried",
    "witness-takes-more-than-it-may",
    "witness-filled-to-the-brim",
    "dozes-before-the-others",
    "cut-taken-for-a-compaction",
    "salvaged-without-its-state",
    "replaced-record-carried-forward",
    "explained-loss-clears-earlier-ones",
    "placed-where-it-is-barred",
    "half-replaced",
    "lease-told-again",
    "singleton-taken-early",
    "deed-without-the-one-before",
    "overtaken-report-counts",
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
