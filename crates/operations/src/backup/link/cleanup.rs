//! Removes the standby tables that the catalog no longer assigns to this node. A node without any does no I/O.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use node::Node;
use node::jobs::{Job, JobError, JobSpec, Next};
use runtime::tasks::Supervisor;

use super::Stagers;
use crate::backup::is_in_use;

/// Tables that are in use cannot be removed, and a late call can create tables without a catalog change.
const POLL_EVERY: Duration = Duration::from_secs(2);

pub(super) fn spawn(node: &Arc<Node>, stagers: &Arc<Stagers>, tasks: &Supervisor) {
    let spec = JobSpec::on_every_node("link cleanup").when(is_in_use);
    spec.spawn(node.jobs(), tasks, &(Arc::clone(node), Arc::clone(stagers)), |(node, stagers)| Cleanup {
        node,
        stagers,
        may_have_files: true,
    });
}

struct Cleanup {
    node: Arc<Node>,
    stagers: Arc<Stagers>,
    /// Set until the directory is found empty. After that, only a stager creates files.
    may_have_files: bool,
}

impl Job for Cleanup {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            if self.may_have_files || !self.stagers.is_empty() {
                let present = self.stagers.standby_copies();
                self.may_have_files = !present.is_empty();
                if self.may_have_files {
                    let links = self.node.catalog().backups().await?.links;
                    self.stagers.remove_obsolete_copies(present, &links);
                }
            }
            Ok(Next::Poll(POLL_EVERY))
        })
    }
}
