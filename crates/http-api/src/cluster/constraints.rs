//! Handlers for placement constraints, replica counts and node capacity.
//!
//! They only update the catalog. The catalog leader then moves replicas.

use api::{ClusterNode, Hub, LimitNode, PlaceHub, PlacementQuery, ReplicateHub};
use engine::catalog::placement::loads;
use engine::catalog::{
    Command, HubView, Refusal, Reply, SetNodeCapacity, SetPlacementPolicy, SetReplication,
};
use node::catalog::access::{audited, barred};
use operations::admin::AdminError;
use operations::admin::lookup::{find_hub, find_node};
use operations::admin::placement::{self, change_blocker, policy_blocker};
use runtime::observe::codes;

use super::convert;
use super::routes::ATTEMPTS_MAX;
use crate::App;
use crate::adapter::route;
use crate::problem::Problem;
use crate::route_table::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![route(place), route(replicate), route(limit)]
}

async fn place(
    app: App,
    PlaceHub { hub: name, query: PlacementQuery { force, dry_run }, body: wanted }: PlaceHub,
) -> Result<Hub, Problem> {
    let layout = app.node()?.layouts().read().await?;
    let (hub, policy) = (find_hub(&layout, &name)?, placement::parse_policy(&wanted)?);
    if !force && let Some(why) = policy_blocker(&layout, hub, &policy) {
        return Err(AdminError::PlacementRejected(why).into());
    }
    let after = HubView { placement: policy.clone(), ..hub.clone() };
    if !dry_run {
        let command = Command::SetPlacementPolicy(SetPlacementPolicy { name, policy });
        change_hub(&app, command).await?.map_err(not_changed)?;
    }
    Ok(crate::convert::hub(&after, None))
}

async fn change_hub(app: &App, command: Command) -> Result<Result<(), Refusal>, Problem> {
    let reply = app.api.change_access(audited(app.caller()?.name(), command)).await?;
    Ok(if let Reply::Refused(refusal) = reply { Err(refusal) } else { Ok(()) })
}

fn not_changed(refusal: Refusal) -> Problem {
    let code = if refusal == Refusal::NotFound { &codes::HUB_NOT_FOUND } else { barred(refusal) };
    Problem::new(code, refusal.to_string())
}

async fn replicate(
    app: App,
    ReplicateHub { hub: name, query: PlacementQuery { force, dry_run }, body: wanted }: ReplicateHub,
) -> Result<Hub, Problem> {
    for _ in 0..ATTEMPTS_MAX {
        let layout = app.node()?.layouts().read().await?;
        let hub = find_hub(&layout, &name)?;
        let after = placement::with_replication(wanted, hub)?;
        if !force && let Some(why) = change_blocker(&layout, hub, &after) {
            return Err(AdminError::PlacementRejected(why).into());
        }
        // Omitted fields are sent as they were read. The version keeps them from undoing a concurrent change.
        let command = SetReplication { version: Some(layout.cluster_settings.version), ..(&after).into() };
        Box::pin(operations::upgrade::check_replication(app.node()?, &command)).await?;
        let done = if dry_run { Ok(()) } else { change_hub(&app, Command::SetReplication(command)).await? };
        if done != Err(Refusal::PlanOutdated) {
            return done.map(|()| crate::convert::hub(&after, None)).map_err(not_changed);
        }
    }
    Err(not_changed(Refusal::PlanOutdated))
}

async fn limit(app: App, LimitNode { node, body: limit }: LimitNode) -> Result<ClusterNode, Problem> {
    let layout = app.node()?.layouts().read().await?;
    let command = Command::SetNodeCapacity(SetNodeCapacity {
        node: find_node(&layout, &node)?.id.0,
        capacity: limit.replicas,
        reserve: limit.effective_reserve(),
    });
    let changed =
        convert::changed(app.node()?.catalog().propose(audited(app.caller()?.name(), command)).await?)?;
    Ok(convert::node(&changed, &layout, &loads(&layout.placements)))
}
