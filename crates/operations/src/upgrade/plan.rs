//! The service steps of `cluster apply`. A new version of a running service becomes a rolling upgrade.

use api::Specification;
use engine::catalog::services::{ChangeService, Service};
use engine::catalog::upgrade::Phase;
use engine::catalog::{AdminOp, Command};
use node::Node;
use procedures::OperationError;

use super::start;
use crate::admin::planner::Step;
use crate::hosting;

/// Adds the services to a plan. Returns the upgrades that must complete before they match the specification,
/// and what they cannot verify.
pub async fn plan_services(
    node: &Node,
    wanted: &Specification,
    by: &str,
    steps: &mut Vec<Step>,
) -> Result<(Vec<u32>, Vec<String>), OperationError> {
    if wanted.services.is_empty() {
        return Ok((Vec::new(), Vec::new()));
    }
    let (upgrades, mut ids) = (node.catalog().upgrades().await?, Vec::new());
    let mut services = node.catalog().services().await?;
    // A service counts as having the version that it is moving to, so that a plan can be repeated.
    for upgrade in upgrades
        .iter()
        .filter(|it| it.progress.phase() == Phase::Upgrading && wanted.services.contains_key(&it.service))
    {
        if let Some(service) = services.iter_mut().find(|it| it.name == upgrade.service && it.upgrading) {
            service.current = upgrade.target.parse().unwrap_or(service.current);
            ids.push(upgrade.id);
        }
    }
    let changes = Box::pin(hosting::plan(node, &services, wanted)).await?;
    let is_group = changes.iter().filter_map(|(_, change)| rolled(&services, change)).count() > 1;
    let mut warnings = Vec::new();
    for (mut shown, change) in changes {
        let Some(service) = rolled(&services, &change) else {
            steps.push((shown, vec![Command::ChangeService(change)]));
            continue;
        };
        let policy = wanted.services.get(&change.name).and_then(|it| it.upgrade.clone()).unwrap_or_default();
        let mut upgrade = start::draft(node, &change.name, &policy, by).await?;
        upgrade.group = if is_group { upgrade.id } else { 0 };
        if let Some(before) = ids.last() {
            upgrade.id = before + 1;
            upgrade.progress.waiting = format!("queued behind upgrade {before}");
        }
        ids.push(upgrade.id);
        AdminOp::UpgradeService.rules().verb.clone_into(&mut shown.verb);
        shown.detail += &format!("; as upgrade {}", upgrade.id);
        let scale = ChangeService { definition: None, ..change.clone() };
        let begin = Box::pin(start::prepare(node, upgrade, service, change)).await?;
        warnings.extend(start::blind_spot(&begin.upgrade, service));
        let mut commands = vec![Command::BeginUpgrade(begin)];
        if (scale.instances, &scale.labels) != (service.instances, &service.labels) {
            commands.push(Command::ChangeService(scale));
        }
        steps.push((shown, commands));
    }
    Ok((ids, warnings))
}

/// The service whose instances a change would replace.
fn rolled<'a>(services: &'a [Service], change: &ChangeService) -> Option<&'a Service> {
    let service =
        services.iter().find(|it| it.name == change.name && it.deleted.is_none() && it.instances != 0);
    service.filter(|_| change.definition.is_some() && change.instances != 0)
}
