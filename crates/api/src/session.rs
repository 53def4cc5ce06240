//! The caller's identity, and the task hubs that it can read.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Credential;
use crate::operation::operations;

operations! {
    tag = "access";

    /// Returns the caller's credential and task hubs.
    ///
    /// Any node responds, even without quorum.
    ShowSession = GET "/api/v1/session" {
        fn show_session() -> Session;
        need: Need::Authenticated,
    }

    /// Resolves the letter case of a task hub name.
    ///
    /// The name is returned unchanged if a hub has exactly that name, if no hub or several match, if the caller has no
    /// role on the match, or if the catalog is unavailable.
    ResolveHubName = GET "/api/v1/session/hub" {
        fn resolve_hub_name() -> HubName, query: HubNameQuery;
        need: Need::Authenticated,
    }
}

/// The caller, as the responding node knows it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// Version of the response format.
    pub schema: u32,
    /// Absent on a listener that requires no authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<Credential>,
    /// Sorted names of the active task hubs that the caller may read.
    pub hubs: Vec<String>,
    /// Name of the responding node. Empty if it has none.
    pub node: String,
    /// Server version.
    pub version: String,
    /// False if the node can only read its local replicas, for example because it cannot reach a quorum.
    pub serving: bool,
}

/// The name to resolve.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct HubNameQuery {
    /// A task hub name in any letter case.
    pub name: String,
}

/// A task hub name as the other routes require it.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct HubName {
    /// Version of the response format.
    pub schema: u32,
    /// The name of the only matching hub, or else the given name.
    pub name: String,
}
