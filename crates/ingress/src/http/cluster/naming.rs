//! Where something is: from a task hub, a partition or a name to the nodes that have it.
//!
//! The answer is what this node routes by, so it costs the catalog nothing and comes without it too. Who finds it wrong
//! says so, and only then is anybody asked. Not here: how leaders become known (`peers::routing`).

use axum::Json as JsonBody;
use axum::extract::State;
use engine::catalog::HubView;
use engine::id::{EntityId, PartitionId};
use serde::{Deserialize, Serialize};
use server::auth::{Action, Resource};
use server::node::layout::{Layout, VotersOf};
use server::observe::{codes, rfc3339};
use utoipa::{IntoParams, ToSchema};

use super::super::App;
use super::super::extract::{HubPath, Params, parse_id};
use super::super::model::SCHEMA;
use super::super::problem::Problem;
use super::routes::{find, find_hub};
use super::{Partition, shaped};

/// What is looked for; all partitions of the hub where nothing is named.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in super::super) struct Sought {
    /// The id of an instance or an entity, or the name of a schedule or a singleton. It need not exist.
    name: Option<String>,
    /// The number of a partition.
    #[param(maximum = 1023)]
    partition: Option<u32>,
    /// A complaint: the number or name of a node that was given as the leader and does not lead. The answer waits up
    /// to 3 seconds for another, and the catalog is asked anew.
    not_at: Option<String>,
}

impl Sought {
    fn partitions(&self, hub: &HubView) -> Result<Vec<PartitionId>, Problem> {
        let mut meant: Vec<PartitionId> = match self.name.as_deref() {
            None => (0..hub.partitions).map(PartitionId).collect(),
            Some(name) => {
                let id = EntityId::parse(name)
                    .map_or_else(|_| parse_id(name), |it| Ok(it.as_instance().clone()))?;
                vec![id.partition(hub.partitions)]
            }
        };
        meant.retain(|partition| self.partition.is_none_or(|number| partition.0 == number));
        if meant.is_empty() {
            let told = format!("{:?} has no such partition, or the name is in another", hub.name);
            return Err(Problem::new(&codes::PARTITION_NOT_FOUND, told));
        }
        Ok(meant)
    }
}

/// Where it is.
#[derive(Debug, Serialize, ToSchema)]
pub(in super::super) struct Resolved {
    /// Version of this shape.
    schema: u32,
    /// In order of their numbers. Who leads is as this node knows it now.
    partitions: Vec<Partition>,
    /// When the catalog said where the replicas are: two seconds ago or less while it answers.
    as_of: String,
}

/// Says which nodes have a partition, or that of a name, and which of them leads it.
#[utoipa::path(get, path = "/api/v1/hubs/{hub}/resolve", tag = "cluster", operation_id = "resolve", params(("hub" = String, Path), Sought), responses((status = 200, body = Resolved)))]
pub(in super::super) async fn resolve(
    State(app): State<App>,
    HubPath(name): HubPath,
    Params(sought): Params<Sought>,
) -> Result<JsonBody<Resolved>, Problem> {
    app.allow(Action::Read, Resource::Hub(&name))?;
    let mut layout = match app.backend.layout_heard_last().filter(|layout| find_hub(layout, &name).is_ok()) {
        Some(layout) => layout,
        // It may be new. That there is none, only the catalog can say.
        None => app.backend.layout().await?,
    };
    let hub = find_hub(&layout, &name)?;
    let (id, meant) = (hub.id, sought.partitions(hub)?);
    if let Some(node) = &sought.not_at {
        let node = find(&layout, node)?.id;
        let others = meant.iter().map(|partition| app.backend.await_other_leader((id, *partition), node));
        futures_util::future::try_join_all(others).await?;
        let (anew, heard_at) = app.backend.layout_as_heard(VotersOf::Catalog).await?;
        layout = Layout { heard_at: heard_at.unwrap_or(anew.heard_at), ..anew };
    }
    let placements = meant.into_iter().filter_map(|partition| layout.placement(id, partition));
    let partitions = placements.map(|placement| shaped::partition(placement, &layout)).collect();
    Ok(JsonBody(Resolved { schema: SCHEMA, partitions, as_of: rfc3339::since_1970(layout.heard_at) }))
}
