//! Writes records into the partitions of an incoming hub.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::{Body, CollectionItem, Record, ScheduledOperation, entity, feed, instance};
use crate::id::PartitionId;
use crate::partition::apply::receive_message;
use crate::partition::collections::rows::{collection_key, items};
use crate::partition::collections::{Collection, Item, Kind};
use crate::partition::effect::{Refusal, Reply};
use crate::partition::maintenance::{self, FROZEN_INCOMING};
use crate::partition::schedules;
use crate::partition::singletons;
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::{State, keys};
use crate::rows::{KeyBuilder, Loaded};

/// Installs all of its records or none. Only an incoming partition accepts it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Install {
    /// How many records the partition has installed so far. It identifies a retry, and reveals a lost entry.
    #[prost(uint64, tag = "1")]
    pub before: u64,
    /// In order. Without any, the command only checks `before`.
    #[prost(message, repeated, tag = "2")]
    pub records: Vec<Record>,
    /// A record replaces one of an earlier pass. Otherwise a duplicate is refused.
    #[prost(bool, tag = "3")]
    pub replaces: bool,
}

/// Assigns records to the partitions of an incoming hub.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installer {
    /// By partition: the records that were assigned to it.
    pub installed: Vec<u64>,
    /// See [`Install::replaces`].
    pub replaces: bool,
}

impl Installer {
    /// The next command of each partition that gets a record. All must succeed before the next call.
    pub fn assign(&mut self, records: impl IntoIterator<Item = Record>) -> Vec<(PartitionId, Install)> {
        let (count, mut assigned) = (self.partitions(), BTreeMap::<_, Vec<_>>::new());
        for mut record in records {
            // Other exporters know only the task id.
            for link in record.links().into_iter().filter(|it| it.index == 0) {
                link.ordinal = link.task.cast_unsigned();
            }
            match record.home(count) {
                Some(home) => assigned.entry(home).or_default().push(record),
                None => (0..count)
                    .for_each(|it| assigned.entry(PartitionId(it)).or_default().push(record.clone())),
            }
        }
        assigned
            .into_iter()
            .map(|(partition, records)| (partition, self.command(partition, records)))
            .collect()
    }

    /// For each partition, a command that succeeds only if it has exactly the records that were assigned to it.
    pub fn confirmations(&mut self) -> Vec<(PartitionId, Install)> {
        (0..self.partitions()).map(PartitionId).map(|it| (it, self.command(it, Vec::new()))).collect()
    }

    fn partitions(&self) -> u32 {
        u32::try_from(self.installed.len()).unwrap_or(u32::MAX)
    }

    fn command(&mut self, partition: PartitionId, records: Vec<Record>) -> Install {
        let added = records.len() as u64;
        let installed = self.installed.get_mut(partition.0 as usize);
        let before = installed.map_or(0, |it| std::mem::replace(it, it.saturating_add(added)));
        Install { before, records, replaces: self.replaces }
    }
}

/// Why a record cannot be installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refused {
    Exists,
    Invalid,
}

pub(super) type Step = Loaded<Result<(), Refused>>;

pub(crate) fn apply(state: &mut State, command: &Install) -> Loaded<Reply> {
    let freezes = maintenance::maintenance(state.tx.before())?.freezes;
    let (installed, after) =
        (state.meta.installed, command.before.saturating_add(command.records.len() as u64));
    if !freezes.iter().any(|it| it == FROZEN_INCOMING) {
        return Ok(Reply::Refused(Refusal::Fenced));
    }
    if installed != command.before {
        let is_retry = installed >= after && !command.records.is_empty();
        return Ok(if is_retry { Reply::Unchanged } else { Reply::Refused(Refusal::Conflict) });
    }
    let (meta, refused) = (state.meta.clone(), Cell::new(Ok(())));
    state.each(&command.records, |state, record| {
        let outcome = install(state, record, command.replaces)?;
        refused.set(refused.get().and(outcome));
        Ok(())
    })?;
    // The thaw derives all work from the rows.
    state.discard_effects();
    if let Err(refused) = refused.get() {
        state.tx.undo();
        state.meta = meta;
        return Ok(Reply::Refused(match refused {
            Refused::Exists => Refusal::InstanceExists,
            Refused::Invalid => Refusal::InstanceNotFound,
        }));
    }
    state.meta.installed = after;
    Ok(Reply::Done)
}

fn install(state: &mut State, record: &Record, replaces: bool) -> Step {
    let is_kept = !record.is_removed;
    match &record.body {
        Some(Body::Instance(it)) => {
            if replaces && it.part == 0 {
                instance::remove(state, &it.id)?;
            }
            return if is_kept { instance::install(state, it) } else { Ok(Ok(())) };
        }
        Some(Body::Entity(it)) => {
            if replaces && it.part == 0 {
                entity::remove(state, &it.id)?;
            }
            return if is_kept { entity::install(state, it) } else { Ok(Ok(())) };
        }
        Some(Body::Schedule(it)) => {
            let existed = schedules::apply::install(state, &it.name, is_kept.then_some(&it.state))?;
            return Ok(if existed && !replaces { Err(Refused::Exists) } else { Ok(()) });
        }
        Some(Body::CollectionItem(it)) => return install_item(state, it, (is_kept, replaces)),
        Some(Body::DetachedActivity(it)) => return Ok(instance::install_detached(state, it)),
        Some(Body::ScheduledOperation(it)) => install_operation(state, it, is_kept)?,
        Some(Body::StoppedEntity(id)) => drop(state.set_stopped(id, is_kept)?),
        Some(Body::Singleton(it)) if is_kept => state.tx.put(singletons::key(&it.name), &it.holder)?,
        Some(Body::Singleton(it)) => state.tx.remove(singletons::key(&it.name))?,
        Some(Body::Message(it)) => it.body.as_ref().map_or(Ok(()), |body| receive_message(state, body))?,
        Some(Body::Request(it)) => state.adopt_reply(&it.age, &it.reply)?,
        Some(Body::Letter(it)) => feed::install_letter(state, it)?,
        Some(Body::Event(it)) => state.append(&it.event)?,
        Some(Body::Feed(it)) => feed::install_settings(state, it)?,
        Some(Body::Header(_) | Body::End(_)) | None => return Ok(Err(Refused::Invalid)),
    }
    Ok(Ok(()))
}

fn install_operation(state: &mut State, record: &ScheduledOperation, is_kept: bool) -> Loaded<()> {
    let ScheduledOperation { due, operation, source } = record.clone();
    if source.is_empty() {
        state.schedule_operation(due.into(), operation);
        return Ok(());
    }
    // Term 0 keeps it apart from the keys of this log, and before them.
    let key = KeyBuilder::table(keys::SCHEDULED).time(due.into()).number(0).bytes(&source).key();
    if is_kept { state.tx.put(key, &ScheduledRow { due, operation }) } else { state.tx.remove(key) }
}

/// A pass removes and adds a queue's items in the order of their positions, so its head follows from them.
fn install_item(state: &mut State, record: &CollectionItem, (is_kept, replaces): (bool, bool)) -> Step {
    let (kind, name, item) = (record.kind(), record.collection.as_str(), &record.item);
    let (summary_key, key) = (collection_key(kind, name), items(kind, name).text(&item.key).key());
    state.tx.want([summary_key.clone(), key.clone()])?;
    let mut summary: Collection = state.tx.get(&summary_key)?.unwrap_or_default();
    let position = u64::from_str_radix(&item.key, 16).ok().filter(|_| kind == Kind::Queue);
    if let Some(old) = state.tx.get::<Item>(&key)? {
        if !replaces {
            return Ok(Err(Refused::Exists));
        }
        (summary.count, summary.bytes) = (summary.count - 1, summary.bytes - old.value.len() as u64);
        summary.head += u64::from(position == Some(summary.head));
        state.tx.remove(key.clone())?;
    }
    if is_kept {
        let is_first = summary.count == 0;
        if !replaces
            && !is_first
            && position.is_some_and(|it| it != summary.head.saturating_add(summary.count))
        {
            return Ok(Err(Refused::Invalid));
        }
        summary.head = position.map_or(0, |it| if is_first { it } else { it.min(summary.head) });
        (summary.count, summary.bytes) = (summary.count + 1, summary.bytes + item.value.len() as u64);
        if crate::time::Timestamp::from(item.modified) >= summary.modified.into() {
            (summary.version, summary.modified) = (item.version, item.modified);
        }
        name.clone_into(&mut summary.name);
        state.tx.put(key, &Item { key: String::new(), ..item.clone() })?;
    }
    if summary.count == 0 { state.tx.remove(summary_key) } else { state.tx.put(summary_key, &summary) }
        .map(Ok)
}
