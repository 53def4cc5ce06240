//! Restores hubs and clusters: `plan` chooses a cut and a founder, the catalog stores the job, and `founder` executes it.

mod baseline;
mod cluster;
mod founder;
mod pause;
mod plan;
mod receipts;
mod rehearsal;
mod replaced;
mod review;
mod source_cluster;

pub use cluster::{ClusterPlan, ClusterRequest};
pub(crate) use founder::Restores;
pub(crate) use pause::{Pause, PausingStore};
pub(super) use plan::LINEAGE_LEAP;
pub use plan::{Purpose, RestorePlan, Target};
pub use review::{HubsRequest, Prepared};
