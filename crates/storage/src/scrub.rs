//! The result of [`crate::Tables::scrub`]: which parts of a table file are corrupt.
//!
//! Corrupt data is repaired from another replica or a backup. The WAL is verified whenever it is opened
//! ([`crate::Recovered`]).

/// The result of verifying every row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Number of intact rows.
    pub items: u64,
    /// Total size of those rows.
    pub bytes: u64,
    /// A description of each corruption, with file and key.
    pub damage: Vec<String>,
}
