//! Pending activities: one row each, deleted when the result is recorded.
//!
//! A task is identified by the entry that scheduled it, because retries reuse action ids.

use std::collections::BTreeMap;

use crate::event::{ScheduleTask, TraceContext};
use crate::id::{InstanceId, LogId, Text};
use crate::partition::command::ActivityKey;
use crate::partition::effect::Effect;
use crate::partition::state::State;
use crate::partition::state::instances::Instance;
use crate::partition::state::keys::{self, TaskKey};
use crate::partition::state::values::ValueRow;
use crate::rows::{Cached, Loaded, Range, decode};

/// Inputs up to this size stay in the task's row; larger ones get a row of their own, so that a
/// page of tasks is small.
const INLINE_INPUT_BYTES: usize = 512;

/// The execution number for tasks scheduled in their execution's final turn. They run, but their
/// results are discarded.
pub(crate) const DETACHED: u64 = 0;

/// The recipient of an activity's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    Execution,
    Nobody,
}

/// The stored row.
#[derive(Debug, Clone, PartialEq, prost::Message)]
#[prost(prost_path = "crate::text::codec")]
#[prost(skip_debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent stored fields")]
pub(crate) struct ActivityRow {
    #[prost(string, tag = "1")]
    pub(crate) instance: Text,
    #[prost(string, tag = "2")]
    pub(crate) execution: Text,
    /// The scheduling action's id.
    #[prost(int32, tag = "3")]
    pub(crate) task: i32,
    #[prost(string, tag = "4")]
    pub(crate) name: Text,
    #[prost(string, optional, tag = "5")]
    pub(crate) version: Option<Text>,
    /// The version to find a worker by: its own, or its orchestration's.
    #[prost(string, tag = "6")]
    pub(crate) offered_version: Text,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(crate) tags: BTreeMap<String, String>,
    #[prost(message, optional, tag = "8")]
    pub(crate) trace: Option<TraceContext>,
    #[prost(string, optional, tag = "9")]
    pub(crate) input: Option<String>,
    /// The input is in a row of its own.
    #[prost(bool, tag = "10")]
    pub(crate) input_apart: bool,
    /// The reason, if a client has cancelled it. From cluster version 7.
    #[prost(string, optional, tag = "15")]
    pub(crate) cancellation: Option<String>,
    /// It is cancelled, and another attempt may outlive any result. Only the leader's `MarkStuck` closes it.
    #[prost(bool, tag = "16")]
    pub(crate) awaits_silence: bool,
}

impl ActivityKey {
    /// The id to look its instance up by. It is not validated again.
    pub fn instance_id(&self) -> InstanceId {
        InstanceId::shared(&self.instance)
    }

    pub(crate) fn of(instance: &Text, task: TaskKey) -> Self {
        Self { instance: instance.clone(), term: task.by.term, index: task.by.index, ordinal: task.ordinal }
    }

    pub(crate) fn task(&self) -> TaskKey {
        TaskKey { by: LogId { term: self.term, index: self.index }, ordinal: self.ordinal }
    }
}

impl ActivityRow {
    pub(crate) fn offer(&self, task: TaskKey) -> Effect {
        Effect::OfferActivity {
            activity: ActivityKey::of(&self.instance, task),
            name: self.name.clone(),
            version: self.offered_version.clone(),
            is_cancelled: self.cancellation.is_some(),
        }
    }
}

impl State<'_> {
    /// Opens a task and offers it.
    pub(crate) fn open_activity(
        &mut self,
        instance: &mut Instance,
        listener: Listener,
        id: i32,
        action: &ScheduleTask,
    ) -> TaskKey {
        let task = self.next_task();
        let number = match listener {
            Listener::Execution => instance.row.number,
            Listener::Nobody => DETACHED,
        };
        let apart = action.input.as_ref().is_some_and(|input| input.len() > INLINE_INPUT_BYTES);
        let version = action.version.as_deref().map(Text::from);
        let offered =
            version.as_ref().filter(|version| !version.is_empty()).or(instance.row.version.as_ref());
        let row = Cached::from(ActivityRow {
            instance: Text::from(&instance.id),
            execution: instance.row.execution.clone(),
            task: id,
            name: action.name.as_str().into(),
            offered_version: offered.cloned().unwrap_or_default(),
            version,
            tags: action.tags.clone(),
            trace: action.parent_trace_context.clone(),
            input: if apart { None } else { action.input.clone() },
            input_apart: apart,
            cancellation: None,
            awaits_silence: false,
        });
        if apart {
            let input = ValueRow { text: action.input.clone(), ..ValueRow::default() };
            self.tx.insert(keys::activity_input(number, task), &input);
        }
        self.tx.insert_kept(keys::activity(number, task), &row);
        instance.row.open_activities += u32::from(listener == Listener::Execution);
        self.effect(row.offer(task));
        task
    }

    /// The task, if it is still open in the present execution.
    pub(crate) fn activity(&self, instance: &Instance, task: TaskKey) -> Loaded<Option<Cached<ActivityRow>>> {
        self.tx.kept(&keys::activity(instance.row.number, task))
    }

    pub(crate) fn close_activity(
        &mut self,
        instance: &mut Instance,
        task: TaskKey,
        row: &ActivityRow,
    ) -> Loaded<()> {
        instance.row.open_activities = instance.row.open_activities.saturating_sub(1);
        self.remove_activity(instance.row.number, task, row)
    }

    /// Moves the open tasks with these action ids from an earlier execution, and removes their ids from `wanted`. They
    /// keep their keys, so workers that are running them can still report.
    pub(crate) fn adopt_activities(
        &mut self,
        instance: &mut Instance,
        earlier: &Instance,
        wanted: &mut BTreeMap<i32, ScheduleTask>,
    ) -> Loaded<()> {
        let (from, to, count) = (earlier.row.number, instance.row.number, earlier.row.open_activities);
        if count == 0 {
            return Ok(());
        }
        let rows = self.tx.range(&Range::all(keys::of(keys::ACTIVITY, from), count as usize))?;
        let rows =
            rows.iter().filter_map(|(key, row)| Some((keys::task_of(key)?, decode::<ActivityRow>(row))));
        let rows: Vec<_> = rows.filter(|(_, row)| wanted.remove(&row.task).is_some()).collect();
        let with_input = rows.iter().filter(|(_, row)| row.input_apart);
        self.tx.want(with_input.map(|(task, _)| keys::activity_input(from, *task)))?;
        for (task, mut row) in rows {
            if row.input_apart
                && let Some(input) = self.tx.bytes(&keys::activity_input(from, task))?
            {
                self.tx.insert_bytes(keys::activity_input(to, task), input);
            }
            self.remove_activity(from, task, &row)?;
            row.execution = instance.row.execution.clone();
            self.tx.insert_kept(keys::activity(to, task), &Cached::from(row));
            instance.row.open_activities += 1;
        }
        Ok(())
    }

    /// Whether a task that `execution` scheduled belongs to the running execution, which may have adopted it.
    pub(crate) fn owns_activity(&self, instance: &Instance, execution: &str, task: TaskKey) -> Loaded<bool> {
        Ok(!instance.is_ended()
            && (instance.row.execution.as_str() == execution
                || (task.by < instance.begun() && self.activity(instance, task)?.is_some())))
    }

    /// Closes a detached task. Returns `false` if there is none.
    pub(crate) fn close_detached_activity(&mut self, task: TaskKey) -> Loaded<bool> {
        let Some(row) = self.tx.kept::<ActivityRow>(&keys::activity(DETACHED, task))? else {
            return Ok(false);
        };
        self.remove_activity(DETACHED, task, &row)?;
        Ok(true)
    }

    fn remove_activity(&mut self, number: u64, task: TaskKey, row: &ActivityRow) -> Loaded<()> {
        if row.input_apart {
            self.tx.remove(keys::activity_input(number, task))?;
        }
        self.tx.remove(keys::activity(number, task))
    }
}
