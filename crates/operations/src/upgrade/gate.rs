//! Tells an external manager, such as systemd or Kubernetes, which nodes it may restart.

use api::{SCHEMA, UpgradePolicy, UpgradeStep, UpgradeStepKind as Kind, UpgradeStepQuery};
use control::Layout;
use control::availability::{Blocker, Waivers};
use control::upgrade::{check_batch, restart_due};
use engine::catalog::NodeView;
use engine::catalog::upgrade::{Member, Phase, Upgrade};
use node::Node;
use procedures::OperationError;
use runtime::observe::codes;

use super::workload::Scope;
use super::{availability, health, observe, start, view};
use crate::admin::lookup::find_node;

fn answer(action: Kind, detail: String) -> UpgradeStep {
    UpgradeStep { schema: SCHEMA, action, nodes: Vec::new(), detail }
}

fn allow(action: Kind, nodes: Vec<String>) -> UpgradeStep {
    UpgradeStep { nodes, ..answer(action, "the availability check has passed".to_owned()) }
}

/// The next step of an external upgrade, or whether one node may restart. It changes nothing.
pub async fn next_step(node: &Node, query: &UpgradeStepQuery) -> Result<UpgradeStep, OperationError> {
    let upgrades = node.catalog().upgrades().await?;
    let layout = Box::pin(node.layouts().read()).await?;
    let only = query.node.as_deref().map(|name| find_node(&layout, name)).transpose()?;
    // A paused service upgrade stops nothing, and may stay paused for days.
    let is_ignored = |it: &Upgrade| only.is_some() && !it.is_cluster() && it.progress.paused;
    if let Some(upgrade) = upgrades.iter().find(|it| it.is_active() && !is_ignored(it)) {
        return Box::pin(step_of(node, &layout, upgrade, only)).await;
    }
    if let Some(only) = only {
        let policy = start::parse_policy(&UpgradePolicy::default())?;
        let erasure = (query.erase_volatile == Some(true)).then(|| node.time().now());
        let waivers = Waivers { downtime: query.allow_downtime == Some(true), erasure };
        let found = availability::gather(node, &layout, None).await?;
        let unsafe_stop = found.check(&[only.id].into(), waivers).err().map(|why| match &why {
            Blocker::LastInstance(name)
                if found.services.iter().any(|it| it.service == *name && it.size == 1) =>
            {
                format!("{why}; add an instance, or pass --allow-downtime")
            }
            Blocker::LastInstance(_) | Blocker::Quorum(_) | Blocker::Erases(_) => why.to_string(),
        });
        // Restarting a node that is already down harms nothing.
        let error = health::first_error(node, &layout, &policy, &Scope::Cluster).await?;
        let blocker = unsafe_stop.or(error).filter(|_| !layout.absent.is_silent(only.id));
        return Ok(blocker
            .map_or_else(|| allow(Kind::Restart, vec![only.name.clone()]), |why| answer(Kind::Wait, why)));
    }
    let last = upgrades.iter().rfind(|it| it.is_cluster()).ok_or_else(|| {
        let detail = "no upgrade of Outlast was started; run `outlast cluster upgrade --external`, or pass --node to check one restart";
        OperationError::Coded(&codes::UPGRADE_NOT_FOUND, detail.to_owned())
    })?;
    let has_failed = matches!(last.progress.phase(), Phase::RolledBack | Phase::Aborted);
    Ok(answer(if has_failed { Kind::Stop } else { Kind::Done }, view::summary(last)))
}

async fn step_of(
    node: &Node,
    layout: &Layout,
    upgrade: &Upgrade,
    only: Option<&NodeView>,
) -> Result<UpgradeStep, OperationError> {
    if upgrade.progress.paused {
        return Ok(answer(Kind::Stop, view::summary(upgrade)));
    }
    let seen = observe::of_cluster(node, layout, upgrade).await?;
    let is_rollback = upgrade.progress.phase() == Phase::RollingBack;
    let is_due = |member: &&Member| match seen.processes.get(&member.node) {
        Some(process) => restart_due(upgrade, member.node, &process.version).is_some(),
        // Going forward it is starting. In a rollback the new binary may be unable to start.
        None => is_rollback,
    };
    let due = upgrade.batch().filter(is_due).filter(|member| only.is_none_or(|it| it.id.0 == member.node));
    let nodes: Vec<String> = due.map(|it| it.name.clone()).collect();
    if nodes.is_empty() || !upgrade.is_external() {
        return Ok(answer(Kind::Wait, view::summary(upgrade)));
    }
    Ok(match check_batch(upgrade, &seen.availability) {
        Ok(()) => allow(if is_rollback { Kind::Rollback } else { Kind::Upgrade }, nodes),
        Err(why) => answer(Kind::Wait, why.to_string()),
    })
}
