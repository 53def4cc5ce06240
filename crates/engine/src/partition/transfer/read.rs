//! Turns a partition's rows into records: all of them, or those that differ from an earlier state.
//!
//! Each change to an instance or entity changes its own row, apart from the two that [`Reader::instances`] and
//! [`Reader::entities`] look for. Comparing those rows therefore finds all changes, at no cost to the running hub.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::parts::Emit;
use super::source::{Rows, parse};
use super::*;
use crate::id::PartitionId;
use crate::mutants;
use crate::partition::collections::rows::{COLLECTION, ITEM};
use crate::partition::collections::{ACTIVE_PROCESS, Item};
use crate::partition::command::{Message, MessageBody, PurgeInstance, TerminateInstance};
use crate::partition::maintenance::{self, Cursors, Maintenance, PARKED};
use crate::partition::schedules::rows::{SCHEDULE, ScheduleRow};
use crate::partition::singletons::SINGLETON;
use crate::partition::state::activities::{ActivityRow, DETACHED};
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::dedup::ReceivedRow;
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::entities::{EntityRow, length};
use crate::partition::state::keys;
use crate::partition::state::meta::{FENCE_LINEAGE_SHIFT, MetaRow};
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::requests::RequestAgeRow;
use crate::partition::state::sweeps::{ChildrenAction, SweepRow};
use crate::rows::{Key, KeyBuilder};
use crate::time::StoredTimestamp;

/// What a transfer must know about a partition's state before it reads the records.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Summary {
    /// The index of its last entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The time of that entry.
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
    /// The lineage of its log.
    #[prost(uint64, tag = "3")]
    pub lineage: u64,
    /// Instances of any status.
    #[prost(uint64, tag = "4")]
    pub instances: u64,
    /// Why it is frozen.
    #[prost(string, repeated, tag = "5")]
    pub freezes: Vec<String>,
    /// Its message channels, by peer.
    #[prost(message, repeated, tag = "6")]
    pub channels: Vec<Cursors>,
    /// Whether it has a dictionary or a queue.
    #[prost(bool, tag = "7")]
    pub has_collections: bool,
    /// Whether a recovery has parked messages.
    #[prost(bool, tag = "8")]
    pub has_parked: bool,
}

impl Summary {
    /// Whether the partitions together have each message exactly once: in an outbox, or applied.
    pub fn are_consistent(all: &[Self]) -> bool {
        all.iter().enumerate().all(|(from, sender)| {
            sender.channels.iter().zip(all).all(|(outbox, receiver)| {
                let received = receiver.channels.get(from).map_or(0, |it| it.received);
                (outbox.acknowledged..=outbox.sent).contains(&received)
            })
        })
    }
}

/// Summarises a partition.
pub fn summary(source: &dyn Source) -> Result<Summary, Stop> {
    let rows = Rows(source);
    let meta: MetaRow = rows.get(&keys::meta())?.unwrap_or_default();
    let has_any = |table| Ok::<_, Stop>(rows.scan(KeyBuilder::table(table)).next()?.is_some());
    let channel = |peer| {
        let outbox: OutboxCursor = rows.get(&keys::outbox_cursor(PartitionId(peer)))?.unwrap_or_default();
        let received = rows.get::<ReceivedRow>(&keys::received(PartitionId(peer)))?.unwrap_or_default().last;
        Ok(Cursors { peer, sent: outbox.last, acknowledged: outbox.acknowledged, received, committed: 0 })
    };
    let mut counts = meta.counts.unwrap_or_default();
    Ok(Summary {
        index: meta.index,
        at: meta.last_at().into(),
        lineage: meta.lineage,
        instances: crate::partition::StatusName::ALL.into_iter().map(|it| *counts.of(it)).sum(),
        freezes: rows.get::<Maintenance>(&maintenance::key())?.unwrap_or_default().freezes,
        channels: (0..meta.partitions).map(channel).collect::<Result<_, Stop>>()?,
        has_collections: has_any(COLLECTION)?,
        has_parked: has_any(PARKED)?,
    })
}

/// Which records to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Scope {
    /// Instances, entities and everything else that can be compared with an earlier state.
    Contents = 0,
    /// Messages in flight and detached activities. They are installed once, after all partitions' contents.
    InFlight = 1,
    /// The lifecycle events that subscriptions have not received. A resize installs them once, before what is in flight.
    Events = 2,
}

/// The parameters of [`read`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Selection {
    /// Which records.
    #[prost(enumeration = "Scope", tag = "1")]
    pub scope: i32,
    /// The lineage of the incoming hub, which must exceed that of every partition.
    #[prost(uint64, tag = "2")]
    pub lineage: u64,
    /// Adds what belongs to the hub and not to its data: idempotency keys and the settings of the feed.
    #[prost(bool, tag = "3")]
    pub is_resize: bool,
    /// By receiver: the last of this partition's messages that it has applied.
    #[prost(uint64, repeated, tag = "4")]
    pub received: Vec<u64>,
    /// The id of the hub that is read, for [`Scope::Events`].
    #[prost(uint32, tag = "5")]
    pub hub: u32,
}

impl Selection {
    /// The selection for one partition of a consistent state.
    pub fn of(scope: Scope, lineage: u64, (partition, all): (PartitionId, &[Summary])) -> Self {
        let received = |it: &Summary| it.channels.get(partition.0 as usize).map_or(0, |it| it.received);
        Self { scope: scope.into(), lineage, received: all.iter().map(received).collect(), ..Self::default() }
    }
}

/// Passes the selected records of `source` to `emit`, with all values expanded. `base` is the state whose contents the
/// caller already has.
pub fn read(
    source: &dyn Source,
    base: Option<&dyn Source>,
    selection: &Selection,
    emit: &mut dyn FnMut(Record) -> Result<(), Stop>,
) -> Result<(), Stop> {
    let (rows, offset) = (Rows(source), selection.lineage << FENCE_LINEAGE_SHIFT);
    let mut emit = |mut record: Record| {
        for link in record.links().into_iter().filter(|it| it.term != 0) {
            (link.term, link.index) = (0, link.index.saturating_add(offset));
        }
        emit(record)
    };
    let partition = rows.get::<MetaRow>(&keys::meta())?.unwrap_or_default().partition;
    let reader = Reader { rows, base: base.map(Rows), selection, partition };
    match selection.scope() {
        Scope::Contents => {
            reader.instances(&mut emit)?;
            reader.entities(&mut emit)?;
            reader.others(&mut emit)
        }
        Scope::Events => feed::read_events(rows, selection.hub, &mut emit),
        Scope::InFlight => {
            reader.detached_activities(&mut emit)?;
            reader.messages(&mut emit)?;
            reader.sweeps(&mut emit)
        }
    }
}

struct Reader<'a> {
    rows: Rows<'a>,
    base: Option<Rows<'a>>,
    selection: &'a Selection,
    partition: u32,
}

/// How a row compares with the base.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Same,
    Written,
    Removed,
}

/// The text after the table's tag.
fn name_in(key: &Key) -> String {
    String::from_utf8_lossy(key.as_bytes().get(1..).unwrap_or_default()).into_owned()
}

impl Reader<'_> {
    /// Visits the rows of a table in both states. A removed row has its former bytes.
    fn compare(
        &self,
        table: u8,
        mut visit: impl FnMut(&Key, &Bytes, Change) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let table = KeyBuilder::table(table);
        let (mut new_rows, mut old_rows) =
            (self.rows.scan(table.clone()), self.base.map(|it| it.scan(table)));
        let mut next_old = || old_rows.as_mut().map_or(Ok(None), |it| it.next());
        let (mut new, mut old) = (new_rows.next()?, next_old()?);
        loop {
            let ((key, bytes), order) = match (&new, &old) {
                (None, None) => return Ok(()),
                (Some(new), Some(old)) if new.0 <= old.0 => (new, new.0.cmp(&old.0)),
                (Some(new), None) => (new, Ordering::Less),
                (_, Some(old)) => (old, Ordering::Greater),
            };
            match order {
                Ordering::Greater if mutants::active(mutants::RESIZE_MISSES_REMOVALS) => {}
                Ordering::Greater => visit(key, bytes, Change::Removed)?,
                _ if new == old => visit(key, bytes, Change::Same)?,
                Ordering::Less | Ordering::Equal => visit(key, bytes, Change::Written)?,
            }
            if order.is_le() {
                new = new_rows.next()?;
            }
            if order.is_ge() {
                old = next_old()?;
            }
        }
    }

    /// Emits a record for each row of a table that has changed, if `body` makes one.
    fn changes(
        &self,
        table: u8,
        emit: Emit<'_>,
        body: impl Fn(&Key, &Bytes, Change) -> Result<Option<Body>, Stop>,
    ) -> Result<(), Stop> {
        self.compare(table, |key, bytes, change| match change {
            Change::Same => Ok(()),
            Change::Written | Change::Removed => body(key, bytes, change)?.map_or(Ok(()), |body| {
                self.emit_expanded(Record { body: Some(body), is_removed: change == Change::Removed }, emit)
            }),
        })
    }

    fn emit_expanded(&self, mut record: Record, emit: Emit<'_>) -> Result<(), Stop> {
        let is_removed = record.is_removed;
        for text in record.texts() {
            // The payloads of a removed row may be gone.
            if is_removed { text.clear() } else { self.rows.expand(Some(text))? }
        }
        emit(record)
    }

    fn instances(&self, emit: Emit<'_>) -> Result<(), Stop> {
        // A child's purge, and a sweep, change its row without its parent's.
        let mut parents = BTreeSet::new();
        for table in [keys::CHILD, keys::EARLIER_CHILD].into_iter().filter(|_| self.base.is_some()) {
            self.compare(table, |_, bytes, change| {
                if change != Change::Same {
                    parents.insert(parse::<ChildRow>(bytes)?.parent.instance);
                }
                Ok(())
            })?;
        }
        // By instance: the executions whose children a sweep has yet to move to its family.
        let mut unswept = BTreeMap::<String, Vec<u64>>::new();
        self.rows.each(KeyBuilder::table(keys::SWEEP), |_, sweep: SweepRow| {
            if sweep.children() == ChildrenAction::Kept {
                unswept.entry(sweep.instance).or_default().push(sweep.execution);
            }
            Ok(())
        })?;
        self.compare(keys::INSTANCE, |key, bytes, change| {
            if change == Change::Same && parents.is_empty() {
                return Ok(());
            }
            let id = name_in(key);
            match change {
                Change::Same if !parents.contains(&id) => Ok(()),
                Change::Removed => {
                    let body = Body::Instance(Box::new(InstanceRecord { id, ..InstanceRecord::default() }));
                    emit(Record { body: Some(body), is_removed: true })
                }
                Change::Same | Change::Written => {
                    let unswept = unswept.get(&id).map_or(&[][..], Vec::as_slice);
                    instance::read(self.rows, (id, parse(bytes)?), unswept, emit)
                }
            }
        })
    }

    fn entities(&self, emit: Emit<'_>) -> Result<(), Stop> {
        self.compare(keys::ENTITY, |key, bytes, change| {
            let row: EntityRow = parse(bytes)?;
            match change {
                // The cancellation of a queued lock request does not change the entity's row.
                Change::Same if length(row.waiting) == 0 => Ok(()),
                Change::Removed => {
                    let body =
                        Body::Entity(Box::new(EntityRecord { id: name_in(key), ..EntityRecord::default() }));
                    emit(Record { body: Some(body), is_removed: true })
                }
                Change::Same | Change::Written => entity::read(self.rows, (name_in(key), row), emit),
            }
        })
    }

    fn others(&self, emit: Emit<'_>) -> Result<(), Stop> {
        let is_resize = self.selection.is_resize;
        self.changes(keys::SCHEDULED, emit, |key, bytes, _| {
            let ScheduledRow { due, operation } = parse(bytes)?;
            let source = [&self.partition.to_be_bytes(), key.as_bytes()].concat();
            let source = if is_resize { source.into() } else { Bytes::new() };
            Ok(Some(Body::ScheduledOperation(ScheduledOperation { due, operation, source })))
        })?;
        self.changes(keys::STOPPED, emit, |key, _, _| Ok(Some(Body::StoppedEntity(name_in(key)))))?;
        self.changes(SCHEDULE, emit, |key, bytes, _| {
            let state = ScheduleRow { generation: 0, ..parse(bytes)? };
            Ok(Some(Body::Schedule(Box::new(ScheduleRecord { name: name_in(key), state }))))
        })?;
        // A new lineage ends the role of a partition's active process.
        self.changes(SINGLETON, emit, |key, bytes, _| {
            let record = SingletonRecord { name: name_in(key), holder: parse(bytes)? };
            Ok((record.name != ACTIVE_PROCESS).then_some(Body::Singleton(record)))
        })?;
        self.changes(ITEM, emit, |key, bytes, _| {
            let (kind, collection, key) = crate::partition::collections::rows::item_of(key)
                .ok_or_else(|| Stop("the key of a collection's item is malformed".to_owned()))?;
            let (partition, item) = (self.partition, Item { key, ..parse(bytes)? });
            Ok(Some(Body::CollectionItem(CollectionItem { partition, kind: kind.into(), collection, item })))
        })?;
        if !is_resize {
            return Ok(());
        }
        feed::read_settings(self.rows, emit)?;
        self.changes(keys::REQUEST_AGE, emit, |_, bytes, change| {
            let age: RequestAgeRow = parse(bytes)?;
            if change == Change::Removed || age.request.is_from_gateway() {
                return Ok(None);
            }
            let reply = self.rows.get(&keys::request(&age.request))?;
            Ok(reply.map(|reply| Body::Request(RequestRecord { age, reply })))
        })
    }

    fn detached_activities(&self, emit: Emit<'_>) -> Result<(), Stop> {
        self.rows.each(keys::of(keys::ACTIVITY, DETACHED), |key, row: ActivityRow| {
            let (instance, execution) = (row.instance.as_str().to_owned(), row.execution.as_str().to_owned());
            let version = Some(row.offered_version.as_str().to_owned()).filter(|it| !it.is_empty());
            let activity = instance::read_activity(self.rows, (DETACHED, &key), row)?;
            emit(
                Body::DetachedActivity(Box::new(DetachedActivity { instance, execution, version, activity }))
                    .into(),
            )
        })
    }

    fn messages(&self, emit: Emit<'_>) -> Result<(), Stop> {
        for (to, received) in (0..).zip(&self.selection.received) {
            self.rows.each(KeyBuilder::table(keys::OUTBOX).small(to), |key, message: Message| {
                let is_applied = key <= keys::outbox(PartitionId(to), *received);
                if is_applied && !mutants::active(mutants::TRANSFER_REPEATS_MESSAGES) {
                    return Ok(());
                }
                self.emit_expanded(Body::Message(Box::new(message)).into(), emit)
            })?;
        }
        Ok(())
    }

    /// The messages that unfinished sweeps would send.
    fn sweeps(&self, emit: Emit<'_>) -> Result<(), Stop> {
        self.rows.each(KeyBuilder::table(keys::SWEEP), |_, sweep: SweepRow| {
            let action = sweep.children();
            let earlier = (sweep.family != 0).then_some((keys::EARLIER_CHILD, sweep.family));
            let tables = [(keys::CHILD, sweep.execution)].into_iter().chain(earlier);
            for (table, number) in
                tables.filter(|_| matches!(action, ChildrenAction::Purged | ChildrenAction::Terminated))
            {
                self.rows.each(keys::of(table, number), |key, row: ChildRow| {
                    if row.standing() == ChildStatus::Removed || key.as_bytes() <= sweep.after.as_ref() {
                        return Ok(());
                    }
                    let ChildRow { child: instance, parent, standing: _ } = row;
                    let body = if action == ChildrenAction::Purged {
                        MessageBody::PurgeInstance(PurgeInstance { instance, parent })
                    } else {
                        let (parent, output) = (Some(parent), sweep.reason.clone());
                        MessageBody::TerminateInstance(TerminateInstance {
                            instance,
                            parent,
                            output,
                            recursive: true,
                        })
                    };
                    self.emit_expanded(Body::Message(Box::new(Message { body: Some(body) })).into(), emit)
                })?;
            }
            Ok(())
        })
    }
}
