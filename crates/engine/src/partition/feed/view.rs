//! Feed queries. As in `partition::view`, a result may include uncommitted state.

use bytes::Bytes;

use crate::partition::feed::Lifecycle;
use crate::partition::feed::command::{LeaseCursor, LeaseEvent};
use crate::partition::feed::rows::{self, CURSOR, CursorRow, DeadLetterRow, EventRow};
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::rows::{Cached, Key, KeyBuilder, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

/// An event in the feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LifecycleEvent {
    /// Its position in the feed, from 1, without gaps.
    pub number: u64,
    /// The kind of lifecycle event.
    pub what: Lifecycle,
    /// When the event occurred.
    pub at: Timestamp,
    /// The instance id.
    pub instance: String,
    /// The execution id.
    pub execution: String,
    /// Its orchestration's name.
    pub name: String,
    /// The orchestration's version.
    pub version: Option<String>,
    /// The caller's reason, or the failure message.
    pub reason: String,
    /// Set for a lease event, which has no instance.
    pub lease: Option<LeaseEvent>,
    /// Set if a resize has moved it.
    pub carried: Option<Box<super::Carried>>,
}

/// An event that could not be delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The event.
    pub event: LifecycleEvent,
    /// The last attempt's error.
    pub why: String,
    /// How many attempts there were.
    pub attempts: u32,
    /// When the last attempt failed.
    pub at: Timestamp,
    /// Redelivery was requested.
    pub again: bool,
}

/// A feed's position and subscriptions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeedStatus {
    /// Events to keep; 0: no feed is kept.
    pub keep: u64,
    /// The oldest retained event; above `last` if there is none.
    pub first: u64,
    /// The last event.
    pub last: u64,
    /// The lineage that these numbers belong to.
    pub lineage: u64,
    /// The lease event cursor, once initialised.
    pub lease: Option<LeaseCursor>,
    /// Each subscription's progress.
    pub subscriptions: Vec<Subscription>,
}

/// A subscription's delivery progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// The subscription's name.
    pub name: String,
    /// The last event that no longer awaits delivery.
    pub upto: u64,
    /// Events that the retention limit dropped before delivery.
    pub missed: u64,
    /// The number of dead letters.
    pub letters: u64,
}

fn shown(number: u64, row: EventRow) -> LifecycleEvent {
    LifecycleEvent {
        number,
        // Rows are written with known kinds only.
        what: Lifecycle::try_from(row.what).unwrap_or(Lifecycle::Started),
        at: row.at.into(),
        instance: row.instance,
        execution: row.execution,
        name: row.name,
        version: row.version,
        reason: row.reason,
        lease: row.lease,
        carried: row.carried,
    }
}

/// Returns the feed's position and subscriptions.
pub fn standing(rows: &WorkingSet) -> Result<FeedStatus, Needs> {
    let tx = Transaction::new(rows);
    let meta: Cached<MetaRow> = tx.kept(&keys::meta())?.unwrap_or_default();
    let head = meta.feed.unwrap_or_default();
    let mut status = FeedStatus {
        keep: head.keep,
        first: head.first,
        last: head.last,
        lineage: meta.lineage,
        lease: head.lease,
        subscriptions: Vec::new(),
    };
    if !head.is_on() {
        return Ok(status);
    }
    // List all subscriptions, because a leader deletes any that it omits.
    for (key, bytes) in tx.range(&Range::all(KeyBuilder::table(CURSOR), usize::MAX))? {
        let Some(name) = rows::name_of(&key) else { continue };
        let CursorRow { upto, missed, letters } = decode(&bytes);
        status.subscriptions.push(Subscription { name: name.to_owned(), upto, missed, letters });
    }
    Ok(status)
}

/// Events after number `after`, at most `limit`.
pub fn events(rows: &WorkingSet, after: u64, limit: usize) -> Result<Vec<LifecycleEvent>, Needs> {
    let tx = Transaction::new(rows);
    let page = tx.range(&rows::events_from(after.saturating_add(1), limit))?;
    Ok(page
        .into_iter()
        .filter_map(|(key, bytes)| Some(shown(rows::number_of(&key)?, decode(&bytes))))
        .collect())
}

/// A subscription's dead letters after number `after`, at most `limit`.
pub fn dead_letters(
    rows: &WorkingSet,
    subscription: &str,
    after: u64,
    limit: usize,
) -> Result<Vec<DeadLetter>, Needs> {
    let tx = Transaction::new(rows);
    let from = rows::letter(subscription, after.saturating_add(1));
    let page = tx.range(&Range { from, to: rows::letters(subscription).end(), limit })?;
    let letter = |(key, bytes): &(Key, Bytes)| {
        let row: DeadLetterRow = decode(bytes);
        Some(DeadLetter {
            event: shown(rows::number_of(key)?, row.event),
            why: row.why,
            attempts: row.attempts,
            at: row.at.into(),
            again: row.again,
        })
    };
    Ok(page.iter().filter_map(letter).collect())
}
