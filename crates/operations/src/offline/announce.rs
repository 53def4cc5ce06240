//! Tells returning nodes of a recovery through the backup stores, in case they cannot reach a survivor.
//!
//! Survivors write their receipt to each store, and every node polls for a receipt that expels it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use archive::objects::ClusterRecovery;
use control::Layout;
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use peers::identity::files::NodeRecord;
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;
use runtime::transport::links::FrameHandler;

use super::files::DataDir;
use crate::backup::ObjectStores;

const POLL_EVERY: Duration = Duration::from_secs(60);
/// How long a former store, which may be gone, can delay the others.
const FORMER_WAIT: Duration = Duration::from_secs(8);

/// A backup location of the cluster. Current ones sort first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    Current(String),
    /// Only read. A survivor that has missed the hub's departure or deletion writes its receipt there.
    Former(String),
}

/// Starts the job, which needs no catalog quorum and ends when the node is expelled. A standalone node has none.
pub fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    let node = stores.node();
    let dir = DataDir { disk: &node.platform().disk, path: &node.config().node.data_dir };
    let Ok(Some(me)) = dir.identity().read() else { return };
    let announcer = Announcer {
        stores: Arc::clone(stores),
        me,
        receipt: dir.receipt().ok().flatten(),
        due: BTreeMap::new(),
    };
    let spec = JobSpec::on_every_node("cluster recovery announcer").when(|it| !locations(it).is_empty());
    spec.spawn(node, tasks, &announcer, std::convert::identity);
}

#[derive(Clone)]
struct Announcer {
    stores: Arc<ObjectStores>,
    me: NodeRecord,
    receipt: Option<ClusterRecovery>,
    /// Monotonic time of the next exchange with each location. A new location is due at once.
    due: BTreeMap<Location, Duration>,
}

impl Announcer {
    async fn is_expelled_in(&self, location: &Location) -> bool {
        match location {
            Location::Current(url) => {
                let outcome = exchange(&self.stores, url, &self.me, self.receipt.as_ref()).await;
                if let (Err(error), Some(_)) = (&outcome, &self.receipt) {
                    let code = codes::RECOVERY_NOT_RECORDED.id;
                    tracing::warn!(code, url, %error, "cannot confirm the record of the cluster recovery");
                }
                outcome.unwrap_or(false)
            }
            Location::Former(url) => {
                let read = exchange(&self.stores, url, &self.me, None);
                matches!(tokio::time::timeout(FORMER_WAIT, read).await, Ok(Ok(true)))
            }
        }
    }
}

impl Job for Announcer {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let node = self.stores.node();
            let (locations, now) = (locations(&node.catalog().cached()), node.platform().clock.monotonic());
            self.due.retain(|_, due| now < *due);
            for location in locations {
                if self.due.contains_key(&location) {
                    continue;
                }
                if self.is_expelled_in(&location).await {
                    FrameHandler::removed(&**node.gateway());
                    return Ok(Next::Done);
                }
                self.due.insert(location, now + POLL_EVERY);
            }
            Ok(Next::Poll(self.due.values().min().map_or(POLL_EVERY, |due| due.saturating_sub(now))))
        })
    }
}

fn locations(layout: &Layout) -> BTreeSet<Location> {
    let backed_up = layout.hubs.iter().filter(|hub| hub.backup.is_enabled() && hub.deleted.is_none());
    let current = BTreeSet::from_iter(backed_up.map(|hub| &hub.backup.url));
    let known = layout.hubs.iter().flat_map(|hub| hub.former_locations.iter().chain([&hub.backup.url]));
    let classify = |url: &String| {
        if current.contains(url) { Location::Current(url.clone()) } else { Location::Former(url.clone()) }
    };
    known.filter(|url| !url.is_empty()).map(classify).collect()
}

/// Records this node's receipt unless the store has one as recent. Returns whether the store's record expels this node.
async fn exchange(
    stores: &ObjectStores,
    url: &str,
    me: &NodeRecord,
    receipt: Option<&ClusterRecovery>,
) -> Result<bool, OperationError> {
    let (bucket, cluster) = (stores.bucket(url)?, me.cluster.to_string());
    let stored = bucket.recovery(&cluster).await?;
    if let Some(own) = receipt.filter(|own| stored.as_ref().is_none_or(|it| it.lineage < own.lineage)) {
        bucket.record_recovery(&cluster, own).await?;
        return Ok(false);
    }
    Ok(stored.is_some_and(|it| it.expels(me.node.0)))
}
