//! The actions that have a generic form.

use serde_json::value::RawValue;

use super::Input::{Argument, Flag, Hub, Json, Lines, Target, Text};
use super::{Action, Field, Input, call, drain, rewind};
use crate::client::{Call, Result, invalid};
use crate::pages::{approvals, replay};
use crate::params::Params;
use crate::permissions::need;

const fn field(name: &'static str, label: &'static str, input: Input) -> Field {
    Field { name, label, input }
}

const HUB: Field = field("hub", "Task hub", Hub);
const HUB_TARGET: Field = field("hub", "Task hub", Target);
const INSTANCE: Field = field("id", "Instance", Target);
const ENTITY: Field = field("id", "Entity", Target);
const SCHEDULE: Field = field("id", "Schedule", Target);
const SERVICE: Field = field("id", "Service", Target);
const UPGRADE: Field = field("id", "Upgrade", Target);
const UPGRADED: Field = field("service", "Service", Input::Fixed);
const NODE: Field = field("id", "Node", Target);
const LINK: Field = field("id", "Task hub", Target);
const REASON: Field = field("reason", "Reason", Text("Optional"));
const DATA: Field = field("data", "Data (JSON)", Json);
const POSITIONS: Field = field("position", "Only these positions, one per line", Lines);
const PARTIAL: Field = field("partial", "", Input::Hidden);
const DRY_RUN: Field = field("dry-run", "Only preview, and change nothing", Flag);
const POINT: Field =
    field("at", "Restore point (with its time zone)", Text("latest, 10m ago or 2027-01-05T09:00:00Z"));

pub(super) const ACTIONS: &[Action] = &[
    Action {
        verb: "instance start",
        label: "Start instance",
        effect: "Starts an orchestration. It runs once a worker that has registered its name is connected.",
        is_destructive: false,
        fields: &[
            HUB,
            field("name", "Orchestration name", Argument),
            field("id", "Instance ID", Text("Generated if empty")),
            field("orchestration-version", "Version", Text("Optional")),
            field("input", "Input (JSON)", Json),
            field("tag", "Tags (one name=value per line)", Lines),
        ],
        need: need::<api::StartInstance>(),
        call: start,
        result: "instance",
        done: "Instance started",
    },
    Action {
        verb: "instance raise",
        label: "Raise event",
        effect: "Sends an external event. It is kept until the orchestration waits for it.",
        is_destructive: false,
        fields: &[HUB, INSTANCE, field("event", "Event name", Argument), DATA],
        need: need::<api::RaiseEvent>(),
        call: |hub, form| {
            Ok(api::raise_event(hub, form.get("id"), form.get("event"), json(form, "data")?.as_deref())
                .into())
        },
        result: "instance",
        done: "Event raised. It appears in the history after the next turn",
    },
    Action {
        verb: "instance suspend",
        label: "Suspend",
        effect: "Stops the orchestration until it is resumed. Events and results are kept.",
        is_destructive: false,
        fields: &[HUB, INSTANCE, REASON],
        need: need::<api::SuspendInstance>(),
        call: |hub, form| Ok(api::suspend_instance(hub, form.get("id"), &reason(form)).into()),
        result: "instance",
        done: "Suspension requested",
    },
    Action {
        verb: "instance resume",
        label: "Resume",
        effect: "Continues a suspended or stuck orchestration, or retries a held one now.",
        is_destructive: false,
        fields: &[HUB, INSTANCE, REASON],
        need: need::<api::ResumeInstance>(),
        call: |hub, form| Ok(api::resume_instance(hub, form.get("id"), &reason(form)).into()),
        result: "instance",
        done: "Resumption requested",
    },
    Action {
        verb: "instance cancel-activity",
        label: "Cancel activity",
        effect: "Tells the activity to stop at its next heartbeat. Once it has, the orchestration sees it fail.",
        is_destructive: true,
        fields: &[HUB, INSTANCE, field("task", "Task ID", Target), REASON],
        need: need::<api::CancelActivity>(),
        call: |hub, form| {
            Ok(api::cancel_activity(hub, form.get("id"), form.get("task"), &reason(form)).into())
        },
        result: "instance",
        done: "Cancellation requested",
    },
    Action {
        verb: "instance terminate",
        label: "Terminate",
        effect: "Ends the instance. Running activities are not interrupted, and no compensation runs.",
        is_destructive: true,
        fields: &[
            HUB,
            INSTANCE,
            field("result", "Output (JSON)", Json),
            field("not-recursive", "Leave sub-orchestrations running", Flag),
        ],
        need: need::<api::TerminateInstance>(),
        call: terminate,
        result: "instance",
        done: "Termination requested",
    },
    Action {
        verb: rewind::VERB,
        label: "Rewind",
        effect: "Runs the failed steps again and keeps the completed ones. Fix the cause first.",
        is_destructive: false,
        fields: &[
            HUB,
            INSTANCE,
            REASON,
            field("all-failures", "Also retry failed steps that the code may have handled", Flag),
            field("relock", "Continue a critical section whose entities may have changed", Flag),
            field("allow-repeats", "Rewind even if the preview shows that work may be repeated", Flag),
        ],
        need: need::<api::RewindInstance>(),
        call: |hub, form| Ok(rewind::request(hub, form, None)?.into()),
        result: "instance",
        done: "Instance rewound",
    },
    Action {
        verb: "instance restart",
        label: "Restart",
        effect: "Deletes the history and output, then runs every step again with the same ID and input.",
        is_destructive: true,
        fields: &[
            HUB,
            INSTANCE,
            field("latest-input", "If it has continued as new, use its latest input", Flag),
        ],
        need: need::<api::RestartInstance>(),
        call: |hub, form| {
            let query = api::RestartQuery { latest_input: form.has("latest-input").then_some(true) };
            Ok(api::restart_instance(hub, form.get("id"), &query).into())
        },
        result: "instance",
        done: "Instance restarted",
    },
    Action {
        verb: "instance purge",
        label: "Purge",
        effect: "Deletes the instance and its history. Only a backup can bring it back.",
        is_destructive: true,
        fields: &[HUB, INSTANCE, field("recursive", "Also purge sub-orchestrations", Flag)],
        need: need::<api::PurgeInstance>(),
        call: |hub, form| {
            Ok(api::purge_instance(
                hub,
                form.get("id"),
                &api::PurgeQuery { recursive: form.has("recursive") },
            )
            .into())
        },
        result: "instances",
        done: "Instance purged",
    },
    Action {
        verb: "instance restore",
        label: "Restore",
        effect: "Brings back the state from just before its last purge. Its sub-orchestrations are not restored.",
        is_destructive: false,
        fields: &[HUB, field("id", "Instance or entity", Target), DRY_RUN],
        need: need::<api::RestoreInstance>(),
        call: |hub, form| {
            let (id, dry_run) = (form.get("id").to_owned(), form.has("dry-run"));
            Ok(api::restore_instance(hub, &api::InstanceRestoreRequest { id, dry_run, ..Default::default() })
                .into())
        },
        result: "task",
        done: "",
    },
    Action {
        verb: "instance restore --purged-since",
        label: "Undo purges",
        effect: "Brings back every instance that was purged in an interval, except by retention. It overwrites nothing.",
        is_destructive: false,
        fields: &[
            HUB,
            field("since", "Purged since (a time with its zone, or such as 1h ago)", Argument),
            field("purged-until", "Until", Text("Now")),
            field("prefix", "ID prefix", Text("Optional; @ selects deleted entities")),
            DRY_RUN,
        ],
        need: need::<api::RestorePurged>(),
        call: |hub, form| {
            let [since, prefix] = ["since", "prefix"].map(|name| form.get(name).to_owned());
            let (until, dry_run) = (form.optional("purged-until"), form.has("dry-run"));
            Ok(api::restore_purged(hub, &api::PurgedRestoreRequest { since, until, prefix, dry_run }).into())
        },
        result: "task",
        done: "",
    },
    Action {
        verb: "entity signal",
        label: "Signal",
        effect: "Sends a one-way operation to the entity.",
        is_destructive: false,
        fields: &[HUB, ENTITY, field("operation", "Operation", Argument), DATA],
        need: need::<api::SignalEntity>(),
        call: signal,
        result: "entity",
        done: "Signal sent. It has no reply; Call shows a result or a failure",
    },
    Action {
        verb: call::VERB,
        label: "Call",
        effect: "Runs an operation on the entity, and shows its result or its failure.",
        is_destructive: false,
        fields: &[HUB, ENTITY, field("operation", "Operation", Argument), DATA],
        need: need::<api::CallEntity>(),
        call: |hub, form| {
            let (query, data) =
                (api::WaitQuery { timeout: Some(call::WAIT.to_owned()) }, json(form, "data")?);
            Ok(api::call_entity(hub, form.get("id"), form.get("operation"), &query, data.as_deref()).into())
        },
        result: "entity",
        done: "",
    },
    Action {
        verb: "entity stop",
        label: "Stop",
        effect: "Cancels all scheduled signals, and discards those that the entity sends to itself until it is resumed.",
        is_destructive: true,
        fields: &[HUB, ENTITY],
        need: need::<api::StopEntity>(),
        call: |hub, form| Ok(api::stop_entity(hub, form.get("id")).into()),
        result: "entity",
        done: "Entity stopped",
    },
    Action {
        verb: "entity resume",
        label: "Resume",
        effect: "Offers a stuck entity to workers again, and lets a stopped one signal itself. Fix the cause first.",
        is_destructive: false,
        fields: &[HUB, ENTITY],
        need: need::<api::ResumeEntity>(),
        call: |hub, form| Ok(api::resume_entity(hub, form.get("id")).into()),
        result: "entity",
        done: "Entity resumed",
    },
    Action {
        verb: "service scale",
        label: "Scale",
        effect: "Starts or stops instances. A node runs at most one.",
        is_destructive: false,
        fields: &[SERVICE, field("instances", "Instances", Text("A number, or -1 for every eligible node"))],
        need: need::<api::ScaleService>(),
        call: |_, form| {
            let scale = api::ServiceScale { instances: Some(form.number("instances")?), labels: None };
            Ok(api::scale_service(form.get("id"), &scale).into())
        },
        result: "service",
        done: "Instance count changed",
    },
    Action {
        verb: "service restart",
        label: "Restart",
        effect: "Stops the process on this node gracefully and starts it again.",
        is_destructive: false,
        fields: &[SERVICE, field("node", "Node", Text(""))],
        need: need::<api::RestartService>(),
        call: |_, form| {
            let query = api::RestartServiceQuery { node: form.required("node")?.to_owned() };
            Ok(api::restart_service(form.get("id"), &query).into())
        },
        result: "service",
        done: "Restart requested",
    },
    Action {
        verb: "service delete",
        label: "Delete",
        effect: "Stops all instances. The service can be undeleted.",
        is_destructive: true,
        fields: &[SERVICE],
        need: need::<api::DeleteService>(),
        call: |_, form| Ok(api::delete_service(form.get("id"), &api::DeleteServiceQuery::default()).into()),
        result: "service",
        done: "Service deleted",
    },
    Action {
        verb: "service undelete",
        label: "Undelete",
        effect: "Starts the service again with its current version.",
        is_destructive: false,
        fields: &[SERVICE],
        need: need::<api::UndeleteService>(),
        call: |_, form| Ok(api::undelete_service(form.get("id")).into()),
        result: "service",
        done: "Service undeleted",
    },
    Action {
        verb: drain::VERB,
        label: "Drain",
        effect: "Moves all replicas and hosted services off the node, and places no new ones on it.",
        is_destructive: true,
        fields: &[NODE, field("force", "Skip the safety check. Replicas with no destination stay", Flag)],
        need: need::<api::DrainNode>(),
        call: |_, form| Ok(drain::request(form, false).into()),
        result: "node",
        done: "Drain started",
    },
    Action {
        verb: "node resume",
        label: "Resume",
        effect: "Ends the drain, so that the node accepts replicas and hosted services again.",
        is_destructive: false,
        fields: &[NODE],
        need: need::<api::ResumeNode>(),
        call: |_, form| Ok(api::resume_node(form.get("id")).into()),
        result: "node",
        done: "Node resumed",
    },
    Action {
        verb: "schedule pause",
        label: "Pause",
        effect: "Starts no more runs until the schedule is resumed.",
        is_destructive: false,
        fields: &[HUB, SCHEDULE, REASON],
        need: need::<api::PauseSchedule>(),
        call: |hub, form| Ok(api::pause_schedule(hub, form.get("id"), &reason(form)).into()),
        result: "schedules",
        done: "Schedule paused",
    },
    Action {
        verb: "schedule resume",
        label: "Resume",
        effect: "Continues the schedule from the current time.",
        is_destructive: false,
        fields: &[HUB, SCHEDULE],
        need: need::<api::ResumeSchedule>(),
        call: |hub, form| Ok(api::resume_schedule(hub, form.get("id")).into()),
        result: "schedules",
        done: "Schedule resumed",
    },
    Action {
        verb: "schedule trigger",
        label: "Run now",
        effect: "Starts one extra run.",
        is_destructive: false,
        fields: &[HUB, SCHEDULE],
        need: need::<api::TriggerSchedule>(),
        call: |hub, form| Ok(api::trigger_schedule(hub, form.get("id")).into()),
        result: "instance",
        done: "Run started",
    },
    Action {
        verb: "lease abort",
        label: "Abort the move",
        effect: "Returns the task hub to its previous owner with a new epoch.",
        is_destructive: true,
        fields: &[HUB_TARGET],
        need: need::<api::AbortLeaseMove>(),
        call: |hub, _| Ok(api::abort_lease_move(hub).into()),
        result: "sites",
        done: "Move aborted",
    },
    Action {
        verb: "lease approve",
        label: "Approve failback",
        effect: "Lets the task hub return to its preferred site.",
        is_destructive: false,
        fields: &[HUB_TARGET],
        need: need::<api::ApproveFailback>(),
        call: |hub, _| Ok(api::approve_failback(hub).into()),
        result: "sites",
        done: "Failback approved",
    },
    Action {
        verb: "link create",
        label: "Create standby",
        effect: "Makes this cluster the standby of a task hub that another cluster backs up to this location.",
        is_destructive: false,
        fields: &[field("name", "Task hub", Argument), field("from", "Location", Text("s3://BUCKET/PREFIX"))],
        need: need::<api::CreateLink>(),
        call: |_, form| {
            let request = api::CreateLinkRequest { from: form.get("from").to_owned(), archive: None };
            Ok(api::create_link(form.get("name"), &request).into())
        },
        result: "links",
        done: "Link created",
    },
    Action {
        verb: "link switchover",
        label: "Switch over",
        effect: "Pauses the task hub for a few seconds and moves it to this cluster. Nothing is lost.",
        is_destructive: false,
        fields: &[LINK],
        need: need::<api::SwitchOver>(),
        call: |_, form| Ok(api::switch_over(form.get("id"), &api::SwitchoverRequest::default()).into()),
        result: "links",
        done: "Switchover started",
    },
    Action {
        verb: "link failover",
        label: "Fail over",
        effect: "Moves the task hub to this cluster without its owner. Writes that the standby lacks are lost.",
        is_destructive: true,
        fields: &[
            LINK,
            field("plan", "Plan", Text("")),
            field("yes", "I attest that the owner is down", Flag),
        ],
        need: need::<api::FailOver>(),
        call: |_, form| {
            let (plan, attest_owner_down) = (form.get("plan").to_owned(), !form.get("yes").is_empty());
            let request = api::FailoverRequest { plan, attest_owner_down, without_store: false };
            Ok(api::fail_over(form.get("id"), &request).into())
        },
        result: "links",
        done: "Failover started",
    },
    Action {
        verb: "link delete",
        label: "Delete link",
        effect: "Ends the link. The owner keeps the task hub, and the standby discards its copy.",
        is_destructive: true,
        fields: &[LINK],
        need: need::<api::DeleteLink>(),
        call: |_, form| Ok(api::delete_link(form.get("id"), &api::DeleteLinkQuery::default()).into()),
        result: "links",
        done: "Link deleted",
    },
    Action {
        verb: "backup enable",
        label: "Enable backup",
        effect: "Archives the task hub continuously. Every node must be able to write to the location.",
        is_destructive: false,
        fields: &[
            HUB_TARGET,
            field("to", "Location", Text("s3://, az://, gs:// or file:// URL")),
            field("allow-unencrypted", "Back up to a bucket even without an encryption key", Flag),
        ],
        need: need::<api::SetBackup>(),
        call: enable_backup,
        result: "backups",
        done: "Backup enabled",
    },
    Action {
        verb: "backup create",
        label: "Back up now",
        effect: "Waits until every write acknowledged so far is restorable.",
        is_destructive: false,
        fields: &[HUB_TARGET],
        need: need::<api::CreateBackup>(),
        call: |hub, _| Ok(api::create_backup(hub, &api::CreateBackupQuery::default()).into()),
        result: "task",
        done: "",
    },
    Action {
        verb: "backup verify",
        label: "Verify",
        effect: "Reads a restore point from the archive and checks it. The task hub is not changed.",
        is_destructive: false,
        fields: &[HUB_TARGET, POINT],
        need: need::<api::VerifyBackup>(),
        call: |hub, form| Ok(api::verify_backup(hub, &source(form)).into()),
        result: "task",
        done: "",
    },
    Action {
        verb: "hub restore",
        label: "Preview restore",
        effect: "Shows what a restore would undo and repeat. Nothing changes until you confirm the preview.",
        is_destructive: false,
        fields: &[
            HUB_TARGET,
            POINT,
            field("as", "Restore as a new hub named", Text("")),
            field("replace", "Replace the live hub instead", Flag),
        ],
        need: need::<api::PlanRestore>(),
        call: plan_restore,
        result: "task",
        done: "",
    },
    Action {
        verb: replay::AFTER_RESTORE,
        label: "Replay requests",
        effect: "Sends the starts, events and signals that the last restore or recovery rolled back. It skips those \
                 that the hub has. Their activities run again.",
        is_destructive: false,
        fields: &[HUB_TARGET, POSITIONS, PARTIAL, DRY_RUN],
        need: need::<api::ReplayBackup>(),
        call: |hub, form| Ok(replay(hub, form, None)),
        result: "task",
        done: "",
    },
    Action {
        verb: replay::AFTER_FAILOVER,
        label: "Replay requests",
        effect: "Sends the starts, events and signals that the failover lost. It skips those that the hub has. Their \
                 activities run again.",
        is_destructive: false,
        fields: &[HUB_TARGET, field("number", "Receipt", Target), POSITIONS, PARTIAL, DRY_RUN],
        need: need::<api::ReplayBackup>(),
        call: |hub, form| Ok(replay(hub, form, Some(form.number("number")?))),
        result: "task",
        done: "",
    },
    Action {
        verb: "backup cancel",
        label: "Cancel restore",
        effect: "Stops a restore that has not created its task hub yet.",
        is_destructive: true,
        fields: &[field("id", "Restore", Target)],
        need: need::<api::CancelRestore>(),
        call: |_, form| Ok(api::cancel_restore(form.number("id")?).into()),
        result: "restore",
        done: "",
    },
    Action {
        verb: "hub thaw",
        label: "Thaw",
        effect: "Resumes a frozen task hub. Overdue timers fire and open activities run at once.",
        is_destructive: true,
        fields: &[
            HUB_TARGET,
            field("accept-single-copy", "Thaw even with fewer replicas than the minimum", Flag),
            field("yes", "In a takeover: I attest that the source cluster cannot run", Flag),
        ],
        need: need::<api::ThawHub>(),
        call: thaw,
        result: "instances",
        done: "Task hub thawed",
    },
    Action {
        verb: "recovery decide",
        label: "Keep what survived",
        effect: "Resumes the task hub with the survivors' data. Writes that only the lost nodes had stay lost.",
        is_destructive: true,
        fields: &[
            HUB_TARGET,
            field("decision", "", Input::Word("keep")),
            field("id", "", Input::Hidden),
            field("accept-single-copy", "Resume even with fewer replicas than the minimum", Flag),
        ],
        need: need::<api::DecideRecovery>(),
        call: |_, form| {
            let accept_single_copy = form.has("accept-single-copy");
            let keep = api::DecideRequest { decision: api::DataLossDecision::Keep, accept_single_copy };
            Ok(api::decide_recovery(form.number("id")?, &keep).into())
        },
        result: "recovery",
        done: "The surviving data is kept",
    },
    Action {
        verb: approvals::VERB,
        label: "Approve",
        effect: "Lets the requester execute the operation once. You cannot approve your own request.",
        is_destructive: true,
        fields: &[field("id", "Request", Target)],
        need: need::<api::ApproveRequest>(),
        call: |_, form| Ok(api::approve(form.number("id")?).into()),
        result: "approvals",
        done: "Request approved",
    },
    Action {
        verb: approvals::REJECT,
        label: "Remove request",
        effect: "Rejects or withdraws the request, so that its operation cannot run. Another attempt files a new one.",
        is_destructive: false,
        fields: &[field("id", "Request", Target)],
        need: need::<api::RejectRequest>(),
        call: |_, form| Ok(api::reject_request(form.number("id")?).into()),
        result: "approvals",
        done: "Request removed",
    },
    Action {
        verb: "upgrade pause",
        label: "Pause",
        effect: "Stops no further process. A restart that has begun still finishes.",
        is_destructive: false,
        fields: &[UPGRADE, UPGRADED],
        need: need::<api::ControlUpgrade>(),
        call: |_, form| control_upgrade(api::UpgradeAction::Pause, form),
        result: "upgrades",
        done: "Upgrade paused",
    },
    Action {
        verb: "upgrade resume",
        label: "Resume",
        effect: "Continues the upgrade or its rollback, with a new deadline.",
        is_destructive: false,
        fields: &[
            UPGRADE,
            UPGRADED,
            field("erase-volatile", "Erase volatile hubs that cannot survive a restart", Flag),
            field("allow-idle", "Accept a service's new version although it has done no work", Flag),
        ],
        need: need::<api::ControlUpgrade>(),
        call: |_, form| control_upgrade(api::UpgradeAction::Resume, form),
        result: "upgrades",
        done: "Upgrade resumed",
    },
    Action {
        verb: "upgrade rollback",
        label: "Roll back",
        effect: "Restores the previous version, one upgrade domain at a time.",
        is_destructive: true,
        fields: &[
            UPGRADE,
            UPGRADED,
            field("erase-volatile", "Erase volatile hubs that cannot survive a restart", Flag),
        ],
        need: need::<api::ControlUpgrade>(),
        call: |_, form| control_upgrade(api::UpgradeAction::Rollback, form),
        result: "upgrades",
        done: "Rollback started",
    },
    Action {
        verb: "upgrade finalize",
        label: "Finalize",
        effect: "Lets the cluster version rise. The upgrade can then no longer be rolled back.",
        is_destructive: true,
        fields: &[],
        need: need::<api::FinalizeUpgrade>(),
        call: |_, _| Ok(api::finalize_upgrade().into()),
        result: "upgrades",
        done: "Upgrade finalized",
    },
    Action {
        verb: "fault stop",
        label: "Stop fault",
        effect: "Ends the fault before it expires. Data that a recovery has discarded does not come back.",
        is_destructive: false,
        fields: &[field("id", "Fault", Target)],
        need: need::<api::StopFault>(),
        call: |_, form| Ok(api::stop_fault(form.number("id")?).into()),
        result: "drills",
        done: "Fault stopped",
    },
    Action {
        verb: "drill abort",
        label: "Abort drill",
        effect: "Ends the drill without a verdict, stops its faults and removes its scratch hub.",
        is_destructive: false,
        fields: &[field("id", "Drill", Target)],
        need: need::<api::UpdateDrill>(),
        call: |_, form| {
            let update =
                api::DrillUpdate { stage: "aborted by an operator".to_owned(), abort: true, report: None };
            Ok(api::update_drill(form.number("id")?, &update).into())
        },
        result: "drill",
        done: "Drill aborted",
    },
];

fn control_upgrade(action: api::UpgradeAction, form: &Params) -> Result<Call> {
    let (upgrade, erase_volatile) = (Some(form.number("id")?), form.has("erase-volatile").then_some(true));
    let allow_idle = form.has("allow-idle").then_some(true);
    let request = api::UpgradeActionRequest { action, upgrade, erase_volatile, allow_idle };
    Ok(match form.optional("service") {
        Some(service) => api::control_service_upgrade(&service, &request).into(),
        None => api::control_upgrade(&request).into(),
    })
}

fn json(form: &Params, name: &str) -> Result<Option<Box<RawValue>>> {
    let parsed = form.optional(name).filter(|text| !text.trim().is_empty()).map(RawValue::from_string);
    parsed
        .transpose()
        .map_err(|error| invalid(format!("`{name}` is not JSON: {error}. Put text in double quotes.")))
}

fn reason(form: &Params) -> api::Reason {
    api::Reason { reason: form.optional("reason") }
}

fn source(form: &Params) -> api::BackupSource {
    api::BackupSource { at: form.optional("at"), ..Default::default() }
}

fn start(hub: &str, form: &Params) -> Result<Call> {
    let mut new = api::NewInstance {
        name: form.get("name").to_owned(),
        id: form.optional("id"),
        version: form.optional("orchestration-version"),
        input: json(form, "input")?,
        ..Default::default()
    };
    for line in form.get("tag").lines().filter(|line| !line.is_empty()) {
        let (name, value) =
            line.split_once('=').ok_or_else(|| invalid(format!("tag {line:?} is not name=value")))?;
        new.tags.insert(name.to_owned(), value.to_owned());
    }
    Ok(api::start_instance(hub, &new).into())
}

fn terminate(hub: &str, form: &Params) -> Result<Call> {
    let body =
        api::Termination { output: json(form, "result")?, recursive: Some(!form.has("not-recursive")) };
    Ok(api::terminate_instance(hub, form.get("id"), &body).into())
}

/// The form of `instance rewind` when a link names the event.
pub(super) const RESET: &Action = &Action {
    verb: rewind::VERB,
    label: "Reset to this step",
    effect: "Discards this event and the later history. Those steps run again, and what they did is not undone.",
    is_destructive: true,
    fields: &[
        HUB,
        INSTANCE,
        field("to", "Event", Input::Fixed),
        field("execution", "", Input::Hidden),
        REASON,
        field("allow-event-loss", "Reset even if events of sub-orchestrations may be lost", Flag),
    ],
    need: need::<api::RewindInstance>(),
    call: |hub, form| Ok(rewind::request(hub, form, None)?.into()),
    result: "instance",
    done: "",
};

fn signal(hub: &str, form: &Params) -> Result<Call> {
    let (query, data) = (api::SignalQuery::default(), json(form, "data")?);
    Ok(api::signal_entity(hub, form.get("id"), form.get("operation"), &query, data.as_deref()).into())
}

fn enable_backup(hub: &str, form: &Params) -> Result<Call> {
    // An empty location would disable backup.
    let (to, allow_unencrypted) = (form.required("to")?.to_owned(), form.has("allow-unencrypted"));
    let location = api::BackupSpec { to, keep_days: None, allow_unencrypted };
    Ok(api::set_backup(hub, &api::BackupChangeQuery::default(), &location).into())
}

fn plan_restore(hub: &str, form: &Params) -> Result<Call> {
    if form.has("as") == form.has("replace") {
        return Err(invalid("either name a new hub or choose to replace the live one".to_owned()));
    }
    let target = api::RestoreTarget {
        hub: hub.to_owned(),
        new_name: form.optional("as"),
        replace: form.has("replace"),
    };
    let request = api::RestoreRequest { hubs: vec![target], source: source(form), ..Default::default() };
    Ok(api::plan_restore(&request).into())
}

fn replay(hub: &str, form: &Params, failover: Option<u64>) -> Call {
    let positions = form.get("position").split_whitespace().map(str::to_owned).collect();
    let request =
        api::ReplayRequest { failover, positions, dry_run: form.has("dry-run"), ..Default::default() };
    api::replay_backup(hub, &request).into()
}

fn thaw(hub: &str, form: &Params) -> Result<Call> {
    let (accept_single_copy, attest_source_dead) = (form.has("accept-single-copy"), form.has("yes"));
    let query = api::ThawQuery { accept_single_copy, attest_source_dead, ..Default::default() };
    Ok(api::thaw_hub(hub, &query).into())
}
