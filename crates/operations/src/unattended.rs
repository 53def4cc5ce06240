//! What the catalog leader does in place of an operator in a cluster with `[bootstrap]` settings.
//!
//! It sets the default backup location, and removes the entries of members that have rejoined. Such an entry would count
//! as an unresponsive node for ever, and block the next upgrade. A locked cluster is left alone.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::SetBackup;
use engine::catalog::{Command, Lock, NodeState, NodeView, RemoveNode};
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::layout::Layout;
use node::jobs::{Job, JobError, JobSpec, Next};
use node::replicas::inspector::VotersOf;
use peers::identity::bootstrap::FIRST;
use procedures::OperationError;
use runtime::observe::codes;
use runtime::retry::RetryPolicy;
use runtime::tasks::Supervisor;

use crate::admin::convert::time;
use crate::admin::nodes::check_removal_safe;
use crate::backup::{BackupSetup, Location, ObjectStores, founding};

/// The actor in the audit log.
const ACTOR: &str = "bootstrap";
const VOTERS_WAIT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Starts these jobs, if the node has bootstrap settings.
pub fn spawn(setup: &BackupSetup, tasks: &Supervisor) {
    let node = &setup.node;
    if node.config().bootstrap.peers.is_empty() {
        return;
    }
    JobSpec::on_leader("bootstrap backup")
        .when(is_unlocked)
        .retry(RetryPolicy::new(RETRY_DELAY, RETRY_DELAY_MAX))
        .spawn(node.jobs(), tasks, setup, EnableBackup);
    JobSpec::on_leader("bootstrap record")
        .when(|layout| !layout.nodes.is_empty())
        .retry(RetryPolicy::new(RETRY_DELAY, RETRY_DELAY_MAX))
        .spawn(node.jobs(), tasks, &setup.stores, RecordFounding);
    JobSpec::on_leader("bootstrap cleanup")
        .when(|layout| is_unlocked(layout) && replaced(layout).is_some())
        .spawn(node.jobs(), tasks, node, RemoveReplaced);
}

/// Dates the cluster while `bootstrap.create` is on, because it may have replaced one whose volumes were lost.
pub fn creation_notice(node: &Node) -> Option<api::Warning> {
    let bootstrap = &node.config().bootstrap;
    if !bootstrap.create || bootstrap.peers.is_empty() {
        return None;
    }
    let layout = node.catalog().cached();
    let when = layout.nodes.iter().min_by_key(|it| it.id).map_or_else(String::new, |oldest| {
        let relation = if oldest.id == FIRST { "at" } else { "before" };
        format!(" {relation} {}", time(oldest.joined))
    });
    let unless =
        if bootstrap.backup.is_some() { " and cannot read its record in bootstrap.backup" } else { "" };
    Some(api::Warning {
        code: codes::BOOTSTRAP_CREATES.id.to_owned(),
        detail: format!(
            "this cluster was created EMPTY{when}; bootstrap.create is true, so bootstrap will create an empty \
             cluster again if all nodes lose their data{unless}"
        ),
        next: "if you expected earlier data, stop the nodes and mount their volumes, or run \
               `outlast cluster restore --from BACKUP_URL`; in any case, set bootstrap.create = false on every node"
            .to_owned(),
    })
}

fn is_unlocked(layout: &Layout) -> bool {
    !layout.nodes.is_empty() && layout.cluster_settings.lock() != Lock::Locked
}

struct EnableBackup(BackupSetup);

impl Job for EnableBackup {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            if let Some(url) = &self.0.node.config().bootstrap.backup {
                set_default_backup(&self.0, url).await.inspect_err(|why| {
                    tracing::warn!(code = codes::BOOTSTRAP_BACKUP.id, %why, "cannot enable the default backup");
                })?;
            }
            Ok(Next::Done)
        })
    }
}

async fn set_default_backup(setup: &BackupSetup, url: &str) -> Result<(), OperationError> {
    if setup.node.catalog().backups().await?.default.is_none() {
        // Only an operator ends encryption.
        setup.stores.check_encryption(&setup.node.layouts().read().await?)?;
        url.parse::<Location>()?.require_encryption(&setup.node.config().backup)?;
        let keep_days = setup.node.config().bootstrap.backup_keep_days;
        let command = SetBackup { url: url.to_owned(), keep_days, ..SetBackup::default() };
        setup.set_backup(command, ACTOR).await?;
    }
    Ok(())
}

struct RecordFounding(Arc<ObjectStores>);

impl Job for RecordFounding {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let node = self.0.node();
            let Some(url) = &node.config().bootstrap.backup else { return Ok(Next::Done) };
            // Enabling the backup prepares the location.
            if node.catalog().backups().await.map_err(OperationError::from)?.default.is_none() {
                return Ok(Next::Poll(RETRY_DELAY));
            }
            if let Err(why) = founding::write_record(&self.0, url).await {
                tracing::warn!(code = why.code().id, %why, "cannot record the cluster in bootstrap.backup");
                return Ok(Next::Pause(RETRY_DELAY_MAX));
            }
            Ok(Next::Done)
        })
    }
}

/// Whether a rejoin has set this entry aside, and its successor has the same address.
pub fn is_replaced(layout: &Layout, old: &NodeView) -> bool {
    old.state == NodeState::Draining
        && old.name.ends_with(&format!("-replaced-{}", old.id))
        && layout.nodes.iter().any(|new| new.id > old.id && new.address == old.address)
}

fn replaced(layout: &Layout) -> Option<&NodeView> {
    layout.nodes.iter().find(|old| is_replaced(layout, old))
}

struct RemoveReplaced(Arc<Node>);

impl Job for RemoveReplaced {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async {
            let layout = self.0.inspector().layout_with_voters(&VotersOf::All, VOTERS_WAIT).await?;
            // Its queued writes were lost with its data.
            let is_removable = |old: &&NodeView| {
                layout.absent.is_silent(old.id) && check_removal_safe(&layout, old, true).is_ok()
            };
            if let Some(old) = replaced(&layout).filter(is_removable) {
                let command = Command::RemoveNode(RemoveNode { node: old.id.0 });
                if let Some(why) = self.0.catalog().commit_step(command, Some(ACTOR)).await? {
                    tracing::info!(node = %old.name, %why, "cannot remove a replaced node");
                    // Each refusal is an audit event.
                    return Ok(Next::Pause(RETRY_DELAY_MAX));
                }
                tracing::info!(node = %old.name, "removed a replaced node after rebuilding its replicas");
            }
            Ok(Next::Pause(RETRY_DELAY))
        })
    }
}
