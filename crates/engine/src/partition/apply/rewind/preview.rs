//! Describes what a rewind or reset would do. The types are also their encoding between nodes.

use super::causes::maybe_caught;
use super::descendants::{Received, discarded};
use super::final_timers::FinalTimers;
use super::plan::Plan;
use super::retained_history::{History, Role, StepStatus, read, role};
use crate::event::{EventKind, HistoryEvent};
use crate::id::LogId;
use crate::limits::RESET_DESCENDANTS_MAX;
use crate::partition::command::{RESET_SINCE, Rewind};
use crate::partition::effect::Refusal;
use crate::partition::state::State;
use crate::rows::{Needs, WorkingSet};
use crate::time::Timestamp;

/// Steps that a preview lists.
pub const STEPS_MAX: usize = 500;

/// The effects of a [`Rewind`] on the current state.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Preview {
    /// Set if it would be refused.
    #[prost(message, optional, tag = "1")]
    pub blocked: Option<Blocked>,
    /// The execution that the event numbers refer to.
    #[prost(string, tag = "2")]
    pub execution: String,
    /// In history order. If there are too many, those that run again have priority.
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<Step>,
    /// Steps that are not listed.
    #[prost(uint64, tag = "4")]
    pub omitted: u64,
    /// The parent, if it was already sent this instance's outcome.
    #[prost(string, optional, tag = "5")]
    pub notified_parent: Option<String>,
    /// Entities whose locks would be released.
    #[prost(string, repeated, tag = "6")]
    pub unlocked: Vec<String>,
    /// The code would see the same results as before, and no step would be retried.
    #[prost(bool, tag = "7")]
    pub only_replays: bool,
    /// Entities that would be locked again.
    #[prost(string, repeated, tag = "8")]
    pub relocked: Vec<String>,
    /// The children that a reset discards.
    #[prost(message, optional, boxed, tag = "9")]
    pub discarded: Option<Box<Received>>,
    /// The name of the first event that may change places with a timer or another step's result.
    #[prost(string, optional, tag = "10")]
    pub reordered: Option<String>,
    /// Events that an earlier reset still withholds.
    #[prost(uint64, tag = "11")]
    pub buffered: u64,
    /// Set if the code may have caught the failures that are retried.
    #[prost(message, optional, tag = "12")]
    pub ambiguous: Option<Ambiguous>,
    /// The ids of the children that would be awaited again, including those that `steps` omits.
    #[prost(string, repeated, tag = "13")]
    pub awaited: Vec<String>,
}

/// A retried failure to which the orchestration's own error does not point.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ambiguous {
    /// The step's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The number of the event that ended the instance. A reset to it keeps the failure.
    #[prost(uint64, tag = "2")]
    pub end: u64,
}

/// An affected step or external event.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Step {
    /// Position in the history, from 1.
    #[prost(uint64, tag = "1")]
    pub event: u64,
    /// What happens to it.
    #[prost(enumeration = "StepOutcome", tag = "2")]
    pub outcome: i32,
    /// Such as `activity`.
    #[prost(string, tag = "3")]
    pub kind: String,
    /// Empty for timers and locks.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The instance or entity that it addresses.
    #[prost(string, optional, tag = "5")]
    pub target: Option<String>,
}

/// What a rewind does with a step, most important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum StepOutcome {
    /// It runs from its start if the code requests it again.
    RunsAgain = 0,
    /// It is awaited again. A failed child may be rewound in turn.
    Continues = 1,
    /// The external event is delivered to the new execution.
    Delivered = 2,
    /// Its failure is kept.
    StaysFailed = 3,
}

/// A refusal with the nearest valid reset points.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Blocked {
    /// The cause.
    #[prost(enumeration = "RewindRefusal", tag = "1")]
    pub obstacle: i32,
    /// Number of the nearest earlier event.
    #[prost(uint64, optional, tag = "2")]
    pub earlier: Option<u64>,
    /// Number of the nearest later event.
    #[prost(uint64, optional, tag = "3")]
    pub later: Option<u64>,
}

/// Why a rewind is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RewindRefusal {
    /// [`Refusal::InstanceNotFound`].
    NotFound = 0,
    /// [`Refusal::NotFailed`].
    NotFailed = 1,
    /// [`Refusal::HistoryTooLarge`].
    TooLarge = 2,
    /// [`Refusal::UsedEntities`].
    UsedEntities = 3,
    /// The history is shorter, or has no turn.
    NoSuchEvent = 4,
    /// The point refers to a history that has been replaced.
    OtherExecution = 5,
    /// The point is between a lock request and its last unlock.
    CriticalSection = 6,
    /// An entity call before the point has no reply.
    OpenCall = 7,
    /// The instance failed in a critical section, and needs [`Rewind::relock`].
    LostLocks = 8,
}

impl From<RewindRefusal> for Blocked {
    fn from(obstacle: RewindRefusal) -> Self {
        Self { obstacle: obstacle.into(), earlier: None, later: None }
    }
}

impl From<Blocked> for Refusal {
    fn from(blocked: Blocked) -> Self {
        match blocked.obstacle() {
            RewindRefusal::NotFound => Self::InstanceNotFound,
            RewindRefusal::NotFailed => Self::NotFailed,
            RewindRefusal::TooLarge => Self::HistoryTooLarge,
            RewindRefusal::UsedEntities | RewindRefusal::LostLocks => Self::UsedEntities,
            RewindRefusal::NoSuchEvent
            | RewindRefusal::OtherExecution
            | RewindRefusal::CriticalSection
            | RewindRefusal::OpenCall => Self::InvalidResetPoint,
        }
    }
}

/// Plans the command as `apply` would.
pub fn preview(rows: &WorkingSet, command: &Rewind) -> Result<Preview, Needs> {
    let refused = |blocked| Ok(Preview { blocked: Some(blocked), ..Preview::default() });
    let mut state = State::begin(rows, LogId::default(), Timestamp::ZERO)?;
    state.cluster_version = RESET_SINCE;
    let Some(instance) = state.instance_named(&command.instance)? else {
        return refused(Blocked::from(RewindRefusal::NotFound));
    };
    let plan = match Plan::new(&state, &instance, command)? {
        Ok(plan) => plan,
        Err(blocked) => return refused(blocked),
    };
    let history = state.whole_history(&instance)?;
    let mut listed: Vec<_> = plan
        .outcomes
        .iter()
        .filter_map(|(at, outcome)| Some((*at, *outcome, &history.get(*at)?.1)))
        .collect();
    // A deadline beside the failed step is set again, which retries nothing.
    let retries = listed.iter().any(|(_, outcome, event)| {
        *outcome <= StepOutcome::Continues && !matches!(event.kind, Some(EventKind::TimerCreated(_)))
    });
    let omitted = listed.len().saturating_sub(STEPS_MAX) as u64;
    listed.sort_by_key(|(_, outcome, _)| *outcome);
    listed.truncate(STEPS_MAX);
    listed.sort_by_key(|(at, ..)| *at);
    let steps = listed.into_iter().map(|(at, outcome, event)| {
        let (kind, name, target) = describe(event);
        Step {
            event: at as u64 + 1,
            outcome: outcome.into(),
            kind: kind.to_owned(),
            name: name.to_owned(),
            target: target.cloned(),
        }
    });
    let mut record = state.redelivery(&instance)?;
    let buffered = std::mem::take(&mut record.events).len() as u64;
    let discarded = command.to.as_ref().map(|_| discarded(&state, &instance, &history, plan.cut, record));
    let row = &instance.row;
    Ok(Preview {
        blocked: None,
        ambiguous: if command.to.is_some() || command.all_failures {
            None
        } else {
            ambiguous(&history, &plan)
        },
        awaited: plan
            .awaited
            .values()
            .take(RESET_DESCENDANTS_MAX)
            .map(|(_, it)| it.instance_id.clone())
            .collect(),
        discarded: discarded.transpose()?.map(Box::new),
        reordered: plan.reordered,
        buffered,
        execution: row.execution.as_str().to_owned(),
        steps: steps.collect(),
        omitted,
        notified_parent: row.parent.as_ref().filter(|_| instance.is_ended()).map(|it| it.instance.clone()),
        unlocked: row
            .section
            .as_ref()
            .filter(|it| it.granted)
            .map(|it| it.entities.clone())
            .unwrap_or_default(),
        relocked: plan.section.map(|it| it.request.lock_set).unwrap_or_default(),
        only_replays: !retries && command.to.is_none(),
    })
}

fn ambiguous(history: &History, plan: &Plan) -> Option<Ambiguous> {
    let reading = read(history, &[], FinalTimers::default(), RESET_SINCE);
    let retried = reading.steps.iter().filter(|step| {
        matches!(step.standing, StepStatus::Failed { .. })
            && plan.outcomes.get(&step.asked).is_some_and(|outcome| *outcome <= StepOutcome::Continues)
    });
    let step = maybe_caught(history, &Vec::from_iter(retried))?;
    let end = history.iter().rposition(|(_, event)| matches!(role(event), Role::Ends(_)))?;
    Some(Ambiguous { name: describe(&history.get(step.asked)?.1).1.to_owned(), end: end as u64 + 1 })
}

/// The kind, name and target of an action or external event.
pub(super) fn describe(event: &HistoryEvent) -> (&'static str, &str, Option<&String>) {
    match &event.kind {
        Some(EventKind::TaskScheduled(it)) => ("activity", &it.name, None),
        Some(EventKind::SubOrchestrationInstanceCreated(it)) => {
            ("sub-orchestration", &it.name, Some(&it.instance_id))
        }
        Some(EventKind::TimerCreated(_)) => ("timer", "", None),
        Some(EventKind::EventRaised(it)) => ("event", &it.name, None),
        Some(EventKind::EventSent(it)) => ("sent-event", &it.name, Some(&it.instance_id)),
        Some(EventKind::EntityOperationCalled(it)) => {
            ("entity-call", &it.operation, it.target_instance_id.as_ref())
        }
        Some(EventKind::EntityOperationSignaled(it)) => {
            ("entity-signal", &it.operation, it.target_instance_id.as_ref())
        }
        Some(EventKind::EntityLockRequested(_)) => ("lock", "", None),
        Some(EventKind::EntityUnlockSent(it)) => ("unlock", "", it.target_instance_id.as_ref()),
        _ => ("", "", None),
    }
}
