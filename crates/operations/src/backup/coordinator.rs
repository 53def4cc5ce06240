//! The catalog leader's task: it sends each hub's backup configuration to its partitions, and uploads the definitions
//! that a restore needs whenever the audit log has grown or a hub has a new archive.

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

use super::link::unfenced;
use super::publish::definition;
use super::{BackupService, is_in_use};

/// Changes within this time share one catalog snapshot.
const BATCH_FOR: Duration = Duration::from_secs(1);

/// What this leader has already done, so that an unchanged catalog costs no request to a store or a partition.
#[derive(Default)]
struct Published {
    audit_number: u64,
    /// The catalog's backup generation. Archives start and pending fences end without an audit event.
    generation: u64,
    /// The generation, definition and pending fences in each descriptor.
    hubs: BTreeMap<HubId, (u64, CreateHub, Vec<u64>)>,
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
            let settings = self.service.node.catalog().cluster_settings().await?;
            let audit_number = settings.audit_head.map_or(0, |last| last.number);
            let generation = settings.backup_generation;
            if (audit_number, generation) == (self.published.audit_number, self.published.generation) {
                return Ok(Next::Idle);
            }
            tokio::time::sleep(BATCH_FOR).await;
            let outcome = Box::pin(self.service.publish_changes(&mut self.published, audit_number)).await;
            if let (Err(error), false) = (&outcome, self.is_failing) {
                tracing::warn!(code = codes::BACKUP_LAGGING.id, %error, "hub definitions are not backed up yet");
            }
            self.is_failing = outcome.is_err();
            if outcome.is_ok() {
                self.published.generation = generation;
            }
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
        let fences = self.node.catalog().backups().await?.fences;
        let version = |hub: &HubView| {
            let pending =
                fences.iter().filter(|it| it.hub == hub.name && unfenced::is_reported(it, Some(hub)));
            (hub.backup.generation, definition(hub, &leases), Vec::from_iter(pending.map(|it| it.id)))
        };
        hubs.retain(|hub| {
            hub.deleted.is_none()
                && hub.backup.generation > 0
                && published.hubs.get(&hub.id) != Some(&version(hub))
        });
        let publishing: Vec<_> = hubs.iter().map(|hub| self.stores.publish_hub(&hub.name)).collect();
        let outcomes = join_all(publishing).await;
        let done = hubs.iter().zip(&outcomes).filter(|(_, outcome)| matches!(outcome, Ok(true)));
        published.hubs.extend(done.map(|(hub, _)| (hub.id, version(hub))));
        if audit_number != published.audit_number || !hubs.is_empty() {
            self.stores.publish_catalog(None).await?;
        }
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        published.audit_number = audit_number;
        Ok(())
    }
}
