//! Resubmits archived client commands, typically those that a restore rolled back.
//!
//! All commands are collected before the first is sent, so a damaged archive changes nothing. Each is sent with a
//! request id made from its archive position, which lets the hub drop a repeat within the deduplication window.

mod scan;

use std::sync::Arc;

use api::{ReplayOutcome, ReplayReceipt, ReplayRequest};
use archive::stage::Meter;
use archive::{Archive, Timeline, show_time};
use engine::catalog::backup::CutPoint;
use engine::catalog::{AdminOp, HubView};
use engine::partition::command::{Command, RequestId};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::maintenance::Barrier;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Hub;
use node::catalog::access::audit_event;
use partition::messages::Unavailable;
use procedures::OperationError;

use self::scan::{Found, Scan};
pub(super) use self::scan::{client_request, for_each_applied};
use super::{BackupService, Selector, require_edition};

/// An authorized request to replay.
#[derive(Debug, Clone)]
pub struct Replay {
    /// The backup. Its time is the start of the window.
    pub selector: Selector,
    /// The end of the window.
    pub until: Option<Timestamp>,
    /// The filters and options, with entity ids in canonical form.
    pub options: ReplayRequest,
    /// The caller.
    pub by: String,
}

impl BackupService {
    /// Lists the selected commands and, unless it is a dry run, resubmits them in their original order.
    pub fn replay(
        &self,
        request: Replay,
        meter: Arc<Meter>,
    ) -> BoxFuture<'_, Result<ReplayReceipt, OperationError>> {
        Box::pin(async move {
            require_edition(&self.node).await?;
            let Replay { selector, options, by, .. } = &request;
            let (target, hub) = self.node.current_hub(options.into.as_ref().unwrap_or(&selector.hub)).await?;
            if !options.dry_run
                && hub.maintenance_of_all().await?.iter().any(|it| !it.state.freezes.is_empty())
            {
                return Err(OperationError::RestoreRefused(format!(
                    "task hub {0:?} is frozen; run `outlast hub thaw {0}` first",
                    target.name
                )));
            }
            let (archive, start) = match options.failover {
                Some(id) => Box::pin(self.failover_cut(&selector.hub, id)).await?,
                None => self.replay_start(selector).await?,
            };
            let hubs = self.node.catalog().hubs().await?;
            if let Some(writer) =
                hubs.iter().find(|it| it.deleted.is_none() && it.backup.archive == archive.id)
            {
                // If the upload fails, the receipt shows where the archive ends.
                drop(Box::pin(self.create(&writer.name, Barrier::default())).await);
            }
            let mut timeline = Timeline::load(&archive).await?;
            let end = timeline.cut(None).await?;
            // An owner that never returns leaves requests beyond the last consistent cut.
            let ends = match options.failover {
                Some(_) => timeline.ends().await?,
                None => end.points.iter().map(|point| point.index).collect(),
            };
            let (mut scan, scratch) = (Scan::new(request.clone(), archive.clone(), meter), self.scratch());
            let work = async move || {
                for (partition, (start, end)) in (0..).zip(start.iter().zip(ends)) {
                    scan.read_partition(partition, *start, end, &scratch).await?;
                }
                Ok(scan)
            };
            let Scan { mut found, other_kinds, .. } = self.stores.staging(&archive, work).await?;
            found.sort_by_key(|it| it.at);
            for command in found.iter_mut().filter(|it| !options.again && contains(&target, &archive, it)) {
                command.listed.outcome = ReplayOutcome::Present;
            }
            if !options.dry_run {
                let mut pending: Vec<_> =
                    found.iter_mut().filter(|it| it.listed.outcome == ReplayOutcome::Pending).collect();
                let positions: Vec<_> = pending.iter().map(|it| it.listed.position.as_str()).collect();
                let detail = format!(
                    "{} commands of archive {}: {}",
                    positions.len(),
                    archive.id,
                    positions.join(" ")
                );
                self.node
                    .catalog()
                    .record_audit_event(by, audit_event(AdminOp::ReplayBackup, &target.name, &detail))
                    .await?;
                submit_all(&hub, &archive.id, &mut pending).await;
            }
            Ok(ReplayReceipt {
                hub: target.name,
                archive: archive.id,
                since: selector.at.map(show_time),
                archived_through: show_time(end.at),
                other_kinds,
                commands: found.into_iter().map(|it| it.listed).collect(),
                ..ReplayReceipt::default()
            })
        })
    }

    /// The archive, and the position in each partition after which to read it.
    async fn replay_start(&self, selector: &Selector) -> Result<(Archive, Vec<CutPoint>), OperationError> {
        if selector.at.is_some() {
            let point = self.restore_point(selector).await?;
            return Ok((point.archive, point.cut.points));
        }
        let Some(origin) = self.node.current_hub(&selector.hub).await?.0.origin else {
            return Err(OperationError::RestoreRefused(format!(
                "task hub {:?} was not restored from a backup; pass --since to choose the window",
                selector.hub
            )));
        };
        Ok((self.stores.bucket(&origin.url)?.open(&origin.archive).await?.0, origin.cut))
    }
}

/// Whether the hub's state includes the original: the hub wrote it, or was restored to a later point of its archive.
fn contains(hub: &HubView, archive: &Archive, command: &Found) -> bool {
    let origin = hub.origin.as_ref().filter(|origin| origin.archive == archive.id);
    let restored_to = origin.and_then(|origin| origin.cut.get(command.partition as usize));
    hub.backup.archive == archive.id || restored_to.is_some_and(|point| command.index <= point.index)
}

/// Stops at the first unconfirmed command, so that no later one overtakes it.
async fn submit_all(hub: &Hub, archive: &str, commands: &mut [&mut Found]) {
    for found in commands {
        (found.listed.outcome, found.listed.error) = match submit(hub, archive, found).await {
            Ok(Reply::Refused(refusal)) => (ReplayOutcome::Refused, Some(explain(refusal))),
            Ok(reply) if took_effect(&reply) => (ReplayOutcome::Applied, None),
            Ok(_) => (ReplayOutcome::Unchanged, None),
            Err(why) => (ReplayOutcome::Unknown, Some(why.to_string())),
        };
        if found.listed.outcome == ReplayOutcome::Unknown {
            return;
        }
    }
}

async fn submit(hub: &Hub, archive: &str, found: &Found) -> Result<Reply, Unavailable> {
    let mut command = found.command.clone();
    if let Some(request) = command.request_mut() {
        *request =
            Some(RequestId { source: format!("replay:{archive}:{}", found.listed.position), counter: 0 });
    }
    // The original could replace only an older instance. A newer one is typically the client's own retry.
    if let Command::StartOrchestration(start) = &mut command
        && start.reuse.is_some()
        && hub.instance(&found.id, false).await?.is_none_or(|existing| existing.created >= found.at)
    {
        start.reuse = None;
    }
    hub.ask_now(&found.id, command).await
}

fn took_effect(reply: &Reply) -> bool {
    matches!(reply, Reply::Done | Reply::Started { .. } | Reply::Purged { count: 1.. })
}

fn explain(refusal: Refusal) -> String {
    let texts = [
        (Refusal::InstanceNotFound, "the instance does not exist"),
        (Refusal::InstanceExists, "an instance with this id exists"),
        (Refusal::NotEnded, "the instance has not ended"),
        (Refusal::NotFailed, "the instance has not failed"),
    ];
    texts
        .iter()
        .find(|(known, _)| *known == refusal)
        .map_or_else(|| format!("{refusal:?}"), |(_, text)| (*text).to_owned())
}
