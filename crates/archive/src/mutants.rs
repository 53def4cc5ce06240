//! Seeded bugs that the simulator must detect. Without the `mutants` feature they compile away.

/// The bugs of backup, restore and recovery.
pub const ALL: &[&str] = &[
    "staged-deletions-lost",
    "existing-segment-taken-for-ours",
    "snapshot-before-gap-used",
    "pins-ignored",
    "holes-ignored",
    "cut-by-time-alone",
    "adoption-not-stored",
    "founding-term-not-raised",
    "founding-lease-not-raised",
    "receipt-includes-the-tail",
    "recovery-keeps-its-lineage",
];

/// The bugs of links, which have a simulation of their own.
pub const LINKS: &[&str] = &[
    "link-record-overwritten",
    "link-lease-not-awaited",
    "superseded-owner-serves",
    "switchover-without-freeze",
    "switchover-ignores-barriers",
    "owner-retired-without-its-tail",
];

#[cfg(debug_assertions)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off.
#[cfg(debug_assertions)]
pub fn set(name: Option<&'static str>) {
    assert!(
        name.is_none_or(|name| ALL.contains(&name) || LINKS.contains(&name)),
        "seeded bug {name:?} is listed"
    );
    ACTIVE.set(name);
}

/// Whether the bug is switched on for this thread.
#[cfg(debug_assertions)]
pub fn active(name: &str) -> bool {
    debug_assert!(ALL.contains(&name) || LINKS.contains(&name), "seeded bug {name} is listed");
    ACTIVE.get() == Some(name)
}

/// Whether the bug is switched on: never in a release build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn active(_name: &str) -> bool {
    false
}
