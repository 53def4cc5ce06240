//! Finds a node that lacks a backup's encryption key, before it leads a partition and needs the key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use futures_util::future::{BoxFuture, join_all};
use node::Node;
use node::jobs::{Job, JobError, JobSpec, Next};
use peers::node_calls::{NodeCall, Service};
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;

use super::{BackupService, ObjectStores, is_in_use, store};

/// The pause between checks, in units of `backup.interval`.
const INTERVALS: u32 = 12;
const STORE_WAIT: Duration = Duration::from_secs(2);
const NODE_WAIT: Duration = Duration::from_secs(1);
const KEY_IDS: NodeCall<(), Vec<String>> = NodeCall::json(Service::BackupKeys);

fn key_ids(node: &Node) -> Vec<String> {
    store::key_ids(&node.config().backup, &*node.platform().disk).unwrap_or_default()
}

/// Describes two nodes of which one lacks the key with which the other encrypts.
fn disagreement(nodes: &[(String, Vec<String>)]) -> Option<String> {
    nodes.iter().find_map(|(name, ids)| {
        let key = ids.first()?;
        let (other, _) = nodes.iter().find(|it| !it.1.contains(key))?;
        Some(format!(
            "{name} encrypts with key {key}, which backup.encryption_key_file on {other} does not hold"
        ))
    })
}

impl ObjectStores {
    /// Fails if the nodes that answer have different keys. The first to upload would choose that of a new location.
    pub(super) async fn check_same_keys(&self) -> Result<(), Error> {
        let (layout, peers) = (self.node.catalog().cached(), self.node.connected_peers());
        let calls: Vec<_> =
            peers.iter().map(|it| KEY_IDS.call(self.node.gateway(), *it, &(), NODE_WAIT)).collect();
        let mut nodes = vec![("this node".to_owned(), key_ids(&self.node))];
        for (peer, ids) in peers.iter().zip(join_all(calls).await) {
            nodes.extend(layout.node(*peer).map(|it| it.name.clone()).zip(ids));
        }
        disagreement(&nodes).map_or(Ok(()), |why| Err(Error::Key(why)))
    }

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
    tasks.spawn("backup key calls", service, |service, _| async move {
        KEY_IDS.serve(service.node.gateway(), |()| std::future::ready(key_ids(&service.node))).await;
    });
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
