//! Seeded bugs, which the simulator enables one at a time to test its checkers.
//!
//! Each is written at the line it breaks, behind `active("its-name")`, which is always false
//! in a release build.

/// The seeded bugs of the partition core, peer communication and queued writes.
pub const ALL: &[&str] = &[
    "reply-before-commit",
    "activity-offered-before-commit",
    "reply-speculated",
    "read-before-commit",
    "read-without-quorum",
    "rows-called-whole-before-they-are",
    "working-set-kept-on-deposition",
    "overlay-kept-on-deposition",
    "checkpoint-takes-proposed",
    "overlay-dropped-before-stored",
    "outstanding-forgotten",
    "refused-work-forgotten",
    "messages-never-sent-again",
    "own-entry-applied-again",
    "messages-sent-without-their-payloads",
    "rows-kept-when-replaced",
    "forked-replica-replaced",
    "wanted-members-forgotten",
    "gone-before-others-vote",
    "silent-voter-waits-for-all",
    "same-heir-asked-for-ever",
    "leader-replaced-by-way-of-four",
    "lease-granted-before-all-are-raised",
    "raised-for-the-old-owner",
    "raised-for-every-app",
    "worker-absences-add-up",
    "lease-follows-any-app",
    "flap-budget-ignored",
    "older-leader-comes-back",
    "lost-node-still-leads",
    "worker-has-more-than-its-slots",
    "acknowledged-before-posted",
    "lease-looked-at-when-asked",
    "decided-before-it-stood-still",
    "seeds-wait-for-the-catalog",
    "full-disk-keeps-the-lead",
    "stalled-node-keeps-the-lead",
    "leader-stays-aside",
    "end-of-doubt-not-durable",
    "leader-outruns-its-tables",
    "follower-outruns-its-tables",
    "timers-outrun-the-tables",
    "office-taken-between-portions",
    "time-of-one-clock",
    "clock-trusted-before-the-seeds",
    "clock-trusted-after-any-downtime",
    "clock-jump-followed-at-once",
    "node-lease-by-the-wall-clock",
    "lock-request-overtakes",
    "batch-of-lost-entries-accepted",
    "only-voter-listens-to-nobody",
    "queued-write-sent-unmarked",
    "queued-write-forgets-its-first-attempt",
    "founded-at-every-start",
    "sealed-table-deleted",
    "raft-entries-not-retained",
    "unarchived-entries-compacted",
    "frozen-leader-accepts-commands",
    "new-leader-forgets-freeze",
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
    // The search is slow in this unoptimised crate, so only runs with a seeded bug pay for it.
    ACTIVE.get().is_some_and(|active| {
        assert!(ALL.contains(&name), "seeded bug {name} is in ALL");
        active == name
    })
}

/// Whether the bug is switched on: never in a release build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn active(_name: &str) -> bool {
    false
}
