//! An invariant violation, which ends the run.

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Its name; see the table in `checkers`.
    pub invariant: &'static str,
    /// The conflicting values.
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

/// Fails with `invariant` unless it holds.
pub fn require(
    holds: bool,
    invariant: &'static str,
    detail: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, detail: detail() }) }
}

/// Not a violation: unrepairable corruption was detected, which ends the run.
pub const NOTICED: &str = "DamageIsNoticed";
