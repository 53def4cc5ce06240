//! Fences lineages: records their end in the catalog, and waits until no lost node can serve them.
//!
//! `engine::serving::fencing` has the proof. It relies on every node reporting the seed set that it has stored.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use engine::catalog::{CATALOG, Command, Refusal, Reply};
use engine::id::{NodeId, PartitionId};
use engine::serving::Lineages;
use partition::messages::Unavailable;
use peers::gateway::Gateway;

use crate::catalog::CatalogClient;
use crate::catalog::layout::Layout;
use crate::liveness::FailureDetector;
use crate::node_lease::NodeLease;

/// How often per lease renewal a fence or a report checks whether it can proceed.
const POLLS_PER_RENEWAL: u32 = 4;

/// Why a fence is not proven yet. The call can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    #[error("cannot record the fence in the catalog: {0}")]
    Catalog(Unavailable),
    #[error("the catalog refused the fence: {0}")]
    Refused(Refusal),
    #[error(
        "cannot prove that the lost nodes with ids {} have stopped serving: too few of the seed nodes that they \
         know are reachable; start those seed nodes, or attest that the lost nodes cannot run",
        .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    )]
    Unproven(BTreeSet<NodeId>),
}

/// Records and proves fences.
#[derive(Debug)]
pub struct Fences {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
}

impl Fences {
    /// The `lost` nodes that the reachable nodes cannot fence. An operator must attest that they cannot run.
    pub fn unfenceable(&self, layout: &Layout, lost: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let seeds = layout.placement(CATALOG, PartitionId(0));
        seeds.map_or_else(|| lost.clone(), |seeds| seeds.unfenced(lost, &(&self.reachable_nodes() - lost)))
    }

    /// Ends the lineages before these, and returns once no `lost` node can ever serve one again. That takes one node
    /// lease for all groups together, and no time if every lost node is `attested` to be unable to run.
    ///
    /// Other nodes close their replicas of those lineages too, but this does not wait for them: seal them first.
    pub async fn fence(
        &self,
        lineages: &Lineages,
        lost: &BTreeSet<NodeId>,
        attested: &BTreeSet<NodeId>,
    ) -> Result<(), FenceError> {
        let seeds = match self.catalog.propose(lineages.into()).await.map_err(FenceError::Catalog)? {
            Reply::Placement(seeds) => seeds,
            Reply::Refused(why) => return Err(FenceError::Refused(why)),
            _ => return Err(FenceError::Catalog(Unavailable::unexpected_reply())),
        };
        self.catalog.announce_change();
        let (node_lease, lost) = (&self.node_lease, lost - attested);
        let grantors = seeds.grantors(&lost);
        loop {
            let confirmed: BTreeSet<_> =
                grantors.iter().copied().filter(|it| node_lease.confirm(*it, lineages)).collect();
            if seeds.unfenced(&lost, &confirmed).is_empty() {
                return Ok(());
            }
            let unproven = seeds.unfenced(&lost, &(&confirmed | &self.reachable_nodes()));
            if !unproven.is_empty() {
                return Err(FenceError::Unproven(unproven));
            }
            tokio::time::sleep(node_lease.settings.renew / POLLS_PER_RENEWAL).await;
        }
    }

    fn reachable_nodes(&self) -> BTreeSet<NodeId> {
        self.detector.connected().into_iter().chain([self.gateway.me()]).collect()
    }

    /// Reports each seed set that this node has stored to the catalog. Never returns.
    pub(crate) async fn report_seed_sets(&self) {
        let (node_lease, mut watch) = (&self.node_lease, self.catalog.watch());
        loop {
            let layout = watch.layout();
            let report = layout
                .placement(CATALOG, PartitionId(0))
                .filter(|_| !layout.is_kept)
                .and_then(|seeds| seeds.seed_set_report(self.gateway.me()));
            if let Some(report) = report {
                // A layout is cached and given to the node lease before it is published.
                let is_stored =
                    self.catalog.layout_file.lock().unwrap_or_else(PoisonError::into_inner).is_current();
                if !is_stored || !node_lease.is_from_current_seeds() {
                    tokio::time::sleep(node_lease.settings.renew / POLLS_PER_RENEWAL).await;
                    continue;
                }
                // The next layout shows whether to retry.
                drop(self.catalog.propose(Command::NoteSeedSet(report)).await);
            }
            watch.next_layout().await;
        }
    }
}
