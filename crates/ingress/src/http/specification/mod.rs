//! The cluster as somebody wants it: what would have to change, and changing exactly that.
//!
//! `routes` are the handlers, `planning` compares what is wanted with what is. Not here: carrying a plan out as one
//! step (`engine::catalog`).

mod planning;
pub(super) mod routes;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::cluster::constraints::{HubPlacement, NodeCapacity};
use super::leases::{HubFailBack, HubOtherApps, HubOwnership, HubWorkerGrant};
use super::model::{HubMode, HubSurvive, whole_number};

/// What is wanted of the cluster. What is not named stays as it is.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Specification {
    /// Whether task hubs and nodes are changed only by plans from now on.
    pub locked: Option<bool>,
    /// Whether the gravest deeds need a second person from now on.
    pub second_person: Option<bool>,
    /// Task hubs by name.
    pub hubs: BTreeMap<String, WantedHub>,
    /// Nodes by name.
    pub nodes: BTreeMap<String, WantedNode>,
}

/// What is wanted of a task hub. Where it exists, it keeps what is not named.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[expect(clippy::struct_excessive_bools, reason = "what a file may say")]
pub struct WantedHub {
    /// It is to be deleted; it can be brought back.
    pub deleted: bool,
    /// Into how many partitions it is divided, for all its life.
    #[schema(minimum = 1, maximum = 1024)]
    #[serde(default, deserialize_with = "whole_number")]
    pub partitions: Option<u32>,
    /// When its activities may run, for all its life.
    pub mode: Option<HubMode>,
    /// The greatest loss that it is to survive.
    pub survive: Option<HubSurvive>,
    /// How many replicas each partition should have.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas: Option<u32>,
    /// With how few it can do.
    #[schema(minimum = 1, maximum = 9)]
    #[serde(default, deserialize_with = "whole_number")]
    pub replicas_min: Option<u32>,
    /// Create it although all nodes name one fault domain, or are in one of the level to survive.
    pub one_domain_is_fine: bool,
    /// Where its replicas may be, as a whole.
    pub placement: Option<HubPlacement>,
    /// What is wanted of its lease.
    pub lease: Option<WantedLease>,
}

/// What is wanted of a task hub's lease. What is not named stays as it is.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WantedLease {
    /// The site where it should be if there is a choice; empty: none.
    pub preferred: Option<String>,
    /// Whose workers are given work.
    pub ownership: Option<HubOwnership>,
    /// What becomes of workers of other apps.
    pub other_apps: Option<HubOtherApps>,
    /// Where activities run, by name; `*`: every one that is not named. `owner`, `prefer-owner`, `every-site` or
    /// `site=NAME`.
    pub activities: BTreeMap<String, String>,
    /// When it goes back to the preferred site by itself.
    pub fail_back: Option<HubFailBack>,
    /// The sites that are not to have it; none: all may.
    pub drained: Option<Vec<String>>,
    /// Until then it stays at its site even if that is gone: RFC 3339, at most 30 days ahead; empty: no longer.
    pub failover_paused_until: Option<String>,
    /// After how long without a word its site counts as gone, such as `5s`, from 1 second to 10 minutes. `0`: as
    /// each node's settings say.
    pub silence_max: Option<String>,
    /// The workers that may run activities away from the owner's site; none: no others may.
    pub grants: Option<Vec<HubWorkerGrant>>,
}

/// What is wanted of a node.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WantedNode {
    /// Whether it is to hold replicas.
    pub state: Option<WantedNodeState>,
    /// How much it may hold.
    pub capacity: Option<NodeCapacity>,
}

/// Whether a node is to hold replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum WantedNodeState {
    /// Yes.
    Active,
    /// No: what it holds goes elsewhere.
    Draining,
}

/// What is wanted, and which plan is to be carried out.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPlan {
    /// What is wanted.
    pub specification: Specification,
    /// The plan that is to be carried out, as an answer named it before. Absent: nothing is changed.
    #[serde(default)]
    #[schema(max_length = 64)]
    pub plan: Option<String>,
}

/// What would have to change, or what was changed.
#[derive(Debug, Serialize, ToSchema)]
pub struct Planned {
    /// Version of this shape.
    pub schema: u32,
    /// Names exactly these changes of the cluster exactly as it was.
    pub plan: String,
    /// Whether the plan was carried out, now or before.
    pub applied: bool,
    /// In order. None: everything is as it is wanted.
    pub changes: Vec<PlannedChange>,
    /// Task hubs that the specification does not name: they stay as they are.
    pub unnamed: Vec<String>,
}

/// One change.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct PlannedChange {
    /// `create-hub`, `delete-hub`, `undelete-hub`, `set-lease-policy`, `set-placement`, `set-replication`,
    /// `drain-node`, `resume-node`, `set-capacity` or `set-charter`.
    pub verb: &'static str,
    /// The task hub or the node, or `cluster`.
    pub on: String,
    /// How.
    pub detail: String,
    /// Why to look twice; absent where nothing speaks against it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub danger: Option<String>,
}
