//! Reads for dispatch: the activities whose results an instance awaits, and the tags that order its work.

use crate::id::{InstanceId, Text};
use crate::partition::command::ActivityKey;
use crate::partition::state::activities::ActivityRow;
use crate::partition::state::instances::InstanceRow;
use crate::partition::state::keys::{self, TaskKey};
use crate::partition::state::status::Status;
use crate::rows::{Loaded, Needs, Range, Transaction, WorkingSet, decode};

/// An activity of a running execution that has no outcome yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenActivity {
    /// Identifies the scheduled activity.
    pub key: ActivityKey,
    /// The scheduling action's id.
    pub task: i32,
    /// The activity's name.
    pub name: Text,
    /// A client has cancelled it.
    pub is_cancelled: bool,
}

impl OpenActivity {
    fn of(row: &ActivityRow, task: TaskKey) -> Self {
        Self {
            key: ActivityKey::of(&row.instance, task),
            task: row.task,
            name: row.name.clone(),
            is_cancelled: row.cancellation.is_some(),
        }
    }
}

/// The number that keys an instance's activities, unless it has ended or is being terminated.
fn awaiting_execution(tx: &Transaction, instance: &InstanceId) -> Loaded<Option<u64>> {
    let awaits = |status: &Status| status.ended_at().is_none() && !matches!(status, Status::Terminating(_));
    let row = tx.kept::<InstanceRow>(&keys::instance(instance))?;
    Ok(row
        .filter(|row| row.open_activities > 0 && row.status.as_ref().is_some_and(awaits))
        .map(|row| row.number))
}

/// A page of an instance's open activities, oldest first.
pub fn open_activities(
    rows: &WorkingSet,
    instance: &InstanceId,
    after: Option<&ActivityKey>,
    limit: usize,
) -> Result<Vec<OpenActivity>, Needs> {
    let tx = Transaction::new(rows);
    let Some(number) = awaiting_execution(&tx, instance)? else { return Ok(Vec::new()) };
    let all = Range::all(keys::of(keys::ACTIVITY, number), limit);
    let from = after.map_or_else(|| all.from.clone(), |after| keys::activity(number, after.task()).next());
    let page = tx.range(&Range { from, ..all })?;
    let open = page.iter().filter_map(|(key, row)| Some(OpenActivity::of(&decode(row), keys::task_of(key)?)));
    Ok(open.collect())
}

/// The activity, if it is open.
pub fn open_activity(rows: &WorkingSet, key: &ActivityKey) -> Result<Option<OpenActivity>, Needs> {
    let tx = Transaction::new(rows);
    let Some(number) = awaiting_execution(&tx, &key.instance_id())? else { return Ok(None) };
    let row = tx.kept::<ActivityRow>(&keys::activity(number, key.task()))?;
    Ok(row.map(|row| OpenActivity::of(&row, key.task())))
}

/// The values of these tags for an instance's turn or activity. An activity's own tags override its instance's.
pub fn tag_values<const N: usize>(
    rows: &WorkingSet,
    instance: &InstanceId,
    activity: Option<&ActivityKey>,
    names: [&str; N],
) -> Result<[Option<String>; N], Needs> {
    let tx = Transaction::new(rows);
    let instance = tx.kept::<InstanceRow>(&keys::instance(instance))?;
    let activity = match instance.as_ref().zip(activity) {
        Some((row, key)) => tx.kept::<ActivityRow>(&keys::activity(row.number, key.task()))?,
        None => None,
    };
    Ok(names.map(|name| {
        let own = activity.as_ref().and_then(|row| row.tags.get(name));
        own.or_else(|| instance.as_ref()?.tags.get(name)).cloned()
    }))
}
