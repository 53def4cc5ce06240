//! The JSON of task hubs: what one is, who owns it and works for it, and how one is asked for.
//!
//! Not here: its lease in full (`leases`), and its replicas (`cluster`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::super::cluster::constraints::HubPlacement;
use super::super::entities::HubLocks;
use super::super::leases::HubOwnership;
use super::super::stale_reads::AsOf;
use super::{Status, whole_number};

/// A task hub.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Hub {
    /// Its name.
    pub name: String,
    /// `active` or `deleted`.
    pub state: HubState,
    /// Its partitions; fixed when it was created.
    pub partitions: u32,
    /// When its activities may run; fixed when it was created.
    pub mode: HubMode,
    /// The greatest loss that its partitions are to survive.
    pub survive: HubSurvive,
    /// How many replicas each partition should have.
    pub replicas: u32,
    /// With fewer that are heard a partition's health is in error, and with fewer nodes none of its replicas moves.
    pub replicas_min: u32,
    /// Where they may be; anywhere where absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<HubPlacement>,
    /// When it was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<String>,
    /// When it was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<String>,
    /// Until when it can surely be brought back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_until: Option<String>,
    /// Which site owns it; absent where the catalog does not say so soon.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<HubOwner>,
    /// Workers that are connected or were refused in the last ten minutes, as the node that is asked sees them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<HubWorkers>,
    /// Instances by status; absent where the hub is not open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<BTreeMap<Status, u64>>,
    /// Those of them that are stuck: no worker can take their next turn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<u64>,
    /// Entities that are stuck: no worker can run them, and calls of them fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck_entities: Option<u64>,
    /// Told as warnings, findings and metrics.
    #[serde(skip)]
    pub locks: HubLocks,
    /// How old this is, where it was read from this node and not from who leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// Workers of one site and app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct HubWorkers {
    /// Where they are connected; empty where nodes say no site.
    pub site: String,
    /// What they are of; absent where nothing names an app.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// How many are connected.
    pub connected: usize,
    /// What becomes of them.
    pub standing: WorkersStanding,
}

/// What becomes of workers that come for a task hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WorkersStanding {
    /// They are given its work.
    Works,
    /// They are given activities that its policy lets them run.
    RunsActivities,
    /// They wait: others own it.
    StandsBy,
    /// They are sent away: another app owns it.
    Refused,
}

/// Who owns a task hub.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct HubOwner {
    /// The site; empty where nodes say none.
    pub site: String,
    /// The app; absent: workers of every app are given work.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// The lease's epoch.
    pub epoch: u64,
    /// Since when.
    pub since: String,
    /// The site that it is on its way to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<String>,
    /// Whose workers are given work.
    pub ownership: HubOwnership,
    /// Since when the site is gone, while no other can or may have the hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unowned_since: Option<String>,
}

/// Whether a task hub is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubState {
    /// In use.
    Active,
    /// Deleted, and kept for the time being.
    Deleted,
}

/// When a task hub's activities may run. Answers, messages and reads always wait until what they depend on is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubMode {
    /// Once the turn that asked for them is durable.
    Conservative,
    /// Before that: steps do not wait for the log, and after a failure an activity may have run that
    /// history does not know.
    Speculative,
}

/// All task hubs.
#[derive(Debug, Serialize, ToSchema)]
pub struct HubList {
    /// Version of this shape.
    pub schema: u32,
    /// By name; deleted ones too.
    pub hubs: Vec<Hub>,
}

/// Creates a task hub.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHub {
    /// 1 to 64 letters, digits, `-` or `_`, beginning with a letter.
    #[schema(min_length = 1, max_length = 64, pattern = "^[A-Za-z][A-Za-z0-9_-]*$")]
    pub name: String,
    /// The node's setting where absent.
    #[schema(minimum = 1, maximum = 1024)]
    #[serde(default, deserialize_with = "whole_number")]
    pub partitions: Option<u32>,
    /// The node's setting where absent.
    pub mode: Option<HubMode>,
    /// The greatest loss that its partitions are to survive; `host` where absent.
    pub survive: Option<HubSurvive>,
    /// How many replicas each partition should have; 3 where absent.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas: Option<u32>,
    /// With how few it can do, at most `replicas`; 2 where absent, or 1 of 1.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas_min: Option<u32>,
    /// Create it although all nodes name one fault domain, or are in one of the level to survive.
    #[serde(default)]
    pub one_domain_is_fine: bool,
    /// Where its replicas may be; anywhere where absent.
    pub placement: Option<HubPlacement>,
}

impl NewHub {
    /// What is wrong with its numbers of replicas.
    pub(in super::super) fn validate_replicas(&self) -> Result<(), String> {
        validate_replicas(
            &self.name,
            self.replicas.unwrap_or(engine::catalog::REPLICAS_TARGET),
            self.replicas_min,
        )
    }
}

/// What is wrong with these numbers of replicas for the hub of this name.
pub(in super::super) fn validate_replicas(name: &str, target: u32, min: Option<u32>) -> Result<(), String> {
    match min {
        _ if !(1..=9).contains(&target) => Err(format!("replicas of {name} is not 1 to 9")),
        Some(min) if !(1..=target).contains(&min) => {
            Err(format!("replicas_min of {name} is {min}, and has to be 1 to its {target} replicas"))
        }
        Some(_) | None => Ok(()),
    }
}

/// The greatest loss that a hub's partitions are to survive, where the cluster has enough nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum HubSurvive {
    /// Any one node.
    Host,
    /// Any one zone: the second level of the fault domains.
    Zone,
    /// Any one region: the first level of the fault domains.
    Region,
}
