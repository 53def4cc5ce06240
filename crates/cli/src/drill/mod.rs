//! Runs a disaster drill against a live cluster, through its public APIs.
//!
//! - `cluster`: admin requests, health and gRPC addresses; `plan`: preconditions and targets
//! - `workload`: the orders and their ledger; `report`: pass marks and verdict
//! - `run`: the steps common to all kinds; `outages`, `recoveries`, `switchover`: the disasters
//!
//! The drill renews its record in the catalog. If this process dies, the cluster ends its faults and removes its hub.

mod cluster;
mod outages;
mod plan;
mod recoveries;
pub(crate) mod report;
mod run;
mod switchover;
mod workload;

use std::time::Duration;

use api::{DrillReport, DrillUpdate, NewDrill};
use runtime::observe::codes;
use tokio::time::{sleep, timeout};

pub(crate) use self::cluster::Cluster;
pub(crate) use self::plan::{Options, Plan};
use self::report::Timeline;
use crate::failed::{Exit, Failed};

const RENEW_EVERY: Duration = Duration::from_secs(1);
const RENEW_WAIT: Duration = Duration::from_secs(5);
const CLEANUP_WAIT: Duration = Duration::from_secs(30);

pub(crate) fn refused(why: impl Into<String>) -> Failed {
    Failed::new(Exit::RefusedForSafety, &codes::DRILL_REFUSED, why)
}

/// Runs a drill to its verdict, and passes each step to `on_progress`. An error means that there is no verdict.
pub(crate) async fn execute(
    plan: &Plan,
    on_progress: &dyn Fn(&str),
    interrupt: impl Future<Output = ()>,
) -> Result<DrillReport, Failed> {
    let (timeline, options) = (Timeline::new(on_progress), &plan.options);
    let request = NewDrill { kind: options.kind, hub: plan.hub.clone(), store: plan.store.clone() };
    let mut records = vec![(&options.cluster, options.cluster.send(api::begin_drill(&request)).await?.id)];
    let work = async {
        if let Some(standby) = &options.standby {
            records.push((
                standby,
                standby.send(api::begin_drill(&NewDrill { store: None, ..request })).await?.id,
            ));
        }
        tokio::select! {
            biased;
            () = interrupt => Err(Failed::new(Exit::Interrupted, &codes::DRILL_REFUSED, "interrupted").next("run the drill again")),
            ended = renew(&records, &timeline) => Err(ended),
            report = Box::pin(run::run(plan, &timeline)) => report,
        }
    };
    let outcome = Box::pin(work).await;
    let end = match &outcome {
        Ok(report) => {
            DrillUpdate { stage: "finished".to_owned(), abort: false, report: Some(report.clone()) }
        }
        Err(failed) => DrillUpdate { stage: failed.happened().to_owned(), abort: true, report: None },
    };
    timeline.add("removing the scratch hub");
    for (cluster, id) in records.into_iter().rev() {
        if let Err(failed) = cluster.send(api::update_drill(id, &end)).await {
            on_progress(&format!(
                "warning: {} did not record the result: {}",
                cluster.url,
                failed.happened()
            ));
        }
        if !matches!(
            timeout(CLEANUP_WAIT, cluster.until(api::show_drill(id), |it| it.cleaned_up)).await,
            Ok(Ok(_))
        ) {
            on_progress(&format!(
                "warning: {} is still cleaning up; see `outlast drill show {id}`",
                cluster.url
            ));
        }
    }
    if let Some(directory) = &plan.temporary_store {
        drop(std::fs::remove_dir_all(directory));
    }
    outcome.map_err(|failed| {
        failed
            .not_happened("the drill has no verdict; the cluster ends its faults and removes its scratch hub")
    })
}

/// Returns only if a cluster has ended the drill.
async fn renew(records: &[(&Cluster, u64)], timeline: &Timeline<'_>) -> Failed {
    loop {
        sleep(RENEW_EVERY).await;
        let update = DrillUpdate { stage: timeline.stage(), ..DrillUpdate::default() };
        for (cluster, id) in records {
            if let Ok(Err(failed)) =
                timeout(RENEW_WAIT, cluster.client.send(api::update_drill(*id, &update))).await
                && failed.is(&codes::DRILL_REFUSED)
            {
                return failed;
            }
        }
    }
}
