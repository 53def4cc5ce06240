//! Turns a link's state into metrics, health and feed events. It runs beside the controller, whose steps may hang.
//!
//! It also starts the maintenance that this state calls for: a snapshot for a standby at a gap, and pruning.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{HubLink, LinkRole, LinkState};
use archive::link::Record;
use engine::catalog::backup::LinkRow;
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::feed::Lifecycle;
use engine::partition::feed::command::ReportBackup;
use engine::partition::maintenance::{Barrier, Operation};
use futures_util::future::BoxFuture;
use node::jobs::{Job, JobError, Next};
use node::{Hub, Node};
use procedures::OperationError;
use runtime::observe::codes;
use runtime::observe::metrics::{BackupReporter, LinkGauges};

use super::{Link, LinkRecords, LinkReporter};

const MONITOR_EVERY: Duration = Duration::from_secs(1);
/// The pause while the link is ready and unchanged, because each look takes requests to the store.
const QUIET_EVERY: Duration = Duration::from_secs(10);
const PRUNE_EVERY: Duration = Duration::from_secs(60 * 60);
/// A long backlog is pruned over several rounds.
const MAINTENANCE_WAIT: Duration = Duration::from_secs(10);
/// The first and the longest pause between snapshots for a standby that remains at a gap.
const SNAPSHOT_PAUSE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(60 * 60));
const ANNOUNCE_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Monitor {
    node: Arc<Node>,
    links: LinkRecords,
    reporter: LinkReporter,
    name: String,
    gauges: LinkGauges,
    /// The health finding, while the link has a problem.
    health: Option<BackupReporter>,
    /// The events that the feed has confirmed, each with its record number.
    announced: BTreeMap<Lifecycle, u64>,
    /// The link when it last needed nothing, and the monotonic time of the next look.
    quiet: Option<(LinkRow, Duration)>,
    /// The record at the last pruning, and the monotonic time of the next.
    pruned: (u64, Duration),
    /// The monotonic time before which no snapshot is requested, and the pause after that one.
    snapshot: (Duration, Duration),
}

impl Monitor {
    pub(super) fn new((links, reporter, name): (LinkRecords, LinkReporter, String)) -> Self {
        let gauges = links.node.metrics().links.gauges(&name);
        Self {
            node: Arc::clone(&links.node),
            links,
            reporter,
            name,
            gauges,
            health: None,
            announced: BTreeMap::new(),
            quiet: None,
            pruned: (0, Duration::ZERO),
            snapshot: (Duration::ZERO, SNAPSHOT_PAUSE.0),
        }
    }

    async fn maintain(&mut self, link: &Link, status: &HubLink, now: Duration) -> Result<(), OperationError> {
        if status.state == LinkState::Ready {
            self.snapshot = (Duration::ZERO, SNAPSHOT_PAUSE.0);
            if self.pruned.0 != link.record.number || now >= self.pruned.1 {
                let outcome = self.links.prune_link(link).await;
                self.pruned = (link.record.number, now + PRUNE_EVERY);
                outcome?;
            }
        } else if (status.role, status.state) == (LinkRole::Owner, LinkState::Syncing)
            && status.problem.as_ref().is_some_and(|it| it.code == codes::BACKUP_DAMAGED.id)
            && now >= self.snapshot.0
        {
            let (_, hub) = Box::pin(self.node.hubs().current(&self.name)).await?;
            hub.maintain_all(&Operation::Barrier(Barrier { snapshot: true })).await?;
            tracing::info!(
                hub = self.name,
                "taking a snapshot, because the standby cannot follow the archive"
            );
            self.snapshot = (now + self.snapshot.1, SNAPSHOT_PAUSE.1.min(self.snapshot.1 * 2));
        }
        Ok(())
    }
}

impl Job for Monitor {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let Self { node, links, reporter, name, gauges, health, announced, quiet, .. } = self;
            let (name, metrics) = (name.as_str(), node.metrics());
            let link = links.link(name).await?;
            let now = node.platform().clock.monotonic();
            if quiet.as_ref().is_some_and(|(row, until)| *row == link.row && now < *until) {
                return Ok(Next::Pause(MONITOR_EVERY));
            }
            let status = Box::pin(reporter.describe_link(&link)).await;
            let problem = status.problem.as_ref();
            gauges.set(status.role == LinkRole::Owner, status.lag_ms, problem.map(|it| it.code.as_str()));
            if let Some(problem) = problem {
                let (code, cause) = (&codes::LINK_DEGRADED, problem.detail.as_str());
                let finding = health.get_or_insert_with(|| metrics.backups.reporter(name));
                if finding.report(None, Some((code, cause.to_owned()))) {
                    tracing::warn!(code = code.id, hub = name, cause, "{}", code.title);
                }
            } else {
                *health = None;
            }
            let hub = link.view.as_ref().and_then(|view| node.hub_registry().by_id(view.id));
            let mut current = BTreeMap::new();
            for (what, record, cause) in events(&link.record, &status) {
                if let Some(hub) = &hub
                    && (announced.get(&what) == Some(&record)
                        || announce(node, hub, what, record, cause).await)
                {
                    current.insert(what, record);
                }
            }
            *announced = current;
            let is_quiet = status.state == LinkState::Ready && problem.is_none();
            *quiet = is_quiet.then(|| (link.row.clone(), now + QUIET_EVERY));
            let maintenance =
                tokio::time::timeout(MAINTENANCE_WAIT, Box::pin(self.maintain(&link, &status, now))).await;
            if let Ok(Err(why)) = maintenance {
                tracing::debug!(hub = self.name, %why, "the upkeep of a link is postponed");
            }
            Ok(Next::Pause(MONITOR_EVERY))
        })
    }
}

/// The events that the owner's feed must contain, each with the record that it describes.
fn events(record: &Record, status: &HubLink) -> Vec<(Lifecycle, u64, String)> {
    let mut events = Vec::new();
    if status.role != LinkRole::Owner {
        return events;
    }
    if let Some(transfer) = record.transfers.last() {
        let moved = format!("from {} to {}, by {}", transfer.from, transfer.to, transfer.by);
        if transfer.is_failover() {
            let since = super::report::show_through(&transfer.cut);
            events.push((
                Lifecycle::LinkFailover,
                transfer.id,
                format!("{moved}; writes after {since} may be lost"),
            ));
            let lost = transfer.reported().map(|lost| match (lost, transfer.caveat()) {
                (_, "") => format!("failover {} lost {lost} requests", transfer.id),
                (0, _) => format!("failover {} lost an unknown number of requests", transfer.id),
                _ => format!("failover {} lost at least {lost} requests", transfer.id),
            });
            events.extend(lost.map(|cause| (Lifecycle::LinkLossReported, transfer.id, cause)));
        } else {
            events.push((Lifecycle::LinkSwitchoverCompleted, transfer.id, moved));
        }
    }
    events
        .extend(status.aborted.clone().map(|why| (Lifecycle::LinkSwitchoverAborted, record.request.id, why)));
    match &status.problem {
        Some(problem) => events.push((Lifecycle::LinkLagging, 0, problem.detail.clone())),
        None if status.state == LinkState::Ready => events.push((Lifecycle::LinkRecovered, 0, String::new())),
        None => {}
    }
    events
}

/// Appends an event to the hub's feed, which drops repeats. Returns `false` if it must be sent again.
pub(super) async fn announce(node: &Node, hub: &Hub, what: Lifecycle, record: u64, cause: String) -> bool {
    if !hub.has_feed(node.config()) {
        return true;
    }
    let report =
        ReportBackup { reporter: u32::try_from(record).unwrap_or(u32::MAX), what: what.into(), cause };
    let reply = Box::pin(hub.submit_to_partition(PartitionId(0), Command::ReportBackup(report)));
    tokio::time::timeout(ANNOUNCE_WAIT, reply).await.is_ok_and(|reply| reply.is_ok())
}
