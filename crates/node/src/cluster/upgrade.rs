//! Delays the automatic rise of the cluster version, so that nodes can still return to the previous release.
//!
//! A hold has to work while older nodes run, and they would skip a new command. It is therefore an ordinary audit
//! event. The catalog leader reads the audit log before it proposes the raise, and the catalog checks the later events.

use std::sync::Arc;
use std::time::Duration;

use api::UpgradeStatus;
use control::Layout;
use engine::catalog::upgrade::{HOLD_VERB as HOLD, RaiseUnlessHeld, Upgrade};
use engine::catalog::{AdminOp, AuditEventView, Command, Outcome, RaiseClusterVersion, Reply};
use engine::cluster_version::{CLUSTER_VERSION, CLUSTER_VERSION_MIN, CLUSTER_VERSION_OLDEST};
use partition::messages::Unavailable;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::codes;

use crate::HubError;
use crate::catalog::CatalogClient;
use crate::catalog::access::audit_event;
use crate::catalog::layout::LayoutReader;
use crate::cluster::local_state::LocalView;
use crate::liveness::FailureDetector;

const FINALIZE: &str = AdminOp::FinalizeUpgrade.rules().verb;
const PAGE: usize = 500;
/// How long `finalize` waits for the catalog leader to raise the version.
const RAISE_WAIT: Duration = Duration::from_secs(5);

/// How far this node has searched the audit log, so that each check reads only new events.
#[derive(Debug, Default)]
pub(crate) struct HoldCursor {
    after: u64,
    /// The last hold or finalization.
    last: Option<AuditEventView>,
}

/// The subject of a finalization. It overrides the setting for this version only.
fn this_version() -> String {
    format!("version {CLUSTER_VERSION}")
}

/// Raises, holds and reports the cluster version.
#[derive(Debug)]
pub struct ClusterUpgrade {
    pub(crate) config: Arc<Config>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) detector: Arc<FailureDetector>,
    pub(crate) catalog: Arc<CatalogClient>,
    pub(crate) layouts: Arc<LayoutReader>,
    pub(crate) local_state: Arc<LocalView>,
    pub(crate) hold_cursor: tokio::sync::Mutex<HoldCursor>,
}

impl ClusterUpgrade {
    /// Who holds the cluster version, if anyone does, and the last audit event that was checked.
    pub(crate) async fn upgrade_holder(&self) -> Result<(Option<String>, u64), Unavailable> {
        let rolling = self.catalog.upgrades().await?.into_iter().find(Upgrade::holds_version).map(|it| it.id);
        let mut cursor = self.hold_cursor.lock().await;
        loop {
            let page = self.catalog.audit_events(cursor.after, PAGE).await?;
            let is_last = page.audit_events.last().is_none_or(|event| event.number >= page.last.number);
            for event in page.audit_events {
                cursor.after = event.number;
                if [HOLD, FINALIZE].contains(&event.verb.as_str()) && event.outcome == Outcome::Done {
                    cursor.last = Some(event);
                }
            }
            if is_last {
                break;
            }
        }
        let holder = match &cursor.last {
            Some(event) if event.verb == HOLD => Some(event.by.clone()),
            Some(event) if event.on == this_version() => None,
            Some(_) | None => self.config.upgrade.hold.then(|| "the setting upgrade.hold".to_owned()),
        };
        Ok((rolling.map(|id| format!("upgrade {id}")).or(holder), cursor.after))
    }

    /// The cluster version and whatever keeps it from rising.
    pub async fn status(&self) -> Result<UpgradeStatus, Unavailable> {
        let (held_by, _) = self.upgrade_holder().await?;
        let layout = self.layouts.read().await?;
        let version = layout.cluster_settings.cluster_version();
        let waiting_for = if version < CLUSTER_VERSION { self.nodes_behind(&layout) } else { Vec::new() };
        Ok(UpgradeStatus {
            schema: api::SCHEMA,
            version,
            supported: CLUSTER_VERSION,
            held_by,
            waiting_for,
            ..UpgradeStatus::default()
        })
    }

    /// The names of the nodes that are unreachable or run an earlier release.
    fn nodes_behind(&self, layout: &Layout) -> Vec<String> {
        let reported = self.detector.cluster_versions();
        let others = layout.nodes.iter().filter(|node| node.id != self.gateway.me());
        let behind =
            others.filter(|node| reported.get(&node.id).is_none_or(|supported| *supported < CLUSTER_VERSION));
        behind.map(|node| node.name.clone()).collect()
    }

    /// Logs why this node opens no hub, if the cluster version is below the minimum until other nodes are upgraded.
    pub(crate) fn report_old_cluster_version(&self, layout: &Layout) {
        let version = layout.cluster_settings.cluster_version();
        if version >= CLUSTER_VERSION_MIN {
            return;
        }
        let waiting_for = self.nodes_behind(layout).join(",");
        if !waiting_for.is_empty() {
            tracing::warn!(
                code = codes::NODES_OLDER.id,
                version,
                waiting_for,
                "this release does not serve at the cluster's version; start every node with it"
            );
        }
    }

    /// Holds the cluster version until [`Self::finalize`].
    pub async fn hold(&self, by: &str) -> Result<UpgradeStatus, HubError> {
        self.catalog.record_audit_event(by, audit_event(AdminOp::HoldUpgrade, "cluster", "")).await?;
        Ok(self.status().await?)
    }

    /// Lifts the hold. The version rises as soon as every node supports it.
    pub async fn finalize(&self, by: &str) -> Result<UpgradeStatus, HubError> {
        self.catalog
            .record_audit_event(by, audit_event(AdminOp::FinalizeUpgrade, &this_version(), ""))
            .await?;
        self.raise_cluster_version(&self.layouts.read().await?).await;
        let status = self.status().await?;
        if status.version < CLUSTER_VERSION && status.waiting_for.is_empty() {
            let mut watch = self.catalog.watch();
            let raised =
                watch.wait_for(|layout| layout.cluster_settings.cluster_version() >= CLUSTER_VERSION);
            if tokio::time::timeout(RAISE_WAIT, raised).await.is_ok() {
                return Ok(self.status().await?);
            }
        }
        Ok(status)
    }

    /// Raises the cluster version of a single-node deployment, which runs no reconciler.
    pub(crate) async fn raise_cluster_version(&self, layout: &Layout) {
        if let Some(raise) = control::cluster_version::next(layout, &*self.local_state) {
            self.propose_cluster_version(raise).await;
        }
    }

    async fn raise_unless_held(&self, raise: RaiseClusterVersion) -> bool {
        let Ok((None, checked)) = self.upgrade_holder().await else { return false };
        let command = Command::RaiseUnlessHeld(RaiseUnlessHeld { raise, checked });
        matches!(self.catalog.propose(command).await, Ok(Reply::Noted))
    }

    pub(crate) async fn propose_cluster_version(&self, mut raise: RaiseClusterVersion) {
        let Ok(current) = self.catalog.cluster_settings().await.map(|it| it.cluster_version()) else {
            return;
        };
        // A new cluster has no release to return to. Otherwise an unreadable audit log counts as a hold,
        // because the raise cannot be undone.
        if current != CLUSTER_VERSION_OLDEST && !Box::pin(self.raise_unless_held(raise.clone())).await {
            // Once every node runs this release, a hold below the minimum would keep all of them from serving.
            if current >= CLUSTER_VERSION_MIN || raise.to < CLUSTER_VERSION {
                return;
            }
            raise.to = CLUSTER_VERSION_MIN;
        }
        // Also after a conditional raise, which a node skips if it was downgraded at that very moment.
        let cluster_version = raise.to;
        if matches!(self.catalog.propose(Command::RaiseClusterVersion(raise)).await, Ok(Reply::Noted)) {
            tracing::info!(edition = cluster_version, "raised the cluster version: all nodes support it");
            self.gateway.cluster_version().raise_to(cluster_version);
            self.catalog.announce_change();
        }
    }
}
