//! Runs the steps of [`promotion`] for [`crate::founding`].
//!
//! The link's own job is idle meanwhile, so this one reads the records, replaces lost nodes and reports the problem.

use std::sync::Arc;
use std::time::Duration;

use archive::link::promotion;
use engine::catalog::backup::Backups;
use futures_util::future::BoxFuture;
use node::Node;
use node::jobs::{Job, JobError, Next};
use procedures::OperationError;

use super::Link;
use super::host::{LinkDriver, NodeHost};
use super::runner::{BUSY_PAUSE, assign_if_due, read_newest, report_problem, with_lost_store_remedy};

/// The promotion of one standby.
#[derive(Debug)]
pub(crate) struct Promoter {
    driver: Arc<LinkDriver>,
    hub: String,
    /// Monotonic time at which the standby's nodes were last chosen.
    assigned: Duration,
    /// The link, if the last round could read it and had a step to take.
    link: Option<Link>,
}

impl Promoter {
    /// The links with a step due, by hub, store and whether they are offline.
    pub(crate) async fn list(
        node: &Node,
        backups: &Backups,
    ) -> Result<Vec<(String, String, bool)>, OperationError> {
        if backups.links.is_empty() {
            return Ok(Vec::new());
        }
        let hubs = node.catalog().hubs().await?;
        // The link's own job reports an unreadable record.
        let links = backups.links.iter().filter_map(|row| Link::new(row, backups, &hubs).ok());
        Ok(links
            .filter(Link::is_promoting)
            .map(|it| (it.row.hub, it.row.url, it.row.offline.is_some()))
            .collect())
    }

    pub(crate) fn new((driver, hub): (Arc<LinkDriver>, String)) -> Self {
        Self { assigned: driver.node.platform().clock.monotonic(), driver, hub, link: None }
    }
}

impl Job for Promoter {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let driver = &self.driver;
            self.link = None;
            self.link = Some(Box::pin(driver.links.link(&self.hub)).await?).filter(Link::is_promoting);
            // Not `Done`, because another step may be due before the list is read again.
            let Some(link) = &mut self.link else { return Ok(Next::Idle) };
            let assignment = Box::pin(assign_if_due(driver, link, &mut self.assigned)).await;
            let outcome = assignment.and(Box::pin(advance(driver, link)).await);
            outcome.map_err(|error| JobError(with_lost_store_remedy(error, link).record()))?;
            Ok(Next::Pause(BUSY_PAUSE))
        })
    }

    fn set_blocked<'a>(&'a mut self, reason: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(report_problem(&self.driver, self.link.as_ref(), reason))
    }
}

async fn advance(driver: &LinkDriver, link: &Link) -> Result<(), OperationError> {
    let host = NodeHost { driver, link };
    let Some(offline) = &link.row.offline else {
        let store = driver.links.link_store(&link.row)?;
        let record = Box::pin(read_newest(&host, &store)).await?;
        return Ok(Box::pin(promotion::round(&host, &store, record)).await?);
    };
    if offline.holders.is_empty() {
        return Box::pin(host.choose_cut()).await;
    }
    let Some(mut receipt) = Box::pin(promotion::step(&host, &link.record)).await? else { return Ok(()) };
    // No store has the record yet, so the receipt replaces it.
    receipt.number = link.record.number;
    Box::pin(driver.links.step_offline(link, &receipt, offline.holders.clone())).await
}
