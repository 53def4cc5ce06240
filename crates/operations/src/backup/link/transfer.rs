//! Starts switchovers and failovers. Each writes one record, and the controllers do the rest.

use std::sync::Arc;
use std::time::Duration;

use api::{FailoverPlan, FailoverRequest, HubLink, LinkState, SCHEMA, SwitchoverRequest};
use archive::link::{Record, Request, StandbyCut, State};
use archive::{Timeline, fork, show_time};
use engine::catalog::AdminOp;
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::Node;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::archives::{advance_archive, check_history};
use super::records::is_same_stage;
use super::stager::{Task, best_cut, call_stagers, first_error};
use super::{Link, LinkMover, LinkRecords, LinkReporter, pending_fences, refused, report, with_remedy};
use crate::backup::ObjectStores;
use crate::backup::caveats::Caveats;
use crate::backup::report::millis;

const TIMEOUT_SECONDS: u32 = 30;
const TIMEOUT_SECONDS_MAX: u32 = 3_600;
/// An owner with a more recent heartbeat is probably running.
pub(super) const ALIVE_WITHIN: Duration = Duration::from_secs(10);

/// The plan for a cut, without the warnings of its kind of failover. `source` enters its hash.
pub(super) fn plan_of(link: &Link, source: &str, cut: &StandbyCut, seen: Option<Timestamp>) -> FailoverPlan {
    let (hub, record) = (&link.row.hub, &link.record);
    let identity = format!("{hub} {} {} {source}", record.owner.cluster, record.lineage);
    let mut warnings =
        vec!["Activities whose results are lost run again, and overdue timers fire.".to_owned()];
    if report::known(cut.complete_through()).is_none() {
        let cause = "The owner's clock is unreliable, so the age of this copy is unknown.";
        warnings.push(format!("{cause} The failover keeps every write that the standby has received."));
    }
    FailoverPlan {
        schema: SCHEMA,
        hub: hub.clone(),
        plan: format!("{:.16}", blake3::hash(identity.as_bytes()).to_hex().as_str()),
        owner_address: link.peer().address.clone(),
        owner_seen_at: seen.map(show_time),
        complete_through: show_time(cut.complete_through()),
        lease_wait_ms: None,
        partitions: report::partitions(cut),
        warnings,
    }
}

fn check_standby(link: &Link) -> Result<(), OperationError> {
    let (hub, record) = (&link.row.hub, &link.record);
    if let Some(moved) = &record.moved {
        return Err(refused(format!(
            "the link is still moving to {0}; repeat the command. If the owner is gone and \
             `outlast backup list {hub} --from {1}` shows no restore point, run \
             `outlast link failover {hub} --without-store`",
            moved.url,
            api::shell_word(&moved.url)
        )));
    }
    if link.row.offline.is_some() && link.view.is_none() {
        return Err(refused(format!("a failover is in progress; see `outlast link status {hub}`")));
    }
    if record.state() == State::Ended {
        return Err(refused(format!("the link of task hub {hub:?} was deleted")));
    }
    if record.standby.cluster != link.cluster {
        let standby = &record.standby.address;
        return Err(refused(format!(
            "this cluster already owns {hub:?}; run the command on the standby ({standby})"
        )));
    }
    if let Some(blocked) = report::blocked_step_down(link) {
        return Err(refused(format!("{}. {}", blocked.detail, blocked.next)));
    }
    if link.view.is_some() {
        let why = format!("this cluster is still stepping down as the owner of {hub:?}");
        return Err(OperationError::Coded(&codes::LINK_NOT_READY, why));
    }
    Ok(())
}

/// Moves a linked hub's ownership to this cluster.
#[derive(Debug, Clone)]
pub struct LinkTransfers {
    pub(super) node: Arc<Node>,
    pub(super) stores: Arc<ObjectStores>,
    pub(super) links: LinkRecords,
    pub(super) mover: LinkMover,
    pub(super) reporter: LinkReporter,
}

impl LinkTransfers {
    async fn start_request(
        &self,
        link: Link,
        state: State,
        request: Request,
    ) -> Result<HubLink, OperationError> {
        let start = |it: &Record| {
            (is_same_stage(it, &link.record) && it.archive == link.record.archive)
                .then(|| it.start(state, request.clone()))
        };
        let record = self.links.update_record(&link, &start).await?;
        Ok(Box::pin(self.reporter.describe_link(&Link { record, ..link })).await)
    }

    /// Asks the owner to hand the hub over. A switchover that is already in progress is returned.
    pub fn switch_over<'a>(
        &'a self,
        hub: &'a str,
        options: &'a SwitchoverRequest,
        by: &'a str,
    ) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move {
            let timeout_seconds = options.timeout_seconds.unwrap_or(TIMEOUT_SECONDS);
            if !(1..=TIMEOUT_SECONDS_MAX).contains(&timeout_seconds) {
                let why = format!("the timeout must be 1 to {TIMEOUT_SECONDS_MAX} seconds");
                return Err(OperationError::Coded(&codes::BODY_INVALID, why));
            }
            let link = self.links.current_link(hub).await?;
            check_standby(&link)?;
            let status = Box::pin(self.reporter.describe_link(&link)).await;
            if !matches!(status.state, LinkState::Ready | LinkState::SwitchingOver) {
                let why =
                    status.problem.map_or_else(|| "it has no current copy yet".to_owned(), |it| it.detail);
                let why = format!("the standby of {hub:?} is not ready for a switchover: {why}");
                return Err(OperationError::Coded(&codes::LINK_NOT_READY, why));
            }
            if options.dry_run || link.record.is_switching() {
                return Ok(status);
            }
            let ignore_unreachable = options.ignore_unreachable;
            let detail =
                format!("from {}; ignore unreachable {ignore_unreachable}", link.record.owner.address);
            self.node
                .catalog()
                .record_audit_event(by, audit_event(AdminOp::SwitchOverLink, hub, &detail))
                .await?;
            let request =
                Request { by: by.to_owned(), timeout_seconds, ignore_unreachable, ..Request::default() };
            Box::pin(self.start_request(link, State::Requested, request)).await
        })
    }

    /// What a failover would lose now. Changes nothing.
    pub fn plan_failover<'a>(
        &'a self,
        hub: &'a str,
        without_store: bool,
    ) -> BoxFuture<'a, Result<FailoverPlan, OperationError>> {
        Box::pin(async move { Ok(Box::pin(self.link_and_plan(hub, without_store)).await?.1) })
    }

    async fn link_and_plan(
        &self,
        hub: &str,
        without_store: bool,
    ) -> Result<(Link, FailoverPlan), OperationError> {
        if without_store {
            let link = self.links.link(hub).await?;
            let plan = Box::pin(self.offline_plan(&link)).await?;
            return Ok((link, plan));
        }
        let remedy =
            format!("If the store is lost with the owner, run `outlast link failover {hub} --without-store`");
        let link = Box::pin(self.link_for_failover(hub)).await.map_err(|it| with_remedy(it, &remedy))?;
        let plan = Box::pin(self.failover_plan(&link)).await.map_err(|it| with_remedy(it, &remedy))?;
        Ok((link, plan))
    }

    /// The link with the owner's newest restorable archive, which the owner may not have lived to publish.
    async fn link_for_failover(&self, hub: &str) -> Result<Link, OperationError> {
        let mut link = self.links.current_link(hub).await?;
        // The new store may have writes that the standby's copy lacks.
        if link.record.moved.is_some() && link.view.is_none() {
            let followed = Box::pin(self.mover.follow_move(&link, &link.record)).await;
            link = self.links.current_link(hub).await?;
            // Otherwise the controller was first.
            if link.record.moved.is_some() {
                followed?;
            }
        }
        check_standby(&link)?;
        let (bucket, record) = (self.stores.bucket(&link.row.url)?, &mut link.record);
        if record.state() == State::FailingOver {
            return Ok(link);
        }
        // Without the key, the standby would take over with less than the store holds.
        self.stores.client(&link.row.url)?.current_key().await?;
        advance_archive(&bucket, hub, record).await?;
        Ok(link)
    }

    async fn failover_plan(&self, link: &Link) -> Result<FailoverPlan, OperationError> {
        let (Link { row, record, .. }, mut warnings) = (link, Vec::new());
        let (bucket, hub) = (self.stores.bucket(&row.url)?, &row.hub);
        if record.state() == State::Joining {
            return Err(refused(format!(
                "the owner has never accepted the link, so it would serve again if it returned; \
                 run `outlast link delete {hub}`, then restore the hub from its backup"
            )));
        }
        check_history(&bucket, hub, record).await?;
        let reports = call_stagers(&self.node, row, record, Task::Status(())).await;
        let error = first_error(&reports);
        match error {
            Some(error) if error.code() == &codes::BACKUP_NEWER => return Err(error),
            error => {
                warnings.extend(error.map(|error| format!("The standby has stopped following: {error}.")))
            }
        }
        let (archive, descriptor) = bucket.open(&record.archive).await?;
        warnings.extend(pending_fences::announce(&pending_fences::inherited(&descriptor, &link.cluster)));
        if let Some(at) = fork::mixed_from(&archive).await? {
            warnings.push(format!(
                "Two copies of the owner have written to the backup since {}, and this cluster may have a mix of both. \
                 A restore from the backup takes the state before that.",
                show_time(at)
            ));
        } else if Timeline::load(&archive).await.is_ok_and(|it| it.unconfirmed().is_some()) {
            warnings.push(
                "The backup ends with uploads of nodes that had no contact, such as two copies of the owner. This \
                 cluster takes the writes of one side, and the receipt lists the others."
                    .to_owned(),
            );
        }
        let cut = if let Some(cut) = best_cut(&reports) {
            cut
        } else {
            warnings.push("The standby has no current copy, and must first download the backup. The time shown is by the owner's clock.".to_owned());
            let cut = Timeline::load(&archive).await?.cut(None).await?;
            warnings.extend(Caveats::load(&archive).await?.at(cut.at, true).clock_warnings());
            if cut.at > self.node.time().time_of_day() {
                warnings.push(
                    "The owner's clock was ahead, so writes before the time shown may be lost too."
                        .to_owned(),
                );
            }
            let (indexes, through) =
                (cut.points.iter().map(|it| it.index).collect(), vec![cut.at.into(); cut.points.len()]);
            StandbyCut { indexes, through, ..StandbyCut::default() }
        };
        let seen =
            self.links.link_heartbeat(link, &record.owner.cluster).await.map(|it| Timestamp::from(it.at));
        if seen.is_some_and(|at| self.node.time().time_of_day().since(at) < ALIVE_WITHIN) {
            warnings.push(format!(
                "The owner was running seconds ago. While the link is ready, `outlast link switchover {hub}` loses nothing."
            ));
        }
        warnings.push(match record.lease_wait() {
            None => "An owner that runs and cannot reach the store keeps serving, also after `link delete --force`. Make sure it is down.".to_owned(),
            Some(_) => format!(
                "The lease does not stop an owner on which `outlast link delete {hub} --force` was run. The hub \
                 would have two owners until that one reaches the store. Check with its operators."
            ),
        });
        let mut plan = plan_of(link, &record.archive, &cut, seen);
        warnings.append(&mut plan.warnings);
        Ok(FailoverPlan { lease_wait_ms: record.lease_wait().map(millis), warnings, ..plan })
    }

    /// Fences the owner, after which this cluster takes over. A failover that is already in progress is returned.
    pub fn fail_over<'a>(
        &'a self,
        hub: &'a str,
        request: &'a FailoverRequest,
        by: &'a str,
    ) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move {
            let (link, plan) = Box::pin(self.link_and_plan(hub, request.without_store)).await?;
            if plan.plan != request.plan {
                return Err(refused(format!(
                    "the plan is out of date; review `outlast link failover {hub} --dry-run{}`",
                    if request.without_store { " --without-store" } else { "" }
                )));
            }
            if link.record.state() == State::FailingOver && !request.without_store {
                return Ok(Box::pin(self.reporter.describe_link(&link)).await);
            }
            if plan.lease_wait_ms.is_none() && !request.attest_owner_down {
                let why =
                    "no lease stops the owner; make sure that the owner is down, then set attest_owner_down";
                return Err(OperationError::Coded(&codes::CONFIRMATION_MISSING, why.to_owned()));
            }
            let fence = match plan.lease_wait_ms {
                Some(_) => "waits for the lease",
                None if request.without_store => "owner attested down; without the store",
                None => "owner attested down",
            };
            self.node
                .catalog()
                .record_audit_event(
                    by,
                    audit_event(AdminOp::FailOverLink, hub, &format!("plan {}; {fence}", plan.plan)),
                )
                .await?;
            if request.without_store {
                return Box::pin(self.begin_offline_failover(link, by)).await;
            }
            let times = plan.owner_seen_at.iter().chain([&plan.complete_through]);
            let seen = times.filter_map(|it| it.parse::<jiff::Timestamp>().ok()).max();
            let owner_seen = seen.map(|it| Timestamp::new(it.as_second(), it.subsec_nanosecond()).into());
            let request = Request { by: by.to_owned(), owner_seen, ..Request::default() };
            Box::pin(self.start_request(link, State::FailingOver, request)).await
        })
    }

    /// Completes an earlier release's receipt that lacks only the proof of the old owner's disks. Safe to repeat.
    pub fn attest_link_receipt<'a>(
        &'a self,
        hub: &'a str,
        id: u64,
        by: &'a str,
    ) -> BoxFuture<'a, Result<api::LinkReceipt, OperationError>> {
        Box::pin(async move {
            let (link, receipt) =
                (self.links.current_link(hub).await?, self.reporter.link_receipt(hub, id).await?);
            if receipt.complete {
                return Ok(receipt);
            }
            if link.row.offline.is_some() || link.record.attest_disk(id, by).is_none() {
                return Err(refused(format!(
                    "an attestation cannot complete receipt {id}: it needs the link's store and an otherwise exact report. {}",
                    receipt.note.unwrap_or_default()
                )));
            }
            let event =
                audit_event(AdminOp::FailOverLink, hub, &format!("receipt {id}; latest disk attested"));
            self.node.catalog().record_audit_event(by, event).await?;
            self.links.update_record(&link, &|it: &Record| it.attest_disk(id, by)).await?;
            self.reporter.link_receipt(hub, id).await
        })
    }
}
