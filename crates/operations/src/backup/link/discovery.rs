//! Finds the links that standbys have created for this cluster's hubs, with one read per backup location.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use archive::link::{LinkStore, State, pending_request};
use bytes::Bytes;
use engine::catalog::HubView;
use engine::catalog::backup::{JoinLink, LinkRow, LinkStep};
use engine::id::HubId;
use engine::partition::maintenance::LinkConfig;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use procedures::OperationError;
use runtime::tasks::Supervisor;

use super::{LinkRecords, observed};
use crate::backup::history::has_lost_fork;
use crate::backup::is_in_use;

const DISCOVER_EVERY: Duration = Duration::from_secs(3);

/// For each hub without a link, its backup generation and the location's request marker when its records were last
/// read. The generation reveals a link that the hub has entered and left between two rounds.
type Checked = BTreeMap<HubId, (u64, Option<Bytes>)>;

pub(super) fn spawn(links: &LinkRecords, tasks: &Supervisor) {
    let spec = JobSpec::on_leader("link discovery").when(is_in_use);
    spec.spawn(links.node.jobs(), tasks, links, |links| Discovery { links, checked: Checked::new() });
}

struct Discovery {
    links: LinkRecords,
    checked: Checked,
}

impl Job for Discovery {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            match Box::pin(self.discover()).await {
                // The archivers report a store that fails, and a restored hub has no archive before its thaw.
                Err(OperationError::Archive(why)) => tracing::debug!(%why, "cannot look for new links"),
                outcome => outcome?,
            }
            Ok(Next::Pause(DISCOVER_EVERY))
        })
    }
}

impl Discovery {
    async fn discover(&mut self) -> Result<(), OperationError> {
        let (backups, mut hubs) =
            (self.links.node.catalog().backups().await?, self.links.node.catalog().hubs().await?);
        hubs.retain(|hub| {
            hub.deleted.is_none()
                && hub.backup.is_enabled()
                && backups.links.iter().all(|it| it.hub != hub.name)
        });
        self.checked.retain(|id, _| hubs.iter().any(|hub| hub.id == *id));
        let urls: BTreeSet<String> = hubs.iter().map(|hub| hub.backup.url.clone()).collect();
        let mut outcome = Ok(());
        for url in urls {
            let Ok(bucket) = self.links.stores.bucket(&url) else { continue };
            let Ok(marker) = pending_request(&bucket, &backups.cluster).await else { continue };
            for hub in &hubs {
                let seen = (hub.backup.generation, marker.clone());
                if hub.backup.url == url && self.checked.get(&hub.id) != Some(&seen) {
                    let accepted = self.accept_link(hub, &backups.cluster).await;
                    self.checked.extend(matches!(accepted, Ok(true)).then_some((hub.id, seen)));
                    outcome = outcome.and(accepted.map(drop));
                }
            }
        }
        outcome
    }

    /// Enters the link that names this hub as its owner, or as an owner that it has superseded.
    ///
    /// Returns `false` if the records must be read again.
    async fn accept_link(&self, hub: &HubView, cluster: &str) -> Result<bool, OperationError> {
        let url = hub.backup.url.clone();
        let bucket = self.links.stores.bucket(&url)?;
        // An unmounted directory must not count as one without records.
        bucket.open(&hub.backup.archive).await?;
        let Some(record) = LinkStore::new(bucket, &hub.name).newest().await? else { return Ok(true) };
        let is_owner = record.is_owned_by(cluster, hub.lineage().0) && record.state() != State::Ended;
        let was_owner = record.transfers.iter().any(|transfer| transfer.archive == hub.backup.archive);
        // A catalog recovery can keep the hub's configuration and lose its link.
        if (!is_owner && !was_owner && hub.backup.link.is_none())
            || has_lost_fork(&self.links.node, hub).await
        {
            let has_forked =
                self.links.node.catalog().backups().await?.branches.contains(&hub.backup.archive);
            return if has_forked { Box::pin(self.links.dispute_receipt(hub)).await } else { Ok(true) };
        }
        let own = if record.state() == State::Joining { self.links.node.config().link.lease_ms() } else { 0 };
        let config = LinkConfig { cluster: cluster.to_owned(), lease_ms: record.lease_ms.max(own) };
        let join = JoinLink { url, config, observed: observed(&record), owned: hub.id.0 };
        self.links
            .step_link(&LinkRow { hub: hub.name.clone(), ..LinkRow::default() }, LinkStep::Join(join))
            .await?;
        Ok(true)
    }
}
