//! Runs the steps of [`promotion`] for [`crate::founding`].
//!
//! The link's own job is idle meanwhile, so this one reads the records, replaces lost nodes and reports the problem.

use std::time::Duration;

use archive::link::promotion;
use engine::catalog::backup::Backups;
use node::jobs::{JobError, Next};
use procedures::OperationError;

use super::Link;
use super::host::NodeHost;
use super::runner::{BUSY_PAUSE, assign_if_due, read_newest, report_problem, with_lost_store_remedy};
use crate::backup::BackupService;

/// The promotion of one standby.
#[derive(Debug)]
pub(crate) struct Promoter {
    hub: String,
    /// Monotonic time at which the standby's nodes were last chosen.
    assigned: Duration,
    /// The link, if the last round could read it and had a step to take.
    link: Option<Link>,
}

impl Promoter {
    /// The links with a step due, by hub, store and whether they are offline.
    pub(crate) async fn list(
        service: &BackupService,
        backups: &Backups,
    ) -> Result<Vec<(String, String, bool)>, OperationError> {
        if backups.links.is_empty() {
            return Ok(Vec::new());
        }
        let hubs = service.node.catalog().hubs().await?;
        // The link's own job reports an unreadable record.
        let links = backups.links.iter().filter_map(|row| Link::new(row, backups, &hubs).ok());
        Ok(links
            .filter(Link::is_promoting)
            .map(|it| (it.row.hub, it.row.url, it.row.offline.is_some()))
            .collect())
    }

    pub(crate) fn new(service: &BackupService, hub: String) -> Self {
        Self { hub, assigned: service.node.platform().clock.monotonic(), link: None }
    }

    pub(crate) async fn round(&mut self, service: &BackupService) -> Result<Next, JobError> {
        self.link = None;
        self.link = Some(Box::pin(service.link(&self.hub)).await?).filter(Link::is_promoting);
        // Not `Done`, because another step may be due before the list is read again.
        let Some(link) = &mut self.link else { return Ok(Next::Idle) };
        let assignment = Box::pin(assign_if_due(service, link, &mut self.assigned)).await;
        let outcome = assignment.and(Box::pin(advance(service, link)).await);
        outcome.map_err(|error| JobError(with_lost_store_remedy(error, link).record()))?;
        Ok(Next::Pause(BUSY_PAUSE))
    }

    pub(crate) async fn set_blocked(&self, service: &BackupService, reason: Option<&str>) {
        Box::pin(report_problem(service, self.link.as_ref(), reason)).await;
    }
}

async fn advance(service: &BackupService, link: &Link) -> Result<(), OperationError> {
    let host = NodeHost { service, link };
    let Some(offline) = &link.row.offline else {
        let store = service.link_store(&link.row)?;
        let record = Box::pin(read_newest(&host, &store)).await?;
        return Ok(Box::pin(promotion::round(&host, &store, record)).await?);
    };
    if offline.holders.is_empty() {
        return Box::pin(service.choose_cut(&host)).await;
    }
    let Some(mut receipt) = Box::pin(promotion::step(&host, &link.record)).await? else { return Ok(()) };
    // No store has the record yet, so the receipt replaces it.
    receipt.number = link.record.number;
    Box::pin(service.step_offline(link, &receipt, offline.holders.clone())).await
}
