//! Invariants that span tables, one function each, as listed in `docs/internals/invariants.md`.
//!
//! [`check`] examines every row and needs them all in memory. [`check_changed`] runs after each
//! entry in debug builds, on the changed rows only. Single-table invariants are documented at their
//! fields.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use prost::Message as _;

use crate::event::{EventKind, HistoryEvent};
use crate::id::InstanceId;
use crate::partition::entities::invariants::{
    entities_are_something, entity_calls_are_counted, free_entities_are_taken, locks_are_found,
    mailbox_is_whole,
};
use crate::partition::payloads::{idle_payloads_are_found, payloads_are_counted, payloads_are_whole};
use crate::partition::state::activities::DETACHED;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::history::read_chunk;
use crate::partition::state::inbox::InboxItem;
use crate::partition::state::index::Index;
use crate::partition::state::instances::{Instance, InstanceRow};
use crate::partition::state::keys;
use crate::partition::state::listed::Listed;
use crate::partition::state::meta::{CountsRow, MetaRow};
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::queue::QueueChunk;
use crate::partition::state::status::Status;
use crate::partition::state::timers::DueRow;
use crate::partition::{feed, schedules};
use crate::rows::{Key, KeyBuilder, WorkingSet, decode, row_digest};
use crate::time::Timestamp;

/// An invariant that does not hold, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// The stored state digest is not the sum over the rows.
    DigestMatchesRows(String),
    /// The counts by status are not those of the instances, or that of stuck entities is wrong.
    CountsMatchInstances(String),
    /// A history's chunks, events or bytes do not match its head.
    HistoryIsWhole(String),
    /// An inbox's chunks or events do not match its head.
    InboxIsWhole(String),
    /// A task has more results than scheduling events.
    OneOutcomePerTask(String),
    /// A timer fired early.
    TimersNeverEarly(String),
    /// An orchestration's clock stood still or went back.
    OrchestrationClockRises(String),
    /// An execution has two start events, or does not begin with one.
    OneStartPerExecution(String),
    /// An instance's open task counts do not match the rows.
    OpenTasksAreCounted(String),
    /// A timer is indexed by due time but not by execution, or the reverse.
    TimersAreTwoRows(String),
    /// An outbox has a gap, or retains acknowledged messages.
    OutboxUntilAcknowledged(String),
    /// The index of finished instances has a missing or extra entry.
    FinishedListsEnded(String),
    /// The status index has a missing or extra entry.
    ListsMatchStatuses(String),
    /// A creation index has a missing or extra entry.
    IndexesMatchInstances(String),
    /// The index of pending terminations has a missing or extra entry.
    TerminationsAreFound(String),
    /// The queue of unconfirmed instances has a missing or extra entry.
    UnconfirmedAreQueued(String),
    /// An ended instance has pending events or open tasks, or its history does not record the end.
    EndedIsQuiet(String),
    /// Two instances share rows, or a number in use was never allocated.
    NumbersAreUnique(String),
    /// The feed has a gap, or a subscription's counts are not those of the rows.
    FeedIsContiguous(String),
    /// An entity exists without state, a lock or queued items, or a state exists without its entity.
    EntitiesAreSomething(String),
    /// A mailbox's chunks or items do not match its entity's row.
    MailboxIsWhole(String),
    /// The lock index has a missing or extra entry, or a live lock request is not queued.
    LocksAreFound(String),
    /// An unlocked entity has not granted the lock request at the head of its mailbox.
    FreeEntitiesAreTaken(String),
    /// An instance's count of open entity calls is wrong.
    EntityCallsAreCounted(String),
    /// The due-time index of schedules has a missing or extra entry.
    SchedulesAreTwoRows(String),
    /// A tick fired early.
    TicksNeverEarly(String),
    /// A payload's reference count differs from the references in the rows.
    PayloadsAreCounted(String),
    /// A large payload's parts or bytes do not match its row.
    PayloadsAreWhole(String),
    /// The idle index does not list exactly the unreferenced payloads.
    IdlePayloadsAreFound(String),
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Violation {}

/// The first invariant that does not hold. Every row must be in memory.
pub fn check(rows: &WorkingSet) -> Option<Violation> {
    let all = PartitionRows { rows };
    let one = [
        digest_matches_rows,
        counts_match_instances,
        numbers_are_unique,
        feed_is_contiguous,
        schedules_are_two_rows,
        ticks_never_early,
        unconfirmed_are_queued,
    ];
    let more = [timers_are_two_rows, outbox_until_acknowledged, finished_lists_ended, terminations_are_found];
    let more = more
        .into_iter()
        .chain([lists_match_statuses as fn(&PartitionRows) -> Option<Violation>, indexes_match_instances]);
    let entities = [entities_are_something, mailbox_is_whole, locks_are_found, free_entities_are_taken];
    let payloads = [payloads_are_counted, payloads_are_whole, idle_payloads_are_found];
    let each = [
        history_is_whole,
        inbox_is_whole,
        one_outcome_per_task,
        timers_never_early,
        orchestration_clock_rises,
        one_start_per_execution,
        open_tasks_are_counted,
        ended_is_quiet,
        entity_calls_are_counted,
    ];
    let whole = one.into_iter().chain(more).chain(entities).chain(payloads).find_map(|check| check(&all));
    whole
        .or_else(|| all.instances().find_map(|instance| each.iter().find_map(|check| check(&all, &instance))))
}

/// Checks the rows that the last entry changed, as far as possible without loading others.
pub fn check_changed(rows: &WorkingSet) -> Option<Violation> {
    let all = PartitionRows { rows };
    let instances = rows.changed().filter_map(|(key, value)| instance(key, value?));
    instances.map(|instance| tails_exist(&all, &instance)).find_map(|violation| violation)
}

fn schedules_are_two_rows(all: &PartitionRows) -> Option<Violation> {
    schedules::invariants::schedules_are_two_rows(all.rows).map(Violation::SchedulesAreTwoRows)
}

fn ticks_never_early(all: &PartitionRows) -> Option<Violation> {
    schedules::invariants::ticks_never_early(all.rows).map(Violation::TicksNeverEarly)
}

fn feed_is_contiguous(all: &PartitionRows) -> Option<Violation> {
    feed::invariants::feed_is_contiguous(all.rows).map(Violation::FeedIsContiguous)
}

/// The rows of a partition, table by table.
pub(crate) struct PartitionRows<'a> {
    rows: &'a WorkingSet,
}

fn instance(key: &Key, bytes: &Bytes) -> Option<Instance> {
    let id = std::str::from_utf8(key.as_bytes().get(1..)?).ok()?;
    (key.table() == keys::INSTANCE)
        .then(|| Instance::from_row(InstanceId::trusted(id), decode::<InstanceRow>(bytes).into()))
}

impl PartitionRows<'_> {
    pub(crate) fn table_rows(&self, builder: KeyBuilder) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.rows.between(&builder.clone().key(), &builder.end())
    }

    fn instances(&self) -> impl Iterator<Item = Instance> {
        self.table_rows(KeyBuilder::table(keys::INSTANCE)).filter_map(|(key, bytes)| instance(key, bytes))
    }

    pub(crate) fn meta(&self) -> MetaRow {
        self.rows.cell(&keys::meta()).flatten().map(decode).unwrap_or_default()
    }

    /// Every row.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.rows.iter()
    }

    fn has(&self, key: &Key) -> bool {
        self.rows.cell(key).flatten().is_some()
    }

    fn history(&self, row: &InstanceRow) -> Vec<HistoryEvent> {
        let chunks = self.table_rows(keys::of(keys::HISTORY, row.number));
        let events = chunks.flat_map(|(_, chunk)| read_chunk(chunk).unwrap_or_default());
        events.filter_map(|(_, event)| HistoryEvent::decode(event).ok()).collect()
    }

    fn waiting(&self, row: &InstanceRow) -> Vec<InboxItem> {
        // What an ended instance left behind waits for a sweep, not for a turn.
        let Some(head) = row.inbox else { return Vec::new() };
        let chunks = self.table_rows(keys::of(keys::INBOX, row.life));
        let items = chunks.flat_map(|(_, chunk)| decode::<QueueChunk>(chunk).items);
        items.skip(usize::try_from(head.skip()).unwrap_or(0)).map(InboxItem::read).collect()
    }

    /// The history plus this execution's inbox events.
    pub(crate) fn events(&self, row: &InstanceRow) -> Vec<HistoryEvent> {
        let waiting = self.waiting(row).into_iter().filter(|item| item.is_for(row.number));
        let waiting = waiting.filter_map(|item| HistoryEvent::decode(item.event).ok());
        self.history(row).into_iter().chain(waiting).collect()
    }
}

pub(crate) fn unless(
    holds: bool,
    violation: impl FnOnce(String) -> Violation,
    what: impl FnOnce() -> String,
) -> Option<Violation> {
    (!holds).then(|| violation(what()))
}

fn digest_matches_rows(all: &PartitionRows) -> Option<Violation> {
    let rows = all.rows.iter().filter(|(key, _)| key.table() != keys::META);
    let sum = rows.fold(0_u64, |sum, (key, value)| sum.wrapping_add(row_digest(key, value)));
    let kept = all.meta().digest;
    unless(sum == kept, Violation::DigestMatchesRows, || format!("kept {kept:#x}, rows {sum:#x}"))
}

fn counts_match_instances(all: &PartitionRows) -> Option<Violation> {
    let mut counts = CountsRow::default();
    for instance in all.instances() {
        *counts.of(instance.status().shown()) += 1;
        counts.held += u64::from(instance.row.hold.is_some() && instance.has_turn());
        counts.stuck += u64::from(matches!(instance.status(), Status::Stuck(_)));
    }
    let found = (counts, all.entities().map(|entity| u64::from(entity.row.stuck.is_some())).sum::<u64>());
    let kept = (all.meta().counts.unwrap_or_default(), all.meta().stuck_entities);
    unless(kept == found, Violation::CountsMatchInstances, || format!("kept {kept:?}, found {found:?}"))
}

fn numbers_are_unique(all: &PartitionRows) -> Option<Violation> {
    let mut seen = BTreeSet::new();
    let numbers = all.instances().flat_map(|instance| [instance.row.number, instance.row.life]);
    let families = all.instances().map(|instance| instance.row.family).filter(|family| *family != 0);
    let entities = all.entities().flat_map(|entity| [entity.row.number, entity.row.ahead_number]);
    let mut numbers = numbers.chain(families).chain(entities);
    let twice = numbers.find(|number| *number == DETACHED || !seen.insert(*number));
    let highest = seen.last().copied().unwrap_or(0);
    let given = all.meta().numbers_given();
    unless(twice.is_none() && highest <= given, Violation::NumbersAreUnique, || {
        format!("twice {twice:?}, highest {highest}, given {given}")
    })
}

fn timers_are_two_rows(all: &PartitionRows) -> Option<Violation> {
    let due = all.table_rows(KeyBuilder::table(keys::TIMER_DUE)).map(|(_, bytes)| {
        let row: DueRow = decode(bytes);
        keys::timer(row.number, row.task())
    });
    let lost = due.into_iter().find(|key| !all.has(key));
    let found = all.table_rows(KeyBuilder::table(keys::TIMER)).count();
    let armed = all.table_rows(KeyBuilder::table(keys::TIMER_DUE)).count();
    unless(lost.is_none() && found == armed, Violation::TimersAreTwoRows, || {
        format!("{armed} by due time, {found} by execution, lost {lost:?}")
    })
}

fn outbox_until_acknowledged(all: &PartitionRows) -> Option<Violation> {
    let mut expected = BTreeSet::new();
    for (key, bytes) in all.table_rows(KeyBuilder::table(keys::OUTBOX_CURSOR)) {
        let to =
            key.as_bytes().get(1..).and_then(|to| to.first_chunk()).map_or(0, |to| u32::from_be_bytes(*to));
        let cursor: OutboxCursor = decode(bytes);
        let kept = cursor.acknowledged + 1..=cursor.last;
        expected.extend(kept.map(|sequence| keys::outbox(crate::id::PartitionId(to), sequence)));
    }
    let kept: BTreeSet<Key> =
        all.table_rows(KeyBuilder::table(keys::OUTBOX)).map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::OutboxUntilAcknowledged, || format!("{odd:?}"))
}

fn finished_lists_ended(all: &PartitionRows) -> Option<Violation> {
    let ended = all.instances().filter_map(|i| Some(keys::finished(i.status().ended_at()?, &i.id)));
    let expected: BTreeSet<Key> = ended.collect();
    let kept: BTreeSet<Key> =
        all.table_rows(KeyBuilder::table(keys::FINISHED)).map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::FinishedListsEnded, || format!("{odd:?}"))
}

fn lists_match_statuses(all: &PartitionRows) -> Option<Violation> {
    let listed = all.instances().filter_map(|i| {
        let list = Listed::of(i.status().shown())?;
        Some(keys::listed(list.number(), &i.id))
    });
    let expected: BTreeSet<Key> = listed.collect();
    let kept: BTreeSet<Key> =
        all.table_rows(KeyBuilder::table(keys::LISTED)).map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::ListsMatchStatuses, || format!("{odd:?}"))
}

fn indexes_match_instances(all: &PartitionRows) -> Option<Violation> {
    let meta = all.meta();
    let mut expected = BTreeSet::new();
    for instance in all.instances() {
        let covering = Index::ALL.into_iter().filter(|index| meta.indexes(*index, &instance.id));
        expected.extend(covering.flat_map(|index| instance.index_keys(index)));
    }
    let tables = [keys::BY_STATE, keys::BY_NAME, keys::BY_TAG];
    let rows = tables.into_iter().flat_map(|it| all.table_rows(KeyBuilder::table(it)));
    let kept: BTreeSet<Key> = rows.map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::IndexesMatchInstances, || format!("{odd:?}"))
}

fn terminations_are_found(all: &PartitionRows) -> Option<Violation> {
    let waits = |instance: &Instance| matches!(instance.status(), Status::Terminating(_));
    let expected: BTreeSet<Key> = all.instances().filter(waits).map(|i| keys::termination(&i.id)).collect();
    let kept: BTreeSet<Key> =
        all.table_rows(KeyBuilder::table(keys::TERMINATION)).map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::TerminationsAreFound, || format!("{odd:?}"))
}

fn unconfirmed_are_queued(all: &PartitionRows) -> Option<Violation> {
    let queued = all.instances().filter_map(|i| i.row.unconfirmed).filter(|it| !it.is_rechecking());
    let expected: BTreeSet<Key> = queued.map(|it| keys::unconfirmed(it.place)).collect();
    let kept: BTreeSet<Key> =
        all.table_rows(KeyBuilder::table(keys::UNCONFIRMED)).map(|(key, _)| key.clone()).collect();
    let odd = kept.symmetric_difference(&expected).next();
    unless(odd.is_none(), Violation::UnconfirmedAreQueued, || format!("{odd:?}"))
}

fn history_is_whole(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let head = instance.row.history.unwrap_or_default();
    let chunks: Vec<&Bytes> =
        all.table_rows(keys::of(keys::HISTORY, instance.row.number)).map(|(_, chunk)| chunk).collect();
    let bytes: usize = chunks.iter().map(|chunk| chunk.len()).sum();
    let events: usize = chunks.iter().map(|chunk| read_chunk(chunk).map_or(0, |events| events.len())).sum();
    let found = (chunks.len(), events, bytes);
    let recorded =
        (usize::try_from(head.chunks()), usize::try_from(head.events()), usize::try_from(head.bytes()));
    unless(recorded == (Ok(found.0), Ok(found.1), Ok(found.2)), Violation::HistoryIsWhole, || {
        format!("{}: {head:?}, found {found:?}", instance.id)
    })
}

fn inbox_is_whole(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let head = instance.row.inbox.unwrap_or_default();
    let rows = all.table_rows(keys::of(keys::INBOX, instance.row.life));
    let found: Vec<Key> = rows.map(|(key, _)| key.clone()).collect();
    let expected: Vec<Key> = head.chunks().map(|chunk| keys::inbox(instance.row.life, chunk)).collect();
    let items = all.waiting(&instance.row).len();
    // An ended instance's inbox is left to a sweep.
    let holds = instance.is_ended() || (found == expected && usize::try_from(head.length()) == Ok(items));
    unless(holds, Violation::InboxIsWhole, || format!("{}: {head:?}, {items} events, {found:?}", instance.id))
}

fn one_outcome_per_task(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    // Scheduling adds one and a result subtracts one. Ids are reused, so a count is needed.
    let mut open: BTreeMap<(&str, i32), i64> = BTreeMap::new();
    for event in all.events(&instance.row) {
        let (task, step) = match &event.kind {
            Some(EventKind::TaskScheduled(_)) => (("activity", event.event_id), 1),
            Some(EventKind::TaskCompleted(done)) => (("activity", done.task_scheduled_id), -1),
            Some(EventKind::TaskFailed(done)) => (("activity", done.task_scheduled_id), -1),
            Some(EventKind::SubOrchestrationInstanceCreated(_)) => (("child", event.event_id), 1),
            Some(EventKind::SubOrchestrationInstanceCompleted(done)) => {
                (("child", done.task_scheduled_id), -1)
            }
            Some(EventKind::SubOrchestrationInstanceFailed(done)) => (("child", done.task_scheduled_id), -1),
            Some(EventKind::TimerCreated(_)) => (("timer", event.event_id), 1),
            Some(EventKind::TimerFired(done)) => (("timer", done.timer_id), -1),
            other => {
                debug_assert!(other.is_some(), "an event of no kind is never stored");
                continue;
            }
        };
        *open.entry(task).or_default() += step;
    }
    let twice = open.iter().find(|(_, left)| **left < 0);
    unless(twice.is_none(), Violation::OneOutcomePerTask, || format!("{}: {twice:?}", instance.id))
}

fn timers_never_early(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let early = all.events(&instance.row).into_iter().find(|event| match &event.kind {
        Some(EventKind::TimerFired(fired)) => {
            event.timestamp.map(Timestamp::from) < fired.fire_at.map(Timestamp::from)
        }
        _ => false,
    });
    unless(early.is_none(), Violation::TimersNeverEarly, || format!("{}: {early:?}", instance.id))
}

fn orchestration_clock_rises(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let history = all.history(&instance.row).into_iter();
    let started = history.filter(|event| matches!(event.kind, Some(EventKind::OrchestratorStarted(_))));
    let times: Vec<Timestamp> = started.filter_map(|event| event.timestamp.map(Timestamp::from)).collect();
    let back = times.iter().zip(times.iter().skip(1)).find(|(before, after)| before >= after);
    unless(back.is_none(), Violation::OrchestrationClockRises, || format!("{}: {back:?}", instance.id))
}

fn one_start_per_execution(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let events = all.events(&instance.row);
    let starts =
        events.iter().filter(|event| matches!(event.kind, Some(EventKind::ExecutionStarted(_)))).count();
    // An instance that ended before its first turn has no start event.
    let holds = starts == 1 || (starts == 0 && instance.is_ended());
    unless(holds, Violation::OneStartPerExecution, || format!("{}: {starts} starts", instance.id))
}

fn open_tasks_are_counted(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let row = &instance.row;
    let count = |table| all.table_rows(keys::of(table, row.number)).count();
    let children: Vec<ChildRow> =
        all.table_rows(keys::of(keys::CHILD, row.number)).map(|(_, bytes)| decode(bytes)).collect();
    let open = children.iter().filter(|child| child.standing() == ChildStatus::Open).count();
    let found = [count(keys::ACTIVITY), count(keys::TIMER), open, children.len()];
    let recorded = [row.open_activities, row.open_timers, row.open_children, row.children];
    let same = recorded.iter().zip(found).all(|(recorded, found)| usize::try_from(*recorded) == Ok(found));
    unless(same || instance.is_ended(), Violation::OpenTasksAreCounted, || {
        format!("{}: says {recorded:?}, found {found:?}", instance.id)
    })
}

fn ended_is_quiet(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let row = &instance.row;
    let quiet = row.inbox.is_none() && row.open_activities + row.open_timers + row.open_children == 0;
    let ends = all
        .history(row)
        .into_iter()
        .filter(|event| matches!(event.kind, Some(EventKind::ExecutionCompleted(_))));
    let ends = ends.count();
    let holds = if instance.is_ended() { quiet && ends == 1 } else { ends == 0 };
    unless(holds, Violation::EndedIsQuiet, || format!("{}: quiet {quiet}, {ends} ends", instance.id))
}

/// The part of `HistoryIsWhole` and `InboxIsWhole` that needs no other row: the last chunks are not
/// known to be absent, and none is known behind them.
fn tails_exist(all: &PartitionRows, instance: &Instance) -> Option<Violation> {
    let row = &instance.row;
    let absent = |key: &Key| matches!(all.rows.cell(key), Some(None));
    let chunks = row.history.map_or(0, |history| history.chunks());
    let lost = chunks > 0 && absent(&keys::history(row.number, chunks - 1));
    let behind = all.has(&keys::history(row.number, chunks));
    if let Some(violation) = unless(!lost && !behind, Violation::HistoryIsWhole, || instance.id.to_string()) {
        return Some(violation);
    }
    let inbox = row.inbox.unwrap_or_default().chunks();
    let lost = !inbox.is_empty() && absent(&keys::inbox(row.life, inbox.end - 1));
    let behind = !inbox.is_empty() && all.has(&keys::inbox(row.life, inbox.end));
    unless(!lost && !behind, Violation::InboxIsWhole, || instance.id.to_string())
}
