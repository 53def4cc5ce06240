//! Delays the automatic rise of the cluster version, so that nodes can still return to the previous release.
//!
//! A hold has to work while older nodes run, and they would skip a new command. It is therefore an ordinary audit
//! event. The catalog leader reads the audit log before it proposes the raise, and the catalog checks the later events.

use std::time::Duration;

use api::UpgradeStatus;
use engine::catalog::upgrade::{HOLD_VERB as HOLD, Upgrade};
use engine::catalog::{AdminOp, AuditEventView, CLUSTER_VERSION, Outcome};
use partition::messages::Unavailable;

use crate::catalog::access::audit_event;
use crate::{HubError, Node};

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

impl Node {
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
            Some(_) | None => self.config().upgrade.hold.then(|| "the setting upgrade.hold".to_owned()),
        };
        Ok((rolling.map(|id| format!("upgrade {id}")).or(holder), cursor.after))
    }

    /// The cluster version and whatever keeps it from rising.
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Unavailable> {
        let (held_by, _) = self.upgrade_holder().await?;
        let layout = self.layout().await?;
        let (version, reported) = (layout.cluster_settings.cluster_version(), self.peer_handler.editions());
        let others = layout
            .nodes
            .iter()
            .filter(|node| version < CLUSTER_VERSION && node.id != control::LocalState::node_id(self));
        let behind =
            others.filter(|node| reported.get(&node.id).is_none_or(|supported| *supported < CLUSTER_VERSION));
        let waiting_for = behind.map(|node| node.name.clone()).collect();
        Ok(UpgradeStatus {
            schema: api::SCHEMA,
            version,
            supported: CLUSTER_VERSION,
            held_by,
            waiting_for,
            ..UpgradeStatus::default()
        })
    }

    /// Holds the cluster version until [`Self::finalize_upgrade`].
    pub async fn hold_upgrade(&self, by: &str) -> Result<UpgradeStatus, HubError> {
        self.catalog.record_audit_event(by, audit_event(AdminOp::HoldUpgrade, "cluster", "")).await?;
        Ok(self.upgrade_status().await?)
    }

    /// Lifts the hold. The version rises as soon as every node supports it.
    pub async fn finalize_upgrade(&self, by: &str) -> Result<UpgradeStatus, HubError> {
        self.catalog
            .record_audit_event(by, audit_event(AdminOp::FinalizeUpgrade, &this_version(), ""))
            .await?;
        self.raise_cluster_version(&self.layout().await?).await;
        let status = self.upgrade_status().await?;
        if status.version < CLUSTER_VERSION && status.waiting_for.is_empty() {
            let mut watch = self.catalog().watch();
            let raised =
                watch.wait_for(|layout| layout.cluster_settings.cluster_version() >= CLUSTER_VERSION);
            if tokio::time::timeout(RAISE_WAIT, raised).await.is_ok() {
                return Ok(self.upgrade_status().await?);
            }
        }
        Ok(status)
    }
}
