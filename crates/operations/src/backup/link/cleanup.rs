//! Removes the standby tables that the catalog no longer assigns to this node. A node without any does no I/O.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, JobSpec, Next};
use runtime::tasks::Supervisor;

use crate::backup::{BackupService, is_in_use};

/// Tables that are in use cannot be removed, and a late call can create tables without a catalog change.
const POLL_EVERY: Duration = Duration::from_secs(2);

pub(super) fn spawn(service: &Arc<BackupService>, tasks: &Supervisor) {
    let spec = JobSpec::on_every_node("link cleanup").when(is_in_use);
    spec.spawn(&service.node, tasks, service, |service| Cleanup { service, may_have_files: true });
}

struct Cleanup {
    service: Arc<BackupService>,
    /// Set until the directory is found empty. After that, only a stager creates files.
    may_have_files: bool,
}

impl Job for Cleanup {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let service = &self.service;
            if self.may_have_files || !service.links.stagers.is_empty() {
                let present = service.standby_copies();
                self.may_have_files = !present.is_empty();
                if self.may_have_files {
                    let links = service.node.catalog().backups().await?.links;
                    service.remove_obsolete_copies(present, &links);
                }
            }
            Ok(Next::Poll(POLL_EVERY))
        })
    }
}
