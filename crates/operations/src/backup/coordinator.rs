//! The catalog leader's task: it sends each hub's backup configuration to its partitions, and uploads the definitions
//! that a restore needs whenever the audit log has grown or a hub has a new archive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::catalog::{CreateHub, HubView};
use engine::id::HubId;
use futures_util::future::{BoxFuture, join_all};
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::is_in_use;
use super::link::pending_fences;
use super::publish::{Publisher, definition};

/// Changes within this time share one catalog snapshot.
const BATCH_FOR: Duration = Duration::from_secs(1);

/// What this leader has already done, so that an unchanged catalog costs no request to a store or a partition.
#[derive(Default)]
struct PublishedVersions {
    audit_number: u64,
    /// The catalog's backup generation. Archives start and pending fences end without an audit event.
    generation: u64,
    /// The generation, definition and pending fences in each descriptor.
    hubs: BTreeMap<HubId, (u64, CreateHub, Vec<u64>)>,
}

pub(super) fn spawn(publisher: &Publisher, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup coordinator").when(is_in_use);
    spec.spawn(publisher.node.jobs(), tasks, publisher, |publisher| Coordinator {
        publisher,
        published: PublishedVersions::default(),
        is_failing: false,
    });
}

struct Coordinator {
    publisher: Publisher,
    published: PublishedVersions,
    is_failing: bool,
}

impl Job for Coordinator {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let settings = self.publisher.node.catalog().cluster_settings().await?;
            let audit_number = settings.audit_head.map_or(0, |last| last.number);
            let generation = settings.backup_generation;
            if (audit_number, generation) == (self.published.audit_number, self.published.generation) {
                return Ok(Next::Idle);
            }
            tokio::time::sleep(BATCH_FOR).await;
            let outcome = Box::pin(self.publish_changes(audit_number)).await;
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

impl Coordinator {
    async fn publish_changes(&mut self, audit_number: u64) -> Result<(), OperationError> {
        let Self { publisher, published, .. } = self;
        let catalog = publisher.node.catalog();
        let (mut hubs, leases) = (catalog.hubs().await?, catalog.leases().await?);
        let fences = catalog.backups().await?.fences;
        let version = |hub: &HubView| {
            let pending =
                fences.iter().filter(|it| it.hub == hub.name && pending_fences::is_reported(it, Some(hub)));
            (hub.backup.generation, definition(hub, &leases), Vec::from_iter(pending.map(|it| it.id)))
        };
        let listed = BTreeSet::from_iter(hubs.iter().map(|hub| hub.id));
        published.hubs.retain(|hub, _| listed.contains(hub));
        hubs.retain(|hub| {
            hub.deleted.is_none()
                && hub.backup.generation > 0
                && published.hubs.get(&hub.id) != Some(&version(hub))
        });
        let publishing: Vec<_> = hubs.iter().map(|hub| publisher.publish_hub(&hub.name)).collect();
        let outcomes = join_all(publishing).await;
        let done = hubs.iter().zip(&outcomes).filter(|(_, outcome)| matches!(outcome, Ok(true)));
        published.hubs.extend(done.map(|(hub, _)| (hub.id, version(hub))));
        if audit_number != published.audit_number || !hubs.is_empty() {
            publisher.publish_catalog(None).await?;
        }
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
        published.audit_number = audit_number;
        Ok(())
    }
}
