//! The content of a plan file. It holds every decision, so each survivor applies it without the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::identity::{NodeIdentity, authority};
use archive::objects::ClusterRecovery;
use engine::id::NodeId;
use engine::recovery::Position;
use futures_util::future::BoxFuture;
use node::catalog::catalog_cache::CacheFile;
use peers::Refusal;
use peers::credentials::certificate;
use peers::credentials::{ClusterId, Fingerprint};
use peers::net::{Connector, probe};
use platform::{Clock, Disk};
use procedures::LOCATION_WAIT;
use runtime::config;
use runtime::observe::codes;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::catalog::{Catalog, CatalogCopy};
use super::document::{self, Binary};
use crate::backup::offline_bucket;
use crate::recovery::RecoveredCatalog;

/// A recovery of one cluster. It contains the catalog's secrets, and possibly a new CA key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Plan {
    /// What the operator reviews.
    pub summary: Summary,
    /// The state of each survivor that the plan depends on, by node id.
    pub(super) fingerprints: BTreeMap<u64, String>,
    /// Hub and partition of the groups that start a new lineage.
    pub(super) recovered: BTreeSet<(u32, u32)>,
    /// The rows of the new catalog.
    pub(super) catalog: Binary<CatalogCopy>,
    /// Where the new catalog's log starts.
    pub(super) position: Binary<Position>,
    pub(super) layout: Binary<CacheFile>,
    pub(super) credentials: Binary<CacheFile>,
    /// Fingerprints of the CAs that the dead nodes may have.
    pub(super) old_cas: BTreeSet<String>,
    /// Certificate and key, in PEM.
    pub(super) new_ca: Option<String>,
    pub(super) receipt: Binary<ClusterRecovery>,
}

/// The part of a plan that is free of secrets.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Summary {
    /// Names the plan in the audit log and in the quarantine directory.
    pub id: String,
    /// The cluster's id.
    pub cluster: String,
    /// When the plan was made, in RFC 3339.
    pub created_at: String,
    /// The nodes on which the plan must be applied.
    pub survivors: Vec<String>,
    /// The survivor that becomes the catalog's only voter.
    pub founder: String,
    /// The nodes that are expelled.
    pub dead: Vec<DeadNode>,
    /// Whether all survivors get certificates from a new CA, whose key stays on the founder.
    pub replaces_ca: bool,
    /// The catalog, then each partition that has lost its quorum.
    pub groups: Vec<GroupOutcome>,
    /// The hubs that are expected to need `recovery decide`.
    pub decisions: Vec<String>,
    /// What the survivors' caches add to the chosen catalog replica.
    pub merged: Vec<String>,
    /// Consequences to review.
    pub warnings: Vec<String>,
    /// What the backup stores know and the survivors do not.
    #[serde(default)]
    pub missed: Vec<api::Omission>,
}

/// A node that the operator attests can never run again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DeadNode {
    /// Its id.
    pub node: u64,
    /// Its name, or its id if no survivor knows the name.
    pub name: String,
    /// Its peer address.
    pub address: String,
}

/// How a Raft group continues.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GroupOutcome {
    /// `catalog`, or `HUB/PARTITION`.
    pub group: String,
    /// The node whose data is kept, or where else the data comes from.
    pub source: String,
    /// The last entry that is kept, if it is known before the restart.
    pub last_index: Option<u64>,
    /// `impossible`, `possible` or `certain`.
    pub data_loss: String,
    /// The evidence for `data_loss`.
    pub reason: String,
}

impl Plan {
    /// The text of a plan file.
    pub fn encode(&self) -> String {
        document::encode("plan", self)
    }

    /// Verifies and parses a plan file.
    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        document::decode("plan", bytes)
    }

    /// Where a survivor keeps its previous files, relative to its data directory.
    pub fn quarantine(&self) -> String {
        format!("quarantine/cluster-recovery-{}", self.summary.id)
    }

    /// Reads the backup stores, adds what the survivors have missed to the summary, and takes a lost CA key from them.
    pub fn compare_with_stores<'a>(
        &'a mut self,
        config: &'a config::Backup,
        disk: &'a dyn Disk,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let recovered = self.recovered_catalog()?;
            self.summary.missed = recovered.missed(&|url| offline_bucket(url, config, disk)).await;
            let urls: BTreeSet<_> =
                recovered.hubs.iter().filter(|it| it.backup.is_enabled()).map(|it| &it.backup.url).collect();
            for url in urls {
                // The comparison has reported a store that cannot be read.
                if let Ok(bucket) = offline_bucket(url, config, disk)
                    && self.summary.replaces_ca
                    && let Ok(Ok(nodes)) =
                        timeout(LOCATION_WAIT, bucket.identities(&recovered.backups.cluster)).await
                {
                    self.keep_ca(&nodes);
                }
            }
            if self.summary.replaces_ca {
                let founder = &self.summary.founder;
                self.summary.warnings.push(format!(
                    "neither the survivors nor an encrypted backup has the CA key: they get a new CA, whose key stays on \
                     {founder}. All join tokens end, and clients must also trust the new ca.pem before they use a new node"
                ));
            }
            Ok(())
        })
    }

    /// Installs the backup's CA instead of a new one, if it is the one that all survivors trust.
    fn keep_ca(&mut self, nodes: &[NodeIdentity]) {
        let Some(NodeIdentity { ca, ca_key, .. }) = authority(nodes) else { return };
        let fingerprint = certificate("the CA", ca).map(|it| hex::encode(Fingerprint::of(&it).0));
        if fingerprint.is_ok_and(|it| self.old_cas.iter().eq([&it])) {
            (self.new_ca, self.summary.replaces_ca) = (Some(format!("{ca}{ca_key}")), false);
            self.summary
                .merged
                .push(format!("the CA key comes from the backup, and stays on {}", self.summary.founder));
        }
    }

    fn recovered_catalog(&self) -> Result<RecoveredCatalog, Refusal> {
        let mut catalog = Catalog::load(&self.catalog.0)?;
        Ok(RecoveredCatalog {
            plan: self.summary.id.clone(),
            at: self.receipt.0.at.into(),
            audit_number: self.receipt.0.audit_number,
            hubs: catalog.layout()?.hubs,
            backups: catalog.run(|rows| engine::catalog::backup::backups(rows))?,
            credentials: catalog.run(|rows| engine::catalog::credentials(rows))?,
            jobs: Vec::new(),
        })
    }

    /// Refuses if a node that was declared dead answers at its peer address.
    pub async fn check_dead(&self, connector: &Connector, clock: &Arc<dyn Clock>) -> Result<(), Refusal> {
        let pairs = self.summary.dead.iter().flat_map(|dead| self.old_cas.iter().map(move |ca| (dead, ca)));
        let probes = pairs.map(|(dead, ca)| async move {
            let trust = (
                ClusterId::parse(&self.summary.cluster)?,
                Fingerprint(hex::decode(ca).ok()?.try_into().ok()?),
            );
            let is_running =
                probe::is_running(trust, (NodeId(dead.node), &dead.address), connector, Arc::clone(clock));
            is_running.await.then(|| format!("{:?} at {}", dead.name, dead.address))
        });
        let running = Vec::from_iter(futures_util::future::join_all(probes).await.into_iter().flatten());
        if running.is_empty() {
            return Ok(());
        }
        Err(Refusal::new(
            &codes::DEAD_NODE_RUNNING,
            format!("declared dead, but running: {}", running.join(", ")),
        ))
    }
}
