//! Registers, renews, ends and lists drills. Their client runs the workload and the steps.

use std::time::Duration;

use api::{DrillList, DrillUpdate, DrillVerdict, NewDrill, SCHEMA};
use engine::catalog::drills::{
    Drill, DrillState, DrillStep, Progress, REPORT_BYTES_MAX, StoredReport, UpdateDrill, is_scratch_name,
};
use node::Node;
use node::faults::DrillAbort;
use procedures::OperationError;
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

use super::agent::Call;
use super::coordinator::{RECONNECT_WAIT, broadcast};
use super::record;
use crate::admin::convert::time;
use crate::admin::drills::warnings;
use crate::backup::Location;

const RETRY_EVERY: Duration = Duration::from_millis(200);

fn refused(why: impl Into<String>) -> OperationError {
    OperationError::Coded(&codes::DRILL_REFUSED, why.into())
}

fn describe(drill: &Drill) -> api::Drill {
    api::Drill {
        schema: SCHEMA,
        id: drill.id,
        kind: drill.kind.clone(),
        hub: drill.hub.clone(),
        state: match drill.progress.state() {
            DrillState::Running => api::DrillState::Running,
            DrillState::Passed => api::DrillState::Passed,
            DrillState::Failed => api::DrillState::Failed,
            DrillState::Aborted => api::DrillState::Aborted,
        },
        stage: drill.progress.stage.clone(),
        by: drill.by.clone(),
        started_at: time(drill.started.into()),
        rto_ms: drill.progress.rto_ms,
        rpo_ms: drill.progress.rpo_ms,
        cleaned_up: drill.is_cleaned,
        report: None,
    }
}

/// Running and recent drills.
pub async fn list(node: &Node) -> Result<DrillList, OperationError> {
    let all = node.catalog().drills(None).await?;
    Ok(DrillList {
        schema: SCHEMA,
        drills: all.drills.iter().map(describe).collect(),
        warnings: warnings(node, &all),
    })
}

/// One drill with its report.
pub async fn show(node: &Node, id: u64) -> Result<api::Drill, OperationError> {
    let all = node.catalog().drills(Some(id)).await?;
    let drill = all.drills.iter().find(|it| it.id == id).map(describe);
    let drill = drill
        .ok_or_else(|| OperationError::Coded(&codes::FAULT_NOT_FOUND, format!("there is no drill {id}")))?;
    Ok(api::Drill { report: all.report.and_then(|it| serde_json::from_str(&it.json).ok()), ..drill })
}

/// Registers a drill, unless another drill or a fault is active.
pub async fn begin(node: &Node, request: NewDrill, by: &str) -> Result<api::Drill, OperationError> {
    let NewDrill { kind, hub, store } = request;
    if !is_scratch_name(&hub) {
        return Err(refused("a scratch hub is named `drill-` and twelve hexadecimal digits"));
    }
    if let Some(store) = &store
        && !store.parse::<Location>()?.is_folder_named(&hub)
    {
        return Err(refused(
            "the store is emptied afterwards, so it must be a folder with the scratch hub's name",
        ));
    }
    let all = node.catalog().drills(None).await?;
    if let Some(other) = all.drills.iter().find(|it| it.is_running()) {
        let Drill { id, kind, by, .. } = other;
        let why = format!("drill {id} ({kind}, by {by}) is running; wait, or run `outlast drill abort {id}`");
        return if other.hub == hub { Ok(describe(other)) } else { Err(refused(why)) };
    }
    if let Some(id) = all.faults.iter().find(|it| it.is_active(node.time().now())).map(|it| it.id) {
        return Err(refused(format!("fault {id} is active; wait, or run `outlast fault stop {id}`")));
    }
    let drill = Drill {
        kind: kind.to_string(),
        hub: hub.clone(),
        store: store.unwrap_or_default(),
        by: by.to_owned(),
        timeout_seconds: node.config().faults.drill_timeout.as_secs(),
        ..Drill::default()
    };
    record(node, DrillStep::Begin(drill), by).await?;
    let all = node.catalog().drills(None).await?;
    let begun = all.drills.iter().find(|it| it.hub == hub && it.is_running()).map(describe);
    begun.ok_or_else(|| refused("another drill has just started, or the scratch hub's name is taken"))
}

/// Renews or ends a drill. Repeating its end changes nothing.
pub async fn update(node: &Node, id: u64, request: DrillUpdate, by: &str) -> Result<(), OperationError> {
    let report = request.report.as_ref();
    let (state, shown) = match report.map(|it| it.verdict) {
        Some(DrillVerdict::Pass) => (DrillState::Passed, api::DrillState::Passed),
        Some(DrillVerdict::Fail) => (DrillState::Failed, api::DrillState::Failed),
        None if request.abort => (DrillState::Aborted, api::DrillState::Aborted),
        None => (DrillState::Running, api::DrillState::Running),
    };
    let progress = Progress {
        state: state.into(),
        stage: format!("{:.200}", request.stage).replace(char::is_control, " "),
        rto_ms: report.and_then(|it| it.rto_ms),
        rpo_ms: report.and_then(|it| it.rpo_ms),
    };
    let report = report.map(|it| StoredReport { json: serde_json::to_string(it).unwrap_or_default() });
    if report.as_ref().is_some_and(|it| it.json.len() > REPORT_BYTES_MAX) {
        return Err(refused("the report is larger than 64 KiB"));
    }
    if report.is_some() {
        let replies = broadcast(node, Call::Status).await;
        let earlier = replies.into_values().find_map(|it| it.unrecorded_abort.filter(|it| it.drill == id));
        if let Some(earlier) = earlier {
            record_abort(node, &earlier).await?;
        }
    }
    if state == DrillState::Aborted {
        Box::pin(abort(node, DrillAbort { drill: id, why: progress.stage, by: by.to_owned() })).await?;
    } else if record(node, DrillStep::Update(UpdateDrill { id, progress, report }), by).await? {
        return Ok(());
    }
    let api::Drill { state, stage, .. } = show(node, id).await?;
    if state == shown { Ok(()) } else { Err(refused(format!("drill {id} has ended ({state}): {stage}"))) }
}

/// Ends the drill's faults before it records the abort, because they may be what stops the catalog.
async fn abort(node: &Node, abort: DrillAbort) -> Result<(), OperationError> {
    let replies = broadcast(node, Call::Abort(abort.clone())).await;
    let recorded = async {
        while record_abort(node, &abort).await.is_err() {
            sleep(RETRY_EVERY).await;
        }
    };
    timeout(RECONNECT_WAIT, recorded).await.map_err(|_| {
        let reached = node.layouts().service_hosts().into_iter().filter(|it| replies.contains_key(&it.id));
        let why = format!(
            "drill {} has no fault left on {}, but the catalog is still unreachable from here; if other nodes are running, repeat the abort through one of them",
            abort.drill,
            Vec::from_iter(reached.map(|it| it.name)).join(", ")
        );
        OperationError::Coded(&codes::FAULT_FAILED, why)
    })
}

/// Does nothing unless the drill is running.
pub(super) async fn record_abort(node: &Node, abort: &DrillAbort) -> Result<(), OperationError> {
    let (id, all) = (abort.drill, node.catalog().drills(None).await?);
    if all.drills.iter().any(|it| it.id == id && it.is_running()) {
        let progress =
            Progress { state: DrillState::Aborted.into(), stage: abort.why.clone(), ..Progress::default() };
        record(node, DrillStep::Update(UpdateDrill { id, progress, report: None }), &abort.by).await?;
    }
    Ok(())
}
