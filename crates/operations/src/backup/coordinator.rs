//! The catalog leader's task: it sends each hub's backup configuration to its partitions, and uploads the definitions
//! that a restore needs whenever the audit log has grown.

use std::collections::BTreeMap;

use engine::catalog::{CreateHub, HubView};
use engine::id::HubId;
use futures_util::future::join_all;
use runtime::observe::codes;

use super::publish::definition;
use super::{BackupError, BackupService, SURVEY_EVERY};

/// What this leader has already done, so that an unchanged catalog costs no request to a store or a partition.
#[derive(Default)]
struct Published {
    audit_number: u64,
    hubs: BTreeMap<HubId, (u64, CreateHub)>,
}

impl BackupService {
    pub(super) async fn coordinate(&self) {
        let (mut published, mut is_failing) = (Published::default(), false);
        loop {
            if self.node.leads_catalog() {
                let outcome = Box::pin(self.publish_changes(&mut published)).await;
                if let (Err(error), false) = (&outcome, is_failing) {
                    tracing::warn!(code = codes::BACKUP_LAGGING.id, %error, "hub definitions are not backed up yet");
                }
                is_failing = outcome.is_err();
            } else {
                published = Published::default();
            }
            tokio::time::sleep(SURVEY_EVERY).await;
        }
    }

    async fn publish_changes(&self, published: &mut Published) -> Result<(), BackupError> {
        let audit_number = self.node.cluster_settings().await?.audit_head.map_or(0, |last| last.number);
        if audit_number == published.audit_number {
            return Ok(());
        }
        let (mut hubs, leases) = (self.node.hubs().await?, self.node.leases().await?);
        let version = |hub: &HubView| (hub.backup.generation, definition(hub, &leases));
        hubs.retain(|hub| {
            hub.deleted.is_none()
                && hub.backup.generation > 0
                && published.hubs.get(&hub.id) != Some(&version(hub))
        });
        let publishing: Vec<_> = hubs.iter().map(|hub| self.stores.publish_hub(&hub.name)).collect();
        let outcomes = join_all(publishing).await;
        let done = hubs.iter().zip(&outcomes).filter(|(_, outcome)| matches!(outcome, Ok(true)));
        published.hubs.extend(done.map(|(hub, _)| (hub.id, version(hub))));
        self.stores.publish_catalog(None).await?;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        published.audit_number = audit_number;
        Ok(())
    }
}
