//! Derives all unfinished effects from the rows, a page at a time.
//!
//! Only the tables of pending work are scanned, so idle instances cost nothing at restart. Replies
//! are not re-derived: the client retries (`state::requests`).

use bytes::Bytes;

use crate::id::{EntityId, InstanceId, PartitionId};
use crate::partition::command::{AdvanceEntity, Command, Message, Sweep};
use crate::partition::effect::{Effect, Effects};
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::entities::{Entity, EntityRow};
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::payloads::IdleRow;
use crate::partition::state::queue::QueueChunk;
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::terminations::TerminationRow;
use crate::partition::state::timers::DueRow;
use crate::payload::{Reference, references};
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// Rows scanned per page.
const PAGE_ROWS: usize = 64;
/// Inbox chunks scanned per page; fewer, because they are larger.
const PAGE_CHUNKS: usize = 16;

/// Where the next page begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    table: WorkTable,
    from: Option<Key>,
}

/// The tables of pending work, in scan order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WorkTable {
    Turns,
    Batches,
    Activities,
    Timers,
    Scheduled,
    IdlePayloads,
    Outbox,
    Terminations,
    Sweeps,
}

impl Cursor {
    /// The first page.
    pub const START: Self = Self { table: WorkTable::Turns, from: None };
}

impl Default for Cursor {
    fn default() -> Self {
        Self::START
    }
}

impl WorkTable {
    fn tag(self) -> u8 {
        match self {
            Self::Turns => keys::INBOX,
            Self::Batches => keys::MAILBOX,
            Self::Activities => keys::ACTIVITY,
            Self::Timers => keys::TIMER_DUE,
            Self::Scheduled => keys::SCHEDULED,
            Self::IdlePayloads => keys::PAYLOAD_IDLE,
            Self::Outbox => keys::OUTBOX_CURSOR,
            Self::Terminations => keys::TERMINATION,
            Self::Sweeps => keys::SWEEP,
        }
    }

    fn limit(self) -> usize {
        match self {
            Self::Turns | Self::Batches => PAGE_CHUNKS,
            // Only the earliest is awaited; firing it schedules the next.
            Self::Timers | Self::Scheduled | Self::IdlePayloads => 1,
            Self::Activities | Self::Outbox | Self::Terminations | Self::Sweeps => PAGE_ROWS,
        }
    }

    fn next(self) -> Option<Self> {
        match self {
            Self::Turns => Some(Self::Batches),
            Self::Batches => Some(Self::Activities),
            Self::Activities => Some(Self::Timers),
            Self::Timers => Some(Self::Scheduled),
            Self::Scheduled => Some(Self::IdlePayloads),
            Self::IdlePayloads => Some(Self::Outbox),
            Self::Outbox => Some(Self::Terminations),
            Self::Terminations => Some(Self::Sweeps),
            Self::Sweeps => None,
        }
    }
}

/// One page of unfinished effects, and where the next begins.
pub fn outstanding(rows: &WorkingSet, cursor: Cursor) -> Result<(Effects, Option<Cursor>), Needs> {
    let tx = Transaction::new(rows);
    let Cursor { table, from } = cursor;
    let all = Range::all(KeyBuilder::table(table.tag()), table.limit());
    let range = Range { from: from.unwrap_or(all.from), ..all };
    let page = tx.range(&range)?;
    let mut effects = Effects::none();
    let resume = match table {
        WorkTable::Turns => turns(&tx, &page, &mut effects)?,
        WorkTable::Batches => batches(&tx, &page, &mut effects)?,
        WorkTable::Activities
        | WorkTable::Timers
        | WorkTable::Scheduled
        | WorkTable::IdlePayloads
        | WorkTable::Outbox
        | WorkTable::Terminations
        | WorkTable::Sweeps => {
            page.iter()
                .filter_map(|(key, bytes)| rebuild(table, key, bytes))
                .for_each(|effect| effects.push(effect));
            page.last().map(|(key, _)| key.next())
        }
    };
    let first_only = matches!(table, WorkTable::Timers | WorkTable::Scheduled | WorkTable::IdlePayloads);
    let more = page.len() >= range.limit && !first_only;
    let next = match resume.filter(|_| more) {
        Some(from) => Some(Cursor { table, from: Some(from) }),
        None => table.next().map(|table| Cursor { table, from: None }),
    };
    Ok((effects, next))
}

/// Offers one turn per instance with a non-empty inbox, however many chunks it has.
fn turns(tx: &Transaction, page: &[(Key, Bytes)], effects: &mut Effects) -> Loaded<Option<Key>> {
    let (owners, resume) = owners(page);
    let ids: Vec<InstanceId> = owners.iter().filter_map(|owner| InstanceId::parse(owner).ok()).collect();
    tx.want(ids.iter().map(keys::instance))?;
    for id in ids {
        let Some(row) = tx.kept::<InstanceRow>(&keys::instance(&id))? else { continue };
        let instance = Instance::from_row(id, row);
        if instance.has_turn() {
            effects.push(Effect::OfferTurn {
                instance: instance.id,
                name: instance.row.name.clone(),
                version: instance.row.version.clone().unwrap_or_default(),
            });
        }
    }
    Ok(resume)
}

/// Like [`turns`], for entities. An entity has two queues, so it may be offered twice.
fn batches(tx: &Transaction, page: &[(Key, Bytes)], effects: &mut Effects) -> Loaded<Option<Key>> {
    let (owners, resume) = owners(page);
    let ids: Vec<EntityId> = owners.iter().filter_map(|owner| EntityId::parse(owner).ok()).collect();
    tx.want(ids.iter().map(keys::entity))?;
    for id in ids {
        let Some(row) = tx.get::<EntityRow>(&keys::entity(&id))? else { continue };
        let entity = Entity { id, row };
        if entity.is_scanning() {
            let entity = entity.id.as_str().to_owned();
            effects.push(Effect::follow_up(Command::AdvanceEntity(AdvanceEntity { entity })));
        } else if entity.has_batch() {
            effects.push(Effect::OfferBatch { entity: entity.id });
        }
    }
    Ok(resume)
}

/// The owners of these chunks, and the key at which the next queue may begin.
fn owners(page: &[(Key, Bytes)]) -> (Vec<String>, Option<Key>) {
    let mut owners: Vec<String> = Vec::new();
    let mut resume = None;
    for (key, bytes) in page {
        let chunk: QueueChunk = decode(bytes);
        if owners.last() != Some(&chunk.owner) {
            owners.push(chunk.owner);
        }
        // Skip the rest of this queue.
        resume = number(key).map(|number| keys::of(key.table(), number).end());
    }
    (owners, resume)
}

fn rebuild(table: WorkTable, key: &Key, bytes: &Bytes) -> Option<Effect> {
    match table {
        WorkTable::Turns | WorkTable::Batches => None,
        WorkTable::Activities => Some(decode::<ActivityRow>(bytes).offer(keys::task_of(key)?)),
        WorkTable::Timers => Some(Effect::WakeAt(decode::<DueRow>(bytes).due.into())),
        WorkTable::Scheduled => Some(Effect::WakeAt(decode::<ScheduledRow>(bytes).due.into())),
        WorkTable::IdlePayloads => Some(Effect::WakeAt(decode::<IdleRow>(bytes).until.into())),
        WorkTable::Outbox => {
            let to = PartitionId(u32::from_be_bytes(*key.as_bytes().get(1..)?.first_chunk()?));
            let cursor: OutboxCursor = decode(bytes);
            cursor.is_outstanding().then_some(Effect::Send { to, upto: cursor.last })
        }
        WorkTable::Terminations => {
            let row: TerminationRow = decode(bytes);
            let instance = InstanceId::parse(&row.instance).ok()?;
            Some(Effect::AwaitTermination { instance, execution: row.execution })
        }
        WorkTable::Sweeps => {
            let row: SweepRow = decode(bytes);
            Some(Effect::follow_up(Command::Sweep(Sweep { instance: row.instance })))
        }
    }
}

fn number(key: &Key) -> Option<u64> {
    Some(u64::from_be_bytes(*key.as_bytes().get(1..)?.first_chunk()?))
}

/// The messages for `to` after number `after`, at most `limit`, with their numbers.
pub(crate) fn outbox_page(
    rows: &WorkingSet,
    to: PartitionId,
    after: u64,
    limit: usize,
) -> Result<Vec<(u64, Message)>, Needs> {
    let tx = Transaction::new(rows);
    let cursor: OutboxCursor = tx.get(&keys::outbox_cursor(to))?.unwrap_or_default();
    let after = after.max(cursor.acknowledged);
    if after >= cursor.last {
        return Ok(Vec::new());
    }
    let to_end = Range {
        from: keys::outbox(to, after + 1),
        to: KeyBuilder::table(keys::OUTBOX).small(to.0).end(),
        limit,
    };
    let page = tx.range(&to_end)?;
    let sequence = |key: &Key| key.as_bytes().get(5..)?.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    Ok(page.iter().filter_map(|(key, bytes)| Some((sequence(key)?, decode(bytes)))).collect())
}

/// The payload references in messages `first` through `last` for `to`, each with its message number.
pub(crate) fn outbox_references(
    rows: &WorkingSet,
    to: PartitionId,
    (first, last): (u64, u64),
) -> Result<Vec<(u64, Reference)>, Needs> {
    let tx = Transaction::new(rows);
    let mut found = Vec::new();
    for sequence in first..=last {
        let bytes = tx.bytes(&keys::outbox(to, sequence))?.unwrap_or_default();
        found.extend(references(&bytes).map(|reference| (sequence, reference)));
    }
    Ok(found)
}
