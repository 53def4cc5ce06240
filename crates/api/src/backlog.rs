//! A task hub's waiting work by tenant, gathered from the memory of all nodes.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::operation::operations;

operations! {
    tag = "hubs";

    /// Lists a task hub's waiting and running work by tenant and priority.
    ///
    /// A tenant is a value of the tag that `fair_by_tag` names. Entity operations are not included.
    ShowBacklog = GET "/api/v1/hubs/{hub}/backlog" {
        fn show_backlog(hub: String) -> Backlog, query: BacklogQuery;
        need: Need::Hub(Action::Read),
    }
}

/// Selects from a backlog.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct BacklogQuery {
    /// Only this tenant.
    #[arg(long, value_name = "VALUE")]
    pub tenant: Option<String>,
    /// Number of entries, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<usize>,
}

/// A task hub's waiting and running work.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Backlog {
    /// Version of the response format.
    pub schema: u32,
    /// The longest backlogs first.
    pub tenants: Vec<TenantBacklog>,
    /// Tenants with shorter backlogs are left out.
    pub truncated: bool,
    /// Nodes that did not respond. Their work is left out.
    pub missing_nodes: Vec<String>,
}

/// The work of one tenant at one priority.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct TenantBacklog {
    /// The value of the tag. Empty for work without it.
    pub tenant: String,
    /// From 1, which is served first, to 5.
    pub priority: u8,
    /// Orchestration turns that wait for a worker.
    pub turns: usize,
    /// Activities that wait for a worker.
    pub activities: usize,
    /// Turns and activities that workers have.
    pub running: usize,
    /// The longest time for which the current leaders have had one of the waiting items.
    pub waited_ms: u64,
    /// The counts are approximate, because not all of the work or all of the tenants were examined.
    pub estimated: bool,
}
