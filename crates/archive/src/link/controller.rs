//! The steps that a cluster takes for one link, without a runtime, so that the simulator runs them too.
//!
//! A round derives its step from the newest record alone and is safe to repeat, also by a deposed catalog leader.
//! Promotion and abort compete for the same record number. The standby founds its hub, and the owner thaws, only after
//! reading the record that won.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::partition::maintenance::{FROZEN_SUPERSEDED, Operation};
use engine::time::Timestamp;

use super::record::NO_REPORT;
use super::{
    Heartbeat, LinkStore, Loss, Member, Record, StandbyCut, State, Transfer, freeze_reason, frozen_by,
    promotion,
};
use crate::{Error, mutants};

/// Why a round did not finish.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The cluster failed, as its [`Host`] describes it.
    #[error("{0}")]
    Host(String),
}

/// The owner's hub, by a quorum read of every partition.
#[derive(Debug, Default)]
pub struct HubState {
    /// The freeze reasons of all partitions.
    pub freezes: BTreeSet<String>,
    /// Its archive and log positions.
    pub heartbeat: Heartbeat,
    /// Once that archive is restorable, the highest lineage in it.
    pub restorable: Option<u64>,
}

/// A cluster during one round. It is bound to the hub, or the lack of one, that it found before the round began.
#[async_trait::async_trait]
pub trait Host: Send + Sync {
    /// Wall-clock time.
    fn now(&self) -> Timestamp;
    /// Monotonic time.
    fn monotonic(&self) -> Duration;
    /// This cluster.
    fn member(&self) -> Member;
    /// The lineage of its hub; `None` if it has none.
    fn lineage(&self) -> Option<u64>;
    /// The lease that the hub's nodes enforce.
    fn lease_ms(&self) -> u64;
    /// Stores a newer record in the catalog. Fails if the cluster's role has changed during the round.
    async fn observe(&self, record: &Record) -> Result<(), Failure>;
    /// Removes the link from the catalog.
    async fn leave(&self) -> Result<(), Failure>;

    /// Reads the hub's state.
    async fn inspect(&self) -> Result<HubState, Failure>;
    /// Commits an operation in every partition.
    async fn maintain(&self, operation: Operation) -> Result<(), Failure>;
    /// Checks that the hub can be switched over, stops queueing, and waits until no write is queued.
    /// Returns whether it has passed over unreachable nodes.
    async fn prepare_switchover(&self, record: &Record) -> Result<bool, Failure>;
    /// Commits a barrier in every partition. Returns their indexes once they are archived.
    async fn archive_all(&self, within: Duration) -> Result<Vec<u64>, Failure>;
    /// Archives the frozen hub's tail, and lists the client requests after the transfer's cut.
    async fn list_loss(&self, transfer: &Transfer) -> Result<Loss, Failure>;
    /// Soft-deletes the hub.
    async fn retire(&self) -> Result<(), Failure>;

    /// Advances the standby's tables. `None` while they are being built. A final cut is the newest one, and verified.
    async fn follow(&self, record: &Record, is_final: bool) -> Result<Option<StandbyCut>, Failure>;
    /// Creates the hub, frozen, if its tables are ready.
    async fn found(&self, record: &Record, transfer: &Transfer) -> Result<(), Failure>;
    /// Starts the new hub's backup and thaws it. Returns `false` while it lacks replicas.
    async fn activate(&self) -> Result<bool, Failure>;
}

/// The timers of one link. Losing them only restarts a wait.
#[derive(Debug, Default)]
pub struct Controller {
    /// The current request, and the monotonic time at which this controller first read it.
    request: (u64, Duration),
    last_heartbeat: Option<(Duration, Heartbeat)>,
    /// An archive, and its [unrecorded segments](LinkStore::unrecorded) at the owner's first heartbeat about it.
    unrecorded: (String, Vec<u64>),
}

type Proposal = Result<Option<Record>, Failure>;

impl Controller {
    /// Reads on from the record in the catalog, and stores the newest one there.
    pub async fn read(host: &dyn Host, store: &LinkStore, known: &Record) -> Result<Record, Failure> {
        let me = host.member().cluster;
        if known.state() == State::Joining && known.standby.cluster == me && store.append(known).await? {
            store.notify_owner(known).await?;
        }
        let record = store.read_on(known.number).await?;
        // Within one link the lineage never falls.
        if record.lineage < known.lineage {
            return Err(store.not_found().into());
        }
        if record != *known {
            host.observe(&record).await?;
        }
        Ok(record)
    }

    /// Takes one step, and returns the newest record. A stale record is harmless, as it is for a deposed leader.
    pub async fn act(
        &mut self,
        host: &dyn Host,
        store: &LinkStore,
        record: Record,
    ) -> Result<Record, Failure> {
        let me = host.member().cluster;
        if self.request.0 != record.request.id {
            self.request = (record.request.id, host.monotonic());
        }
        // The caller continues in the new store, unless it has a hub to retire first.
        if record.moved.is_some() && host.lineage().is_none_or(|it| record.is_owned_by(&me, it)) {
            return Ok(record);
        }
        if promotion::is_due(&record, &me, host.lineage()) {
            return Ok(record);
        }
        let is_standby = record.standby.cluster == me && record.state() != State::Ended;
        let proposal = match host.lineage() {
            Some(lineage) if record.is_owned_by(&me, lineage) => self.own(host, store, &record).await?,
            Some(lineage) => step_down(host, store, &record, lineage).await?,
            None if is_standby => self.stand_by(host, store, &record).await?,
            // This cluster was started from an old disk image. It becomes the standby after a failover.
            None if record.owner.cluster == me && record.state() != State::Ended => None,
            None => host.leave().await.map(|()| None)?,
        };
        commit(host, store, record, proposal).await
    }

    fn waited(&self, host: &dyn Host) -> Duration {
        host.monotonic().saturating_sub(self.request.1)
    }

    fn abort_if_late(&self, host: &dyn Host, record: &Record) -> Option<Record> {
        let seconds = record.request.timeout_seconds;
        let step = if record.state() == State::Frozen {
            "standby did not take over"
        } else {
            "owner did not freeze"
        };
        let is_late = record.is_switching() && self.waited(host) >= Duration::from_secs(seconds.into());
        is_late.then(|| record.abort(format!("the {step} within {seconds}s")))
    }

    async fn send_heartbeat(
        &mut self,
        host: &dyn Host,
        store: &LinkStore,
        beat: &Heartbeat,
    ) -> Result<(), Error> {
        let now = host.monotonic();
        let is_due = self.last_heartbeat.as_ref().is_none_or(|(at, last)| {
            let is_idle = beat.through.is_some()
                && Heartbeat { at: last.at, through: last.through, ..beat.clone() } == *last;
            now >= *at + if is_idle { Heartbeat::IDLE_EVERY } else { Heartbeat::EVERY }
        });
        if is_due {
            let (me, mut beat) = (host.member().cluster, beat.clone());
            if !beat.archived.is_empty() {
                if self.unrecorded.0 != beat.archive {
                    self.unrecorded = (beat.archive.clone(), store.unrecorded(&beat).await?);
                }
                beat.require(&self.unrecorded.1);
            }
            store.put_heartbeat(&me, &beat).await?;
            self.last_heartbeat = Some((now, beat));
        }
        Ok(())
    }

    async fn own(&mut self, host: &dyn Host, store: &LinkStore, record: &Record) -> Proposal {
        if let Some(abort) = self.abort_if_late(host, record) {
            return Ok(Some(abort));
        }
        match record.state() {
            State::Joining => Ok(Some(Record {
                owner: host.member(),
                lease_ms: host.lease_ms(),
                ..record.next(State::Active)
            })),
            State::Requested => Ok(Some(
                freeze(host, record).await.unwrap_or_else(|why| record.abort(format!("on the owner: {why}"))),
            )),
            State::Frozen => Ok(None),
            State::FailingOver => {
                let reason = freeze_reason(record.request.id);
                if !host.inspect().await?.freezes.contains(&reason) {
                    host.maintain(Operation::Freeze(reason)).await?;
                }
                Ok(None)
            }
            State::Active | State::Ended => self.serve(host, store, record).await,
        }
    }

    async fn serve(&mut self, host: &dyn Host, store: &LinkStore, record: &Record) -> Proposal {
        let HubState { heartbeat, restorable, .. } = lift_freezes(host, record).await?;
        if record.state() == State::Ended {
            return host.leave().await.map(|()| None);
        }
        self.send_heartbeat(host, store, &heartbeat).await?;
        let mut current = Record { owner: host.member(), ..record.clone() };
        if let Some(highest) = restorable.filter(|it| *it >= record.highest_lineage)
            && heartbeat.archive != record.archive
        {
            (current.archive, current.highest_lineage) = (heartbeat.archive, highest);
        }
        Ok((current != *record).then(|| current.next(State::Active)))
    }

    async fn stand_by(&mut self, host: &dyn Host, store: &LinkStore, record: &Record) -> Proposal {
        if let Some(abort) = self.abort_if_late(host, record) {
            return Ok(Some(abort));
        }
        if let Some(transfer) = record.transfers.last().filter(|transfer| transfer.lost.is_none()) {
            let missing = || Loss { note: NO_REPORT.to_owned(), ..Loss::default() };
            let loss = store.loss(transfer.id).await?.unwrap_or_else(missing);
            return Ok(Some(record.amend(|it| it.set_loss(&loss))));
        }
        let take_over = |cut| record.transfer(host.member(), cut, host.now());
        let is_fenced = record.lease_wait().is_none_or(|wait| self.waited(host) >= wait)
            || mutants::active("link-lease-not-awaited");
        if record.state() == State::FailingOver && is_fenced {
            return Ok(host.follow(record, true).await?.map(take_over));
        }
        if record.state() == State::Frozen {
            let is_whole = |cut: &StandbyCut| {
                cut.contains(&record.request.barriers) || mutants::active("switchover-ignores-barriers")
            };
            return Ok(match host.follow(record, true).await {
                Ok(cut) => cut.filter(is_whole).map(take_over),
                Err(why) => Some(record.abort(format!("on the standby: {why}"))),
            });
        }
        // Tables of the old owner's archive would be discarded as soon as the new one is restorable.
        let followed = if record.founding().is_some() { Ok(None) } else { host.follow(record, false).await };
        let cut = followed.as_ref().ok().cloned().flatten();
        let heartbeat = Heartbeat {
            at: host.now().into(),
            archive: record.archive.clone(),
            through: cut.as_ref().map(|cut| cut.complete_through().into()),
            indexes: cut.map(|cut| cut.indexes).unwrap_or_default(),
            problem: followed.as_ref().err().map(ToString::to_string).unwrap_or_default(),
            ..Heartbeat::default()
        };
        self.send_heartbeat(host, store, &heartbeat).await?;
        followed.map(|_| None)
    }
}

/// Appends a proposal. Returns it if it has won its number, and otherwise `record`.
pub(super) async fn commit(
    host: &dyn Host,
    store: &LinkStore,
    record: Record,
    proposal: Option<Record>,
) -> Result<Record, Failure> {
    let Some(next) = proposal else { return Ok(record) };
    if !store.append(&next).await? {
        return Ok(record);
    }
    host.observe(&next).await?;
    Ok(next)
}

/// Lifts the freezes of requests that have ended. Returns the hub's state before that.
pub(super) async fn lift_freezes(host: &dyn Host, record: &Record) -> Result<HubState, Failure> {
    let state = host.inspect().await?;
    for reason in &state.freezes {
        // This round may be stale, and a later request's freeze must stay.
        if frozen_by(reason).is_some_and(|request| request < record.number) {
            host.maintain(Operation::Thaw(reason.clone())).await?;
        }
    }
    Ok(state)
}

/// The owner's part of a switchover.
async fn freeze(host: &dyn Host, record: &Record) -> Result<Record, Failure> {
    let mut frozen = record.next(State::Frozen);
    frozen.request.ignore_unreachable = host.prepare_switchover(record).await?;
    frozen.request.frozen_at = Some(host.now().into());
    if !mutants::active("switchover-without-freeze") {
        host.maintain(Operation::Freeze(freeze_reason(record.request.id))).await?;
    }
    frozen.request.barriers =
        host.archive_all(Duration::from_secs(record.request.timeout_seconds.into())).await?;
    Ok(frozen)
}

/// Retires a hub that was superseded. The loss is stored first, because only that hub can report it.
async fn step_down(host: &dyn Host, store: &LinkStore, record: &Record, lineage: u64) -> Proposal {
    host.maintain(Operation::Freeze(FROZEN_SUPERSEDED.to_owned())).await?;
    if let Some(transfer) = record.failover_from(lineage)
        && !mutants::active("owner-retired-without-its-tail")
    {
        let loss = host.list_loss(transfer).await?;
        store.put_loss(transfer.id, &loss).await?;
        // An old disk of this cluster has answered for it.
        if transfer.lost.is_some() {
            let confirmed = store.loss(transfer.id).await?.filter(|it| *it == loss);
            if let Some(revised) = record.revise(lineage, confirmed.as_ref()) {
                return Ok(Some(revised));
            }
        }
    }
    host.retire().await.map(|()| None)
}
