//! The most recent purges by id and entity deletions of a partition, with caller and time.
//!
//! The entry that purges also writes the record, so the data path never waits for the catalog.

use crate::partition::state::State;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::StoredTimestamp;

pub(crate) const PURGE: u8 = 0x68;
/// Records per partition. Changing it needs a new cluster version.
pub const RECORDS_MAX: u64 = 4_096;
/// The first cluster version that records purges. Older nodes do not know the caller field.
pub const RECORDED_SINCE: u32 = 5;

/// One purge.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PurgeRecord {
    /// Instance or entity id.
    #[prost(string, tag = "1")]
    pub instance: String,
    /// The requester's name.
    #[prost(string, tag = "2")]
    pub caller: String,
    /// Log time of the entry.
    #[prost(message, required, tag = "3")]
    pub at: StoredTimestamp,
    /// Log index of the entry. Several entries can share one time.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// Lineage of the log.
    #[prost(uint64, tag = "5")]
    pub lineage: u64,
    /// Sub-orchestrations were purged with it. They get no records.
    #[prost(bool, tag = "6")]
    pub with_children: bool,
}

impl Row for PurgeRecord {}

/// Sorts the newest record first.
fn key(number: u64) -> Key {
    KeyBuilder::table(PURGE).number(u64::MAX - number).key()
}

impl State<'_> {
    /// Records a purge if it has a caller, and drops the oldest record beyond [`RECORDS_MAX`].
    pub(crate) fn record_purge(&mut self, instance: &str, caller: &str, with_children: bool) -> Loaded<()> {
        if caller.is_empty() || self.cluster_version < RECORDED_SINCE {
            return Ok(());
        }
        let number = self.meta.purges;
        if let Some(oldest) = number.checked_sub(RECORDS_MAX) {
            self.tx.remove(key(oldest))?;
        }
        let record = PurgeRecord {
            instance: instance.to_owned(),
            caller: caller.to_owned(),
            at: self.at.into(),
            index: self.id.index,
            lineage: self.meta.lineage,
            with_children,
        };
        self.tx.insert(key(number), &record);
        self.meta.purges += 1;
        Ok(())
    }
}

/// Up to `limit` records, newest first, optionally of one id.
pub fn list(rows: &WorkingSet, instance: Option<&str>, limit: usize) -> Result<Vec<PurgeRecord>, Needs> {
    let scanned = if instance.is_some() { usize::MAX } else { limit };
    let page = Transaction::new(rows).range(&Range::all(KeyBuilder::table(PURGE), scanned))?;
    let records = page.iter().map(|(_, bytes)| decode::<PurgeRecord>(bytes));
    Ok(records.filter(|record| instance.is_none_or(|id| id == record.instance)).take(limit).collect())
}
