//! The erasure of instances and entities from a cluster's disks and from its backup.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::operation::operations;

operations! {
    tag = "instances";

    /// Erases ended instances with their sub-orchestrations, and entities.
    ///
    /// Nothing can bring them back. The erasure continues in the background, and the list of erasures shows its end.
    Erase = POST "/api/v1/hubs/{hub}/erasures" {
        fn erase(hub: String) -> Erasure, body: ErasureRequest, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Administer),
        policy: Policy::Always(AdminOp::Erase),
    }

    /// Lists the unfinished erasures of a task hub, and the receipts of recent ones.
    ListErasures = GET "/api/v1/hubs/{hub}/erasures" {
        fn list_erasures(hub: String) -> ErasureList;
        need: Need::Hub(Action::Read),
    }
}

/// The most ids that one erasure takes, with their sub-orchestrations.
pub const ERASED_IDS_MAX: usize = 50_000;

/// What to erase. An id that the hub no longer has is still erased from the files and the backup.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ErasureRequest {
    /// Instance IDs.
    #[serde(default)]
    pub instances: Vec<String>,
    /// Entity IDs.
    #[serde(default)]
    pub entities: Vec<String>,
    /// Also every entity whose ID starts with this, even if it has only scheduled operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entity_prefix: Option<String>,
    /// The `set` of a dry run. The request is refused if it now selects other IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
    /// Former backup locations of the hub that no longer exist, and so cannot be checked.
    #[serde(default)]
    pub lost_stores: Vec<String>,
    /// Check and count, but change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// How far an erasure has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErasureState {
    /// A dry run.
    Planned,
    /// The partitions remove the rows.
    Removing,
    /// The backup gets snapshots without them.
    BackingUp,
    /// The nodes rewrite their files.
    Cleaning,
    /// Only nodes that are down still have the data. They erase it before they are ready.
    AwaitingNodes,
    /// No node of the cluster has the data.
    Done,
}

/// An erasure, or its receipt. It holds no IDs.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Erasure {
    /// Schema version.
    pub schema: u32,
    /// Identifies it. Empty in a dry run.
    pub id: String,
    /// Task hub name.
    pub hub: String,
    /// How far it has come.
    pub state: ErasureState,
    /// The caller.
    pub by: String,
    /// When it began.
    #[schema(format = DateTime)]
    pub began_at: String,
    /// The instances that the hub had, with their sub-orchestrations.
    pub instances: u32,
    /// The entities that the hub had.
    pub entities: u32,
    /// The IDs that it did not have.
    pub absent: u32,
    /// In a dry run: identifies the IDs, as an approval and the audit log do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<String>,
    /// The reachable nodes that are still cleaning their files.
    pub nodes_cleaning: Vec<String>,
    /// The nodes that are down and still have the data. A linked cluster that has it is listed as `the standby`.
    pub nodes_down: Vec<String>,
    /// When retention will have deleted the last backup object with the data. Absent without a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub backup_until: Option<String>,
    /// Why the last attempt at a step has failed. It is repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
}

/// The erasures of a task hub.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct ErasureList {
    /// Schema version.
    pub schema: u32,
    /// Oldest first.
    pub erasures: Vec<Erasure>,
}
