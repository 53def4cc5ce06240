//! Tells returning nodes of a recovery through the backup stores, in case they cannot reach a survivor.
//!
//! Survivors write their receipt to each store, and every node polls for a receipt that expels it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::objects::ClusterRecovery;
use control::Layout;
use peers::identity::files::NodeRecord;
use runtime::observe::codes;
use runtime::transport::links::FrameHandler;

use super::files::DataDir;
use crate::backup::{BackupError, ObjectStores};

const POLL_EVERY: Duration = Duration::from_secs(60);

/// Runs until `stop`, or until the node is expelled. Returns at once on a standalone node.
pub async fn run(stores: Arc<ObjectStores>, stop: impl Future<Output = ()>) {
    let node = stores.node();
    let dir = DataDir { disk: &node.platform().disk, path: &node.config().node.data_dir };
    let Ok(Some(me)) = dir.identity().read() else { return };
    let (receipt, mut known) = (dir.receipt().ok().flatten(), node.known());
    let poll = async {
        while let Ok(urls) = known.wait_for(|it| !locations(it).is_empty()).await.map(|it| locations(&it)) {
            for url in urls {
                match exchange(&stores, &url, &me, receipt.as_ref()).await {
                    Ok(true) => return FrameHandler::removed(&**node.gateway()),
                    Err(error) if receipt.is_some() => {
                        tracing::warn!(code = codes::RECOVERY_NOT_RECORDED.id, url, %error, "cannot confirm the record of the cluster recovery");
                    }
                    Ok(false) | Err(_) => {}
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = poll => {}
    }
}

fn locations(layout: &Layout) -> BTreeSet<String> {
    let backed_up = layout.hubs.iter().filter(|hub| hub.backup.is_enabled() && hub.deleted.is_none());
    backed_up.map(|hub| hub.backup.url.clone()).collect()
}

/// Records this node's receipt unless the store has one as recent. Returns whether the store's record expels this node.
async fn exchange(
    stores: &ObjectStores,
    url: &str,
    me: &NodeRecord,
    receipt: Option<&ClusterRecovery>,
) -> Result<bool, BackupError> {
    let (bucket, cluster) = (stores.bucket(url)?, me.cluster.to_string());
    let stored = bucket.recovery(&cluster).await?;
    if let Some(own) = receipt.filter(|own| stored.as_ref().is_none_or(|it| it.lineage < own.lineage)) {
        bucket.record_recovery(&cluster, own).await?;
        return Ok(false);
    }
    Ok(stored.is_some_and(|it| it.expels(me.node.0)))
}
