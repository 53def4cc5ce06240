//! Steps the active upgrade on the catalog leader, and updates the metrics on every node.

use std::sync::Arc;

use api::UpgradeState;
use control::upgrade::Controller;
use engine::catalog::Command;
use engine::catalog::upgrade::{Progress, UpdateUpgrade, Upgrade};
use node::access::audited;
use node::cluster::leases::steps::BY;
use node::{HubError, Node};
use runtime::observe::codes;

use super::feed::Feed;
use super::observe::observe;
use super::view;

/// Drives rolling upgrades until `stop`.
pub async fn run(node: Arc<Node>, stop: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = stop => {}
        () = Box::pin(drive(&node)) => {}
    }
}

async fn drive(node: &Node) {
    let (mut feed, mut controller) = (Feed::new(node), Controller::default());
    loop {
        let upgrades = feed.read().await.unwrap_or_default();
        if let Some(current) = view::current(&upgrades) {
            let members = &current.progress.members;
            let upgraded = members.iter().filter(|it| it.upgraded).count();
            node.metrics().upgrades.set(view::state(current).as_str(), upgraded, members.len() - upgraded);
        }
        let running =
            upgrades.iter().find(|it| it.is_active() && !it.progress.paused && node.leads_catalog());
        // Time without observations must count neither as healthy nor as unhealthy.
        let Some(upgrade) = running else {
            controller = Controller::default();
            continue;
        };
        if let Err(why) = Box::pin(step(node, &mut controller, upgrade)).await {
            tracing::debug!(upgrade = upgrade.id, %why, "an upgrade step is postponed");
            controller = Controller::default();
        }
    }
}

async fn step(node: &Node, controller: &mut Controller, upgrade: &Upgrade) -> Result<(), HubError> {
    let seen = Box::pin(observe(node, upgrade)).await?;
    if let Some(progress) = controller.step(upgrade, &seen, node.now()) {
        store(node, upgrade, progress, BY).await?;
    }
    Ok(())
}

/// Proposes new progress. A change of state is audited under the name `by`.
pub(super) async fn store(
    node: &Node,
    before: &Upgrade,
    progress: Progress,
    by: &str,
) -> Result<Upgrade, HubError> {
    let after = Upgrade { progress: progress.clone(), ..before.clone() };
    let (id, state, summary) = (after.id, view::state(&after), view::summary(&after));
    let update = UpdateUpgrade { id, revision: before.revision, progress, summary: summary.clone() };
    let (command, is_transition) = (Command::UpdateUpgrade(Box::new(update)), state != view::state(before));
    Box::pin(node.change_catalog("", if is_transition { audited(by, command) } else { command })).await?;
    if is_transition && by == BY && matches!(state, UpgradeState::Paused | UpgradeState::RollingBack) {
        tracing::warn!(code = codes::UPGRADE_FAILED.id, "{summary}");
    } else if is_transition || after.progress.stage != before.progress.stage {
        tracing::info!(stage = ?after.progress.stage(), nodes = ?after.progress.batch, "{summary}");
    }
    Ok(after)
}
