//! Handlers for the heartbeats and cancellation of activities, and the list of an instance's open ones.

use std::time::Duration;

use api::{ActivityState, Done, HeartbeatReply, OpenActivities, OpenActivity, SCHEMA, SendHeartbeat};
use engine::id::{InstanceId, NodeId};
use engine::partition::command::{CANCELLATION_SINCE, CancelActivity, Command};
use engine::partition::effect::Reply;
use node::Hub;
use operations::admin::convert::time;
use partition::activity_probe::{Heartbeat, MATCHES_MAX};
use partition::dispatch::ActivityStatus;
use runtime::observe::codes;

use super::actions::{parse_reason, refused};
use crate::App;
use crate::adapter::route;
use crate::convert::stored_json;
use crate::extract::{IdempotencyKey, parse_id, parse_name};
use crate::problem::Problem;
use crate::route_table::Route;

/// Leaders keep the progress of every running activity in memory.
const PROGRESS_BYTES_MAX: usize = 4 << 10;
const LIST_WITHIN: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    vec![route(heartbeat), route(cancel)]
}

async fn heartbeat(
    app: App,
    SendHeartbeat { hub, id, task_id, body }: SendHeartbeat,
) -> Result<HeartbeatReply, Problem> {
    let progress = body.progress.map(|it| it.get().to_owned());
    if let Some(bytes) = progress.as_ref().map(String::len).filter(|bytes| *bytes > PROGRESS_BYTES_MAX) {
        let detail = format!("progress has {bytes} bytes; the limit is {PROGRESS_BYTES_MAX}");
        return Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, detail));
    }
    let (id, hub) = (parse_id(&id)?, app.hub(&hub).await?);
    let found = find(&hub, &id, &task_id, Some(Heartbeat { progress })).await?;
    Ok(HeartbeatReply { cancelled: found.is_none_or(|it| it.is_cancelled) })
}

async fn cancel(
    app: App,
    api::CancelActivity { hub, id, task_id, body }: api::CancelActivity,
    repeat: IdempotencyKey,
) -> Result<Done, Problem> {
    let (id, reason) = (parse_id(&id)?, parse_reason(body)?.unwrap_or_default());
    let hub = app.hub(&hub).await?;
    let found = find(&hub, &id, &task_id, None).await?;
    let (is_open, is_repeated) = (found.is_some(), found.as_ref().is_some_and(|it| it.is_repeated));
    let activity = found.map(|it| it.key);
    let command = CancelActivity {
        instance: id.as_str().to_owned(),
        request: repeat.request,
        activity,
        reason,
        is_repeated,
    };
    let changed = match hub.submit(&id, Command::CancelActivity(command)).await? {
        Reply::Refused(refusal) => return Err(refused(refusal, &id)),
        reply => reply == Reply::Done,
    };
    // Otherwise it was cancelled before, unless its result arrived in between.
    if changed || is_open && find(&hub, &id, &task_id, None).await?.is_some_and(|it| it.is_cancelled) {
        return Ok(Done { schema: SCHEMA, id: id.as_str().to_owned(), changed, plan: None });
    }
    let detail = format!("instance {:?} has no open activity {task_id:?}", id.as_str());
    Err(Problem::new(&codes::ACTIVITY_NOT_OPEN, detail))
}

/// The open activity with this task id or name.
async fn find(
    hub: &Hub,
    id: &InstanceId,
    task: &str,
    heartbeat: Option<Heartbeat>,
) -> Result<Option<ActivityStatus>, Problem> {
    let task = parse_name("task_id", task)?;
    if hub.cluster_version() < CANCELLATION_SINCE {
        let detail = format!("heartbeats and cancellation need cluster version {CANCELLATION_SINCE}");
        return Err(Problem::new(&codes::NODES_OLDER, detail));
    }
    // A heartbeat comes from a running activity, and those are the oldest.
    let wanted = if heartbeat.is_some() { 1 } else { 2 };
    let mut found = hub.open_activities(id, &task, heartbeat, wanted).await?;
    if let [first, second, ..] = found.as_slice() {
        let (id, first, second) = (id.as_str(), first.task, second.task);
        let detail =
            format!("instance {id:?} has several activities {task:?}, such as tasks {first} and {second}");
        return Err(Problem::new(&codes::ACTIVITY_AMBIGUOUS, detail));
    }
    Ok(found.pop())
}

/// An instance's open activities, if its partition's leader answers soon.
pub(super) async fn list(app: &App, hub: &str, id: &InstanceId) -> Option<OpenActivities> {
    let hub = app.hub(hub).await.ok().filter(|hub| hub.cluster_version() >= CANCELLATION_SINCE)?;
    let found =
        tokio::time::timeout(LIST_WITHIN, hub.open_activities(id, "", None, MATCHES_MAX)).await.ok()?.ok()?;
    let (layout, now) = (app.node().ok()?.catalog().cached(), app.api.now());
    let ago = |millis| time(now.minus(Duration::from_millis(millis)));
    let truncated = found.len() >= MATCHES_MAX;
    let items = found.into_iter().take(MATCHES_MAX - 1).map(|it| OpenActivity {
        task: it.task,
        name: it.name,
        state: if it.worker.is_some() { ActivityState::Running } else { ActivityState::Queued },
        cancelled: it.is_cancelled,
        since: it.age_ms.map(ago),
        node: it.worker.as_ref().and_then(|it| layout.node(NodeId(it.node?))).map(|node| node.name.clone()),
        worker: it.worker.map(|it| it.label).filter(|label| !label.is_empty()),
        heartbeat_at: it.heartbeat_age_ms.map(ago),
        progress: it.progress.as_deref().map(stored_json),
    });
    Some(OpenActivities { items: items.collect(), truncated })
}
