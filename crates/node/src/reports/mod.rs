//! Gathers what all nodes know about a hub: its [`workers`], its [`work_reports`], its [`blocked`] work, its
//! backlog and its trend.

pub(crate) mod backlog;
pub mod blocked;
pub(crate) mod trend;
pub mod work_reports;
pub mod workers;

use std::sync::Arc;

use peers::gateway::Gateway;
use runtime::config::Config;

use crate::catalog::CatalogClient;
use crate::hub::registry::HubRegistry;
use crate::liveness::FailureDetector;
use crate::survey::Surveyor;
use crate::time::TrustedTime;

/// Answers questions about hubs from the memory of all nodes.
#[derive(Debug)]
pub struct HubReports {
    pub(crate) config: Arc<Config>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) time: Arc<TrustedTime>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) hub_registry: Arc<HubRegistry>,
    pub(crate) surveyor: Arc<Surveyor>,
}
