//! Reads upgrades, and applies an operator's requests to them.

use api::{RollingUpgrade, UpgradeAction, UpgradeActionRequest, UpgradeStatus};
use control::upgrade::{Request, Verdict, apply_request, implied_target};
use engine::catalog::upgrade::{Phase, Upgrade};
use engine::catalog::{AdminOp, Refusal};
use engine::id::NodeId;
use node::{HubError, Node};
use procedures::OperationError;
use procedures::OperationError::Coded;
use runtime::observe::codes;

use super::{availability, driver, observe, start, view};
use crate::admin::check_lock;

/// The cluster version, any hold, and the recent rolling upgrades.
pub async fn status(node: &Node) -> Result<UpgradeStatus, OperationError> {
    let upgrades = node.catalog().upgrades().await?.iter().rev().map(view::describe).collect();
    Ok(UpgradeStatus { upgrades, ..Box::pin(node.upgrade().status()).await? })
}

/// One rolling upgrade.
pub async fn show(node: &Node, id: u64) -> Result<RollingUpgrade, OperationError> {
    let found = node.catalog().upgrades().await?.iter().find(|it| u64::from(it.id) == id).map(view::describe);
    found.ok_or_else(|| Coded(&codes::UPGRADE_NOT_FOUND, format!("there is no upgrade {id}")))
}

fn find_target<'a>(
    upgrades: &'a [Upgrade],
    service: Option<&str>,
    id: Option<u32>,
    request: Request,
) -> Result<&'a Upgrade, OperationError> {
    let found = if service.is_none() && id.is_none() {
        implied_target(upgrades, request)
    } else {
        let of_service = |it: &Upgrade| service.is_none_or(|name| !it.is_cluster() && it.service == name);
        upgrades.iter().rfind(|it| of_service(it) && id.is_none_or(|id| it.id == id)).ok_or_else(Vec::new)
    };
    found.map_err(|candidates| {
        if candidates.is_empty() {
            return Coded(&codes::UPGRADE_NOT_FOUND, "no current or recent upgrade matches".to_owned());
        }
        let titles: Vec<String> = candidates.into_iter().map(view::title).collect();
        Coded(
            &codes::UPGRADE_AMBIGUOUS,
            format!("name the upgrade by its id; this could apply to {}", titles.join(" or ")),
        )
    })
}

/// Applies an action to the upgrade that the request or `service` names, or else to the only one that can be meant.
pub async fn intervene(
    node: &Node,
    service: Option<&str>,
    body: &UpgradeActionRequest,
    by: &str,
) -> Result<RollingUpgrade, OperationError> {
    let upgrades = node.catalog().upgrades().await?;
    let request = match body.action {
        UpgradeAction::Pause => Request::Pause,
        UpgradeAction::Resume => Request::Resume,
        UpgradeAction::Rollback => Request::Rollback,
        UpgradeAction::Abort => Request::Abort,
    };
    let upgrade = find_target(&upgrades, service, body.upgrade, request)?;
    let mut risk = None;
    if upgrade.holds_version() && matches!(request, Request::Rollback | Request::Resume) {
        // A resumed upgrade may restart any node, if only to roll it back.
        let restarted =
            upgrade.progress.members.iter().filter(|it| it.upgraded || request == Request::Resume);
        let nodes: Vec<NodeId> = restarted.chain(upgrade.batch()).map(|it| NodeId(it.node)).collect();
        let layout = Box::pin(node.layouts().read()).await?;
        risk = availability::check_erasure(node, &layout, &nodes, body.erase_volatile == Some(true))?;
    }
    if request == Request::Rollback && !upgrade.is_active() {
        // The rest of its plan must end first, too.
        start::check_unblocked(&upgrades, &Upgrade { group: 0, ..upgrade.clone() })?;
        if upgrade.progress.phase() == Phase::Completed {
            check_lock(node, AdminOp::RevertUpgrade, &upgrade.id.to_string(), Some(by)).await?;
        }
    }
    if request == Request::Abort && upgrade.holds_version() {
        // Only a finalization may end the possibility to go back.
        Box::pin(node.upgrade().hold(by)).await?;
    }
    let mut upgrade = upgrade.clone();
    if request == Request::Resume && body.allow_idle == Some(true) {
        upgrade = Box::pin(submit(node, upgrade, Request::AllowIdle, by)).await?;
    }
    // The work that such a pause asks for must be able to fail the release.
    let has_unseen_failure = request == Request::Resume
        && upgrade.progress.lacks_evidence
        && matches!(
            Box::pin(observe::observe(node, &upgrade)).await?.verdict,
            Verdict::Unhealthy(_) | Verdict::Failed(_)
        );
    let request = if has_unseen_failure { Request::Reassess } else { request };
    let changed = Box::pin(submit(node, upgrade, request, by)).await?;
    Ok(RollingUpgrade { risks: Vec::from_iter(risk), ..view::describe(&changed) })
}

/// Completes the upgrade of Outlast, if there is one, and lifts every hold on the cluster version.
pub async fn finalize(node: &Node, by: &str) -> Result<UpgradeStatus, OperationError> {
    let mut upgrades = node.catalog().upgrades().await?;
    if let Some(upgrade) = upgrades.iter_mut().find(|it| it.holds_version()) {
        if !upgrade.is_active() {
            Box::pin(check_all_upgraded(node, upgrade)).await?;
        }
        *upgrade = Box::pin(submit(node, upgrade.clone(), Request::Finalize, by)).await?;
    }
    let status = Box::pin(node.upgrade().finalize(by)).await?;
    Ok(UpgradeStatus { upgrades: upgrades.iter().rev().map(view::describe).collect(), ..status })
}

/// A node may have been reverted or replaced since its turn.
async fn check_all_upgraded(node: &Node, upgrade: &Upgrade) -> Result<(), OperationError> {
    let seen = observe::of_cluster(node, &node.layouts().read().await?, upgrade).await?;
    for member in
        upgrade.progress.members.iter().filter(|old| seen.members.iter().any(|it| it.node == old.node))
    {
        if !seen.processes.get(&member.node).is_some_and(|it| upgrade.is_desired(member, &it.version)) {
            let detail = format!("{} does not respond or does not run the new binary", member.name);
            return Err(Coded(&codes::UPGRADE_UNSAFE, detail));
        }
    }
    Ok(())
}

/// Tries again whenever the catalog leader has advanced the upgrade in between.
async fn submit(
    node: &Node,
    mut upgrade: Upgrade,
    request: Request,
    by: &str,
) -> Result<Upgrade, OperationError> {
    let title = view::title(&upgrade);
    let refused = |why: &str| Coded(&codes::UPGRADE_STATE_CONFLICT, format!("{title} {why}"));
    loop {
        let progress = apply_request(&upgrade, request, by, node.time().now()).map_err(refused)?;
        if progress == upgrade.progress {
            return Ok(upgrade);
        }
        match driver::store(node, &upgrade, progress, by).await {
            Err(HubError::Barred(Refusal::PlanOutdated)) => {}
            stored => return Ok(stored?),
        }
        let newer = node
            .catalog()
            .upgrades()
            .await?
            .into_iter()
            .find(|it| it.id == upgrade.id && it.revision > upgrade.revision);
        upgrade = newer.ok_or_else(|| {
            refused("cannot be rolled back: the service or the cluster version has changed since")
        })?;
    }
}
