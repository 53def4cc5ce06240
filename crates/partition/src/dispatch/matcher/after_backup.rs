//! Holds activities until the entry that scheduled them is restorable.
//!
//! They wait in lanes of their own that are always blocked, so they use no slot, permit, attempt or timeout, and are
//! evicted like other items. The node takes them as a [`BackupBatch`], has the log uploaded, and releases that batch. A
//! batch names items and not log positions, so a late release cannot apply to the offers of another leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::id::PartitionId;

use super::{End, ItemId, Kind, Matcher, Restriction, Work};

#[derive(Debug, Default)]
pub(super) struct AfterBackup {
    /// According to the limits that this node has read.
    pub(super) names: BTreeSet<String>,
    /// The version of the limits that each partition's log requires. Until this node has it, all activities wait.
    required: BTreeMap<PartitionId, u64>,
    /// With the time since when. Invariant: these are the items in lanes that await the backup, and no map is empty.
    waiting: BTreeMap<PartitionId, BTreeMap<ItemId, Duration>>,
    has_new_items: bool,
    /// Why the last batch was not released.
    cause: Option<String>,
}

impl AfterBackup {
    pub(super) fn forget(&mut self, partition: PartitionId, id: ItemId) {
        let Some(items) = self.waiting.get_mut(&partition) else { return };
        if items.remove(&id).is_some() && items.is_empty() {
            self.waiting.remove(&partition);
            self.cause.take_if(|_| self.waiting.is_empty());
        }
    }
}

/// The activities of one partition that waited for the backup at some moment.
#[derive(Debug, Clone, Copy)]
pub struct BackupBatch {
    pub partition: PartitionId,
    last: ItemId,
}

/// The activities that wait for the backup.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct BackupWait {
    /// How many there are.
    pub activities: usize,
    /// The name of the oldest.
    pub name: String,
    /// How long that one has waited.
    pub waited: Duration,
    /// Why the last attempt to release them failed.
    pub cause: Option<String>,
}

impl BackupWait {
    /// Combines those of two partitions or nodes.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let activities = self.activities + other.activities;
        Self { activities, ..std::cmp::max_by_key(self, other, |it| it.waited) }
    }
}

impl Matcher {
    /// Moves an item that is not queued into or out of the lane that awaits the backup.
    pub(super) fn apply_backup_rule(&mut self, id: ItemId) {
        let AfterBackup { names, required, waiting, .. } = &self.after_backup;
        if names.is_empty() && required.is_empty() && waiting.is_empty() {
            return;
        }
        let Some(item) = self.items.get(&id) else { return };
        let Some((key, _)) = self.lanes.key(item.lane).filter(|(key, _)| key.kind == Kind::Activity) else {
            return;
        };
        let partition = item.partition;
        let is_unknown = required.get(&partition).is_some_and(|version| *version > self.limits.version);
        let must_wait = !item.is_restorable && (is_unknown || names.contains(&key.name));
        if must_wait == key.awaits_backup() {
            return;
        }
        self.restrict(id, must_wait.then_some(Restriction::Backup));
        if must_wait {
            self.after_backup.waiting.entry(partition).or_default().insert(id, self.now);
            self.after_backup.has_new_items = true;
        } else {
            self.after_backup.forget(partition, id);
        }
    }

    /// Makes a change, and applies it to the queued activities if it alters which of them must wait.
    pub(super) fn change_backup_rule(&mut self, change: impl FnOnce(&mut Self)) {
        let rule = |it: &Self| {
            let unknown =
                it.after_backup.required.iter().filter(|(_, version)| **version > it.limits.version);
            (it.after_backup.names.clone(), Vec::from_iter(unknown.map(|(partition, _)| *partition)))
        };
        let before = rule(self);
        change(self);
        if rule(self) != before {
            self.move_lanes(|item| item.work.kind() == Kind::Activity);
        }
    }

    /// Records the version of the limits that a partition's log requires, or 0.
    pub(in crate::dispatch) fn require_limits(&mut self, partition: PartitionId, version: u64) {
        self.change_backup_rule(|matcher| {
            let required = &mut matcher.after_backup.required;
            let _ =
                if version > 0 { required.insert(partition, version) } else { required.remove(&partition) };
        });
    }

    /// Whether an activity has begun to wait since the last call.
    pub(in crate::dispatch) fn take_backup_demand(&mut self) -> bool {
        std::mem::take(&mut self.after_backup.has_new_items)
    }

    pub(in crate::dispatch) fn backup_batches(&self) -> Vec<BackupBatch> {
        let batches = self.after_backup.waiting.iter().filter_map(|(partition, items)| {
            Some(BackupBatch { partition: *partition, last: *items.last_key_value()?.0 })
        });
        batches.collect()
    }

    pub(in crate::dispatch) fn after_backup_names(&self) -> Vec<String> {
        self.after_backup.names.iter().cloned().collect()
    }

    /// Releases the items of a batch that were scheduled up to `restorable`. Any other is demanded again.
    pub(in crate::dispatch) fn release_batch(&mut self, batch: BackupBatch, restorable: u64) {
        self.after_backup.cause = None;
        let waiting = self.after_backup.waiting.get(&batch.partition);
        for id in Vec::from_iter(waiting.iter().flat_map(|it| it.range(..=batch.last)).map(|(id, _)| *id)) {
            let Some(item) = self.items.get_mut(&id) else { continue };
            if matches!(&*item.work, Work::Activity { key } if key.index <= restorable) {
                item.is_restorable = true;
                self.lanes.withdraw(item.lane, item.place);
                self.place(id, End::Back);
            } else {
                self.after_backup.has_new_items = true;
            }
        }
    }

    pub(in crate::dispatch) fn explain_backup_wait(&mut self, cause: String) {
        self.after_backup.cause = (!self.after_backup.waiting.is_empty()).then_some(cause);
    }

    pub(in crate::dispatch) fn backup_wait(&self) -> Option<BackupWait> {
        let waits = self.after_backup.waiting.values().filter_map(|items| {
            let (oldest, since) = items.first_key_value()?;
            Some(BackupWait {
                activities: items.len(),
                name: self.lanes.key(self.items.get(oldest)?.lane)?.0.name.clone(),
                waited: self.now.saturating_sub(*since),
                cause: self.after_backup.cause.clone(),
            })
        });
        waits.reduce(BackupWait::merge)
    }
}
