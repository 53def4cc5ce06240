//! Writes the descriptors and catalog snapshots again that a store has lost. Partition leaders then heal the data.

use archive::Error;
use engine::catalog::HubView;
use engine::partition::maintenance::{Barrier, FROZEN_SUPERSEDED, Operation};
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use procedures::uploader::{HEARTBEAT_INTERVALS, archive_not_found};
use runtime::observe::codes;
use runtime::tasks::Supervisor;

use super::publish::Publisher;
use super::{Location, is_in_use};

/// How it is known that the store at a hub's URL is the one to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreIdentity {
    /// From what the store still holds.
    Observed,
    /// An operator has declared the earlier one lost.
    Attested,
}

impl Publisher {
    /// Writes the descriptor of an archive to which the hub has uploaded, if it is missing or corrupt.
    pub(super) fn repair_descriptor<'a>(
        &'a self,
        view: &'a HubView,
        identity: StoreIdentity,
    ) -> BoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let archive = self.stores.archive_of(view)?;
            let error: Error = match archive.bucket.open(&archive.id).await {
                Err(error) if error.is_damage() => error,
                opened => return Ok(opened.map(drop)?),
            };
            let (_, hub) = self.node.hubs().current(&view.name).await?;
            let states: Vec<_> = hub.maintenance_of_all().await?.into_iter().map(|it| it.state).collect();
            let has_uploaded = states.iter().any(|it| it.config.archive == archive.id && it.progress.run > 0);
            let is_superseded = states.iter().flat_map(|it| &it.freezes).any(|it| it == FROZEN_SUPERSEDED);
            // Another node may have started the archive since the first look.
            if !has_uploaded || is_superseded || archive.bucket.open(&archive.id).await.is_ok() {
                return Ok(());
            }
            if identity == StoreIdentity::Observed && !Box::pin(self.is_own_store(&view.backup.url)).await? {
                return Err(archive_not_found(&view.backup).into());
            }
            let code = &codes::BACKUP_DAMAGED;
            tracing::error!(code = code.id, hub = view.name, %error, "{}", code.title);
            Box::pin(self.describe(view)).await?;
            hub.maintain_all(&Operation::Barrier(Barrier::default())).await?;
            Ok(())
        })
    }

    /// Whether it holds anything of this cluster, or is an emptied bucket. An empty directory may be a mount point.
    async fn is_own_store(&self, url: &str) -> Result<bool, OperationError> {
        let (bucket, cluster) = (self.stores.bucket(url)?, self.node.catalog().backups().await?.cluster);
        let is_bucket = url.parse::<Location>()?.directory().is_none();
        Ok(bucket.catalog_clusters().await?.contains(&cluster)
            || (is_bucket && bucket.archive_ids().await?.is_empty())
            || self.stores.check_store(url).await.is_ok())
    }
}

pub(super) fn spawn(publisher: &Publisher, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("backup repair").when(is_in_use);
    spec.spawn(publisher.node.jobs(), tasks, publisher, |publisher| Repair { publisher, is_new: true });
}

struct Repair {
    publisher: Publisher,
    /// The first round is skipped, because a new leader's coordinator is publishing the same objects.
    is_new: bool,
}

impl Job for Repair {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (node, publisher) = (&self.publisher.node, &self.publisher);
            let next = Next::Pause(node.config().backup.interval * HEARTBEAT_INTERVALS);
            if std::mem::take(&mut self.is_new) {
                return Ok(next);
            }
            let (mut hubs, mut outcome) = (node.catalog().hubs().await?, Ok(()));
            hubs.retain(|hub| hub.deleted.is_none() && hub.backup.is_enabled());
            for hub in &hubs {
                outcome = outcome.and(publisher.repair_descriptor(hub, StoreIdentity::Observed).await);
            }
            // The archivers report a store that fails.
            if let Err(why) = outcome.and(Box::pin(publisher.publish_catalog(None)).await) {
                tracing::debug!(%why, "the repair of a backup is postponed");
            }
            Ok(next)
        })
    }
}
