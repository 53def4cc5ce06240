//! Seeded bugs that the simulator must find. Each sits at the line it breaks, behind `active("its-name")`.

/// The seeded bugs of the controllers.
pub const ALL: &[&str] = &[
    "upgrade-trusts-an-old-check",
    "upgrade-finalizes-itself",
    "rollout-stops-the-last-instance",
    "rollout-stops-before-the-successor",
    "rollout-starts-with-a-ready-instance",
    "rollout-forgets-a-dead-node",
    "rollout-ignores-failed-activities",
    "rollout-ignores-missing-workers",
    "given-up-beside-a-halted-replica",
    "replicas-wait-for-the-catalog",
];

thread_local! {
    static ACTIVE: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Switches one bug on for this thread, or all off.
#[cfg(debug_assertions)]
pub fn set(name: Option<&'static str>) {
    assert!(name.is_none_or(|name| ALL.contains(&name)), "seeded bug {name:?} is in ALL");
    ACTIVE.set(name);
}

/// Always false in a release build.
pub(crate) fn active(name: &str) -> bool {
    debug_assert!(ALL.contains(&name), "seeded bug {name} is in ALL");
    cfg!(debug_assertions) && ACTIVE.get() == Some(name)
}
