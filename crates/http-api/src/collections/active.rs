//! Grants each partition's active role to one process at a time.

use std::time::Duration;

use api::{
    ActiveProcess, ActiveProcessList, HoldActiveProcess, ListActiveProcesses, ReleaseActiveProcess, SCHEMA,
};
use engine::id::PartitionId;
use engine::partition::collections::ACTIVE_PROCESS;
use engine::partition::command::{Command, HoldSingleton};
use engine::partition::singletons::Singleton;
use futures_util::future::join_all;
use operations::admin::convert::time;
use runtime::observe::codes;

use super::{open_hub, parse};
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;
use crate::singletons::{check_seconds, checked};

/// How long the list waits for a partition. Longer than an election.
const PARTITION_WAIT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Vec<Route> {
    vec![route(list), route(hold), route(release)]
}

async fn list(
    app: App,
    ListActiveProcesses { hub }: ListActiveProcesses,
) -> Result<ActiveProcessList, Problem> {
    let hub = Box::pin(open_hub(&app, &hub)).await?;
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
    Ok(found)
}

async fn hold(
    app: App,
    HoldActiveProcess { hub, number, body: new }: HoldActiveProcess,
) -> Result<ActiveProcess, Problem> {
    check_seconds(new.seconds)?;
    let holder = checked(new.holder, &codes::BODY_INVALID)?;
    let hub = Box::pin(open_hub(&app, &hub)).await?;
    let partition = parse::partition_number(&hub, number)?;
    // Reading first keeps the polls of standbys out of the log.
    let mut active = hub.active_process(partition).await?;
    if active.as_ref().is_none_or(|it| it.holder == holder) {
        hub.submit_to_partition(partition, command(holder.clone(), new.seconds)).await?;
        active = hub.active_process(partition).await.map_err(|why| Problem::from(why).after_change())?;
    }
    let detail = match active {
        Some(it) if it.holder == holder => return Ok(to_api(partition, it)),
        Some(it) => {
            format!("{:?} is active in partition {partition} until {}", it.holder, time(it.until.into()))
        }
        None => format!("the lease on partition {partition} ended while it was requested"),
    };
    Err(Problem::new(&codes::ACTIVE_ROLE_HELD, detail))
}

async fn release(
    app: App,
    ReleaseActiveProcess { hub, number, query }: ReleaseActiveProcess,
) -> Result<(), Problem> {
    let holder = checked(query.holder, &codes::PARAMETER_INVALID)?;
    let hub = Box::pin(open_hub(&app, &hub)).await?;
    let partition = parse::partition_number(&hub, number)?;
    hub.submit_to_partition(partition, command(holder, 0)).await?;
    Ok(())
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
