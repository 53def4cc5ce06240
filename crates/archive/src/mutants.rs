//! Seeded bugs that the simulator or the model-based test must detect. Without debug assertions they compile away.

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

/// The bugs in code that only real nodes run, for the model-based test.
pub const NODES: &[&str] = &["only-claims-fence", "takeover-ignores-uploads", "replay-reads-one-archive"];

/// The skipped steps of an erasure, for its black-box test.
pub const ERASURE: &[&str] = &[
    "erasure-not-recorded",
    "erasure-without-a-snapshot",
    "erasure-without-a-deadline",
    "erased-rows-left-in-tables",
    "erased-entries-left-in-the-wal",
    "erased-data-left-in-quarantine",
];

/// The bug that is switched on for the whole process.
#[cfg(debug_assertions)]
static INJECTED: std::sync::LazyLock<Option<String>> = std::sync::LazyLock::new(|| {
    let name = std::env::var("INJECT_SEEDED_BUG").ok();
    assert!(name.as_deref().is_none_or(is_listed), "seeded bug {name:?} is listed");
    name
});

#[cfg(debug_assertions)]
fn is_listed(name: &str) -> bool {
    [ALL, LINKS, NODES, ERASURE].iter().any(|list| list.contains(&name))
}

#[cfg(debug_assertions)]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off.
#[cfg(debug_assertions)]
pub fn set(name: Option<&'static str>) {
    assert!(name.is_none_or(is_listed), "seeded bug {name:?} is listed");
    ACTIVE.set(name);
}

/// Whether the bug is switched on for this thread or process.
#[cfg(debug_assertions)]
pub fn active(name: &str) -> bool {
    debug_assert!(is_listed(name), "seeded bug {name} is listed");
    ACTIVE.get() == Some(name) || INJECTED.as_deref() == Some(name)
}

/// Whether the bug is switched on: never in a release build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn active(_name: &str) -> bool {
    false
}
