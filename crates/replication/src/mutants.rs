//! Seeded bugs, enabled one at a time to prove that the tests detect them.
//!
//! Each bug is guarded at the line that it breaks. Without the `mutants` feature every guard is constant
//! false.

/// The names of all bugs of this crate.
pub const ALL: &[&str] = &[
    "leader-starts-at-elected",
    "persisted-messages-sent-before-persisting",
    "persist-reported-early",
    "committed-before-hard-state-durable",
    "pre-vote-off",
    "vote-forgotten",
    "commit-on-sub-quorum",
    "own-ack-before-fsync",
    "doubt-not-taken-up",
    "doubtful-vote-counts-in-full",
    "blank-replica-votes-below-its-floor",
    "blank-replica-is-a-candidate",
    "alone-by-its-tables-only",
    "vote-leaves-unvouched",
    "lost-entries-go-unnoticed",
    "change-forgotten-at-compaction",
    "change-written-before-the-commit-of-the-last",
    "installed-before-durable",
    "members-of-snapshot-forgotten",
    "left-before-the-change-is-kept",
    "log-let-go-while-a-state-is-carried",
    "witness-lets-go-as-others-do",
    "witness-takes-more-than-it-may",
    "witness-filled-to-the-brim",
    "full-witness-becomes-a-voter",
    "witness-keeps-its-office",
    "witness-forgets-its-checkpoint",
    "lost-node-wakes-nobody",
    "dozes-before-the-others",
    "entries-joined-elsewhere",
];

#[cfg(debug_assertions)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off.
#[cfg(debug_assertions)]
pub fn set(name: Option<&'static str>) {
    assert!(name.is_none_or(|name| ALL.contains(&name)), "seeded bug {name:?} is in ALL");
    ACTIVE.set(name);
}

/// Whether the bug is switched on for this thread.
#[cfg(debug_assertions)]
pub fn active(name: &str) -> bool {
    debug_assert!(ALL.contains(&name), "seeded bug {name} is in ALL");
    ACTIVE.get() == Some(name)
}

/// Whether the bug is switched on: never in a release build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn active(_name: &str) -> bool {
    false
}
