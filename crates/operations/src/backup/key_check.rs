//! Keeps the nodes of a cluster in agreement about backup encryption.
//!
//! A node with a key records in the catalog that the cluster encrypts. That stops the others, also at a location that
//! is new or has lost its key records. Each node reports a missing key before it leads a partition and needs the key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::Error;
use control::Layout;
use engine::catalog::{AdminOp, Command};
use futures_util::future::{BoxFuture, join_all};
use node::catalog::CatalogClient;
use node::catalog::access::audit_event;
use node::jobs::{Job, JobError, JobSpec, Next};
use node::{HubError, Node};
use peers::node_calls::{NodeCall, Service};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::observe::metrics::BackupReporter;
use runtime::tasks::Supervisor;

use super::store::PlaintextRule;
use super::{BackupSetup, ObjectStores, PreparedBackup, is_in_use, store};

/// The pause between checks, in units of `backup.interval`.
const INTERVALS: u32 = 12;
const STORE_WAIT: Duration = Duration::from_secs(2);
const REPAIR_WAIT: Duration = Duration::from_secs(30);
const NODE_WAIT: Duration = Duration::from_secs(1);
const LAYOUT_WAIT: Duration = Duration::from_secs(10);
const KEY_IDS: NodeCall<(), Vec<String>> = NodeCall::json(Service::BackupKeys);

/// A node that cannot read its key file must not pass for one without a key.
fn key_ids(node: &Node) -> Vec<String> {
    store::key_ids(&node.config().backup, &*node.platform().disk)
        .unwrap_or_else(|_| vec!["(unreadable)".to_owned()])
}

/// Forbids plaintext while the catalog says that the cluster encrypts.
#[derive(Debug)]
pub(super) struct ClusterRule(pub(super) Arc<CatalogClient>);

impl PlaintextRule for ClusterRule {
    fn check(&self) -> Result<(), Error> {
        allow_plaintext(&self.0.last_accepted_layout())
    }
}

fn allow_plaintext(layout: &Layout) -> Result<(), Error> {
    let why = "the cluster encrypts its backups, but backup.encryption_key_file is not set. To turn encryption off, \
               unset it on every node and run `outlast backup enable HUB --to URL` with an unencrypted location";
    if layout.cluster_settings.encrypts_backups { Err(Error::Key(why.to_owned())) } else { Ok(()) }
}

fn has_key_file(node: &Node) -> bool {
    node.config().backup.encryption_key_file.is_some()
}

async fn set_encryption(node: &Node, is_on: bool) -> Result<(), OperationError> {
    if let Some(refusal) = node.catalog().commit_step(Command::EncryptBackups(is_on), None).await? {
        return Err(HubError::Barred(refusal).into());
    }
    node.catalog().announce_change();
    Ok(())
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

impl BackupSetup {
    /// Checks the nodes before a location without a key is enabled, because the first to upload would choose its key.
    ///
    /// Returns whether that ends the cluster's encryption, for which every node must have answered that it has no key.
    pub(super) async fn check_same_keys(&self, hub: &str) -> Result<bool, OperationError> {
        let (layout, peers) =
            (self.node.layouts().read().await?, Vec::from_iter(self.node.detector().connected()));
        let calls: Vec<_> =
            peers.iter().map(|it| KEY_IDS.call(self.node.gateway(), *it, &(), NODE_WAIT)).collect();
        let (mut nodes, mut silent) = (vec![("this node".to_owned(), key_ids(&self.node))], None);
        let mut answers: BTreeMap<_, _> = peers.iter().zip(join_all(calls).await).collect();
        for peer in layout.nodes.iter().filter(|it| it.id != self.node.gateway().me()) {
            match answers.remove(&peer.id).flatten() {
                Some(ids) => nodes.push((peer.name.clone(), ids)),
                None => silent = Some(&peer.name),
            }
        }
        disagreement(&nodes).map_or(Ok(()), |why| Err(Error::Key(why)))?;
        // A drill enables a backup of its own accord.
        let is_drill = layout.hubs.iter().any(|it| it.name == hub && it.drill != 0);
        let is_ending = match self.stores.check_encryption(&layout) {
            Err(error) if is_drill => return Err(error.into()),
            checked => checked.is_err(),
        };
        if let Some(name) = silent.filter(|_| is_ending) {
            return Err(Error::Key(format!(
                "the cluster encrypts its backups, but backup.encryption_key_file is not set on this node, and {name} \
                 does not respond. To turn encryption off, start every node without that setting, or remove it from \
                 the cluster"
            ))
            .into());
        }
        Ok(is_ending)
    }

    /// Lets the nodes upload plaintext again, once the catalog has accepted a change that asks for it. Returns a warning.
    pub async fn end_encryption(&self, prepared: &[PreparedBackup], by: &str) -> Option<String> {
        let url = &prepared.iter().find(|it| it.ends_encryption)?.command.url;
        let end = async {
            let event = audit_event(AdminOp::EndBackupEncryption, "*", url);
            self.node.catalog().record_audit_event(by, event).await?;
            set_encryption(&self.node, false).await?;
            // Uploads go by the published layout.
            let mut watch = self.node.catalog().watch();
            drop(tokio::time::timeout(LAYOUT_WAIT, watch.wait_for(|it| allow_plaintext(it).is_ok())).await);
            Ok::<_, OperationError>(())
        };
        let warning = match Box::pin(end).await {
            Ok(()) => {
                "backups are no longer encrypted, because no node sets backup.encryption_key_file".to_owned()
            }
            Err(why) => format!(
                "no node sets backup.encryption_key_file, and uploads may fail until `outlast backup enable` \
                 has turned encryption off; run it again ({why})"
            ),
        };
        tracing::warn!(code = codes::BACKUP_KEY.id, "{warning}");
        Some(warning)
    }

    /// What a plan or a dry run that enables a backup must say, if that may end the cluster's encryption.
    pub fn encryption_danger(&self, layout: &Layout) -> Option<&'static str> {
        let danger = "encryption of backups ends, if no node sets backup.encryption_key_file";
        self.stores.check_encryption(layout).err().map(|_| danger)
    }
}

impl ObjectStores {
    /// Fails if the cluster encrypts, and this node has no key.
    pub(crate) fn check_encryption(&self, layout: &Layout) -> Result<(), Error> {
        if has_key_file(&self.node) { Ok(()) } else { allow_plaintext(layout) }
    }

    /// The id of a location's key, or why this node lacks it. Other failures give `Ok(None)`: the archivers report them.
    pub(super) async fn check_key(&self, url: &str) -> Result<Option<String>, String> {
        let Ok(connection) = self.client(url) else { return Ok(None) };
        match tokio::time::timeout(STORE_WAIT, connection.current_key()).await {
            Ok(Ok(None)) => self
                .check_encryption(&self.node.catalog().cached())
                .map(|()| None)
                .map_err(|it| it.to_string()),
            Ok(Ok(id)) => Ok(id),
            Ok(Err(error @ Error::Key(_))) => Err(error.to_string()),
            Ok(Err(_)) | Err(_) => Ok(None),
        }
    }
}

pub(super) fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    let node = &stores.node;
    tasks.spawn("backup key calls", node, |node, _| async move {
        KEY_IDS.serve(node.gateway(), |()| std::future::ready(key_ids(&node))).await;
    });
    let spec = JobSpec::on_every_node("backup key check").when(is_in_use);
    spec.spawn(node.jobs(), tasks, stores, |stores| KeyCheck { stores, findings: Vec::new() });
    if has_key_file(node) {
        let spec = JobSpec::on_every_node("backup encryption").when(is_unrecorded);
        spec.spawn(node.jobs(), tasks, node, RecordEncryption);
    }
}

/// False until the catalog has been read.
fn is_unrecorded(layout: &Layout) -> bool {
    layout.cluster_settings.cluster_version() >= engine::cluster_version::CLUSTER_VERSION_MIN
        && !layout.cluster_settings.encrypts_backups
}

/// Runs before any backup is enabled, so that the record exists even if this node is down then.
struct RecordEncryption(Arc<Node>);

impl Job for RecordEncryption {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            set_encryption(&self.0, true).await?;
            tracing::info!("the cluster now encrypts its backups; nodes without a key upload no data");
            Ok(Next::Idle)
        })
    }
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
            // An uploader that needs a lost key for its checks never gets to the write that would restore it.
            for (url, archive) in
                BTreeMap::from_iter(hubs.iter().map(|it| (&it.backup.url, &it.backup.archive)))
            {
                if let Ok(connection) = self.stores.client(url) {
                    drop(tokio::time::timeout(REPAIR_WAIT, connection.repair_keys(archive)).await);
                }
            }
            // A standby uploads as soon as it is promoted.
            let links = node.catalog().backups().await?.links.into_iter().map(|it| (it.url, it.hub));
            let locations: BTreeMap<_, _> =
                links.chain(hubs.into_iter().map(|hub| (hub.backup.url, hub.name))).collect();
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
