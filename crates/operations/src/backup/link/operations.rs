//! Creates a link, and starts switchovers and failovers. Each operation writes one record, and the controllers do the rest.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{FailoverPlan, FailoverRequest, HubLink, LinkState, SCHEMA, SwitchoverRequest};
use archive::history::{self, Cause, Histories, History};
use archive::link::{LinkStore, Member, Record, Request, StandbyCut, State};
use archive::objects::Descriptor;
use archive::{Bucket, Error, Timeline, fork, show_time};
use engine::catalog::backup::{ChangeLink, JoinLink, LinkConfig, LinkStep};
use engine::catalog::{AdminOp, Command, is_hub_name};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use node::HubError;
use node::catalog::access::audit_event;
use procedures::OperationError;
use runtime::observe::codes;

use super::stager::{Task, best_cut};
use super::{Link, observed, refused, report, unfenced, with_remedy};
use crate::admin::check_lock;
use crate::backup::caveats::Caveats;
use crate::backup::report::millis;
use crate::backup::{BackupService, Location, require_cluster_version};

const JOIN_ATTEMPTS: usize = 5;
const TIMEOUT_SECONDS: u32 = 30;
const TIMEOUT_SECONDS_MAX: u32 = 3_600;
/// An owner with a more recent heartbeat is probably running.
pub(super) const ALIVE_WITHIN: Duration = Duration::from_secs(10);
/// A store that takes longer to return the newest record counts as unreachable.
const RECORD_WAIT: Duration = Duration::from_secs(15);

/// The current archive of the hub with this name in another cluster.
async fn find_source(
    bucket: &Bucket,
    hub: &str,
    wanted: Option<&str>,
    me: &str,
) -> Result<Descriptor, OperationError> {
    let Histories { all, mut archives, unreadable } = Histories::load(bucket, hub).await?;
    let heads = all.iter().filter(|it| it.claim.is_none()).map(History::head);
    let open = heads
        .filter(|it| !it.cause().is_end() && it.cluster != me && wanted.is_none_or(|one| one == it.archive));
    let newest: BTreeMap<_, _> = open.map(|it| (&it.cluster, &it.archive)).collect();
    let mut live: Vec<_> = newest.into_values().filter_map(|id| Some(archives.remove(id)?.1)).collect();
    if live.len() > 1 {
        let ids = Vec::from_iter(live.into_iter().map(|it| it.archive)).join(", ");
        return Err(refused(format!(
            "several clusters back up a hub {hub:?} there; pass --archive with one of {ids}"
        )));
    }
    let none = format!(
        "no other cluster backs up {hub:?} there; run `outlast backup enable {hub} --to URL` on its owner"
    );
    live.pop().ok_or_else(|| unreadable.into_values().next().unwrap_or(Error::NoRestorePoint(none)).into())
}

fn history_of<'a>(histories: &'a Histories, Record { archive, .. }: &Record) -> Result<&'a History, Error> {
    histories.of_archive(archive).ok_or_else(|| Error::Missing(format!("archives/{archive}")))
}

/// Whether the name now belongs to a hub that does not read the link, as after a recovery from an outdated catalog.
fn continues_unlinked(histories: &Histories, record: &Record) -> bool {
    let head = histories.of_archive(&record.archive).and_then(|it| it.after(&record.archive).last());
    head.filter(|it| !it.cause().is_end() && it.cluster != record.standby.cluster)
        .and_then(|it| histories.archives.get(&it.archive))
        .is_some_and(|(_, it)| !record.is_owned_by(&it.cluster, it.lineage))
}

/// Sets the record's archive to the owner's newest restorable one in this store. Returns whether that is another.
pub(super) async fn advance_archive(bucket: &Bucket, hub: &str, record: &mut Record) -> Result<bool, Error> {
    let (histories, before) = (Histories::load(bucket, hub).await?, record.archive.clone());
    let later: Vec<&history::Record> = match histories.of_archive(&before) {
        Some(history) => history.after(&before).collect(),
        // The link has moved here, and still names an archive in its earlier store.
        None => histories.all.iter().map(History::head).filter(|it| !it.cause().is_end()).collect(),
    };
    for entry in later {
        let Some((archive, it)) = histories.archives.get(&entry.archive) else { continue };
        let highest = it.lineage.max(it.recovered_lineage);
        if it.archive != record.archive
            && highest >= record.highest_lineage
            && record.is_owned_by(&it.cluster, it.lineage)
        {
            match Timeline::load(archive).await?.cut(None).await {
                Ok(_) => (record.archive, record.highest_lineage) = (it.archive.clone(), highest),
                Err(why @ (Error::Unavailable(_) | Error::Denied(_) | Error::Key(_))) => return Err(why),
                Err(_) => {}
            }
        }
    }
    Ok(record.archive != before)
}

/// Fails if the hub's history names an owner that a failover would not stop.
async fn check_history(bucket: &Bucket, hub: &str, record: &Record) -> Result<(), OperationError> {
    let histories = Histories::load(bucket, hub).await?;
    let history = history_of(&histories, record)?;
    if history.is_taken_over_since(&record.archive) {
        return Err(OperationError::Superseded(hub.to_owned()));
    }
    if history.head().cause() == Cause::Detached && history.head().cluster == record.owner.cluster {
        return Err(refused(format!(
            "the owner has left the link and this store, so a failover would not stop it; follow it with \
             `outlast link create {hub} --from URL`, or restore the hub from its newest backup"
        )));
    }
    if continues_unlinked(&histories, record) {
        return Err(refused(format!(
            "the owner has recovered or replaced the task hub outside this link, so a failover would not stop it; run \
             `outlast link delete {hub}` here, then create the link again or restore the hub from its backup"
        )));
    }
    Ok(())
}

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

/// Whether the same clusters are in the same state. Controllers also write records for receipts and addresses.
fn is_same_stage(one: &Record, other: &Record) -> bool {
    one.is_owned_by(&other.owner.cluster, other.lineage)
        && (one.state, &one.standby.cluster) == (other.state, &other.standby.cluster)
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

impl BackupService {
    /// Makes this cluster the standby of a hub that another cluster backs up to `from`. Safe to repeat.
    pub fn create_link<'a>(
        &'a self,
        hub: &'a str,
        from: &'a str,
        archive: Option<&'a str>,
        by: &'a str,
    ) -> BoxFuture<'a, Result<HubLink, OperationError>> {
        Box::pin(async move {
            require_cluster_version(&self.node).await?;
            if !is_hub_name(hub) {
                return Err(HubError::InvalidName(hub.to_owned()).into());
            }
            let (url, backups) =
                (from.parse::<Location>()?.url().to_owned(), self.node.catalog().backups().await?);
            if backups.links.iter().any(|row| row.hub == hub) {
                Box::pin(self.rejoin(self.link(hub).await?, &url, archive, by)).await?;
                return self.show_link(hub).await;
            }
            if self.node.catalog().hubs().await?.iter().any(|view| view.name == hub) {
                return Err(refused(format!(
                    "this cluster has a task hub {hub:?}; run the command on the standby, or delete and remove this hub first"
                )));
            }
            // Before the store is written.
            check_lock(&self.node, AdminOp::CreateLink, hub, Some(by)).await?;
            let cluster = Some(backups.cluster)
                .filter(|id| !id.is_empty())
                .unwrap_or_else(|| hex::encode(self.stores.nonce()));
            let bucket = self.stores.bucket(&url)?;
            self.stores.client(&url)?.current_key().await?;
            let store = LinkStore::new(bucket.clone(), hub);
            let record = Box::pin(self.joining_record((&bucket, &store), hub, archive, &cluster)).await?;
            let config = LinkConfig { cluster, lease_ms: record.lease_ms };
            let step = Some(LinkStep::Join(JoinLink { url, config, observed: observed(&record), owned: 0 }));
            Box::pin(self.change(
                hub,
                by,
                Command::ChangeLink(ChangeLink { hub: hub.to_owned(), reserved: 0, step }),
            ))
            .await?;
            // The controller repeats this after a failure, and leaves the link if another standby was first.
            if store.append(&record).await == Ok(false) {
                return Err(refused(format!("another cluster has just become the standby of {hub:?}")));
            }
            self.show_link(hub).await
        })
    }

    /// Becomes the standby of a link that has lost its own. Returns the newest record either way.
    async fn fill_vacancy(&self, store: &LinkStore, cluster: &str) -> Result<Option<Record>, OperationError> {
        // The owner appends a record too, once its new archive is restorable.
        for _ in 0..JOIN_ATTEMPTS {
            let Some(last) = store.newest().await? else { return Ok(None) };
            let is_member = last.standby.cluster == cluster || last.owner.cluster == cluster;
            if is_member
                || last.state() == State::Ended
                || !last.lacks_standby()
                || store.heartbeat(&last.standby.cluster).await?.is_some()
            {
                return Ok(Some(last));
            }
            let joined = Record { standby: self.link_member(cluster), ..last.next(State::Active) };
            if store.append(&joined).await? {
                return Ok(Some(joined));
            }
        }
        Err(refused("the link changed meanwhile; repeat the command".to_owned()))
    }

    pub(super) async fn joining_record(
        &self,
        (bucket, store): (&Bucket, &LinkStore),
        hub: &str,
        archive: Option<&str>,
        cluster: &str,
    ) -> Result<Record, OperationError> {
        let mut last = self.fill_vacancy(store, cluster).await?;
        if let Some(live) = last.take_if(|record| record.state() != State::Ended) {
            // This cluster has just joined, or lost its side of the link by a forced deletion or a catalog recovery.
            if live.standby.cluster == cluster || live.owner.cluster == cluster {
                return Ok(live);
            }
            let ended = live.next(State::Ended);
            let histories = Histories::load(bucket, hub).await?;
            let is_obsolete = history_of(&histories, &live)?.is_taken_over_since(&live.archive)
                || continues_unlinked(&histories, &live);
            if !is_obsolete || !store.append(&ended).await? {
                return Err(refused(format!(
                    "task hub {hub:?} already has a standby ({}); run `outlast link delete {hub}` on its owner first",
                    live.standby.address
                )));
            }
            last = Some(ended);
        }
        let source = find_source(bucket, hub, archive, cluster).await?;
        bucket.probe(self.node.platform().entropy.next_u64()).await?;
        Ok(Record {
            number: last.map_or(0, |record| record.number) + 1,
            owner: Member { cluster: source.cluster, address: String::new() },
            standby: self.link_member(cluster),
            lineage: source.lineage,
            highest_lineage: source.lineage.max(source.recovered_lineage),
            archive: source.archive,
            lease_ms: self.node.config().link.lease_ms(),
            ..Record::default()
        })
    }

    /// The link with the newest record in the store.
    pub(super) async fn current_link(&self, hub: &str) -> Result<Link, OperationError> {
        let link = self.link(hub).await?;
        if link.row.offline.is_some() {
            return Ok(link);
        }
        let store = self.link_store(&link.row)?;
        let late = |_| Error::Unavailable(format!("no response within {RECORD_WAIT:?}"));
        let record =
            tokio::time::timeout(RECORD_WAIT, store.read_on(link.record.number)).await.map_err(late)??;
        if record != link.record {
            // The caller's next status request must not show an older record.
            drop(self.step_link(&link.row, LinkStep::Observe(observed(&record))).await);
        }
        Ok(Link { record, ..link })
    }

    /// Ends the link, unless ownership has moved or begun to move since it was read.
    pub(super) async fn end_link(&self, link: &Link) -> Result<(), OperationError> {
        let end = |it: &Record| is_same_stage(it, &link.record).then(|| it.next(State::Ended));
        self.update_record(link, &end).await.map(drop)
    }

    /// See [`LinkStore::update`].
    pub(super) async fn update_record(
        &self,
        link: &Link,
        change: &(dyn Fn(&Record) -> Option<Record> + Sync),
    ) -> Result<Record, OperationError> {
        let hub = &link.row.hub;
        let written = self.link_store(&link.row)?.update(&link.record, change).await.map_err(|why| {
            let why =
                format!("{why}; the request may still take effect, so check `outlast link status {hub}`");
            OperationError::Coded(&codes::OUTCOME_UNKNOWN, why)
        })?;
        let Some(record) = written else {
            return Err(refused(format!(
                "the link changed meanwhile; check `outlast link status {hub}` and retry"
            )));
        };
        // The controller stores it too.
        drop(self.step_link(&link.row, LinkStep::Observe(observed(&record))).await);
        Ok(record)
    }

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
        let record = self.update_record(&link, &start).await?;
        Ok(Box::pin(self.describe_link(&Link { record, ..link })).await)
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
            let link = self.current_link(hub).await?;
            check_standby(&link)?;
            let status = Box::pin(self.describe_link(&link)).await;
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
            let link = self.link(hub).await?;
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
        let mut link = self.current_link(hub).await?;
        // The new store may have writes that the standby's copy lacks.
        if link.record.moved.is_some() && link.view.is_none() {
            let followed = Box::pin(self.follow_move(&link, &link.record)).await;
            link = self.current_link(hub).await?;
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
        let reports = self.call_stagers(row, record, Task::Status(())).await;
        let error = reports.values().find_map(|report| OperationError::recorded(&report.error));
        match error {
            Some(error) if error.code() == &codes::BACKUP_NEWER => return Err(error),
            error => {
                warnings.extend(error.map(|error| format!("The standby has stopped following: {error}.")))
            }
        }
        let (archive, descriptor) = bucket.open(&record.archive).await?;
        warnings.extend(unfenced::announce(&unfenced::inherited(&descriptor, &link.cluster)));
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
            if cut.at > self.now() {
                warnings.push(
                    "The owner's clock was ahead, so writes before the time shown may be lost too."
                        .to_owned(),
                );
            }
            let (indexes, through) =
                (cut.points.iter().map(|it| it.index).collect(), vec![cut.at.into(); cut.points.len()]);
            StandbyCut { indexes, through, ..StandbyCut::default() }
        };
        let seen = self.link_heartbeat(link, &record.owner.cluster).await.map(|it| Timestamp::from(it.at));
        if seen.is_some_and(|at| self.now().since(at) < ALIVE_WITHIN) {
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
                return Ok(Box::pin(self.describe_link(&link)).await);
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
}
