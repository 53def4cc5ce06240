//! Steps the active upgrade on the catalog leader, and updates the metrics on every node.

use std::sync::Arc;
use std::time::Duration;

use api::UpgradeState;
use control::Layout;
use control::upgrade::{Controller, leave_queue, reset_reassigned, running};
use engine::catalog::Command;
use engine::catalog::upgrade::{Progress, Stage, UpdateUpgrade, Upgrade};
use futures_util::future::BoxFuture;
use node::catalog::access::BY;
use node::catalog::access::audited;
use node::jobs::{Job, JobError, JobSpec, Next};
use node::{HubError, Node};
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::observe::observe;
use super::view;

const POLL_EVERY: Duration = Duration::from_millis(500);

/// Starts driving rolling upgrades.
pub fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    JobSpec::on_every_node("upgrade metrics").when(has_upgrades).spawn(
        node.jobs(),
        tasks,
        node,
        ExportMetrics,
    );
    JobSpec::on_leader("upgrade")
        .when(has_upgrades)
        .spawn(node.jobs(), tasks, node, |node| Driver { node, controller: Controller::default() });
}

pub(super) fn has_upgrades(layout: &Layout) -> bool {
    layout.cluster_settings.upgrades_version > 0
}

/// Polls only while an upgrade is running.
pub(super) fn next_round(upgrades: &[Upgrade]) -> Next {
    running(upgrades).map_or(Next::Idle, |_| Next::Poll(POLL_EVERY))
}

struct ExportMetrics(Arc<Node>);

impl Job for ExportMetrics {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let upgrades = self.0.catalog().upgrades().await?;
            if let Some(current) = view::current(&upgrades) {
                let members = &current.progress.members;
                let upgraded = members.iter().filter(|it| it.upgraded).count();
                self.0.metrics().upgrades.set(
                    view::state(current).as_str(),
                    upgraded,
                    members.len() - upgraded,
                );
            }
            Ok(Next::Idle)
        })
    }
}

struct Driver {
    node: Arc<Node>,
    controller: Controller,
}

impl Job for Driver {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            // Only a complete round keeps it: time without observations is neither healthy nor unhealthy.
            let (node, mut controller) = (&self.node, std::mem::take(&mut self.controller));
            let upgrades = node.catalog().upgrades().await?;
            if let Some(upgrade) = running(&upgrades) {
                if let Some(progress) = leave_queue(&upgrades, upgrade, node.time().now()) {
                    store(node, upgrade, progress, BY).await?;
                    return Ok(Next::Poll(POLL_EVERY));
                }
                let may_stop_instances = !upgrade.is_cluster() && upgrade.progress.stage() == Stage::Check;
                let _exclusive =
                    if may_stop_instances { Some(node.instance_stops.lock().await) } else { None };
                let seen = Box::pin(observe(node, upgrade)).await?;
                if let Some(progress) = controller.step(upgrade, &seen, node.time().now()) {
                    store(node, upgrade, progress, BY).await?;
                }
                self.controller = controller;
            }
            Ok(next_round(&upgrades))
        })
    }
}

/// Proposes new progress. A change of state, and the waiver of work, is audited under the name `by`.
pub(super) async fn store(
    node: &Node,
    before: &Upgrade,
    mut progress: Progress,
    by: &str,
) -> Result<Upgrade, HubError> {
    if !before.is_cluster()
        && let Some(service) = node.catalog().services().await?.iter().find(|it| it.name == before.service)
    {
        reset_reassigned(before, service, &mut progress);
    }
    let after = Upgrade { progress: progress.clone(), ..before.clone() };
    let (id, state) = (after.id, view::state(&after));
    let allows_idle = before.progress.needs_work && !progress.needs_work;
    let summary = if allows_idle {
        format!("{} may pass without having done any work", view::title(&after))
    } else {
        view::summary(&after)
    };
    let update = UpdateUpgrade { id, revision: before.revision, progress, summary: summary.clone() };
    let (command, is_transition) = (Command::UpdateUpgrade(Box::new(update)), state != view::state(before));
    let command = if is_transition || allows_idle { audited(by, command) } else { command };
    node.catalog().change_hub("", command).await?;
    if is_transition && by == BY && matches!(state, UpgradeState::Paused | UpgradeState::RollingBack) {
        tracing::warn!(code = codes::UPGRADE_FAILED.id, "{summary}");
    } else if is_transition || after.progress.stage != before.progress.stage {
        tracing::info!(stage = ?after.progress.stage(), nodes = ?after.progress.batch, "{summary}");
    }
    Ok(after)
}
