//! The handler that rewinds or resets an instance, and explains the plan.

use api::{Done, RewindInstance, RewindPlan, RewindQuery, RewindStep, SCHEMA};
use engine::catalog::AdminOp;
use engine::id::InstanceId;
use engine::partition::command::{Command, ResetPoint, Rewind};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::rewind_preview::{Blocked, Preview, RewindRefusal, StepOutcome};
use node::{Doubt, Hub};
use runtime::observe::codes;

use super::actions::{parse_reason, refused};
use super::reset_events;
use crate::App;
use crate::adapter::route;
use crate::extract::{IdempotencyKey, InstancePath};
use crate::problem::Problem;
use crate::route_table::Route;

const REORDERED: &str =
    "Code that races them may take another path, and code that is not waiting yet may miss an event.";

const RUNS_AGAIN: &str = "runs again";
/// Doubts that a plan spells out.
const DOUBTS_MAX: usize = 10;

pub(super) fn routes() -> Vec<Route> {
    vec![route(rewind)]
}

async fn rewind(
    app: App,
    RewindInstance { hub, id, query, body }: RewindInstance,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let RewindQuery { all_failures, to, execution, digest, relock, allow_event_loss, allow_repeats, dry_run } =
        query;
    let relock = relock == Some(true);
    if (to.is_some() && (all_failures || relock)) || (to.is_none() && execution.is_some()) {
        return Err(Problem::new(
            &codes::PARAMETER_INVALID,
            "`execution` requires `to`, which excludes `all_failures` and `relock`",
        ));
    }
    let (id, is_dry) = (path.id, dry_run == Some(true));
    let mut command = Rewind {
        instance: id.as_str().to_owned(),
        request: repeat.request,
        reason: parse_reason(body)?.or_else(|| to.map(|event| format!("reset to event {event}"))),
        all_failures,
        relock,
        to: to.map(|event| ResetPoint {
            event,
            execution: execution.unwrap_or_default(),
            ..ResetPoint::default()
        }),
        caller: String::new(),
    };
    let hub = app.hub(&path.hub).await?;
    let (preview, gaps) = prepare(&hub, &id, &mut command).await?;
    if let Some(gaps) = gaps.as_ref().filter(|_| !is_dry && allow_event_loss != Some(true)) {
        let detail =
            format!("resetting instance {:?} may lose events of its sub-orchestrations: {gaps}", id.as_str());
        return Err(Problem::new(&codes::RESET_LOSES_EVENTS, detail));
    }
    let doubts = hub.rewind_doubts(&id, &command, &preview).await?;
    // A reset repeats work on purpose, and its plan lists the rest.
    if let Some(doubt) = doubts.first().filter(|_| !is_dry && to.is_none() && allow_repeats != Some(true)) {
        return Err(doubt.clone().into());
    }
    let blocked = preview.blocked;
    let plan = blocked.is_none().then(|| plan(preview, command.to.as_ref(), gaps.as_deref()));
    let plan = plan.map(|it| seal(add_doubts(it, &doubts)));
    if !is_dry && plan.as_ref().zip(digest).is_some_and(|(plan, previewed)| plan.digest != previewed) {
        let detail = format!("instance {:?} has advanced since the preview", id.as_str());
        return Err(Problem::new(&codes::PREVIEW_OUTDATED, detail));
    }
    // A blocked request is still sent, because it may be the retry of one that succeeded.
    let reply = if is_dry {
        blocked.map_or(Reply::Unchanged, |it| Reply::Refused(it.into()))
    } else {
        app.api.submit(path.hub.clone(), id.clone(), Command::Rewind(command)).await?
    };
    if let Reply::Refused(refusal) = reply {
        let blocked = blocked.filter(|it| Refusal::from(*it) == refusal);
        return Err(blocked.map_or_else(|| refused(refusal, &id), |it| explain(it, &id)));
    }
    if let Some(event) = to.filter(|_| reply == Reply::Done) {
        let consent = if gaps.is_some() { ", allowing event loss" } else { "" };
        let detail = format!("reset {:?} to event {event}{consent}", id.as_str());
        app.note_or_log(AdminOp::Rewind, &path.hub, &detail).await.map_err(Problem::after_change)?;
    }
    Ok(Done { schema: SCHEMA, id: id.to_string(), changed: reply == Reply::Done, plan })
}

/// Previews the command, and completes a reset with the events of descendants. Also returns which of those are unknown.
async fn prepare(
    hub: &Hub,
    id: &InstanceId,
    command: &mut Rewind,
) -> Result<(Preview, Option<String>), Problem> {
    let mut planned = hub.preview_rewind(id, command).await?;
    let Some(to) = &mut command.to else { return Ok((planned, None)) };
    let Some(discarded) = planned.discarded.take() else {
        // Matches no execution: without the events, the reset must not apply even if its obstacle goes away.
        "none".clone_into(&mut to.execution);
        return Ok((planned, None));
    };
    to.execution.clone_from(&planned.execution);
    let gaps = reset_events::collect(hub, *discarded, to).await?;
    if !to.resent.is_empty() {
        planned = hub.preview_rewind(id, command).await?;
    }
    Ok((planned, gaps))
}

/// Makes the plan show the work that may be repeated.
fn add_doubts(mut plan: RewindPlan, doubts: &[Doubt]) -> RewindPlan {
    for doubt in doubts {
        if let Doubt::Purged(child) | Doubt::Terminated(child) = doubt {
            let steps = plan.steps.iter_mut().filter(|step| step.target.as_deref() == Some(child.as_str()));
            steps.for_each(|step| RUNS_AGAIN.clone_into(&mut step.effect));
        }
    }
    plan.warnings.extend(doubts.iter().take(DOUBTS_MAX).map(|it| format!("Work may be repeated: {it}.")));
    let omitted = doubts.len().saturating_sub(DOUBTS_MAX);
    plan.warnings.extend((omitted > 0).then(|| format!("So may work in {omitted} more sub-orchestrations.")));
    plan
}

/// Sets the digest of a complete plan.
fn seal(plan: RewindPlan) -> RewindPlan {
    let digest = blake3::hash(format!("{plan:?}").as_bytes());
    RewindPlan { digest: hex::encode(&digest.as_bytes()[..16]), ..plan }
}

fn explain(blocked: Blocked, id: &InstanceId) -> Problem {
    let cause = match blocked.obstacle() {
        RewindRefusal::NotFound
        | RewindRefusal::NotFailed
        | RewindRefusal::TooLarge
        | RewindRefusal::UsedEntities => {
            return refused(blocked.into(), id);
        }
        RewindRefusal::LostLocks => {
            let detail = format!(
                "instance {:?} failed in a critical section, and its entities may have changed since; check them, then pass --relock",
                id.as_str()
            );
            return Problem::new(&codes::REWIND_IMPOSSIBLE, detail);
        }
        RewindRefusal::NoSuchEvent => "its history has no such event, or no turn yet",
        RewindRefusal::OtherExecution => "it has a new execution with other event numbers",
        RewindRefusal::CriticalSection => "the event is inside a critical section",
        RewindRefusal::OpenCall => "an earlier entity call has no reply",
    };
    let mut detail = format!("cannot reset instance {:?}: {cause}", id.as_str());
    detail.extend(blocked.earlier.map(|event| format!("; the nearest valid event is {event} before it")));
    detail.extend(blocked.later.map(|event| format!(", or {event} after it")));
    let problem = Problem::new(&codes::RESET_POINT_INVALID, detail);
    if blocked.earlier.is_some() {
        problem
    } else {
        problem.with_next("Choose an event from `outlast instance history ID`.")
    }
}

fn plan(preview: Preview, reset: Option<&ResetPoint>, gaps: Option<&str>) -> RewindPlan {
    let Preview { execution, steps, omitted, notified_parent, unlocked, relocked, only_replays, .. } =
        preview;
    let repeats = |kind: &str| {
        steps.iter().any(|it| it.outcome() == StepOutcome::RunsAgain && it.kind.starts_with(kind))
    };
    let kept = steps.iter().rfind(|it| only_replays && it.outcome() == StepOutcome::StaysFailed);
    let warnings = [
        only_replays.then(|| {
            "No step runs again, so this changes nothing unless the code has been fixed or rolled back."
                .to_owned()
        }),
        kept.map(|it| {
            format!(
                "The failure of {:?} counts as handled. To run it again, reset with `--to {}`.",
                it.name, it.event
            )
        }),
        repeats("entity").then(|| "Entity operations are not undone, so they take effect twice.".to_owned()),
        (reset.is_some() && repeats("sub-orchestration")).then(|| {
            "Sub-orchestrations that run again are terminated, and start from their beginning, possibly under new ids. A terminated one drops new events.".to_owned()
        }),
        gaps.map(|it| format!("Some events of sub-orchestrations may be lost, which requires --allow-event-loss: {it}.")),
        preview.reordered.map(|it| format!("Event {it:?} and later ones may change places with a timer or a concurrent step. {REORDERED}")),
        (preview.buffered > 0).then(|| format!("Events that still wait for repeated steps ({}) are kept.", preview.buffered)),
        (!unlocked.is_empty()).then(|| {
            format!("Its unfinished critical section is abandoned, which unlocks {}.", unlocked.join(", "))
        }),
        notified_parent
            .map(|it| format!("Its parent {it:?} keeps the previous outcome unless it is rewound too, or reset with `--to` if it has not failed.")),
        (!relocked.is_empty()).then(|| {
            format!("It locks {} again, which others may have used since it failed.", relocked.join(", "))
        }),
        (omitted > 0).then(|| format!("{omitted} more steps are not listed.")),
    ];
    let steps = steps.into_iter().map(|step| {
        let effect = match step.outcome() {
            StepOutcome::RunsAgain => RUNS_AGAIN,
            StepOutcome::Continues => "continues",
            StepOutcome::Delivered => "delivered again",
            StepOutcome::StaysFailed => "stays failed",
        };
        RewindStep {
            event: step.event,
            kind: step.kind,
            name: step.name,
            target: step.target,
            effect: effect.to_owned(),
        }
    });
    let mut plan = RewindPlan {
        execution,
        steps: steps.collect(),
        warnings: warnings.into_iter().flatten().collect(),
        digest: String::new(),
    };
    if reset.and_then(|it| it.descendants.as_deref()).is_some_and(|it| reset_events::list(it, &mut plan)) {
        plan.warnings.push(format!("Some of them arrived after a timer, and now precede it. {REORDERED}"));
    }
    plan
}
