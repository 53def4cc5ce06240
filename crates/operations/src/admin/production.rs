//! The production check: what a cluster needs in advance in order to come back from a disaster.

use engine::catalog::health::{Finding, Health, Kind, Subject};
use engine::catalog::{HubView, Role};
use node::Node;
use partition::messages::Unavailable;

/// What is missing.
pub async fn findings(node: &Node) -> Result<Vec<(Subject, Finding)>, Unavailable> {
    let catalog = node.catalog();
    let (hubs, credentials, backups) =
        tokio::try_join!(catalog.hubs(), catalog.credentials(), catalog.backups())?;
    let missing =
        |kind: Kind, what, detail: String| (kind.into(), Finding::own(what, Health::Warning, detail));
    let is_durable = |it: &&HubView| it.deleted.is_none() && !it.volatile && it.drill == 0;
    let without_backup = hubs.iter().filter(is_durable).filter(|it| !it.backup.is_enabled());
    let mut found = Vec::from_iter(without_backup.map(|HubView { id, name, .. }| {
        missing(
            Kind::Hub(*id),
            "backup",
            format!("it has no backup; run `outlast backup enable {name} --to URL`"),
        )
    }));
    if !hubs.iter().any(|it| is_durable(&it)) && backups.default.is_none() && backups.links.is_empty() {
        let detail = "nothing is backed up; run `outlast backup enable --default --to URL`".to_owned();
        found.push(missing(Kind::Cluster, "backup", detail));
    }
    let now = node.time().now();
    let is_on_call = credentials.iter().any(|it| {
        it.roles.contains(&Role::RecoveryAdmin) && it.hubs.is_empty() && it.expires.is_none_or(|at| now < at)
    });
    if !is_on_call && node.config().oidc.issuer.is_none() && node.config().named_oidc.is_empty() {
        let detail =
            "nobody may recover it; run `outlast credential create oncall --role recovery-admin`".to_owned();
        found.push(missing(Kind::Cluster, "recovery_credential", detail));
    }
    Ok(found)
}
