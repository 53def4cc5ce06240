//! Tells returning nodes of a recovery through the backup stores, in case they cannot reach a survivor.
//!
//! Survivors write their receipt to the stores that they use. Every node polls for a receipt that expels it, in every
//! location that the catalog knows: a survivor may have missed any later change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use archive::objects::ClusterRecovery;
use control::Layout;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use node::jobs::{Job, JobError, JobSpec, Next};
use peers::identity::files::NodeRecord;
use procedures::OperationError;
use runtime::observe::codes;
use runtime::tasks::Supervisor;
use runtime::transport::links::FrameHandler;
use tokio::time::timeout;

use super::files::DataDir;
use crate::backup::{LOCATION_WAIT, ObjectStores, is_in_use};

const POLL_EVERY: Duration = Duration::from_secs(60);
/// How long the catalog has to answer, and how soon it is read again if it does not.
const CATALOG_WAIT: Duration = Duration::from_secs(2);

/// What a node does in a location.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// A hub is backed up there. A survivor writes its receipt.
    Current,
    /// The dead nodes may know no current location, so a survivor writes its receipt to this former one too.
    Fallback,
    /// Only read. That spares the real nodes if a rehearsal is cut off from the current stores only.
    Former,
}

impl Role {
    /// Under release 0.1.0, a rehearsal could safely write its receipt to a location that the real nodes had left.
    fn honours(self, receipt: &ClusterRecovery) -> bool {
        self == Self::Current || receipt.reaches_former_users
    }
}

/// Starts the job, which needs no catalog quorum and ends when the node is expelled. A standalone node has none.
pub fn spawn(stores: &Arc<ObjectStores>, tasks: &Supervisor) {
    let node = stores.node();
    let dir = DataDir { disk: &node.platform().disk, path: &node.config().node.data_dir };
    let Ok(Some(me)) = dir.identity().read() else { return };
    let announcer = Announcer {
        stores: Arc::clone(stores),
        me,
        receipt: dir.receipt().ok().flatten().map(|it| ClusterRecovery { reaches_former_users: true, ..it }),
        left: BTreeMap::new(),
        due: BTreeMap::new(),
    };
    let spec = JobSpec::on_every_node("cluster recovery announcer")
        .when(|it| is_in_use(it) || it.hubs.iter().any(|hub| hub.backup.is_enabled()));
    spec.spawn(node.jobs(), tasks, &announcer, std::convert::identity);
}

#[derive(Clone)]
struct Announcer {
    stores: Arc<ObjectStores>,
    me: NodeRecord,
    receipt: Option<ClusterRecovery>,
    /// The locations of removed hubs and of pending fences. Empty until the catalog has had a quorum, without which the
    /// node does not serve either.
    left: BTreeMap<String, Role>,
    /// Monotonic time of the next exchange with each location. A new location is due at once.
    due: BTreeMap<(String, Role), Duration>,
}

impl Announcer {
    /// Exchanges with the locations that are due. Returns whether one of them expels this node.
    async fn is_expelled(&mut self) -> bool {
        let node = self.stores.node();
        let now = node.platform().clock.monotonic();
        let mut locations = locations(&node.catalog().cached(), &self.left);
        self.due.retain(|_, due| now < *due);
        locations.retain(|it| !self.due.contains_key(it));
        self.due.extend(locations.iter().map(|it| (it.clone(), now + POLL_EVERY)));
        let mut exchanges = FuturesUnordered::new();
        for (url, role) in &locations {
            exchanges.push(self.is_expelled_in(url, *role).map(move |outcome| (url, *role, outcome)));
        }
        let mut failed = Vec::new();
        while let Some((url, role, outcome)) = exchanges.next().await {
            match outcome {
                Some(true) => return true,
                None if role == Role::Current => failed.push((url.clone(), role)),
                Some(false) | None => {}
            }
        }
        drop(exchanges);
        // Until the store has the receipt, nothing may stop the dead nodes. A former one may be gone permanently.
        let retry = now + node.config().backup.interval.min(POLL_EVERY);
        self.due.extend(failed.into_iter().map(|it| (it, retry)));
        false
    }

    /// `None` if the store fails.
    async fn is_expelled_in(&self, url: &str, role: Role) -> Option<bool> {
        if role != Role::Current {
            return timeout(LOCATION_WAIT, self.exchange(url, role)).await.ok()?.ok();
        }
        let outcome = self.exchange(url, role).await;
        if let (Err(error), Some(_)) = (&outcome, &self.receipt) {
            let code = codes::RECOVERY_NOT_RECORDED.id;
            tracing::warn!(code, url, %error, "cannot confirm the record of the cluster recovery");
        }
        outcome.ok()
    }

    /// Records this node's receipt unless the store has one as recent. Returns whether the store's record expels this node.
    async fn exchange(&self, url: &str, role: Role) -> Result<bool, OperationError> {
        let (bucket, cluster) = (self.stores.bucket(url)?, self.me.cluster.to_string());
        let stored = bucket.recovery(&cluster).await?;
        let rank = |it: &ClusterRecovery| (it.lineage, it.reaches_former_users);
        let is_newer = |own: &&ClusterRecovery| stored.as_ref().is_none_or(|it| rank(it) < rank(own));
        let Some(own) = self.receipt.as_ref().filter(is_newer) else {
            return Ok(stored.is_some_and(|it| role.honours(&it) && it.expels(self.me.node.0)));
        };
        let is_written = match role {
            Role::Current => true,
            // Not to a location that the operator has emptied.
            Role::Fallback => !bucket.catalogs(Some(&own.backup_cluster)).await?.is_empty(),
            Role::Former => false,
        };
        if is_written {
            bucket.record_recovery(&cluster, own).await?;
        }
        Ok(false)
    }

    /// Returns whether the catalog has answered.
    async fn read_catalog(&mut self) -> bool {
        let read = timeout(CATALOG_WAIT, self.stores.node().catalog().backups()).await;
        let Ok(Ok(backups)) = read else { return false };
        for head in backups.registers.into_iter().filter_map(|it| it.head) {
            self.left.entry(head.url).or_insert(Role::Former);
        }
        // The dead nodes still use a store that has missed a survivor's departure, also once it has recorded that.
        self.left.extend(backups.fences.into_iter().map(|it| (it.url, Role::Fallback)));
        true
    }
}

impl Job for Announcer {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            // The cached locations come first, because the catalog needs a quorum.
            let mut is_expelled = self.is_expelled().await;
            let has_read = !is_expelled && self.read_catalog().await;
            is_expelled = is_expelled || self.is_expelled().await;
            let node = self.stores.node();
            if is_expelled {
                FrameHandler::removed(&**node.gateway());
                return Ok(Next::Done);
            }
            let now = node.platform().clock.monotonic();
            let next = self.due.values().min().map_or(POLL_EVERY, |due| due.saturating_sub(now));
            Ok(Next::Poll(if has_read { next } else { next.min(CATALOG_WAIT) }))
        })
    }
}

/// Every location of the cluster, also those of its removed hubs.
fn locations(layout: &Layout, left: &BTreeMap<String, Role>) -> BTreeSet<(String, Role)> {
    let backed_up = layout.hubs.iter().filter(|hub| hub.backup.is_enabled() && hub.deleted.is_none());
    let current = BTreeSet::from_iter(backed_up.map(|hub| &hub.backup.url));
    let role = |url: &String| match current.contains(url) {
        true => Role::Current,
        false if current.is_empty() => Role::Fallback,
        false => left.get(url).copied().unwrap_or(Role::Former),
    };
    let cached = layout.hubs.iter().flat_map(|hub| hub.former_locations.iter().chain([&hub.backup.url]));
    let known = cached.chain(left.keys()).filter(|url| !url.is_empty());
    known.map(|url| (url.clone(), role(url))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_of_the_last_release_counts_only_in_a_current_location() {
        let roles = [Role::Current, Role::Fallback, Role::Former];
        let released = ClusterRecovery::default();
        assert_eq!(roles.map(|it| it.honours(&released)), [true, false, false]);
        let receipt = ClusterRecovery { reaches_former_users: true, ..released };
        assert_eq!(roles.map(|it| it.honours(&receipt)), [true; 3]);
    }
}
