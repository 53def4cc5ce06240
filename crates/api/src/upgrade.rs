//! Holding and finalizing an upgrade of the cluster version.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::client::operations;

operations! {
    /// Returns the cluster version, the versions that nodes support, and any hold.
    fn show_upgrade() -> UpgradeStatus = GET "/api/v1/upgrade";
    /// Keeps the cluster version from rising.
    fn hold_upgrade() -> UpgradeStatus = POST "/api/v1/upgrade/hold";
    /// Lets the cluster version rise, which ends rollback.
    fn finalize_upgrade() -> UpgradeStatus = POST "/api/v1/upgrade/finalize";
}

/// The state of an upgrade, as the contacted node sees it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct UpgradeStatus {
    /// Version of the response format.
    pub schema: u32,
    /// The cluster version in effect.
    pub version: u32,
    /// The highest version that this node supports.
    pub supported: u32,
    /// The caller or the setting that holds the version. Absent if it rises automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<String>,
    /// Nodes that delay the rise to `supported` because they are older or unreachable.
    pub waiting_for: Vec<String>,
}
