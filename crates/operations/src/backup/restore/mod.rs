//! Restores hubs and clusters: `plan` chooses a cut and a founder, `jobs` stores the job, and `founder` executes it.

mod baseline;
mod cluster;
mod founder;
mod jobs;
mod pause;
mod plan;
mod receipts;
mod rehearsal;
mod replaced;
mod review;
mod settings;
mod source_cluster;

pub use cluster::PreparedCluster;
pub(crate) use founder::Restores;
pub use jobs::RestoreJobs;
pub(crate) use pause::{Pause, PausingStore};
pub(super) use plan::{LINEAGE_LEAP, fit};
pub use plan::{PreparedRestore, Purpose, RestorePlanner, Target};
pub(super) use receipts::serve_replacements;
pub use review::{HubsRequest, Prepared};
pub(crate) use source_cluster::SourceCluster;
