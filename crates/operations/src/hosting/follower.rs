//! Passes the catalog's services to this node's agent, and caches them on disk.
//!
//! Only a successful read changes what runs, so instances outlive a loss of the catalog's quorum. A node that
//! restarts during such a loss runs its cached assignments.

use std::sync::Arc;
use std::time::Duration;

use node::Node;
use node::cluster::OnDisk;
use partition::messages::Unavailable;

use super::Agent;

const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) async fn run(agent: &Arc<Agent>) {
    let node: &Node = &agent.node;
    let (mut layouts, mut commands) = (node.known(), node.catalog_commands());
    let (mut applied, mut cache) = (0, OnDisk::default());
    loop {
        if applied == 0 && layouts.borrow_and_update().is_kept {
            agent.reconcile(node.cached_services());
        }
        match refresh(agent, applied, &mut cache).await {
            Ok(version) => applied = version,
            Err(why) => {
                tracing::debug!(%why, "cannot read services from the catalog");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        }
        // The node owns both senders, so neither closes.
        let _open = if node.is_one_of_several() { layouts.changed().await } else { commands.changed().await };
    }
}

/// Reads the services unless their version is still `applied`. Returns that version.
async fn refresh(agent: &Arc<Agent>, applied: u64, cache: &mut OnDisk) -> Result<u64, Unavailable> {
    let node: &Node = &agent.node;
    let last_read = node.known().borrow().cluster_settings;
    let settings = if node.is_one_of_several() { last_read } else { node.cluster_settings().await? };
    if settings.services_version != applied {
        let services = Box::pin(node.unless_older(node.services())).await?;
        node.cache_services(cache, &services);
        agent.reconcile(services);
    }
    Ok(settings.services_version)
}
