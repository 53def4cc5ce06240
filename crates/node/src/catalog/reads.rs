//! Queries the catalog. Rows that the cluster version does not have yet read as empty.

use control::Layout;
use control::rollback::{self, Verdict};
use engine::catalog::backup::{BACKUP_SINCE, Backups};
use engine::catalog::drills::{DRILLS_SINCE, Drills};
use engine::catalog::health::Report;
use engine::catalog::recovery::{RECOVERY_SINCE, RecoveryJob};
use engine::catalog::services::{SERVICES_SINCE, Service};
use engine::catalog::upgrade::{UPGRADES_SINCE, Upgrade};
use engine::catalog::{
    Approval, AuditPage, CATALOG, ClusterSettings, CredentialView, HubView, Lease, LeaseChange, PlacementView,
};
use engine::id::{HubId, PartitionId};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use partition::messages::{Query, QueryResult, Unavailable};
use partition::query::{self, TypedQuery};
use partition::replica::stale_reads::StaleReads;

use super::CatalogClient;

/// The first cluster version with two-person approval.
const APPROVALS_SINCE: u32 = 2;
/// The first cluster version whose catalog stores health reports.
const REPORTS_SINCE: u32 = 3;

impl CatalogClient {
    pub(crate) fn query<Q: TypedQuery>(
        &self,
        query: Q,
    ) -> impl Future<Output = Result<Q::Output, Unavailable>> {
        self.send_query(query.into()).map(Q::output)
    }

    fn send_query(&self, query: Query) -> BoxFuture<'_, Result<QueryResult, Unavailable>> {
        Box::pin(async move {
            if let Some(scope) = StaleReads::now().filter(|scope| scope.reads_catalog) {
                let replica = (PartitionId(0), || self.member.local());
                return Box::pin(scope.submit(replica, &self.admission, query)).await;
            }
            self.member.route.submit(&self.admission, query, None).await
        })
    }

    /// Every hub the catalog knows, deleted ones included, by name.
    pub fn hubs(&self) -> BoxFuture<'_, Result<Vec<HubView>, Unavailable>> {
        Box::pin(self.query(query::Hubs))
    }

    /// The catalog's applied index and state digest. `None` if its leader is too old to report them.
    pub(crate) fn position(&self) -> BoxFuture<'_, Result<Option<(u64, u64)>, Unavailable>> {
        Box::pin(async move {
            let meta = self.query(query::Meta).await?;
            Ok((meta.applied.index > 0).then_some((meta.applied.index, meta.digest)))
        })
    }

    /// Reads the cluster settings.
    pub fn cluster_settings(&self) -> BoxFuture<'_, Result<ClusterSettings, Unavailable>> {
        Box::pin(async move { Ok(self.query(query::Nodes).await?.0) })
    }

    /// Whether the cluster version has reached `edition`. Asks the catalog unless this node knows that already.
    pub fn has_cluster_version(&self, cluster_version: u32) -> BoxFuture<'_, Result<bool, Unavailable>> {
        Box::pin(async move {
            let agreed = self.gateway.agreed();
            if cluster_version > agreed.cluster_version() {
                agreed.raise_to(self.cluster_settings().await?.cluster_version());
            }
            Ok(cluster_version <= agreed.cluster_version())
        })
    }

    /// The desired replicas of a hub's partitions. Hub 0 is the catalog.
    pub fn placements(&self, hub: HubId) -> BoxFuture<'_, Result<Vec<PlacementView>, Unavailable>> {
        Box::pin(self.query(query::Placements { hub, name: None }))
    }

    /// Reads all app leases from the catalog.
    pub fn leases(&self) -> BoxFuture<'_, Result<Vec<Lease>, Unavailable>> {
        Box::pin(async move {
            self.metrics.leases.messages.inc();
            self.query(query::Leases).await
        })
    }

    /// Reads a hub's lease, then its recent changes, oldest first. In that order, a move that has just completed
    /// appears in the changes.
    pub fn lease_and_changes(
        &self,
        hub: HubId,
    ) -> BoxFuture<'_, Result<(Lease, Vec<LeaseChange>), Unavailable>> {
        Box::pin(async move {
            self.metrics.leases.messages.inc();
            let leases = self.query(query::Lease { hub }).await?;
            let lease = leases.into_iter().find(|lease| lease.hub == hub.0).unwrap_or_default();
            Ok((lease, self.query(query::LeaseChanges { hub }).await?))
        })
    }

    /// Reads all credentials from the catalog.
    pub fn credentials(&self) -> BoxFuture<'_, Result<Vec<CredentialView>, Unavailable>> {
        Box::pin(self.query(query::Credentials))
    }

    /// Requests for two-person approval.
    pub fn approvals(&self) -> BoxFuture<'_, Result<Vec<Approval>, Unavailable>> {
        Box::pin(async move {
            if self.gateway.agreed().cluster_version() < APPROVALS_SINCE {
                return Ok(Vec::new());
            }
            self.query(query::Approvals).await
        })
    }

    /// A page of the audit log.
    pub fn audit_events(&self, after: u64, limit: usize) -> BoxFuture<'_, Result<AuditPage, Unavailable>> {
        Box::pin(self.query(query::AuditEvents { after, limit }))
    }

    /// The reports of all nodes and watchdogs.
    pub fn reports(&self) -> BoxFuture<'_, Result<Vec<Report>, Unavailable>> {
        Box::pin(async move {
            if !self.keeps_reports() {
                return Ok(Vec::new());
            }
            self.query(query::Reports).await
        })
    }

    /// The cluster's default backup and its restores.
    pub fn backups(&self) -> BoxFuture<'_, Result<Backups, Unavailable>> {
        Box::pin(async move {
            if !self.has_cluster_version(BACKUP_SINCE).await? {
                return Ok(Backups::default());
            }
            Ok(*self.query(query::Backups).await?)
        })
    }

    /// Running recoveries and the receipts of recent ones, oldest first.
    pub fn recoveries(&self) -> BoxFuture<'_, Result<Vec<RecoveryJob>, Unavailable>> {
        Box::pin(async move {
            if !self.has_cluster_version(RECOVERY_SINCE).await? {
                return Ok(Vec::new());
            }
            self.query(query::Recoveries).await
        })
    }

    /// Current and recent rolling upgrades, oldest first.
    pub fn upgrades(&self) -> BoxFuture<'_, Result<Vec<Upgrade>, Unavailable>> {
        Box::pin(async move {
            if !self.has_cluster_version(UPGRADES_SINCE).await? {
                return Ok(Vec::new());
            }
            self.query(query::Upgrades).await
        })
    }

    /// All services by name, including deleted ones.
    pub fn services(&self) -> BoxFuture<'_, Result<Vec<Service>, Unavailable>> {
        Box::pin(async move {
            if !self.has_cluster_version(SERVICES_SINCE).await? {
                return Ok(Vec::new());
            }
            self.query(query::Services).await
        })
    }

    /// Recent faults and drills, with the report of one drill if its id is given.
    pub fn drills(&self, report_of: Option<u64>) -> BoxFuture<'_, Result<Drills, Unavailable>> {
        Box::pin(async move {
            if !self.has_cluster_version(DRILLS_SINCE).await? {
                return Ok(Drills::default());
            }
            self.query(query::Drills(report_of.unwrap_or(0))).await
        })
    }

    pub(crate) fn keeps_reports(&self) -> bool {
        self.gateway.agreed().cluster_version() >= REPORTS_SINCE
    }

    /// Returns the result of a query, or `NotLeading` if the catalog has been rolled back.
    pub async fn unless_older<T>(
        &self,
        query: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        Ok(tokio::try_join!(biased; self.check_not_rolled_back(), query)?.1)
    }

    pub(super) fn check_not_rolled_back(&self) -> BoxFuture<'_, Result<(), Unavailable>> {
        Box::pin(async move {
            if !self.gateway.links().are_some() {
                return Ok(());
            }
            let previous = self.last_accepted_layout();
            let (cluster_settings, placements) =
                tokio::try_join!(biased; self.cluster_settings(), self.placements(CATALOG))?;
            let mut verdict =
                rollback::check(&Layout { cluster_settings, placements, ..Layout::default() }, &previous);
            if let Verdict::Unverified(checkpoint) = verdict {
                verdict = rollback::verify(&self.audit_events(checkpoint.number - 1, 1).await?, checkpoint);
            }
            if verdict == Verdict::Current { Ok(()) } else { Err(Unavailable::NotLeading) }
        })
    }
}
