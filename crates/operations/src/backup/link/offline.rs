//! Fails over without the store. The catalog holds each stage, so any leader resumes it, and `fences` tells the store.

use std::collections::BTreeMap;

use api::{FailoverPlan, HubLink};
use archive::link::{Host as _, Record, Request, StandbyCut, State};
use archive::objects::Descriptor;
use engine::catalog::backup::LinkRow;
use engine::time::Timestamp;
use procedures::OperationError;

use super::host::NodeHost;
use super::stager::{Report, Task, best_copy, call_stagers, first_error};
use super::transfer::{ALIVE_WITHIN, plan_of};
use super::{Link, LinkTransfers, pending_fences, refused};

fn no_copy(hub: &str) -> OperationError {
    refused(format!(
        "no reachable node of this cluster has a complete copy of task hub {hub:?}; start the nodes that are down, \
         or restore access to the store"
    ))
}

/// The tables to promote, and the nodes that hold them.
fn choose_copy(link: &Link, reports: &BTreeMap<u64, Report>) -> Option<(Descriptor, StandbyCut, Vec<u64>)> {
    let holders = |archive: &str, cut: &StandbyCut, may_be_promoted: bool| {
        let is_at_cut =
            |it: &StandbyCut| (&it.indexes, it.adopted.lineage) == (&cut.indexes, cut.adopted.lineage);
        let holding = reports.iter().filter(|(_, report)| {
            report.descriptor.as_ref().is_some_and(|it| it.archive == archive)
                && report.held.as_ref().map_or(may_be_promoted, is_at_cut)
        });
        let nodes: Vec<u64> = holding.map(|(node, _)| *node).collect();
        Some((reports.get(nodes.first()?)?.descriptor.clone()?, cut.clone(), nodes))
    };
    // Tables report no cut once their promotion has begun. A note marks a transfer that has replaced another.
    let begun = link.record.founding().filter(|it| link.is_owner() && it.note.is_empty());
    let begun = begun.and_then(|it| holders(&it.archive, &it.cut, true));
    let best = best_copy(reports).and_then(|(descriptor, cut)| holders(&descriptor.archive, &cut, false));
    if link.row.offline_version() <= 1 { begun.or(best) } else { best.or(begun) }
}

impl LinkTransfers {
    pub(super) async fn offline_plan(&self, link: &Link) -> Result<FailoverPlan, OperationError> {
        let (row, hub) = (&link.row, &link.row.hub);
        if link.view.is_some() {
            return Err(refused(format!(
                "this cluster already has task hub {hub:?}; see `outlast link status {hub}`"
            )));
        }
        let seen =
            self.links.link_heartbeat(link, &link.peer().cluster).await.map(|it| Timestamp::from(it.at));
        if !link.is_owner() && seen.is_some_and(|at| self.node.time().time_of_day().since(at) < ALIVE_WITHIN)
        {
            return Err(refused(format!(
                "the store is reachable and the owner wrote to it seconds ago; run `outlast link switchover {hub}`, \
                 or `outlast link failover {hub}`"
            )));
        }
        let mut reports = call_stagers(&self.node, row, &link.record, Task::Status(())).await;
        // The tables may still be opening. Waiting for them would interrupt a download from a store that works.
        if seen.is_none() && best_copy(&reports).is_none() {
            reports = call_stagers(&self.node, row, &link.record, Task::Inspect(())).await;
        }
        let (descriptor, cut, _) = choose_copy(link, &reports).ok_or_else(|| no_copy(hub))?;
        let mut plan = plan_of(link, &format!("copy of {}", descriptor.archive), &cut, seen);
        let mut warnings = vec![
            format!(
                "Nothing stops the owner until both clusters reach {}. Make sure it is down and stays down.",
                row.url
            ),
            "Writes that reached the store but not this cluster are lost too.".to_owned(),
            "The hub has no backup until the store returns, or you enable one elsewhere.".to_owned(),
        ];
        warnings.extend(pending_fences::announce(&pending_fences::inherited(&descriptor, &link.cluster)));
        if seen.is_some() {
            warnings.push(format!("The store responds. `outlast link failover {hub}` may lose less."));
        }
        if let Some(moved) = &link.record.moved {
            warnings.push(format!("The backup has moved to {}, which may have later writes.", moved.url));
        }
        if reports.len() < row.nodes.len() {
            warnings.push("A node of this cluster does not respond, and its copy may be newer.".to_owned());
        }
        warnings.append(&mut plan.warnings);
        Ok(FailoverPlan { warnings, ..plan })
    }

    /// Stops the standby from following. Repeating it discards a cut whose holders are all down.
    pub(super) async fn begin_offline_failover(
        &self,
        link: Link,
        by: &str,
    ) -> Result<HubLink, OperationError> {
        let request = Request { by: by.to_owned(), ..Request::default() };
        let record = Record { state: State::FailingOver.into(), request, moved: None, ..link.record.clone() };
        let link = Link { record, ..link };
        let holders = link.row.offline.clone().unwrap_or_default().holders;
        let chosen = LinkRow { nodes: holders, ..link.row.clone() };
        let reports = call_stagers(&self.node, &chosen, &link.record, Task::Status(())).await;
        if reports.values().all(|it| !it.error.is_empty()) {
            self.links.step_offline(&link, &link.record, Vec::new()).await?;
        }
        Ok(Box::pin(self.reporter.describe_link(&link)).await)
    }
}

impl NodeHost<'_> {
    pub(super) async fn choose_cut(&self) -> Result<(), OperationError> {
        let link = self.link;
        let mut reports = call_stagers(&self.driver.node, &link.row, &link.record, Task::Inspect(())).await;
        let error = first_error(&reports);
        reports.retain(|_, report| report.is_done);
        let (descriptor, mut cut, holders) =
            choose_copy(link, &reports).ok_or_else(|| error.unwrap_or_else(|| no_copy(&link.row.hub)))?;
        if cut.adopted.owner.is_empty() {
            cut.adopted.owner = self.fit(descriptor.hub).await?.owner.unwrap_or_default();
        }
        let record = link.record.attest(
            self.member(),
            (descriptor.archive, cut),
            self.driver.node.time().time_of_day(),
        );
        self.driver.links.step_offline(link, &record, holders).await
    }

    /// The hub's definition, which the chosen nodes keep with their tables.
    pub(super) async fn stored_descriptor(&self) -> Result<Descriptor, OperationError> {
        let link = self.link;
        let reports =
            call_stagers(&self.driver.node, &link.founders_row(), &link.record, Task::Status(())).await;
        reports.into_values().find_map(|it| it.descriptor).ok_or_else(|| {
            refused(format!(
                "the nodes with the newest copy do not respond; start them, or choose another copy with \
                 `outlast link failover {} --without-store`",
                link.row.hub
            ))
        })
    }
}
