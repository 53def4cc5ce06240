//! Deletes the rows of ended executions and removed instances, a page at a time.
//!
//! Their keys hold numbers that are no longer in use, so the timing does not affect correctness.

use bytes::Bytes;

use crate::id::InstanceId;
use crate::limits;
use crate::mutants;
use crate::partition::command::{ActivityKey, Command, MessageBody, PurgeInstance, Sweep, TerminateInstance};
use crate::partition::effect::Effect;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::children::{ChildRow, ChildStatus};
use crate::partition::state::sweeps::{ChildrenAction, SweepRow};
use crate::partition::state::timers::TimerRow;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Range, decode};

pub(super) fn apply(state: &mut State, command: &Sweep) -> Loaded<()> {
    let prefix = KeyBuilder::table(keys::SWEEP).bounded_text(&command.instance);
    let rows = state.tx.range(&Range::all(prefix, 2))?;
    let Some((key, bytes)) = rows.first() else { return Ok(()) };
    let mut sweep: SweepRow = decode(bytes);
    let mut page = Page { left: limits::CASCADE_ROWS_MAX };
    let done = sweep_all(state, &mut sweep, &mut page)?;
    if done {
        state.tx.remove(key.clone())?;
    } else {
        state.tx.put(key.clone(), &sweep)?;
    }
    if !done || rows.len() > 1 {
        state.effect(Effect::follow_up(Command::Sweep(command.clone())));
    }
    Ok(())
}

/// How many rows this entry may still touch.
struct Page {
    left: usize,
}

/// True when nothing is left.
fn sweep_all(state: &mut State, sweep: &mut SweepRow, page: &mut Page) -> Loaded<bool> {
    if sweep.children() == ChildrenAction::Terminated && !terminate_children(state, sweep, page)? {
        return Ok(false);
    }
    let mut tables = Vec::new();
    if sweep.execution != 0 {
        tables.extend([(keys::ACTIVITY, sweep.execution), (keys::ACTIVITY_INPUT, sweep.execution)]);
        tables.push((keys::TIMER, sweep.execution));
    }
    if sweep.history {
        tables.extend([(keys::CHILD, sweep.execution), (keys::HISTORY, sweep.execution)]);
        if sweep.family != 0 && sweep.children() != ChildrenAction::Kept {
            tables.push((keys::EARLIER_CHILD, sweep.family));
        }
    }
    if sweep.inbox != 0 {
        tables.push((keys::INBOX, sweep.inbox));
    }
    if sweep.values != 0 {
        tables.push((keys::VALUE, sweep.values));
    }
    for (table, number) in tables {
        if page.left == 0 || !sweep_table(state, sweep, (table, number), page)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes a page of one table's rows; true when none is left.
fn sweep_table(
    state: &mut State,
    sweep: &SweepRow,
    (table, number): (u8, u64),
    page: &mut Page,
) -> Loaded<bool> {
    let rows = state.tx.range(&Range::all(keys::of(table, number), page.left))?;
    if table == keys::TIMER {
        let due = |row: &TimerRow| keys::timer_due(row.due.into(), number, row.task());
        state.tx.want(rows.iter().map(|(_, bytes)| due(&decode(bytes))))?;
    }
    for (key, bytes) in &rows {
        match table {
            keys::TIMER => {
                let row: TimerRow = decode(bytes);
                state.remove_timer(number, row.due.into(), row.task())?;
            }
            keys::CHILD | keys::EARLIER_CHILD => {
                let row: ChildRow = decode(bytes);
                match (sweep.children(), keys::task_of(key)) {
                    (ChildrenAction::Purged, _) if row.standing() != ChildStatus::Removed => {
                        purge_child(state, &row)?
                    }
                    (ChildrenAction::Kept, Some(task)) => state.keep_child(sweep.family, task, &row),
                    _ => {}
                }
                state.tx.remove(key.clone())?;
            }
            keys::ACTIVITY => {
                let row: ActivityRow = decode(bytes);
                if let Some(task) = keys::task_of(key) {
                    let activity = ActivityKey::of(&row.instance, task);
                    state.effect(Effect::WithdrawActivity { activity });
                }
                state.tx.remove(key.clone())?;
            }
            _ => state.tx.remove(key.clone())?,
        }
    }
    let done = rows.len() < page.left;
    page.left -= rows.len();
    Ok(done)
}

fn purge_child(state: &mut State, row: &ChildRow) -> Loaded<()> {
    let Ok(child) = InstanceId::parse(&row.child) else { return Ok(()) };
    let message = PurgeInstance { instance: row.child.clone(), parent: row.parent.clone() };
    state.send(&child, MessageBody::PurgeInstance(message))
}

/// Sends terminations to a page of children: first this execution's, then those of earlier ones. Returns whether all
/// have been sent.
fn terminate_children(state: &mut State, sweep: &mut SweepRow, page: &mut Page) -> Loaded<bool> {
    let earlier = (sweep.family != 0).then_some((keys::EARLIER_CHILD, sweep.family));
    for (table, number) in [(keys::CHILD, sweep.execution)].into_iter().chain(earlier) {
        let all = Range::all(keys::of(table, number), page.left);
        let cursor = (!sweep.after.is_empty()).then(|| Key::from_bytes(sweep.after.clone()).next());
        let from = cursor.map_or_else(|| all.from.clone(), |cursor| cursor.max(all.from.clone()));
        if from >= all.to {
            continue;
        }
        let rows = state.tx.range(&Range { from, ..all })?;
        rows.iter().try_for_each(|(_, bytes)| terminate_child(state, decode(bytes), sweep.reason.clone()))?;
        if let Some((last, _)) = rows.last() {
            sweep.after = last.clone().into_bytes();
        }
        if rows.len() >= page.left {
            page.left = 0;
            return Ok(false);
        }
        page.left -= rows.len();
    }
    sweep.after = Bytes::new();
    sweep.reason = None;
    sweep.set_children(ChildrenAction::Left);
    Ok(true)
}

fn terminate_child(state: &mut State, row: ChildRow, reason: Option<String>) -> Loaded<()> {
    // An ended child may have running children.
    let exists = row.standing() != ChildStatus::Removed;
    let Some(child) = InstanceId::parse(&row.child).ok().filter(|_| exists) else { return Ok(()) };
    let message = TerminateInstance {
        instance: row.child,
        parent: Some(row.parent),
        output: reason,
        recursive: !mutants::active(mutants::RECURSION_STOPS_AT_CHILDREN),
    };
    state.send(&child, MessageBody::TerminateInstance(message))
}
