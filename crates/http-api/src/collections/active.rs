//! Grants each partition's active role to one process at a time.

use std::time::Duration;

use api::{ActiveProcess, ActiveProcessList, NewHolder, ReleaseSingletonQuery, SCHEMA};
use axum::Json as JsonBody;
use axum::extract::State;
use engine::id::PartitionId;
use engine::partition::collections::ACTIVE_PROCESS;
use engine::partition::command::{Command, HoldSingleton};
use engine::partition::singletons::Singleton;
use futures_util::future::join_all;
use http::StatusCode;
use operations::admin::convert::time;
use runtime::auth::Action;
use runtime::observe::codes;

use super::{open_hub, parse};
use crate::App;
use crate::extract::{HubPath, Json, NumberPath, Params};
use crate::permits::Need;
use crate::problem::Problem;
use crate::route_table::{Route, declare_routes, route};
use crate::singletons::{check_seconds, checked};

/// How long the list waits for a partition. Longer than an election.
const PARTITION_WAIT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    declare_routes! {
        list => Need::Hub(Action::Read),
        hold => Need::Hub(Action::Write),
        release => Need::Hub(Action::Write),
    }
}

/// Lists the active process of each partition.
#[route(
    get, path = "/api/v1/hubs/{hub}/active-processes",
    tag = "collections", operation_id = "listActiveProcesses",
    params(("hub" = String, Path)),
    responses((status = 200, body = ActiveProcessList))
)]
async fn list(State(app): State<App>, HubPath(hub): HubPath) -> Result<JsonBody<ActiveProcessList>, Problem> {
    let hub = Box::pin(open_hub(&app, &hub, Action::Read)).await?;
    let reads: Vec<_> =
        hub.partition_ids().map(|it| tokio::time::timeout(PARTITION_WAIT, hub.active_process(it))).collect();
    let holders = join_all(reads).await;
    let mut found = ActiveProcessList { schema: SCHEMA, partitions: hub.partitions(), ..Default::default() };
    for (partition, holder) in hub.partition_ids().zip(holders) {
        match holder {
            Ok(Ok(holder)) => found.processes.extend(holder.map(|it| to_api(partition, it))),
            Ok(Err(_)) | Err(_) => found.unavailable.push(partition.0),
        }
    }
    Ok(JsonBody(found))
}

/// Makes the caller a partition's active process, or renews its lease.
///
/// Returns 409 while another process is active.
#[route(
    post, path = "/api/v1/hubs/{hub}/active-processes/{number}",
    tag = "collections", operation_id = "holdActiveProcess",
    params(("hub" = String, Path), ("number" = u32, Path, description = "Partition number")),
    request_body = NewHolder,
    responses((status = 200, body = ActiveProcess))
)]
async fn hold(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NumberPath(number): NumberPath,
    Json(new): Json<NewHolder>,
) -> Result<JsonBody<ActiveProcess>, Problem> {
    check_seconds(new.seconds)?;
    let holder = checked(new.holder, &codes::BODY_INVALID)?;
    let hub = Box::pin(open_hub(&app, &hub, Action::Write)).await?;
    let partition = parse::partition_number(&hub, number)?;
    // Reading first keeps the polls of standbys out of the log.
    let mut active = hub.active_process(partition).await?;
    if active.as_ref().is_none_or(|it| it.holder == holder) {
        hub.submit_to_partition(partition, command(holder.clone(), new.seconds)).await?;
        active = hub.active_process(partition).await.map_err(|why| Problem::from(why).after_change())?;
    }
    let detail = match active {
        Some(it) if it.holder == holder => return Ok(JsonBody(to_api(partition, it))),
        Some(it) => {
            format!("{:?} is active in partition {partition} until {}", it.holder, time(it.until.into()))
        }
        None => format!("the lease on partition {partition} ended while it was requested"),
    };
    Err(Problem::new(&codes::ACTIVE_ROLE_HELD, detail))
}

/// Gives up a partition's active role before its lease expires.
#[route(
    delete, path = "/api/v1/hubs/{hub}/active-processes/{number}",
    tag = "collections", operation_id = "releaseActiveProcess",
    params(("hub" = String, Path), ("number" = u32, Path, description = "Partition number"), ReleaseSingletonQuery),
    responses((status = 204, description = "The named holder is no longer active"))
)]
async fn release(
    State(app): State<App>,
    HubPath(hub): HubPath,
    NumberPath(number): NumberPath,
    Params(query): Params<ReleaseSingletonQuery>,
) -> Result<StatusCode, Problem> {
    let holder = checked(query.holder, &codes::PARAMETER_INVALID)?;
    let hub = Box::pin(open_hub(&app, &hub, Action::Write)).await?;
    let partition = parse::partition_number(&hub, number)?;
    hub.submit_to_partition(partition, command(holder, 0)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn command(holder: String, seconds: u32) -> Command {
    Command::HoldSingleton(HoldSingleton { name: ACTIVE_PROCESS.to_owned(), request: None, holder, seconds })
}

fn to_api(partition: PartitionId, active: Singleton) -> ActiveProcess {
    ActiveProcess {
        partition: partition.0,
        lineage: active.lineage(),
        holder: active.holder,
        fence: active.number,
        fence_text: active.number.to_string(),
        since: time(active.since.into()),
        until: time(active.until.into()),
    }
}
