//! Turns a link's state into metrics, health and feed events. It runs beside the controller, whose steps may hang.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{HubLink, LinkRole, LinkState};
use archive::link::Record;
use archive::show_time;
use engine::id::PartitionId;
use engine::partition::command::Command;
use engine::partition::feed::Lifecycle;
use engine::partition::feed::command::ReportBackup;
use futures_util::future::BoxFuture;
use node::Hub;
use node::jobs::{Job, JobError, Next};
use runtime::observe::codes;
use runtime::observe::metrics::{BackupReporter, LinkGauges};

use crate::backup::BackupService;

const MONITOR_EVERY: Duration = Duration::from_secs(1);
const ANNOUNCE_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Monitor {
    service: Arc<BackupService>,
    name: String,
    gauges: LinkGauges,
    /// The health finding, while the link has a problem.
    health: Option<BackupReporter>,
    /// The events that the feed has confirmed, each with its record number.
    announced: BTreeMap<Lifecycle, u64>,
}

impl Monitor {
    pub(super) fn new((service, name): (Arc<BackupService>, String)) -> Self {
        let gauges = service.node.metrics().links.gauges(&name);
        Self { service, name, gauges, health: None, announced: BTreeMap::new() }
    }
}

impl Job for Monitor {
    fn round(&mut self) -> BoxFuture<'_, Result<Next, JobError>> {
        Box::pin(async move {
            let Self { service, name, gauges, health, announced } = self;
            let (name, metrics) = (name.as_str(), service.node.metrics());
            let link = service.link(name).await?;
            let status = Box::pin(service.describe_link(&link)).await;
            let problem = status.problem.as_ref();
            gauges.set(status.role == LinkRole::Owner, status.lag_ms, problem.map(|it| it.code.as_str()));
            if let Some(problem) = problem {
                let (code, cause) = (&codes::LINK_DEGRADED, problem.detail.as_str());
                let reporter = health.get_or_insert_with(|| metrics.backups.reporter(name));
                if reporter.report(None, Some((code, cause.to_owned()))) {
                    tracing::warn!(code = code.id, hub = name, cause, "{}", code.title);
                }
            } else {
                *health = None;
            }
            let hub = link.view.as_ref().and_then(|view| service.node.open_hub_of(view.id));
            let mut current = BTreeMap::new();
            for (what, record, cause) in events(&link.record, &status) {
                if let Some(hub) = &hub
                    && (announced.get(&what) == Some(&record)
                        || announce(service, hub, what, record, cause).await)
                {
                    current.insert(what, record);
                }
            }
            *announced = current;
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
            let since = show_time(transfer.cut.complete_through());
            events.push((
                Lifecycle::LinkFailover,
                transfer.id,
                format!("{moved}; writes after {since} may be lost"),
            ));
            let lost = transfer.lost.map(|lost| format!("failover {} lost {lost} requests", transfer.id));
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
pub(super) async fn announce(
    service: &BackupService,
    hub: &Hub,
    what: Lifecycle,
    record: u64,
    cause: String,
) -> bool {
    if !service.node.config().events.keeps(hub.name()) {
        return true;
    }
    let report =
        ReportBackup { reporter: u32::try_from(record).unwrap_or(u32::MAX), what: what.into(), cause };
    let reply = Box::pin(hub.submit_to_partition(PartitionId(0), Command::ReportBackup(report)));
    tokio::time::timeout(ANNOUNCE_WAIT, reply).await.is_ok_and(|reply| reply.is_ok())
}
