//! Explains what an instance is waiting for, so that an operator knows what to do next.

use api::{WaitingFor, WaitingKind};
use engine::catalog::LeaseOwner;
use engine::partition::view::{InstanceView, OpenTasks, Waiting};
use operations::admin::convert::time;
use partition::dispatch::{ItemStatus, Kind, Stage};
use runtime::observe::codes;

/// `statuses` is the dispatch status of the instance's work items.
pub(super) fn waiting_for(view: &InstanceView, statuses: &[ItemStatus]) -> Option<WaitingFor> {
    let (kind, detail, code) = match &view.waiting {
        Waiting::Nothing => return None,
        Waiting::Worker => {
            let turn = statuses.iter().find(|status| status.kind == Kind::Turn);
            let (detail, code) =
                turn.map_or_else(|| ("a worker to run its next turn".to_owned(), None), worker);
            (WaitingKind::Worker, detail, code)
        }
        Waiting::Start(at) => (WaitingKind::Schedule, format!("its start at {}", time(*at)), None),
        Waiting::Resume { reason } => (WaitingKind::Resume, held("a resume request", reason), None),
        Waiting::Held { reason } => {
            (WaitingKind::Held, format!("matching code (held): {reason}"), Some(codes::INSTANCE_HELD.id))
        }
        Waiting::Stuck { reason } => (WaitingKind::Stuck, reason.clone(), Some(codes::INSTANCE_STUCK.id)),
        Waiting::Tasks(open) => {
            let own = tasks(open);
            let late = statuses.iter().filter(|status| status.kind == Kind::Activity);
            let late = late.map(worker).find(|(_, code)| code.is_some());
            match late {
                Some((why, code)) => (WaitingKind::Tasks, format!("{own}; one waits for {why}"), code),
                None => (WaitingKind::Tasks, own, None),
            }
        }
    };
    Some(WaitingFor { kind, detail, code: code.map(str::to_owned) })
}

/// Explains a work item's wait, with a code if it needs attention.
fn worker(status: &ItemStatus) -> (String, Option<&'static str>) {
    let ItemStatus { name, version, given_back, attempts, .. } = status;
    let what = match status.kind {
        Kind::Turn => "orchestration",
        Kind::Activity => "activity",
        Kind::Batch => "entity",
    };
    let of =
        if version.is_empty() { format!("{what} {name:?}") } else { format!("{what} {name:?} {version:?}") };
    match status.stage {
        Stage::NoWorker => (no_worker(&of, status), Some(codes::NO_WORKER.id)),
        Stage::Slot => (format!("a free worker for {of}"), None),
        Stage::Limited => {
            (format!("the concurrency or rate limit of {of}"), Some(codes::ACTIVITY_LIMITED.id))
        }
        Stage::Backup => {
            (format!("the backup of the step that scheduled {of}"), Some(codes::AWAITING_BACKUP.id))
        }
        Stage::Isolation => {
            let detail =
                format!("an isolated attempt of {of}, because workers disconnected while running it");
            (detail, Some(codes::CRASH_SUSPECT.id))
        }
        Stage::NextTry { after } if *given_back > 0 => {
            let seconds = after.as_secs_f64();
            let detail = format!(
                "a worker to accept {of}: abandoned {given_back} times so far, next try in {seconds:.1} s"
            );
            (detail, Some(codes::GIVEN_BACK.id))
        }
        Stage::NextTry { .. } if *attempts == 0 => {
            (format!("a worker to repeat {of}, after its worker disconnected"), None)
        }
        Stage::NextTry { after } => {
            let seconds = after.as_secs_f64();
            let detail = format!(
                "a worker to complete {of}: {attempts} attempts ended without a valid result, next try \
                 in {seconds:.1} s"
            );
            (detail, Some(codes::REDELIVERED_TOO_OFTEN.id))
        }
        Stage::Answer => (format!("the result from the worker running {of}"), None),
    }
}

/// Also mentions connected workers that are on standby or lack a grant.
fn no_worker(of: &str, ItemStatus { worker_filter, standing_by, .. }: &ItemStatus) -> String {
    if worker_filter.trusted.is_some() && *standing_by > 0 {
        let grant = "it may run at another site, but `outlast lease grant` does not cover";
        return format!("a worker for {of}; {grant} any of the {standing_by} connected");
    }
    let name = |name: &Option<String>| name.clone().unwrap_or_default();
    let (site, app) = (name(&worker_filter.site), name(&worker_filter.app));
    if site.is_empty() && app.is_empty() {
        return format!("a worker for {of}; none is connected");
    }
    let owner = LeaseOwner { site: &site, app: &app };
    match standing_by {
        0 => format!("a worker for {of}; the task hub is owned by {owner}, which has none connected"),
        1 => format!(
            "a worker for {of}; the task hub is owned by {owner}, and the only connected worker is on standby"
        ),
        many => format!(
            "a worker for {of}; the task hub is owned by {owner}, and {many} other workers are on standby"
        ),
    }
}

fn held(by: &str, reason: &str) -> String {
    if reason.is_empty() { by.to_owned() } else { format!("{by}: {reason}") }
}

fn tasks(open: &OpenTasks) -> String {
    let counted = |count: u32, one: &str, many: &str| match count {
        0 => None,
        1 => Some(format!("1 {one}")),
        count => Some(format!("{count} {many}")),
    };
    let parts = [
        counted(open.activities, "activity", "activities"),
        counted(open.children, "sub-orchestration", "sub-orchestrations"),
        counted(open.timers, "timer", "timers"),
        counted(open.calls, "entity call", "entity calls"),
        counted(open.locks, "entity lock", "entity locks"),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "an external event".to_owned() } else { parts.join(", ") }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use partition::dispatch::WorkerFilter;

    use super::*;

    fn standing(stage: Stage, abandoned: u32) -> ItemStatus {
        let (name, version) = ("pay".to_owned(), "2".to_owned());
        let (owner, standing_by) = (WorkerFilter::default(), 0);
        ItemStatus {
            kind: Kind::Activity,
            name,
            version,
            worker_filter: owner,
            standing_by,
            stage,
            given_back: abandoned,
            attempts: 4,
        }
    }

    #[test]
    fn waiting_reason_is_a_sentence() {
        assert_eq!(
            tasks(&OpenTasks { activities: 1, timers: 2, ..OpenTasks::default() }),
            "1 activity, 2 timers"
        );
        assert_eq!(tasks(&OpenTasks::default()), "an external event");
        assert_eq!(held("a resume request", "audit"), "a resume request: audit");
    }

    #[test]
    fn unclaimed_or_abandoned_work_is_reported_with_a_code() {
        let after = Duration::from_millis(1_500);
        let describe = |stage, abandoned| worker(&standing(stage, abandoned));
        let (detail, code) = describe(Stage::NoWorker, 0);
        assert_eq!(
            (detail.as_str(), code),
            ("a worker for activity \"pay\" \"2\"; none is connected", Some("OL-3005"))
        );
        let owner = WorkerFilter::from(LeaseOwner { site: "west", app: "shop" });
        let owned = |standing_by| ItemStatus {
            worker_filter: owner.clone(),
            standing_by,
            ..standing(Stage::NoWorker, 0)
        };
        for (standing_by, describe) in
            [(0, "which has none connected"), (1, "and the only connected worker is on standby")]
        {
            let detail = worker(&owned(standing_by)).0;
            assert!(detail.ends_with(&format!("the task hub is owned by west/shop, {describe}")), "{detail}");
        }
        let (detail, code) = describe(Stage::NextTry { after }, 3);
        assert!(detail.contains("3 times so far, next try in 1.5 s"), "{detail}");
        assert_eq!(code, Some("OL-3010"));
        let (detail, code) = describe(Stage::NextTry { after }, 0);
        assert!(detail.contains("4 attempts ended"), "{detail}");
        assert_eq!(code, Some("OL-3004"));
        assert_eq!((describe(Stage::Slot, 0).1, describe(Stage::Answer, 0).1), (None, None));
    }
}
