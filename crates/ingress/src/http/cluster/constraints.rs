//! How many replicas a task hub has, where they may be, and how much a node may hold: shapes and handlers.
//!
//! Not here: moving replicas because of it, which the node that leads the catalog does by itself.

use std::collections::BTreeSet;
use std::fmt;

use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::placement::{loads, obstacle_to};
use engine::catalog::{
    Command, HubView, PlacementPolicy, REPLICAS_MIN, Refusal, Reply, SetNodeCapacity, SetPlacementPolicy,
    SetReplication,
};
use serde::{Deserialize, Serialize};
use server::auth::{Action, Resource};
use server::node::access::{audited, barred};
use server::node::layout::Layout;
use server::observe::codes;
use utoipa::{IntoParams, ToSchema};

use super::super::extract::{HubPath, Json, Params};
use super::super::model::{Hub, HubSurvive, validate_replicas, whole_number};
use super::super::problem::Problem;
use super::super::specification::routes::check_unlocked;
use super::super::{App, shapes};
use super::routes::{JUDGEMENTS_MAX, NodePath, find, find_hub};
use super::{ClusterNode, shaped};

/// Where a task hub's replicas may be. A domain is a path like `/region/zone` and holds all below it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HubPlacement {
    /// Only in these; none: anywhere.
    pub required_domains: Vec<String>,
    /// Never in these.
    pub invalid_domains: Vec<String>,
    /// Where its partitions are led, as far as that is at the site that owns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred_leader_domain: Option<String>,
}

impl From<HubPlacement> for PlacementPolicy {
    fn from(shape: HubPlacement) -> Self {
        let HubPlacement { required_domains, invalid_domains, preferred_leader_domain } = shape;
        Self {
            required: required_domains,
            invalid: invalid_domains,
            preferred_leader: preferred_leader_domain,
        }
    }
}

impl fmt::Display for HubPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        PlacementPolicy::from(self.clone()).fmt(f)
    }
}

impl HubPlacement {
    /// `None` where nothing is wanted.
    pub(in super::super) fn of(policy: &PlacementPolicy) -> Option<Self> {
        (policy != PlacementPolicy::ANYWHERE).then(|| Self {
            required_domains: policy.required.clone(),
            invalid_domains: policy.invalid.clone(),
            preferred_leader_domain: policy.preferred_leader.clone(),
        })
    }

    /// The policy, if it is one.
    pub(in super::super) fn parse(&self) -> Result<PlacementPolicy, Problem> {
        let policy = PlacementPolicy::from(self.clone());
        policy.complaint().map_or(Ok(policy), |why| Err(refused(why)))
    }

    /// Whether a new hub may begin with it.
    pub(in super::super) fn validate(&self, layout: &Layout) -> Result<(), Problem> {
        mistyped(layout, &self.parse()?).map_or(Ok(()), |why| Err(refused(why)))
    }
}

fn refused(why: String) -> Problem {
    Problem::new(&codes::PLACEMENT_POLICY_REFUSED, why)
}

/// An invalid domain with a slip in its name would keep the hub off nothing.
fn mistyped(layout: &Layout, policy: &PlacementPolicy) -> Option<String> {
    policy.empty_domain(&layout.nodes).map(|domain| format!("no node is in {domain}"))
}

/// What speaks against another policy for a hub.
pub(in super::super) fn objection(
    layout: &Layout,
    hub: &HubView,
    policy: &PlacementPolicy,
) -> Option<String> {
    if policy == PlacementPolicy::ANYWHERE {
        return None;
    }
    let wanted = HubView { placement: policy.clone(), ..hub.clone() };
    mistyped(layout, policy).or_else(|| obstacle(layout, hub, &wanted))
}

/// What speaks against a hub's becoming as it is wanted.
pub(in super::super) fn obstacle(layout: &Layout, hub: &HubView, wanted: &HubView) -> Option<String> {
    obstacle_to(layout.cluster(&BTreeSet::new()), hub, wanted)
}

/// Whether it is to be so although something speaks against it.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
#[expect(clippy::struct_excessive_bools, reason = "parameters of a query")]
pub(in super::super) struct Placing {
    /// Also where a domain has no node, the hub survives less, or a replica has nowhere to go and stays.
    #[serde(default)]
    #[param(required = false)]
    force: bool,
    /// Change nothing, only say whether something speaks against it.
    #[serde(default)]
    #[param(required = false)]
    dry_run: bool,
}

/// Says where a task hub's replicas may be from now on; those that are elsewhere move.
#[utoipa::path(put, path = "/api/v1/hubs/{hub}/placement", tag = "cluster", operation_id = "placeHub", params(("hub" = String, Path), Placing), request_body = HubPlacement, responses((status = 200, body = Hub)))]
pub(in super::super) async fn place(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(Placing { force, dry_run }): Params<Placing>,
    Json(wanted): Json<HubPlacement>,
) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    let layout = app.backend.layout().await?;
    let (hub, policy) = (find_hub(&layout, &name)?, wanted.parse()?);
    if !force && let Some(why) = objection(&layout, hub, &policy) {
        return Err(refused(why));
    }
    let after = HubView { placement: policy.clone(), ..hub.clone() };
    check_unlocked(&layout)?;
    if !dry_run {
        let command = Command::SetPlacementPolicy(SetPlacementPolicy { name, policy });
        change_hub(&app, command).await?.map_err(not_changed)?;
    }
    Ok(JsonBody(shapes::hub(&after, None)))
}

async fn change_hub(app: &App, command: Command) -> Result<Result<(), Refusal>, Problem> {
    let reply = app.backend.change_access(audited(app.caller()?.name(), command)).await?;
    Ok(if let Reply::Refused(refusal) = reply { Err(refusal) } else { Ok(()) })
}

fn not_changed(refusal: Refusal) -> Problem {
    let code = if refusal == Refusal::NotFound { &codes::HUB_NOT_FOUND } else { barred(refusal) };
    Problem::new(code, refusal.to_string())
}

/// How many replicas a task hub is to have, and what for. What is not named stays as it is.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HubReplication {
    /// The greatest loss that its partitions are to survive.
    pub survive: Option<HubSurvive>,
    /// How many replicas each partition should have.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas: Option<u32>,
    /// With how few it can do, at most `replicas`; where absent it falls as far as it has to.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas_min: Option<u32>,
}

impl HubReplication {
    /// What a hub becomes by it.
    pub(in super::super) fn applied_to(self, hub: &HubView) -> Result<HubView, Problem> {
        let replicas_target = self.replicas.unwrap_or(hub.replicas_target);
        validate_replicas(&hub.name, replicas_target, self.replicas_min)
            .map_err(|why| Problem::new(&codes::BODY_INVALID, why))?;
        // One of one was nobody's choice.
        let before = if hub.replicas_target == 1 { REPLICAS_MIN } else { hub.replicas_min };
        let replicas_min = self.replicas_min.unwrap_or(before.min(replicas_target));
        let survive = self.survive.map_or(hub.survive, shapes::survive_of);
        Ok(HubView { survive, replicas_target, replicas_min, ..hub.clone() })
    }
}

/// Says how many replicas a task hub is to have from now on, and what it is to survive; they come and go while it works.
#[utoipa::path(put, path = "/api/v1/hubs/{hub}/replication", tag = "cluster", operation_id = "replicateHub", params(("hub" = String, Path), Placing), request_body = HubReplication, responses((status = 200, body = Hub)))]
pub(in super::super) async fn replicate(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(Placing { force, dry_run }): Params<Placing>,
    Json(wanted): Json<HubReplication>,
) -> Result<JsonBody<Hub>, Problem> {
    app.allow(Action::Administer, Resource::Hub(&name))?;
    for _ in 0..JUDGEMENTS_MAX {
        let layout = app.backend.layout().await?;
        let hub = find_hub(&layout, &name)?;
        let after = wanted.applied_to(hub)?;
        if !force && let Some(why) = obstacle(&layout, hub, &after) {
            return Err(refused(why));
        }
        check_unlocked(&layout)?;
        // What was not named is sent as it was read, and would undo what another has changed since.
        let command = SetReplication { version: Some(layout.charter.version), ..(&after).into() };
        let done = if dry_run { Ok(()) } else { change_hub(&app, Command::SetReplication(command)).await? };
        if done != Err(Refusal::PlanOutdated) {
            return done.map(|()| JsonBody(shapes::hub(&after, None))).map_err(not_changed);
        }
    }
    Err(not_changed(Refusal::PlanOutdated))
}

/// How much a node may hold.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeCapacity {
    /// Replicas, the catalog's included; any number where absent.
    #[schema(maximum = 4_294_967_295_u32)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas: Option<u32>,
}

/// Says how many replicas a node may hold. It gets none beyond that, and gives away what it has too many wherever
/// no partition survives less for it.
#[utoipa::path(put, path = "/api/v1/nodes/{node}/capacity", tag = "cluster", operation_id = "limitNode", params(("node" = String, Path)), request_body = NodeCapacity, responses((status = 200, body = ClusterNode)))]
pub(in super::super) async fn limit(
    State(app): State<App>,
    NodePath(node): NodePath,
    Json(NodeCapacity { replicas }): Json<NodeCapacity>,
) -> Result<JsonBody<ClusterNode>, Problem> {
    app.allow(Action::Administer, Resource::Node)?;
    let layout = app.backend.layout().await?;
    let command =
        Command::SetNodeCapacity(SetNodeCapacity { node: find(&layout, &node)?.id.0, capacity: replicas });
    let changed = shaped::changed(app.backend.change_layout(audited(app.caller()?.name(), command)).await?)?;
    Ok(JsonBody(shaped::node(&changed, &layout, &loads(&layout.placements))))
}
