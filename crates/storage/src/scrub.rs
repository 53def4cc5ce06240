//! What [`crate::Tables::scrub`] says of a table file: what is damaged and where.
//!
//! Not here: the log, which is read whole whenever it is opened ([`crate::Recovered`]), and repair. What rots is
//! repaired from other replicas or a backup, never by guessing.

/// What reading everything found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Rows that were read and are good.
    pub items: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Each damaged place, in words, with file and key.
    pub damage: Vec<String>,
}
