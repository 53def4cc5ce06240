//! Schedule queries. As in `partition::view`, a result may include uncommitted state.

use std::ops;

use crate::id::InstanceId;
use crate::partition::schedules::command::Spec;
use crate::partition::schedules::rows::{self, DUE, DueRow, SCHEDULE, ScheduleRow};
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::partition::state::outbox::OutboxCursor;
use crate::partition::state::payloads::put_in_place;
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// A schedule's current state.
#[derive(Debug, Clone, PartialEq)]
pub struct ScheduleView {
    /// The schedule's name.
    pub name: String,
    /// What to start, and when.
    pub spec: Spec,
    /// Changes with every modification other than a tick.
    pub generation: u64,
    /// Why it is paused; `None`: it is not.
    pub paused: Option<String>,
    /// The next tick.
    pub next: Option<Timestamp>,
    /// The last tick that was run.
    pub last: Option<Timestamp>,
    /// Log time when the last tick fired.
    pub fired: Option<Timestamp>,
    /// Log time of the last manual trigger.
    pub triggered: Option<Timestamp>,
    /// When the last catch-up began. Ticks until then were missed; later ones fall due while runs are in progress.
    pub behind_at: Option<Timestamp>,
    /// The last instance that was started; empty where there was none.
    pub last_instance: String,
    /// Runs so far.
    pub started: u64,
    /// Ticks skipped so far.
    pub skipped: u64,
    /// When it was created.
    pub created: Timestamp,
    /// When it was last changed, other than by ticks.
    pub updated: Timestamp,
    /// Log time of the read. Set only by a lookup by name.
    pub as_of: Option<Timestamp>,
    /// The messages that the partition of `last_instance` has not acknowledged. Its start is among them or has arrived.
    /// Set only by a lookup by name.
    pub unacknowledged: ops::Range<u64>,
}

fn shown(tx: &Transaction, name: &str, mut row: ScheduleRow) -> Loaded<ScheduleView> {
    row.spec.input.as_mut().map_or(Ok(()), |input| put_in_place(tx, input))?;
    Ok(as_stored(name, row))
}

fn as_stored(name: &str, row: ScheduleRow) -> ScheduleView {
    let time = |stored: Option<StoredTimestamp>| stored.map(Timestamp::from);
    ScheduleView {
        name: name.to_owned(),
        generation: row.generation,
        paused: row.paused,
        next: time(row.next),
        last: time(row.last),
        fired: time(row.fired),
        triggered: time(row.triggered),
        behind_at: time(row.behind_at),
        last_instance: row.last_instance,
        started: row.started,
        skipped: row.skipped,
        created: time(row.created).unwrap_or_default(),
        updated: time(row.updated).unwrap_or_default(),
        as_of: None,
        unacknowledged: 0..0,
        spec: row.spec,
    }
}

/// One schedule.
pub fn schedule(rows: &WorkingSet, name: &str) -> Result<Option<ScheduleView>, Needs> {
    let tx = Transaction::new(rows);
    let Some(row) = tx.get::<ScheduleRow>(&rows::schedule(name))? else { return Ok(None) };
    let unacknowledged = unacknowledged(&tx, &row.last_instance)?;
    Ok(Some(ScheduleView { unacknowledged, ..shown(&tx, name, row)? }))
}

/// The sequence numbers of unacknowledged messages to a run's partition.
fn unacknowledged(tx: &Transaction, run: &str) -> Loaded<ops::Range<u64>> {
    let Ok(id) = InstanceId::parse(run) else { return Ok(0..0) };
    let to = id.partition(tx.get::<MetaRow>(&keys::meta())?.unwrap_or_default().partitions);
    let cursor: OutboxCursor = tx.get(&keys::outbox_cursor(to))?.unwrap_or_default();
    Ok(cursor.acknowledged + 1..cursor.last + 1)
}

/// Schedules after the one named, in order of their names.
pub fn schedules(rows: &WorkingSet, after: Option<&str>, limit: usize) -> Result<Vec<ScheduleView>, Needs> {
    let all = Range::all(KeyBuilder::table(SCHEDULE), limit);
    let from = after.map_or(all.from.clone(), |after| rows::schedule(after).next());
    let tx = Transaction::new(rows);
    let page = tx.range(&Range { from, ..all })?;
    let named = page.iter().filter_map(|(key, bytes)| Some((rows::name_of(key)?, bytes)));
    named.map(|(name, bytes)| shown(&tx, name, decode(bytes))).collect()
}

/// Schedules in order of (next tick, name), after the one given, [without their texts](ScheduleView::without_texts).
pub fn due(
    rows: &WorkingSet,
    after: Option<(Timestamp, &str)>,
    limit: usize,
) -> Result<Vec<ScheduleView>, Needs> {
    let all = Range::all(KeyBuilder::table(DUE), limit);
    let from = after.map_or(all.from.clone(), |(tick, name)| rows::due(tick.into(), name).next());
    let tx = Transaction::new(rows);
    let page = tx.range(&Range { from, ..all })?;
    let names: Vec<String> = page.iter().map(|(_, bytes)| decode::<DueRow>(bytes).name).collect();
    tx.want(names.iter().map(|name| rows::schedule(name)))?;
    let mut found = Vec::with_capacity(names.len());
    for name in names {
        let row = tx.get::<ScheduleRow>(&rows::schedule(&name))?;
        found.extend(row.map(|row| as_stored(&name, row).without_texts()));
    }
    Ok(found)
}

impl ScheduleView {
    /// Without input and tags: they may be large, and no tick depends on them.
    #[must_use]
    pub fn without_texts(mut self) -> Self {
        self.spec.input = None;
        self.spec.tags.clear();
        self
    }

    /// Whether `next` is a placeholder just after the last tick, because a change raced with that
    /// tick. The ticker computes the real one.
    pub fn is_next_unknown(&self) -> bool {
        self.next.is_some() && self.next == self.last.map(just_after)
    }
}

pub(super) fn just_after(last: Timestamp) -> Timestamp {
    last.plus(std::time::Duration::from_nanos(1))
}
