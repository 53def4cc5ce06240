//! The catalog leader's task: it sends each hub's backup configuration to its partitions, and uploads the definitions
//! that a restore needs whenever the audit log has grown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::catalog::{CreateHub, HubView};
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::publish::definition;
use super::{BackupService, is_in_use};

/// Changes within this time share one catalog snapshot.
const BATCH_FOR: Duration = Duration::from_secs(1);

/// What this leader has already done, so that an unchanged catalog costs no request to a store or a partition.
#[derive(Default)]
struct Published {
    audit_number: u64,
    hubs: BTreeMap<HubId, (u64, CreateHub)>,
    /// The ids of the pending fences. Descriptors list them, and they end without an audit event.
    fences: Vec<u64>,
}

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup coordinator").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| Coordinator {
        service,
        published: Published::default(),
        is_failing: false,
    });
}

struct Coordinator {
    service: Arc<BackupService>,
    published: Published,
    is_failing: bool,
}

impl Job for Coordinator {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let fences =
                Vec::from_iter(self.service.node.catalog().backups().await?.fences.iter().map(|it| it.id));
            if fences != self.published.fences {
                self.published = Published { fences, ..Published::default() };
            }
            let settings = self.service.node.catalog().cluster_settings().await?;
            let audit_number = settings.audit_head.map_or(0, |last| last.number);
            if audit_number == self.published.audit_number {
                return Ok(Next::Idle);
            }
            tokio::time::sleep(BATCH_FOR).await;
            let outcome = Box::pin(self.service.publish_changes(&mut self.published, audit_number)).await;
            if let (Err(error), false) = (&outcome, self.is_failing) {
                tracing::warn!(code = codes::BACKUP_LAGGING.id, %error, "hub definitions are not backed up yet");
            }
            self.is_failing = outcome.is_err();
            Ok(outcome.map(|()| Next::Idle)?)
        })
    }
}

impl BackupService {
    async fn publish_changes(
        &self,
        published: &mut Published,
        audit_number: u64,
    ) -> Result<(), OperationError> {
        let (mut hubs, leases) = (self.node.catalog().hubs().await?, self.node.catalog().leases().await?);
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
