//! Lets admin requests stop waiting for the leader of a group in declared quorum loss.
//!
//! Only requests inside [`around`] are affected. SDK calls and background tasks keep waiting, since the nodes may return.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use engine::catalog::CATALOG;
use engine::id::PartitionId;
use tokio::time::Instant;

use super::endpoint::Endpoint;
use super::hold;
use super::routing::Key;

tokio::task_local! {
    static SCOPE: Option<Arc<Scope>>;
}

#[derive(Debug)]
struct Scope {
    not_before: Instant,
    cause: OnceLock<Key>,
}

fn current() -> Option<Arc<Scope>> {
    SCOPE.try_with(Clone::clone).ok().flatten()
}

/// Runs a request that waits only `grace` for groups in quorum loss.
pub fn around<T>(grace: Duration, request: impl Future<Output = T>) -> impl Future<Output = T> {
    SCOPE.scope(Some(Arc::new(Scope { not_before: hold::now() + grace, cause: OnceLock::new() })), request)
}

/// Carries the current scope into a future that is about to be spawned.
pub fn inherit<T>(task: impl Future<Output = T>) -> impl Future<Output = T> {
    SCOPE.scope(current(), task)
}

/// The group whose quorum loss ended a wait of the current request.
pub fn cause() -> Option<Key> {
    current()?.cause.get().copied()
}

/// Resolves once the current request should give up on a group that has no leader.
pub(super) async fn until_quorum_lost(endpoint: &Endpoint, key: Key) {
    let Some(scope) = current() else { return std::future::pending().await };
    tokio::time::sleep_until(scope.not_before).await;
    let (mut lost, catalog) = (endpoint.lost_quorums.subscribe(), (CATALOG, PartitionId(0)));
    // Without the seed nodes, node leases expire and even a group with a quorum has no active leader.
    let is_lost =
        |lost: &BTreeSet<Key>| lost.contains(&key) || (lost.contains(&catalog) && !endpoint.serves());
    let is_own = lost.wait_for(is_lost).await.is_ok_and(|lost| lost.contains(&key));
    scope.cause.get_or_init(|| if is_own { key } else { catalog });
}
