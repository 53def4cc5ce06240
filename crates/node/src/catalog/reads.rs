//! Queries the catalog. Rows that the cluster version does not have yet read as empty.

use control::Layout;
use control::rollback::{self, Verdict};
use engine::catalog::backup::Backups;
use engine::catalog::drills::Drills;
use engine::catalog::health::{Kind, Report, ReportKey, SOURCE_OWN};
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::services::Service;
use engine::catalog::upgrade::Upgrade;
use engine::catalog::{
    Approval, AuditPage, CATALOG, ClusterSettings, Command, CredentialView, HubView, Lease, LeaseChange,
    PlacementView, RaiseClusterVersion, Reply,
};
use engine::cluster_version::{CLUSTER_VERSION, CLUSTER_VERSION_OLDEST};
use engine::id::{HubId, NodeId, PartitionId};
use engine::time::Timestamp;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use partition::messages::{Query, QueryResult, Unavailable};
use partition::query::{self, TypedQuery};
use partition::replica::stale_reads::StaleReads;
use runtime::observe::codes;

use super::CatalogClient;

/// The part of a result that grows with the number of hubs.
fn per_hub_rows(result: &QueryResult) -> usize {
    match result {
        QueryResult::Hubs(hubs) => hubs.len(),
        QueryResult::Leases(leases) => leases.len(),
        QueryResult::Placements(placements) => placements.len(),
        _ => 0,
    }
}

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
            let result = self.member.route.submit(&self.admission, query, None).await?;
            self.metrics.partitions.catalog_rows.inc_by(per_hub_rows(&result) as u64);
            Ok(result)
        })
    }

    /// Every hub the catalog knows, deleted ones included, by name.
    pub fn hubs(&self) -> BoxFuture<'_, Result<Vec<HubView>, Unavailable>> {
        Box::pin(self.query(query::Hubs))
    }

    /// The hub of this name, deleted or not.
    pub fn hub<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<HubView>, Unavailable>> {
        Box::pin(async move {
            let hubs = self.query(query::Hub { name: name.to_owned() }).await?;
            Ok(hubs.into_iter().find(|hub| hub.name == name))
        })
    }

    /// The catalog's applied index and state digest.
    pub(crate) fn position(&self) -> BoxFuture<'_, Result<(u64, u64), Unavailable>> {
        Box::pin(async move {
            let meta = self.query(query::Meta).await?;
            Ok((meta.applied.index, meta.digest))
        })
    }

    /// Reads the cluster settings.
    pub fn cluster_settings(&self) -> BoxFuture<'_, Result<ClusterSettings, Unavailable>> {
        Box::pin(async move { Ok(self.query(query::Nodes).await?.0) })
    }

    /// Whether the cluster version has reached `cluster_version`. Asks the catalog unless this node knows that already.
    pub fn has_cluster_version(&self, cluster_version: u32) -> BoxFuture<'_, Result<bool, Unavailable>> {
        Box::pin(async move {
            let known = self.gateway.cluster_version();
            if cluster_version > known.get() {
                known.raise_to(self.read_cluster_version().await?);
            }
            Ok(cluster_version <= known.get())
        })
    }

    /// Raises the version of a new cluster first, so that a request which precedes the reconciler is not refused.
    async fn read_cluster_version(&self) -> Result<u32, Unavailable> {
        let current = self.cluster_settings().await?.cluster_version();
        if current != CLUSTER_VERSION_OLDEST {
            return Ok(current);
        }
        // The catalog refuses this if it has any other node.
        let raise = RaiseClusterVersion { to: CLUSTER_VERSION, nodes: vec![self.gateway.me().0] };
        let is_raised = self.propose(Command::RaiseClusterVersion(raise)).await? == Reply::Noted;
        Ok(if is_raised { CLUSTER_VERSION } else { current })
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
        Box::pin(self.query(query::Approvals))
    }

    /// A page of the audit log.
    pub fn audit_events(&self, after: u64, limit: usize) -> BoxFuture<'_, Result<AuditPage, Unavailable>> {
        Box::pin(self.query(query::AuditEvents { after, limit }))
    }

    /// The reports of all nodes and watchdogs.
    pub fn reports(&self) -> BoxFuture<'_, Result<Vec<Report>, Unavailable>> {
        Box::pin(self.query(query::Reports))
    }

    /// The cluster's default backup and its restores.
    pub fn backups(&self) -> BoxFuture<'_, Result<Backups, Unavailable>> {
        Box::pin(async move { Ok(*self.query(query::Backups).await?) })
    }

    /// Running recoveries and the receipts of recent ones, oldest first.
    pub fn recoveries(&self) -> BoxFuture<'_, Result<Vec<RecoveryJob>, Unavailable>> {
        Box::pin(self.query(query::Recoveries))
    }

    /// Current and recent rolling upgrades, oldest first.
    pub fn upgrades(&self) -> BoxFuture<'_, Result<Vec<Upgrade>, Unavailable>> {
        Box::pin(self.query(query::Upgrades))
    }

    /// All services by name, including deleted ones.
    pub fn services(&self) -> BoxFuture<'_, Result<Vec<Service>, Unavailable>> {
        Box::pin(self.query(query::Services))
    }

    /// Recent faults and drills, with the report of one drill if its id is given.
    pub fn drills(&self, report_of: Option<u64>) -> BoxFuture<'_, Result<Drills, Unavailable>> {
        Box::pin(self.query(query::Drills(report_of.unwrap_or(0))))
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

    /// Nodes whose disk is full or too full for a snapshot, each with its report's expiry time.
    pub(crate) async fn full_disks(&self) -> Result<Vec<(NodeId, Timestamp)>, Unavailable> {
        let full = |report: &Report| {
            let ReportKey { subject, source, property } = &report.key;
            let Kind::Node(node) = subject.kind() else { return None };
            let is_about_space = property == codes::DISK_FULL.id || property == codes::ROWS_TOO_LARGE.id;
            (source == SOURCE_OWN && is_about_space).then(|| (node, report.expires()))
        };
        Ok(self.reports().await?.iter().filter_map(full).collect())
    }
}
