//! Finds the sub-orchestrations that a recursive purge will remove, so that its response can count them.
//!
//! The purge reaches other partitions by messages, after its reply. It must not depend on those partitions, so the
//! search gives up on errors and after a time limit.

use std::time::Duration;

use engine::id::InstanceId;
use engine::partition::view::Child;
use futures_util::future::{BoxFuture, join_all};

use crate::Hub;
use crate::hub::queue_request::QueueRequest;

/// Children that are read concurrently.
const PAGE: usize = 32;
const SEARCH_MAX: Duration = Duration::from_secs(5);

impl Hub {
    /// The finished descendants of an instance, except those below an unfinished one. May be incomplete.
    pub fn finished_descendants<'a>(&'a self, root: &'a InstanceId) -> BoxFuture<'a, Vec<InstanceId>> {
        Box::pin(async move {
            let mut found = Vec::new();
            // A request that may be queued must not wait for a leader.
            if QueueRequest::now().is_none() {
                let _late = tokio::time::timeout(SEARCH_MAX, self.find_descendants(root, &mut found)).await;
            }
            found
        })
    }

    async fn find_descendants(&self, root: &InstanceId, found: &mut Vec<InstanceId>) {
        let mut unread = vec![(root.clone(), None)];
        while let Some((parent, after)) = unread.pop() {
            let page = self.children(&parent, after, PAGE).await.unwrap_or_default();
            unread.extend(page.get(PAGE - 1).map(|last| (parent, Some(last.step.clone()))));
            let finished = join_all(page.into_iter().map(|child| self.if_finished(child))).await;
            for child in finished.into_iter().flatten() {
                found.push(child.clone());
                unread.push((child, None));
            }
        }
    }

    async fn if_finished(&self, child: Child) -> Option<InstanceId> {
        let id = InstanceId::parse(&child.instance).ok()?;
        let view = self.instance(&id, false).await.ok()??;
        (view.completed.is_some() && view.parent == Some(child.step)).then_some(id)
    }
}
