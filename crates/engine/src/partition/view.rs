//! Partition queries. On `Err(Needs)`, load the listed rows and retry.
//!
//! A result may include uncommitted state; the caller decides when to release it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::event::{FailureDetails, OrchestrationTraceContext, TraceContext, encode};
use crate::id::{Epoch, InstanceId, LeaseEpoch, Lineage, LogId, PartitionId, Text};
use crate::limits;
use crate::partition::command::{ActivityKey, Message, Parent};
pub use crate::partition::entities::view::*;
pub use crate::partition::family::*;
use crate::partition::listing;
pub use crate::partition::open_activities::*;
use crate::partition::outstanding::{self, outbox_page};
pub use crate::partition::past_reply::past_reply;
use crate::partition::state::activities::{ActivityRow, DETACHED};
use crate::partition::state::finished::FinishedRow;
use crate::partition::state::history::{Audience, events_in_full, full_bytes, read_chunk};
use crate::partition::state::inbox::InboxItem;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::past::{TaskInputs, past};
use crate::partition::state::payloads::{self, PayloadRow, put_in_place};
use crate::partition::state::queue::ScanControl;
use crate::partition::state::status::{Status, StatusName};
use crate::partition::state::values::{Value, ValueRow};
pub use crate::partition::waiting::*;
use crate::payload::{PayloadHash, Reference, names_payload, whole_bytes};
use crate::rows::{Cached, Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

/// A turn to hand to a worker.
#[derive(Debug, Clone, PartialEq)]
pub struct Turn {
    /// The instance id.
    pub instance: InstanceId,
    /// The execution id.
    pub execution: Text,
    /// The turn's number in the execution, from 1.
    pub turn: u64,
    /// The orchestration's clock in this turn: the time of its `OrchestratorStarted`.
    pub started_at: Timestamp,
    /// The orchestration's clock in the previous turn.
    pub follows: Option<Timestamp>,
    /// How many inbox events the turn receives. Echoed in its result.
    pub delivered: u32,
    /// Its orchestration's name.
    pub name: Text,
    /// The orchestration's version.
    pub version: Option<Text>,
    /// Committed events as stored: concatenated they are the encoding of
    /// `OrchestratorRequest.pastEvents`.
    pub past: Vec<Bytes>,
    /// Encoded events for `newEvents`, `OrchestratorStarted` first.
    pub new_events: Vec<Bytes>,
    /// The W3C `traceparent` that the instance was started with.
    pub trace_parent: Option<String>,
    /// The trace context that the worker returned with its last turn.
    pub trace: Option<OrchestrationTraceContext>,
    /// The history's size. Above the requested limit it is never sent in one message, and `past` omits large payloads.
    pub past_bytes: usize,
    /// Total size of past and new events. Above the work item limit, the turn needs a worker that can stream history.
    pub bytes: usize,
    /// Bytes that `past` and `new_events` each gain when their packed texts are expanded. The sizes above include them.
    pub packed: (usize, usize),
}

/// An activity to hand to a worker.
#[derive(Debug, Clone, PartialEq)]
pub struct ActivityTask {
    /// Identifies the scheduled activity.
    pub key: ActivityKey,
    /// The scheduling action's id.
    pub task: i32,
    /// The execution that scheduled it.
    pub execution: Text,
    /// The activity's name.
    pub name: Text,
    /// The activity's own version.
    pub version: Option<Text>,
    /// JSON text.
    pub input: Option<String>,
    /// User-defined key-value tags.
    pub tags: BTreeMap<String, String>,
    /// W3C trace context.
    pub trace: Option<TraceContext>,
}

/// An instance's current state.
#[derive(Debug, Clone, PartialEq)]
pub struct InstanceView {
    /// The instance id.
    pub instance: InstanceId,
    /// Its orchestration's name.
    pub name: String,
    /// The orchestration's version.
    pub version: Option<String>,
    /// The execution id.
    pub execution: String,
    /// The execution that it was started with, if continue-as-new or a rewind has replaced that.
    pub first_execution: Option<String>,
    /// The runtime status.
    pub status: StatusName,
    /// What it waits for.
    pub waiting: Waiting,
    /// A termination waits for the worker's confirmation.
    pub terminating: bool,
    /// When it was created; continue-as-new does not change it.
    pub created: Timestamp,
    /// When it last changed.
    pub updated: Timestamp,
    /// When it ended.
    pub completed: Option<Timestamp>,
    /// When it got its status. Unknown if that was before cluster version 7, or before an import.
    pub status_changed: Option<Timestamp>,
    /// Its scheduled start.
    pub scheduled_start: Option<Timestamp>,
    /// User-defined key-value tags.
    pub tags: BTreeMap<String, String>,
    /// The parent, if this is a sub-orchestration.
    pub parent: Option<Parent>,
    /// The turn that is due next.
    pub turn: u64,
    /// Events that wait in its inbox.
    pub inbox: u32,
    /// Events in its history.
    pub history_events: u64,
    /// Bytes of its history.
    pub history_bytes: u64,
    /// JSON text; set only if values were requested.
    pub input: Option<String>,
    /// JSON text; set only if values were requested and the instance has ended.
    pub output: Option<String>,
    /// JSON text; included even if values were not requested.
    pub custom_status: Option<String>,
    /// Why it failed; included even if values were not requested.
    pub failure: Option<FailureDetails>,
}

/// Selects instances. Empty or absent fields match everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InstancesFilter {
    /// The statuses to match.
    pub statuses: Vec<StatusName>,
    /// Inclusive lower bound of the creation time.
    pub created_from: Option<Timestamp>,
    /// Exclusive upper bound of the creation time.
    pub created_to: Option<Timestamp>,
    /// Id prefix.
    pub prefix: String,
}

/// A page of instances, without payloads.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InstancesPage {
    /// In id order. May be short, or even empty, although more follow.
    pub instances: Vec<InstanceView>,
    /// The cursor of the next page, if there is one.
    pub next: Option<InstanceId>,
}

/// An entry in the index of finished instances by time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finished {
    /// When it ended.
    pub at: Timestamp,
    /// The instance id.
    pub instance: InstanceId,
    /// How it ended.
    pub status: StatusName,
}

/// One event of a history, as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedEvent {
    /// An encoded `HistoryEvent`.
    pub event: Bytes,
    /// Whether workers receive it.
    pub visible: bool,
}

/// A page of a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryPage {
    /// The execution that the events belong to.
    pub execution: String,
    /// In order.
    pub events: Vec<RecordedEvent>,
    /// The cursor of the next page, if there is one.
    pub next: Option<u64>,
}

/// How many instances there are.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Counts {
    /// By status.
    pub by_status: BTreeMap<StatusName, u64>,
    /// Instances that no worker can run, also counted by status.
    pub stuck: u64,
    /// Instances whose code does not match their history, also counted by status.
    pub held: u64,
    /// Entities that no worker can run.
    pub stuck_entities: u64,
    /// Whether any entity is locked.
    pub has_locks: bool,
    /// Whether any instance awaits a [`Recheck`](crate::partition::command::Recheck).
    pub has_unconfirmed: bool,
}

/// A partition's metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Meta {
    /// Which partition it is; `None` before its first `RaiseEpoch`.
    pub partition: Option<PartitionId>,
    /// The hub's partition count.
    pub partitions: u32,
    /// Lineage, lease and the term of the last applied entry.
    pub epoch: Epoch,
    /// The owning site.
    pub owner: String,
    /// The owner app. If empty, workers of any app receive work.
    pub app: String,
    /// The last applied entry.
    pub applied: LogId,
    /// The time of the last applied entry.
    pub at: Timestamp,
    /// The wrapping sum of `row_digest` over all rows but this one. Stale in [`WorkingSet::over_overlay`].
    pub digest: u64,
    /// Messages ever parked because their lineage was unknown.
    pub orphans: u64,
}

/// A large payload that is stored out of line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PayloadView {
    /// The content hash.
    pub hash: PayloadHash,
    /// The size of the whole payload.
    pub bytes: u32,
    /// Bytes stored so far.
    pub stored: u32,
    /// The number of references to it in other rows.
    pub references: u64,
}

/// Space reserved in a work item for everything but the events.
const ENVELOPE_BYTES: usize = 8 << 10;
/// Bytes of external events in the first turn of an instance that carries events over.
const PORTION_BYTES_MIN: usize = 1 << 10;
/// Its later turns get this multiple of their history, so they reach an event far back in a few steps.
const PORTION_GROWTH: usize = 3;

/// The turn that is ready for dispatch, if any, limited to a work item of `bytes_max` if possible. `epoch` must be the
/// partition's own.
pub fn turn(
    rows: &WorkingSet,
    instance: &InstanceId,
    epoch: Epoch,
    now: Timestamp,
    bytes_max: usize,
) -> Result<Option<Turn>, Needs> {
    turn_within(rows, instance, epoch, now, TurnBudget::inline(bytes_max))
}

/// Size bounds of a turn, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct TurnBudget {
    /// The whole work item.
    pub item: usize,
    /// A longer history is streamed: it takes no room, and its payloads are not loaded.
    pub history: usize,
    /// New events beyond the first. A continue-as-new carries them in its response, whose size is limited.
    pub events: usize,
    /// The worker's SDK never reads the inputs of past tasks. Other workers get them as long as they fit.
    pub omits_inputs: bool,
}

impl TurnBudget {
    /// For a worker that cannot stream history.
    pub fn inline(item: usize) -> Self {
        Self { item, history: item, events: item, omits_inputs: false }
    }
}

/// Like [`turn`], with a separate bound on the history.
pub fn turn_within(
    rows: &WorkingSet,
    instance: &InstanceId,
    epoch: Epoch,
    now: Timestamp,
    budget: TurnBudget,
) -> Result<Option<Turn>, Needs> {
    let tx = Transaction::new(rows);
    let meta: Cached<MetaRow> = tx.kept(&keys::meta())?.unwrap_or_default();
    let ours = epoch.lineage.0 == meta.lineage && epoch.lease.0 == meta.lease;
    let Some(row) = tx.kept::<InstanceRow>(&keys::instance(instance))?.filter(|_| ours) else {
        return Ok(None);
    };
    let instance = Instance::from_row(instance.clone(), row);
    if !instance.has_turn() {
        return Ok(None);
    }
    let row = &instance.row;
    let inputs = if budget.omits_inputs { TaskInputs::Omitted } else { TaskInputs::Included };
    let mut past = past(&tx, row, inputs)?;
    let is_resolved = past.names_payloads() && past.bytes <= budget.history;
    if is_resolved {
        past.resolve(&tx)?;
    }
    let past_bytes = past.bytes;
    let follows = row.started_at.map(Timestamp::from);
    let started_at = follows.map_or(now, |last| now.max(last.plus(std::time::Duration::from_micros(1))));
    let inline = if past_bytes > budget.history { 0 } else { past_bytes };
    let remaining = budget.item.saturating_sub(inline + ENVELOPE_BYTES).min(budget.events);
    // Continue-as-new returns unread events to the inbox, so each execution would otherwise be sent all of them.
    let portion = if row.carries_events {
        PORTION_BYTES_MIN.max(past_bytes.saturating_mul(PORTION_GROWTH))
    } else {
        usize::MAX
    };
    let (delivered, mut new_events) = new_events(&tx, &instance, started_at, remaining, portion)?;
    let stored = |events: &[Bytes]| events.iter().map(Bytes::len).sum::<usize>();
    let mut new_bytes = new_events.iter().map(|it| whole_bytes(it)).sum::<usize>();
    // A large payload may look like a packed text, so a turn that has one leaves nothing to unpack.
    if is_resolved || new_bytes > stored(&new_events) && new_events.iter().any(|it| names_payload(it)) {
        new_events = events_in_full(&tx, new_events)?;
        new_bytes = stored(&new_events);
        if !is_resolved && past.bytes <= budget.history {
            past.resolve(&tx)?;
        }
    }
    let packed = (past.bytes - stored(&past.events), new_bytes - stored(&new_events));
    let bytes = past.bytes + new_bytes;
    if !budget.omits_inputs && budget.history >= budget.item && bytes + ENVELOPE_BYTES > budget.item {
        return turn_within(rows, &instance.id, epoch, now, TurnBudget { omits_inputs: true, ..budget });
    }
    Ok(Some(Turn {
        instance: instance.id,
        execution: row.execution.clone(),
        turn: row.turn,
        started_at,
        follows,
        delivered,
        name: row.name.clone(),
        version: row.version.clone(),
        past: past.events,
        new_events,
        trace_parent: row.trace.as_ref().map(|trace| trace.trace_parent.clone()),
        trace: row.span.as_deref().cloned(),
        past_bytes: past.bytes,
        bytes,
        packed,
    }))
}

/// Bytes of an instance's history with all payloads. `None` if it does not exist.
pub fn history_bytes(rows: &WorkingSet, instance: &InstanceId) -> Result<Option<u64>, Needs> {
    let tx = Transaction::new(rows);
    tx.kept::<InstanceRow>(&keys::instance(instance))?.map(|row| full_bytes(&tx, &row)).transpose()
}

/// Bytes of an instance's history and inbox in a work item. Counting may stop at `enough`. `None` if the
/// instance has ended or does not exist.
pub fn turn_bytes(rows: &WorkingSet, instance: &InstanceId, enough: usize) -> Result<Option<usize>, Needs> {
    let tx = Transaction::new(rows);
    let row = tx.kept::<InstanceRow>(&keys::instance(instance))?;
    let open = row.map(|row| Instance::from_row(instance.clone(), row)).filter(|it| !it.is_ended());
    let Some(instance) = open else { return Ok(None) };
    if enough == 0 {
        return Ok(Some(0));
    }
    let mut bytes = past(&tx, &instance.row, TaskInputs::Omitted)?.bytes;
    instance.inbox_queue().scan(&tx, instance.row.inbox, |item| {
        bytes = bytes.saturating_add(whole_bytes(&InboxItem::read(item).event));
        if bytes < enough { ScanControl::Further } else { ScanControl::Enough }
    })?;
    Ok(Some(bytes))
}

/// `OrchestratorStarted`, then the waiting events that fit into `remaining` bytes, at least one. Also returns how many
/// inbox items they cover: events of older executions are counted and left out. It stops before an external event if
/// earlier ones have reached `portion` bytes.
fn new_events(
    tx: &Transaction,
    instance: &Instance,
    started_at: Timestamp,
    remaining: usize,
    portion: usize,
) -> Loaded<(u32, Vec<Bytes>)> {
    let mut delivered = 0_u32;
    let mut started = Vec::with_capacity(32);
    encode::orchestrator_started(&mut started, started_at.into(), None);
    let mut events = Vec::with_capacity(4);
    events.push(Bytes::from(started));
    let (mut bytes, mut external_bytes) = (0, 0_usize);
    instance.inbox_queue().scan(tx, instance.row.inbox, |item| {
        let item = InboxItem::read(item);
        let (size, is_external) = (whole_bytes(&item.event), item.execution == 0);
        bytes = size.saturating_add(bytes + 8);
        if (bytes > remaining && delivered > 0) || (is_external && external_bytes >= portion) {
            return ScanControl::Enough;
        }
        external_bytes += if is_external { size } else { 0 };
        delivered += 1;
        let next = item.goes_with_others();
        if item.is_for(instance.row.number) {
            events.push(item.event);
        }
        next
    })?;
    Ok((delivered, events))
}

/// The activity, if it is still pending.
pub fn activity(rows: &WorkingSet, key: &ActivityKey) -> Result<Option<ActivityTask>, Needs> {
    let tx = Transaction::new(rows);
    let task = key.task();
    let instance = tx.kept::<InstanceRow>(&keys::instance(&key.instance_id()))?;
    let open = instance.filter(|row| row.status.as_ref().and_then(Status::ended_at).is_none());
    let current = match open.map(|row| row.number) {
        Some(number) => tx.kept::<ActivityRow>(&keys::activity(number, task))?.map(|row| (number, row)),
        None => None,
    };
    let found = match current {
        Some(found) => Some(found),
        None => tx.kept::<ActivityRow>(&keys::activity(DETACHED, task))?.map(|row| (DETACHED, row)),
    };
    let Some((number, row)) = found.filter(|(_, row)| row.instance == key.instance) else { return Ok(None) };
    let mut input = if row.input_apart {
        tx.get::<ValueRow>(&keys::activity_input(number, task))?.and_then(|value| value.text)
    } else {
        row.input.clone()
    };
    input.as_mut().map_or(Ok(()), |text| put_in_place(&tx, text))?;
    Ok(Some(ActivityTask {
        key: key.clone(),
        task: row.task,
        execution: row.execution.clone(),
        name: row.name.clone(),
        version: row.version.clone(),
        input,
        tags: row.tags.clone(),
        trace: row.trace.clone(),
    }))
}

/// Looks up an instance, including its input and output if `with_values` is set.
pub fn instance(
    rows: &WorkingSet,
    id: &InstanceId,
    with_values: bool,
) -> Result<Option<InstanceView>, Needs> {
    let tx = Transaction::new(rows);
    let Some(row) = tx.kept::<InstanceRow>(&keys::instance(id))? else { return Ok(None) };
    let instance = Instance::from_row(id.clone(), row);
    let ended = instance.is_ended();
    let wanted = |value: &Value| {
        let requested = match value {
            Value::Input => with_values,
            Value::Output => with_values && ended,
            Value::CustomStatus | Value::Failure => true,
            Value::Redelivery => false,
        };
        requested && instance.row.has_value(*value)
    };
    let values: Vec<Value> = Value::ALL.into_iter().filter(wanted).collect();
    tx.want(values.iter().map(|value| instance.row.value_key(*value)))?;
    let mut view = bare(&instance);
    for value in values {
        let mut row: ValueRow = tx.get(&instance.row.value_key(value))?.unwrap_or_default();
        row.text.as_mut().map_or(Ok(()), |text| put_in_place(&tx, text))?;
        match value {
            Value::Input => view.input = row.text,
            Value::Output => view.output = row.text,
            Value::CustomStatus => view.custom_status = row.text,
            Value::Failure => view.failure = row.failure,
            Value::Redelivery => {}
        }
    }
    Ok(Some(view))
}

pub(super) fn bare(instance: &Instance) -> InstanceView {
    let row = &instance.row;
    let status = instance.status();
    let history = row.history.unwrap_or_default();
    let time = |stored: Option<crate::time::StoredTimestamp>| stored.map(Timestamp::from);
    InstanceView {
        instance: instance.id.clone(),
        name: row.name.as_str().to_owned(),
        version: row.version.as_deref().map(str::to_owned),
        execution: row.execution.as_str().to_owned(),
        first_execution: Some(instance.first_execution())
            .filter(|it| *it != row.execution.as_str())
            .map(str::to_owned),
        status: status.shown(),
        waiting: Waiting::of(instance),
        terminating: matches!(status, Status::Terminating(_)),
        created: time(row.created).unwrap_or_default(),
        updated: time(row.updated).unwrap_or_default(),
        completed: status.ended_at(),
        status_changed: status.ended_at().or_else(|| {
            time(row.status_changed.or(row.created.filter(|_| status.shown() == StatusName::Pending)))
        }),
        scheduled_start: time(row.scheduled_start),
        tags: row.tags.clone(),
        parent: row.parent.as_deref().cloned(),
        turn: row.turn,
        inbox: row.inbox.map_or(0, |inbox| inbox.length()),
        history_events: history.events(),
        history_bytes: history.bytes(),
        input: None,
        output: None,
        custom_status: None,
        failure: None,
    }
}

/// Instances after `after`, in order of their ids. Looks at a bounded number of rows, so a page
/// may be short although more follow.
pub fn instances(
    rows: &WorkingSet,
    filter: &InstancesFilter,
    after: Option<&InstanceId>,
    limit: usize,
) -> Result<InstancesPage, Needs> {
    let tx = Transaction::new(rows);
    if let Some(lists) = filter.lists() {
        return listing::instances(&tx, filter, &lists, after, limit);
    }
    let all = Range::all(KeyBuilder::table(keys::INSTANCE).text(&filter.prefix), limits::CASCADE_ROWS_MAX);
    let from =
        after.map_or_else(|| all.from.clone(), |after| keys::instance(after).next().max(all.from.clone()));
    let page = tx.range(&Range { from, ..all })?;
    let (mut instances, mut last, mut listed) = (Vec::new(), None, 0);
    for (key, bytes) in &page {
        if instances.len() >= limit || listed >= listing::PAGE_BYTES {
            return Ok(InstancesPage { instances, next: last });
        }
        let Some(id) = key.as_bytes().get(1..).and_then(|id| std::str::from_utf8(id).ok()) else { continue };
        let view = bare(&Instance::from_row(InstanceId::trusted(id), decode::<InstanceRow>(bytes).into()));
        last = Some(view.instance.clone());
        if filter.accepts(&view) {
            listed += view.listed_bytes();
            instances.push(view);
        }
    }
    let next = last.filter(|_| page.len() >= limits::CASCADE_ROWS_MAX);
    Ok(InstancesPage { instances, next })
}

/// Ended instances in order of (time, id), after the one given, which need not exist any more.
pub fn finished(
    rows: &WorkingSet,
    from: Timestamp,
    to: Timestamp,
    after: Option<(Timestamp, &InstanceId)>,
    limit: usize,
) -> Result<Vec<Finished>, Needs> {
    let tx = Transaction::new(rows);
    let prefix = KeyBuilder::table(keys::FINISHED);
    let begin = prefix.clone().time(from).key();
    let from = after.map_or(begin.clone(), |(at, id)| keys::finished(at, id).next().max(begin));
    let page = tx.range(&Range { from, to: prefix.time(to).key(), limit })?;
    let entry = |(_, bytes): &(Key, Bytes)| {
        let row: FinishedRow = decode(bytes);
        let status = StatusName::from_wire(row.status)?;
        Some(Finished { at: row.at.into(), instance: InstanceId::parse(&row.instance).ok()?, status })
    };
    Ok(page.iter().filter_map(entry).collect())
}

/// A page of a history ends with the event that brings it to this size.
const HISTORY_PAGE_BYTES: usize = 4 << 20;
/// Approximate number of short events per chunk, used to prefetch a page's chunks.
const EVENTS_IN_A_CHUNK: usize = 64;

/// Events of the current execution from `cursor`, which is 0 or the previous page's `next`.
pub fn history(
    rows: &WorkingSet,
    id: &InstanceId,
    cursor: u64,
    limit: usize,
) -> Result<Option<HistoryPage>, Needs> {
    let tx = Transaction::new(rows);
    let Some(row) = tx.kept::<InstanceRow>(&keys::instance(id))? else { return Ok(None) };
    let chunks = row.history.unwrap_or_default().chunks();
    let mut chunk = u32::try_from(cursor >> 32).unwrap_or(u32::MAX);
    let mut skip = usize::try_from(cursor & u64::from(u32::MAX)).unwrap_or(0);
    let likely = limit / EVENTS_IN_A_CHUNK;
    tx.want((chunk..chunks).take(likely).map(|chunk| keys::history(row.number, chunk)))?;
    let (mut events, mut visible) = (Vec::new(), Vec::new());
    let mut bytes = 0_usize;
    while chunk < chunks && events.len() < limit && bytes < HISTORY_PAGE_BYTES {
        let stored = tx.bytes(&keys::history(row.number, chunk))?.unwrap_or_default();
        let all = read_chunk(&stored).expect("a history chunk is read once when it is loaded");
        let count = all.len();
        for (audience, event) in all.into_iter().skip(skip) {
            bytes = bytes.saturating_add(whole_bytes(&event));
            events.push(event);
            visible.push(audience == Audience::All);
            skip += 1;
            if events.len() >= limit || bytes >= HISTORY_PAGE_BYTES {
                break;
            }
        }
        if skip >= count {
            chunk += 1;
            skip = 0;
        }
    }
    let next = (chunk < chunks).then(|| (u64::from(chunk) << 32) | u64::try_from(skip).unwrap_or(0));
    let events = events_in_full(&tx, events)?.into_iter().zip(visible);
    let events = events.map(|(event, visible)| RecordedEvent { event, visible }).collect();
    Ok(Some(HistoryPage { execution: row.execution.as_str().to_owned(), events, next }))
}

/// Messages for `to` after number `after`, with their numbers.
pub fn outbox(
    rows: &WorkingSet,
    to: PartitionId,
    after: u64,
    limit: usize,
) -> Result<Vec<(u64, Message)>, Needs> {
    outbox_page(rows, to, after, limit)
}

/// The payload references in messages `first` through `last` for `to`, each with its message number. The receiver must
/// have these payloads first.
pub fn outbox_references(
    rows: &WorkingSet,
    to: PartitionId,
    (first, last): (u64, u64),
) -> Result<Vec<(u64, Reference)>, Needs> {
    outstanding::outbox_references(rows, to, (first, last))
}

/// The stored parts of a large payload; `None` if it is missing or incomplete.
pub fn payload(rows: &WorkingSet, reference: Reference) -> Result<Option<Vec<Bytes>>, Needs> {
    payloads::parts(&Transaction::new(rows), reference)
}

/// Large payloads in the order of their hashes, after `after`.
pub fn payloads(
    rows: &WorkingSet,
    after: Option<PayloadHash>,
    limit: usize,
) -> Result<Vec<PayloadView>, Needs> {
    let all = Range::all(KeyBuilder::table(keys::PAYLOAD), limit);
    let from = after.map_or_else(|| all.from.clone(), |after| keys::payload(after).next());
    let page = Transaction::new(rows).range(&Range { from, ..all })?;
    let view = |(key, bytes): &(Key, Bytes)| {
        let hash = key.as_bytes().get(1..).and_then(PayloadHash::from_slice)?;
        let PayloadRow { bytes, stored, references, .. } = decode(bytes);
        Some(PayloadView { hash, bytes, stored, references })
    };
    Ok(page.iter().filter_map(view).collect())
}

/// How many instances there are, by status.
pub fn counts(rows: &WorkingSet) -> Result<Counts, Needs> {
    let meta: Cached<MetaRow> = Transaction::new(rows).kept(&keys::meta())?.unwrap_or_default();
    let mut counts = meta.counts.unwrap_or_default();
    let by_status = StatusName::ALL.into_iter().map(|status| (status, *counts.of(status))).collect();
    let locked = Transaction::new(rows).range(&Range::all(KeyBuilder::table(keys::LOCKED), 1))?;
    let unconfirmed = Transaction::new(rows).range(&Range::all(KeyBuilder::table(keys::UNCONFIRMED), 1))?;
    Ok(Counts {
        has_unconfirmed: !unconfirmed.is_empty(),
        by_status,
        stuck: counts.stuck,
        held: counts.held,
        stuck_entities: meta.stuck_entities,
        has_locks: !locked.is_empty(),
    })
}

/// Reads the partition's metadata.
pub fn meta(rows: &WorkingSet) -> Result<Meta, Needs> {
    let row: Cached<MetaRow> = Transaction::new(rows).kept(&keys::meta())?.unwrap_or_default();
    Ok(Meta {
        partition: (row.partitions > 0).then(|| row.id()),
        partitions: row.partitions,
        epoch: Epoch { lineage: Lineage(row.lineage), lease: LeaseEpoch(row.lease), term: row.term },
        applied: row.last(),
        at: row.last_at(),
        digest: row.digest,
        orphans: row.orphans,
        owner: row.owner.clone(),
        app: row.app.clone(),
    })
}
