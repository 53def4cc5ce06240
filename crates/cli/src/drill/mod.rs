//! Runs a disaster drill against a live cluster, through its public APIs.
//!
//! - `cluster`: admin requests, health and gRPC addresses; `plan`: preconditions and targets
//! - `real_hubs`: what the drill copies from them, and what it does to them
//! - `workload`: the orders and their ledger; `report`: pass marks and verdict
//! - `run`: the steps common to all kinds; `outages`, `recoveries`, `switchover`: the disasters
//!
//! The drill renews its record in the catalog. If this process dies, the cluster ends its faults and removes its hub.

mod cluster;
mod outages;
mod plan;
mod real_hubs;
mod recoveries;
pub(crate) mod report;
mod run;
mod switchover;
mod workload;

use std::collections::BTreeMap;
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
    let homes =
        if plan.affects_other_hubs() { real_hubs::sites(&options.cluster).await? } else { BTreeMap::new() };
    let mut records = vec![(&options.cluster, options.cluster.send(api::begin_drill(&request)).await?.id)];
    timeline.add(&format!("started drill {}", records[0].1));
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
            lost = watch_quorums(&records) => Err(lost),
            report = Box::pin(run::run(plan, &timeline)) => report,
        }
    };
    let mut outcome = Box::pin(work).await;
    let end = match &outcome {
        Ok(report) => {
            DrillUpdate { stage: "finished".to_owned(), abort: false, report: Some(report.clone()) }
        }
        Err(failed) => DrillUpdate { stage: failed.happened().to_owned(), abort: true, report: None },
    };
    timeline.add(&if end.abort { format!("aborting: {}", end.stage) } else { "cleaning up".to_owned() });
    for (cluster, id) in records.into_iter().rev() {
        match cluster.send(api::update_drill(id, &end)).await {
            // It was aborted meanwhile, so its fault may have ended early.
            Err(failed) if failed.is(&codes::DRILL_REFUSED) => outcome = outcome.and(Err(failed)),
            Err(failed) => {
                on_progress(&format!(
                    "warning: {} did not record the result: {}",
                    cluster.url,
                    failed.happened()
                ));
            }
            Ok(()) => {}
        }
        if !matches!(
            timeout(CLEANUP_WAIT, cluster.until(api::show_drill(id), |it| it.cleaned_up)).await,
            Ok(Ok(_))
        ) {
            on_progress(&format!(
                "warning: {} is still cleaning up, and may wait for a node, a site or the store; see `outlast health show`",
                cluster.url
            ));
        }
    }
    if !homes.is_empty() {
        report_sites(&options.cluster, &homes, on_progress).await;
    }
    if let Some(directory) = &plan.temporary_store
        && let Err(why) = std::fs::remove_dir_all(directory)
        && why.kind() != std::io::ErrorKind::NotFound
    {
        on_progress(&format!("warning: cannot remove {}: {why}; delete it yourself", directory.display()));
    }
    outcome.map_err(|failed| {
        failed
            .not_happened("the drill has no verdict; the cluster ends its faults and removes its scratch hub")
    })
}

async fn report_sites(cluster: &Cluster, homes: &BTreeMap<String, String>, on_progress: &dyn Fn(&str)) {
    let Ok(Ok(now)) = timeout(RENEW_WAIT, real_hubs::sites(cluster)).await else {
        return on_progress("warning: the sites of the task hubs are unknown; see `outlast hub list`");
    };
    let away = Vec::from_iter(homes.iter().filter(|(hub, home)| now.get(*hub) != Some(*home)));
    if away.is_empty() {
        on_progress("every task hub is at the site where it was");
    }
    for (hub, home) in away {
        let site = api::shell_word(home);
        on_progress(&format!(
            "warning: task hub {hub} is not back at its site yet; see `outlast lease handover {hub} --to {site} --dry-run`"
        ));
    }
}

/// Returns only if a real hub has lost its quorum. The nodes watch for that only while they enforce a fault.
async fn watch_quorums(records: &[(&Cluster, u64)]) -> Failed {
    loop {
        sleep(RENEW_EVERY).await;
        for (cluster, _) in records {
            if let Some(what) = real_hubs::without_quorum(cluster).await {
                return refused(format!("{what} lost its quorum")).next("outlast recovery status");
            }
        }
    }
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
