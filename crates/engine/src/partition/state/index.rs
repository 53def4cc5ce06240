//! The search indexes: instances by state, by name and by tag, each newest first.
//!
//! An instance has one empty row by state, one by name and two for each tag. A partition is indexed from its first
//! instance on, or by a backfill in id order. Once either has begun, the meta row alone decides which instances have
//! rows: a new leader may stamp its entries with an older cluster version.

use std::collections::{BTreeMap, BTreeSet};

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
/// The first cluster version with the tag index.
pub const TAG_INDEX_SINCE: u32 = 7;
/// Index rows after which a backfill entry ends. Only instances with many tags reach it.
const BACKFILL_ROWS_MAX: usize = 4 * limits::CASCADE_ROWS_MAX;

/// Indexes that are backfilled together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Index {
    /// By state and by name.
    Creation,
    Tags,
}

impl Index {
    /// In the order of their backfills.
    pub(crate) const ALL: [Self; 2] = [Self::Creation, Self::Tags];

    fn since(self) -> u32 {
        match self {
            Self::Creation => INDEX_SINCE,
            Self::Tags => TAG_INDEX_SINCE,
        }
    }

    /// Whether a backfill entry of this cluster version may build it.
    pub(crate) fn is_backfilled_in(self, cluster_version: u32) -> bool {
        self == Self::Creation || cluster_version >= self.since()
    }
}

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

/// The section for a filter, `key` or `key=value`. Filters may share it, so a reader compares the instance's tags.
pub(crate) fn tag_prefix(filter: &str) -> KeyBuilder {
    KeyBuilder::table(keys::BY_TAG).number(fmix64(fnv1a64(filter.as_bytes())))
}

/// Falls as time rises, because tables are scanned forwards. Exact from 1970 to 2554.
pub(crate) fn rank(created: Timestamp) -> u64 {
    !u64::try_from(created.since(Timestamp::ZERO).as_nanos()).unwrap_or(u64::MAX)
}

impl Instance {
    pub(super) fn index_key(&self, prefix: KeyBuilder) -> Key {
        prefix.number(rank(self.row.created.unwrap_or_default().into())).text(self.id.as_str()).key()
    }

    /// The keys of a stored instance in an index.
    pub(crate) fn index_keys(&self, index: Index) -> BTreeSet<Key> {
        let key = |prefix| self.index_key(prefix);
        match index {
            Index::Creation => self
                .class()
                .map(Class::prefix)
                .into_iter()
                .chain([name_prefix(&self.row.name)])
                .map(key)
                .collect(),
            Index::Tags => {
                let prefixes = |(name, value): (&String, &String)| {
                    [tag_prefix(name), tag_prefix(&format!("{name}={value}"))]
                };
                self.row.tags.iter().flat_map(prefixes).map(key).collect()
            }
        }
    }
}

impl MetaRow {
    /// Whether the index covers every id, and otherwise the last id that it covers.
    fn coverage(&self, index: Index) -> (bool, Option<&str>) {
        match index {
            Index::Creation => (self.is_indexed, self.indexed_upto.as_deref()),
            Index::Tags => (self.are_tags_indexed, self.tags_indexed_upto.as_deref()),
        }
    }

    /// Records that the index covers the ids through `upto`, or with `None` all.
    fn cover(&mut self, index: Index, upto: Option<String>) {
        let coverage = (upto.is_none(), upto);
        match index {
            Index::Creation => (self.is_indexed, self.indexed_upto) = coverage,
            Index::Tags => (self.are_tags_indexed, self.tags_indexed_upto) = coverage,
        }
    }

    /// Whether an instance with this id has its rows in the index.
    pub(crate) fn indexes(&self, index: Index, id: &InstanceId) -> bool {
        let (is_whole, upto) = self.coverage(index);
        is_whole || upto.is_some_and(|upto| id.as_str() <= upto)
    }

    /// Whether no instance lacks its rows in the index.
    pub(crate) fn indexes_all(&self, index: Index) -> bool {
        self.coverage(index).0 || self.counts.unwrap_or_default() == CountsRow::default()
    }
}

impl State<'_> {
    /// Moves an instance to another class, or with `None` removes it. Call it before the counts change.
    pub(super) fn reindex(&mut self, instance: &Instance, after: Option<Class>) -> Loaded<()> {
        for index in Index::ALL {
            if !self.meta.coverage(index).0
                && self.cluster_version >= index.since()
                && self.meta.indexes_all(index)
            {
                self.meta.cover(index, None);
            }
        }
        let before = instance.class();
        if before.is_some() != after.is_some() && !instance.row.tags.is_empty() {
            let (none, all) = (BTreeSet::new(), instance.index_keys(Index::Tags));
            let (old, new) = if before.is_some() { (&all, &none) } else { (&none, &all) };
            self.replace_tag_rows(&instance.id, old, new)?;
        }
        if before == after || !self.meta.indexes(Index::Creation, &instance.id) {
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

    /// Replaces the tags of a stored instance.
    pub(crate) fn set_tags(&mut self, instance: &mut Instance, tags: BTreeMap<String, String>) -> Loaded<()> {
        let old = instance.index_keys(Index::Tags);
        instance.row.tags = tags;
        self.replace_tag_rows(&instance.id, &old, &instance.index_keys(Index::Tags))
    }

    fn replace_tag_rows(&mut self, id: &InstanceId, old: &BTreeSet<Key>, new: &BTreeSet<Key>) -> Loaded<()> {
        if !self.meta.indexes(Index::Tags, id) {
            return Ok(());
        }
        self.tx.want(old.difference(new).cloned())?;
        for key in new.difference(old) {
            self.tx.insert(key.clone(), &ListedRow {});
        }
        old.difference(new).try_for_each(|key| self.tx.remove(key.clone()))
    }

    /// Indexes the next page of the instances that predate an index.
    pub(crate) fn backfill_index(&mut self) -> Loaded<()> {
        let is_due =
            |index: &Index| index.is_backfilled_in(self.cluster_version) && !self.meta.coverage(*index).0;
        let Some(index) = Index::ALL.into_iter().find(is_due) else { return Ok(()) };
        let table = KeyBuilder::table(keys::INSTANCE);
        let from = table.clone().text(self.meta.coverage(index).1.unwrap_or_default()).key().next();
        let page = self.tx.range(&Range { from, ..Range::all(table, limits::CASCADE_ROWS_MAX) })?;
        for (key, row) in &page {
            if self.tx.rows_changed() >= BACKFILL_ROWS_MAX {
                return Ok(());
            }
            let id = String::from_utf8_lossy(key.as_bytes().get(1..).unwrap_or_default());
            let instance = Instance::from_row(InstanceId::trusted(&id), decode::<InstanceRow>(row).into());
            for key in instance.index_keys(index) {
                self.tx.insert(key, &ListedRow {});
            }
            self.meta.cover(index, Some(id.into_owned()));
        }
        if page.len() < limits::CASCADE_ROWS_MAX {
            self.meta.cover(index, None);
        }
        Ok(())
    }
}
