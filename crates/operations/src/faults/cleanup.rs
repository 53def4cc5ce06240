//! Ends abandoned drills, removes what ended drills leave behind, and exports their results as metrics.
//!
//! The catalog leader does this, so a killed client and a finished one are cleaned up by the same code.

use std::sync::Arc;
use std::time::Duration;

use api::DrillKind;
use control::Layout;
use engine::catalog::Command;
use engine::catalog::backup::{ChangeLink, LinkStep};
use engine::catalog::drills::{Drill, DrillState, DrillStep, Drills};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audited;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::guard::Guard;
use super::{failback, record, stop};
use crate::admin::drills::last_failure;
use crate::backup::ObjectStores;

const POLL_EVERY: Duration = Duration::from_secs(1);
/// A store that stays unavailable this long keeps the drill's backup.
const STORE_WAIT: Duration = Duration::from_secs(24 * 3_600);
/// The caller's name in audit events.
const CALLER: &str = "drill_cleanup";

pub(super) fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    let (node, has_drills) = (stores.node(), |layout: &Layout| layout.cluster_settings.drills_version > 0);
    JobSpec::on_every_node("drill metrics").when(has_drills).spawn(node.jobs(), tasks, node, ExportMetrics);
    JobSpec::on_every_node("drill guard").when(has_drills).spawn(node.jobs(), tasks, node, Guard);
    JobSpec::on_leader("drill cleanup").when(has_drills).spawn(node.jobs(), tasks, stores, Cleanup);
}

struct ExportMetrics(Arc<Node>);

impl Job for ExportMetrics {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let all = self.0.catalog().drills(None).await?;
            export(&self.0, &all);
            Ok(Next::Idle)
        })
    }
}

struct Cleanup(Arc<ObjectStores>);

impl Job for Cleanup {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let (all, mut next) = (self.0.node().catalog().drills(None).await?, Ok(Next::Idle));
            for drill in &all.drills {
                if !drill.is_cleaned {
                    // A drill that fails does not hold up the others.
                    let outcome = Box::pin(advance(&self.0, &all, drill)).await;
                    next = next.and(outcome.map(|()| Next::Poll(POLL_EVERY)));
                }
            }
            Ok(next?)
        })
    }
}

async fn advance(stores: &ObjectStores, all: &Drills, drill: &Drill) -> Result<(), OperationError> {
    let node = stores.node();
    if drill.is_abandoned(node.time().now()) {
        record(node, DrillStep::Abandon(drill.id), CALLER).await?;
    }
    if drill.is_running() {
        return Ok(());
    }
    // A failed node cannot confirm the stop, which holds up only the last step.
    let (mut are_hubs_back, mut stopped) = (true, Ok(()));
    for fault in &all.faults {
        if fault.drill == drill.id {
            if fault.is_active(node.time().now()) {
                stopped = Box::pin(stop(node, fault.id, CALLER)).await.and(stopped);
            }
            are_hubs_back &= Box::pin(failback::advance(node, fault, CALLER)).await?;
        }
    }
    let backups = node.catalog().backups().await?;
    // It would create the hub again.
    if backups.restores.iter().any(|it| it.is_running() && it.hub.name == drill.hub) {
        return Ok(());
    }
    for link in backups.links {
        if link.hub == drill.hub {
            let leave =
                ChangeLink { hub: link.hub, reserved: link.reserved, step: Some(LinkStep::Leave(())) };
            node.catalog().change_hub(&drill.hub, audited(CALLER, Command::ChangeLink(leave))).await?;
        }
    }
    for hub in node.catalog().hubs().await? {
        if drill.owns(&hub) {
            Box::pin(node.hub_admin().delete(&hub.name, CALLER)).await?;
            Box::pin(node.hub_admin().remove(&hub.name, CALLER)).await?;
        }
    }
    if !drill.store.is_empty()
        && !is_folder_in_use(node, drill).await?
        && let Err(error) = stores.empty_location(&drill.store).await
    {
        if node.time().now().since(drill.updated.into()) < STORE_WAIT {
            return Err(error);
        }
        tracing::warn!(code = codes::BACKUP_STORE_UNAVAILABLE.id, url = drill.store, %error, "cannot delete the backup of a drill");
    }
    stopped?;
    if are_hubs_back {
        record(node, DrillStep::Cleaned(drill.id), CALLER).await?;
    }
    Ok(())
}

/// Whether a remaining hub, a link or the cluster default is backed up in the folder that has the drill's name.
async fn is_folder_in_use(node: &Node, drill: &Drill) -> Result<bool, OperationError> {
    let (hubs, backups) = (node.catalog().hubs().await?, node.catalog().backups().await?);
    let others = backups.links.iter().map(|it| &it.url).chain(backups.default.iter().map(|it| &it.url));
    Ok(hubs.iter().map(|it| &it.backup.url).chain(others).any(|url| url.contains(&drill.hub)))
}

fn export(node: &Node, all: &Drills) {
    let (metrics, interval) = (&node.metrics().faults, node.config().faults.drill_interval);
    let seconds = |ms: Option<u32>| i64::from(ms.unwrap_or(0).div_ceil(1_000));
    for kind in DrillKind::ALL.map(DrillKind::as_str) {
        let labels = vec![("kind", kind.to_owned())];
        metrics.drill_failed.get_or_create(&labels).set(i64::from(last_failure(all, kind).is_some()));
        if let Some(passed) = all.last(kind, DrillState::Passed) {
            metrics
                .drill_due
                .get_or_create(&labels)
                .set(Timestamp::from(passed.updated).plus(interval).seconds());
            metrics.drill_rto.get_or_create(&labels).set(seconds(passed.progress.rto_ms));
            metrics.drill_rpo.get_or_create(&labels).set(seconds(passed.progress.rpo_ms));
        }
    }
}
