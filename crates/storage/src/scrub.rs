//! The result of [`crate::Tables::scrub`]: which parts of a table file are corrupt.
//!
//! Corrupt data is repaired from another replica or a backup. The WAL is verified whenever it is opened
//! ([`crate::Recovered`]).

/// What reading everything found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Rows that were read and are good.
    pub items: u64,
    /// Total size of those rows.
    pub bytes: u64,
    /// Each damaged place, in words, with file and key.
    pub damage: Vec<String>,
}
