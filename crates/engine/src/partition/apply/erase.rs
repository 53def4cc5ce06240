//! Removes everything that a partition stores about the ids of an erasure, a page of one table per entry.
//!
//! A row that the partition still needs, such as a numbered message or a stored reply, stays without the user's text.

use bytes::Bytes;

use crate::event::FailureDetails;
use crate::partition::apply::lifecycle::{self, Reach};
use crate::partition::apply::{entities, sweep, terminate};
use crate::partition::command::{ActivityKey, ForgetChild, Message, MessageBody, Sweep};
use crate::partition::effect::{Effect, Reply};
use crate::partition::erasure::{CursorRow, ERASE_CURSOR, ERASING, Erase, ErasedIds, PAGE_ROWS, id_in};
use crate::partition::feed::rows::{DeadLetterRow, EVENT, EventRow, LETTER};
use crate::partition::maintenance::{self, Maintain, Operation, PARKED, ParkedRow};
use crate::partition::purges::{PURGE, PurgeRecord};
use crate::partition::state::activities::{ActivityRow, DETACHED};
use crate::partition::state::dedup::OrphanRow;
use crate::partition::state::entities::mailbox::caller_of;
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::requests::RequestRow;
use crate::partition::state::sweeps::SweepRow;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Range, decode};
use crate::time::Timestamp;

/// Stands for an id in the rows that stay.
const ERASED_ID: &str = "(erased)";
/// The error type of a call or a sub-orchestration that was erased.
const ERASED: &str = "Erased";
/// Rows that one step erases.
const MATCHES_MAX: usize = 32;

/// The tables that name ids. Erasing a row may write to the later ones, so their order is part of the log format.
const TABLES: [u8; 13] = [
    keys::INSTANCE,
    keys::ENTITY,
    keys::SCHEDULED,
    keys::STOPPED,
    keys::SWEEP,
    keys::ACTIVITY,
    keys::OUTBOX,
    keys::ORPHAN,
    PARKED,
    keys::REQUEST,
    EVENT,
    LETTER,
    PURGE,
];

/// Applies a maintenance command, which may be a step of an erasure.
pub(super) fn maintain(state: &mut State, command: &Maintain) -> Loaded<Reply> {
    let reply = maintenance::apply(state, command)?;
    if let Some(Operation::Erase(erase)) = &command.operation { apply(state, erase) } else { Ok(reply) }
}

fn apply(state: &mut State, command: &Erase) -> Loaded<Reply> {
    let [erasing, cursor] = [ERASING, ERASE_CURSOR].map(|table| KeyBuilder::table(table).key());
    if command.ids.is_some() {
        state.tx.put(erasing, command)?;
        return state.tx.remove(cursor).map(|()| Reply::Done);
    }
    let running = state.tx.get::<Erase>(&erasing)?.filter(|it| it.id == command.id);
    let Some(ids) = running.and_then(|it| it.ids) else { return Ok(Reply::Unchanged) };
    let at: CursorRow = state.tx.get(&cursor)?.unwrap_or_default();
    if let Some(table) = TABLES.get(at.tables as usize) {
        let from = erase_page(state, &ids, *table, at.from)?.map(Key::into_bytes);
        state.tx.put(cursor, &CursorRow { tables: at.tables + u32::from(from.is_none()), from })?;
    // Large values name no owner. One that is being uploaded is deleted too, and its gateway sends it again.
    } else if !state.remove_idle(Timestamp::MAX)? {
        state.tx.remove(erasing)?;
        return state.tx.remove(cursor).map(|()| Reply::Purged { count: 0 });
    }
    Ok(Reply::Done)
}

/// Returns the key at which to continue in this table.
fn erase_page(state: &mut State, ids: &ErasedIds, table: u8, from: Option<Bytes>) -> Loaded<Option<Key>> {
    // An instance's other activities went with its sweep.
    let prefix = if table == keys::ACTIVITY { keys::of(table, DETACHED) } else { KeyBuilder::table(table) };
    let all = Range::all(prefix, PAGE_ROWS);
    let from = from.map_or_else(|| all.from.clone(), Key::from_bytes);
    let rows = state.tx.range(&Range { from, ..all })?;
    let mut matches = rows.iter().filter(|(key, row)| owners(key, row).iter().any(|id| ids.contains(id)));
    // A sweep takes a page of its own, and its row stays until the last.
    if table == keys::SWEEP
        && let Some((key, row)) = matches.next()
    {
        sweep::apply(state, &Sweep { instance: decode::<SweepRow>(row).instance })?;
        return Ok(Some(key.clone()));
    }
    state.each(matches.by_ref().take(MATCHES_MAX), |state, (key, row)| erase_row(state, ids, key, row))?;
    let after_page = || rows.get(PAGE_ROWS - 1).map(|(key, _)| key.next());
    Ok(matches.next().map(|(key, _)| key.clone()).or_else(after_page))
}

/// The ids whose erasure reaches a row.
fn owners(key: &Key, row: &Bytes) -> Vec<String> {
    let id = match key.table() {
        keys::SCHEDULED => decode::<ScheduledRow>(row).operation.entity,
        keys::SWEEP => decode::<SweepRow>(row).instance,
        keys::ACTIVITY => decode::<ActivityRow>(row).instance.as_str().to_owned(),
        keys::OUTBOX => return addressees(decode(row)),
        keys::ORPHAN => return addressees(decode::<OrphanRow>(row).message),
        PARKED => return addressees(decode::<ParkedRow>(row).message),
        keys::REQUEST => decode::<RequestRow>(row).instance,
        EVENT => decode::<EventRow>(row).instance,
        LETTER => decode::<DeadLetterRow>(row).event.instance,
        PURGE => decode::<PurgeRecord>(row).instance,
        _ => id_in(key),
    };
    vec![id]
}

fn addressees(message: Message) -> Vec<String> {
    let Some(body) = message.body else { return Vec::new() };
    match body {
        MessageBody::StartChild(it) => vec![it.instance, it.parent.instance],
        MessageBody::RewindChild(it) => vec![it.start.instance, it.start.parent.instance],
        MessageBody::ChildEnded(it) => vec![it.parent.instance],
        MessageBody::ForgetChild(it) => vec![it.parent.instance],
        MessageBody::SendEvent(it) => vec![it.instance],
        MessageBody::TerminateInstance(it) => vec![it.instance],
        MessageBody::PurgeInstance(it) => vec![it.instance, it.parent.instance],
        MessageBody::ForwardEvents(it) => vec![it.instance, it.to],
        MessageBody::EntityReplied(it) => vec![it.instance],
        MessageBody::StartDetached(it) => vec![it.instance],
        MessageBody::EntityOperation(it) if caller_of(&it.event).is_none() => vec![it.entity],
        // Other instances wait for these. A call's input is in its caller's history anyway.
        MessageBody::EntityOperation(_)
        | MessageBody::LockEntities(_)
        | MessageBody::LocksGranted(_)
        | MessageBody::UnlockEntity(_)
        | MessageBody::CancelLocks(_) => Vec::new(),
    }
}

fn erase_row(state: &mut State, ids: &ErasedIds, key: &Key, row: &Bytes) -> Loaded<()> {
    // It names no instance, so its receiver only counts it.
    let message = Message { body: Some(MessageBody::ForgetChild(ForgetChild::default())) };
    let blank = |event| EventRow { instance: ERASED_ID.to_owned(), reason: String::new(), ..event };
    match key.table() {
        keys::INSTANCE => erase_instance(state, &id_in(key)),
        keys::ENTITY => entities::delete::erase(state, &id_in(key), &failure()),
        keys::ACTIVITY => {
            let Some(task) = keys::task_of(key) else { return Ok(()) };
            let activity = ActivityKey::of(&decode::<ActivityRow>(row).instance, task);
            state.effect(Effect::WithdrawActivity { activity });
            state.close_detached_activity(task).map(drop)
        }
        keys::SCHEDULED => {
            entities::delete::fail(state, &decode::<ScheduledRow>(row).operation.event, &failure())?;
            state.tx.remove(key.clone())
        }
        keys::OUTBOX => {
            if let Some(MessageBody::StartChild(start)) = decode::<Message>(row).body
                && !ids.contains(&start.parent.instance)
            {
                lifecycle::send_child_ended(state, start.parent, None, Some(failure()))?;
            }
            state.tx.put(key.clone(), &message)
        }
        keys::ORPHAN => state.tx.put(key.clone(), &OrphanRow { message, ..decode(row) }),
        PARKED => state.tx.put(key.clone(), &ParkedRow { message, ..decode(row) }),
        keys::REQUEST => state.tx.put(key.clone(), &decode::<RequestRow>(row).erased(ERASED_ID, failure())),
        EVENT => state.tx.put(key.clone(), &blank(decode(row))),
        LETTER => {
            let letter: DeadLetterRow = decode(row);
            state.tx.put(key.clone(), &DeadLetterRow { event: blank(letter.event), ..letter })
        }
        _ => state.tx.remove(key.clone()),
    }
}

/// In a restored table, it may not have ended yet.
fn erase_instance(state: &mut State, id: &str) -> Loaded<()> {
    let Some(mut instance) = state.instance_named(id)? else { return Ok(()) };
    if !instance.is_ended() {
        terminate::end_now(state, &mut instance, None, false)?;
    }
    lifecycle::remove(state, &instance, Reach::Instance)
}

fn failure() -> FailureDetails {
    FailureDetails::new(ERASED, "the instance or entity was erased".to_owned())
}
