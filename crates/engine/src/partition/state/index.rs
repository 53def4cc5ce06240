//! The creation indexes: instances by state and by name, each newest first.
//!
//! An instance has one empty row in each. A partition is indexed from its first instance on, or by a backfill in id
//! order. Once either has begun, the meta row alone decides which instances have rows: a new leader may stamp its
//! entries with an older cluster version.

use crate::id::{InstanceId, fmix64, fnv1a64};
use crate::limits;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::listed::ListedRow;
use crate::partition::state::meta::{CountsRow, MetaRow};
use crate::partition::state::status::StatusName;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Range, decode};
use crate::time::Timestamp;

/// The first cluster version with the creation indexes, and with searches by cause or in decoded text.
pub const INDEX_SINCE: u32 = 6;

/// A section of the index by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Status(StatusName),
    Stuck,
    Held,
}

impl Class {
    /// The numbers are part of the row format.
    pub(crate) fn prefix(self) -> KeyBuilder {
        KeyBuilder::table(keys::BY_STATE).byte(match self {
            Self::Status(StatusName::Pending) => 1,
            Self::Status(StatusName::Running) => 2,
            Self::Status(StatusName::Suspended) => 3,
            Self::Status(StatusName::Completed) => 4,
            Self::Status(StatusName::Failed) => 5,
            Self::Status(StatusName::Terminated) => 6,
            Self::Stuck => 7,
            Self::Held => 8,
        })
    }
}

/// A hash keeps the keys short. Names may share it, so a reader compares the instance's name.
pub(crate) fn name_prefix(name: &str) -> KeyBuilder {
    let [a, b, c, d, ..] = fmix64(fnv1a64(name.as_bytes())).to_be_bytes();
    KeyBuilder::table(keys::BY_NAME).bytes(&[a, b, c, d])
}

/// Falls as time rises, because tables are scanned forwards. Exact from 1970 to 2554.
pub(crate) fn rank(created: Timestamp) -> u64 {
    !u64::try_from(created.since(Timestamp::ZERO).as_nanos()).unwrap_or(u64::MAX)
}

impl Instance {
    pub(super) fn index_key(&self, prefix: KeyBuilder) -> Key {
        prefix.number(rank(self.row.created.unwrap_or_default().into())).text(self.id.as_str()).key()
    }

    /// The keys of a stored instance in both indexes.
    pub(crate) fn index_keys(&self) -> Vec<Key> {
        let prefixes = self.class().map(Class::prefix).into_iter().chain([name_prefix(&self.row.name)]);
        prefixes.map(|prefix| self.index_key(prefix)).collect()
    }
}

impl MetaRow {
    /// Whether an instance with this id has index rows.
    pub(crate) fn indexes(&self, id: &InstanceId) -> bool {
        self.is_indexed || self.indexed_upto.as_deref().is_some_and(|upto| id.as_str() <= upto)
    }

    /// Whether no instance lacks its index rows.
    pub(crate) fn indexes_all(&self) -> bool {
        self.is_indexed || self.counts.unwrap_or_default() == CountsRow::default()
    }
}

impl State<'_> {
    /// Moves an instance to another class, or with `None` removes it. Call it before the counts change.
    pub(super) fn reindex(&mut self, instance: &Instance, after: Option<Class>) -> Loaded<()> {
        if !self.meta.is_indexed && self.cluster_version >= INDEX_SINCE && self.meta.indexes_all() {
            self.finish_backfill();
        }
        let before = instance.class();
        if before == after || !self.meta.indexes(&instance.id) {
            return Ok(());
        }
        let by_name = || instance.index_key(name_prefix(&instance.row.name));
        match before {
            Some(class) => self.tx.remove(instance.index_key(class.prefix()))?,
            None => self.tx.insert(by_name(), &ListedRow {}),
        }
        match after {
            Some(class) => self.tx.insert(instance.index_key(class.prefix()), &ListedRow {}),
            None => self.tx.remove(by_name())?,
        }
        Ok(())
    }

    /// Indexes the next page of the instances that predate the indexes.
    pub(crate) fn backfill_index(&mut self) -> Loaded<()> {
        if self.meta.is_indexed {
            return Ok(());
        }
        let table = KeyBuilder::table(keys::INSTANCE);
        let from = table.clone().text(self.meta.indexed_upto.as_deref().unwrap_or_default()).key().next();
        let page = self.tx.range(&Range { from, ..Range::all(table, limits::CASCADE_ROWS_MAX) })?;
        for (key, row) in &page {
            let id = String::from_utf8_lossy(key.as_bytes().get(1..).unwrap_or_default());
            let instance = Instance::from_row(InstanceId::trusted(&id), decode::<InstanceRow>(row).into());
            for key in instance.index_keys() {
                self.tx.insert(key, &ListedRow {});
            }
            self.meta.indexed_upto = Some(id.into_owned());
        }
        if page.len() < limits::CASCADE_ROWS_MAX {
            self.finish_backfill();
        }
        Ok(())
    }

    fn finish_backfill(&mut self) {
        self.meta.is_indexed = true;
        self.meta.indexed_upto = None;
    }
}
