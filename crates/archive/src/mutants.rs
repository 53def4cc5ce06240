//! Seeded bugs that the simulator must detect. Without the `mutants` feature they compile away.

/// Every name that is passed to [`active`].
pub const ALL: &[&str] = &[
    "staged-deletions-lost",
    "existing-segment-taken-for-ours",
    "snapshot-before-gap-used",
    "pins-ignored",
    "cut-by-time-alone",
    "adoption-not-stored",
    "founding-term-not-raised",
    "founding-lease-not-raised",
    "receipt-includes-the-tail",
    "recovery-keeps-its-lineage",
];

#[cfg(feature = "mutants")]
thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off.
#[cfg(feature = "mutants")]
pub fn set(name: Option<&'static str>) {
    assert!(name.is_none_or(|name| ALL.contains(&name)), "seeded bug {name:?} is in ALL");
    ACTIVE.set(name);
}

/// Whether the bug is switched on for this thread.
#[cfg(feature = "mutants")]
pub fn active(name: &str) -> bool {
    debug_assert!(ALL.contains(&name), "seeded bug {name} is in ALL");
    ACTIVE.get() == Some(name)
}

/// Whether the bug is switched on: never, without the feature `mutants`.
#[cfg(not(feature = "mutants"))]
#[inline]
pub const fn active(_name: &str) -> bool {
    false
}
