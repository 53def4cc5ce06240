//! Seeded bugs, enabled one at a time to prove that the tests detect them.
//!
//! Each bug is guarded at the line that it breaks. Without the `mutants` feature every guard is constant
//! false.

/// The seeded bugs of this crate.
pub const ALL: &[&str] = &[
    "ack-before-fsync",
    "skip-directory-fsync",
    "moved-log-acknowledged",
    "mid-log-corruption-taken-for-tail",
    "fsync-retried-after-error",
    "recycling-loses-a-vote",
    "stale-frame-of-recycled-segment-accepted",
    "applied-index-outside-the-transaction",
    "cut-tail-forgotten",
    "cut-taken-for-a-compaction",
    "vouched-without-sync",
    "copy-left-at-start",
    "table-named-before-its-sync",
    "salvaged-without-its-end",
    "salvaged-without-its-state",
    "replaced-record-carried-forward",
    "explained-loss-clears-earlier-ones",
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
