//! Reports a node that lacks a backup's encryption key, before it leads a partition and needs the key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;

use super::{BackupService, ObjectStores, is_in_use};

/// The pause between checks, in units of `backup.interval`.
const INTERVALS: u32 = 12;
const STORE_WAIT: Duration = Duration::from_secs(2);

impl ObjectStores {
    /// The id of a location's key, or why this node lacks it. Other failures give `Ok(None)`: the archivers report them.
    pub(super) async fn check_key(&self, url: &str) -> Result<Option<String>, String> {
        let Ok(connection) = self.client(url) else { return Ok(None) };
        match tokio::time::timeout(STORE_WAIT, connection.current_key()).await {
            Ok(Ok(id)) => Ok(id),
            Ok(Err(error @ Error::Key(_))) => Err(error.to_string()),
            Ok(Err(_)) | Err(_) => Ok(None),
        }
    }
}

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_every_node("backup key check").when(is_in_use);
    spec.spawn(&service.node, tasks, &service.stores, |stores| KeyCheck { stores, findings: Vec::new() });
}

struct KeyCheck {
    stores: Arc<ObjectStores>,
    findings: Vec<BackupReporter>,
}

impl Job for KeyCheck {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let (node, mut findings) = (self.stores.node(), Vec::new());
            let mut hubs = node.catalog().hubs().await?;
            hubs.retain(|hub| hub.deleted.is_none() && hub.backup.is_enabled());
            let locations: BTreeMap<_, _> = hubs.into_iter().map(|hub| (hub.backup.url, hub.name)).collect();
            for (url, hub) in locations {
                if let Err(cause) = self.stores.check_key(&url).await {
                    let finding = node.metrics().backups.reporter(&hub);
                    finding.report(None, Some((&codes::BACKUP_KEY, cause)));
                    findings.push(finding);
                }
            }
            self.findings = findings;
            let intervals = if self.findings.is_empty() { INTERVALS } else { 1 };
            Ok(Next::Pause(node.config().backup.interval * intervals))
        })
    }
}
