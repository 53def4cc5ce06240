//! What the catalog leader does in place of an operator in a cluster with `[bootstrap]` settings.
//!
//! It sets the default backup location, and removes the entries of members that have rejoined. Such an entry would count
//! as an unresponsive node for ever, and block the next upgrade. A locked cluster is left alone.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::backup::BACKUP_SINCE;
use engine::catalog::{Command, Lock, NodeState, NodeView, RemoveNode, Reply};
use node::Node;
use node::access::audited;
use node::layout::{Layout, VotersOf};
use partition::messages::Unavailable;
use runtime::observe::codes;

use crate::admin::nodes::check_removal_safe;
use crate::backup::{BackupError, ObjectStores, set_backup};

/// The actor in the audit log.
const ACTOR: &str = "bootstrap";
const VOTERS_WAIT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Runs until `stop`. Returns at once on a node without bootstrap settings.
pub async fn run(stores: Arc<ObjectStores>, stop: impl Future<Output = ()>) {
    if stores.node().config().bootstrap.peers.is_empty() {
        return;
    }
    let tasks = futures_util::future::join(
        Box::pin(enable_backup(&stores)),
        Box::pin(remove_replaced(stores.node())),
    );
    tokio::select! {
        biased;
        () = stop => {}
        _ = tasks => {}
    }
}

async fn wait_until_leading(node: &Node, is_needed: fn(&Layout) -> bool) {
    let mut known = node.known();
    loop {
        let layout = Arc::clone(&known.borrow_and_update());
        let is_open = !layout.nodes.is_empty() && layout.cluster_settings.lock() != Lock::Locked;
        if (is_open && is_needed(&layout) && node.leads_catalog()) || known.changed().await.is_err() {
            return;
        }
    }
}

async fn enable_backup(stores: &ObjectStores) {
    let Some(url) = &stores.node().config().bootstrap.backup else { return };
    let mut delay = RETRY_DELAY;
    loop {
        wait_until_leading(stores.node(), |layout| layout.cluster_settings.edition() >= BACKUP_SINCE).await;
        let Err(why) = set_default_backup(stores, url).await else { return };
        tracing::warn!(code = codes::BOOTSTRAP_BACKUP.id, %why, "cannot enable the default backup");
        tokio::time::sleep(delay).await;
        delay = (delay * 2).min(RETRY_DELAY_MAX);
    }
}

async fn set_default_backup(stores: &ObjectStores, url: &str) -> Result<(), BackupError> {
    if stores.node().backups().await?.default.is_none() {
        let command =
            stores.prepare_enable("", url, stores.node().config().bootstrap.backup_keep_days).await?;
        set_backup(stores, command, ACTOR).await?;
    }
    Ok(())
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

async fn remove_replaced(node: &Node) {
    loop {
        wait_until_leading(node, |layout| replaced(layout).is_some()).await;
        if let Err(why) = remove_if_safe(node).await {
            tracing::debug!(%why, "cannot remove a replaced node; retrying");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn remove_if_safe(node: &Node) -> Result<(), Unavailable> {
    let layout = node.layout_with_voters(&VotersOf::All, VOTERS_WAIT).await?;
    // Its queued writes were lost with its data.
    let is_removable =
        |old: &&NodeView| layout.absent.is_silent(old.id) && check_removal_safe(&layout, old, true).is_ok();
    let Some(old) = replaced(&layout).filter(is_removable) else { return Ok(()) };
    let reply =
        node.change_layout(audited(ACTOR, Command::RemoveNode(RemoveNode { node: old.id.0 }))).await?;
    if let Reply::Refused(why) = reply {
        tracing::info!(node = %old.name, %why, "cannot remove a replaced node");
        tokio::time::sleep(RETRY_DELAY_MAX).await;
    } else {
        tracing::info!(node = %old.name, "removed a replaced node after rebuilding its replicas");
        node.catalog_moved();
    }
    Ok(())
}
