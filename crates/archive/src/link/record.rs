//! Ownership records and their transitions. Field numbers are never reused.

use std::time::Duration;

use engine::partition::maintenance::AdoptLineage;
use engine::time::{StoredTimestamp, Timestamp};

use super::{Loss, Moved};
use crate::mutants;

/// The owner may start lineages in recoveries that it has not published yet.
const LINEAGE_LEAP: u64 = 16;
const UNCHECKED_QUEUES: &str =
    "Writes that were queued on unreachable nodes of the old owner are not listed.";
pub(super) const NO_REPORT: &str =
    "The old owner returned without the hub, perhaps from an old disk, and cannot list the loss.";
const OTHER_COPY: &str = "Another copy of the old owner may have acknowledged requests that are not listed. It keeps \
    them in a frozen or retired hub; see `outlast backup status` and `outlast hub list` there.";
/// The note of an earlier release's report that only an attestation completes. Records store it, so its text is fixed.
pub const UNVERIFIED_DISK: &str = "The old owner cannot prove that it returned with its latest disk.";
const TRANSFERS_KEPT: usize = 10;
/// Added to a lease for nodes that have only just learned of the link.
const LEASE_MARGIN: Duration = Duration::from_secs(2);

/// The states of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum State {
    /// The standby has asked for the link. The owner does not check its ownership yet.
    Joining = 0,
    /// The owner serves and the standby follows.
    Active = 1,
    /// The standby has asked for a switchover.
    Requested = 2,
    /// The owner is frozen and has archived everything.
    Frozen = 3,
    /// The owner must stop. The standby takes over with what it has.
    FailingOver = 4,
    /// The owner keeps the hub. A later record starts a new link.
    Ended = 5,
}

/// One of the two clusters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Member {
    /// Its backup id.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// Where clients reach it.
    #[prost(string, tag = "2")]
    pub address: String,
}

/// The complete state of a link.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Record {
    /// Rises per hub name and store, without gaps within one link.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Determines which cluster acts next.
    #[prost(enumeration = "State", tag = "2")]
    pub state: i32,
    /// The only cluster that may serve.
    #[prost(message, required, tag = "3")]
    pub owner: Member,
    /// The only cluster that may take over.
    #[prost(message, required, tag = "4")]
    pub standby: Member,
    /// Lineage of the owner's hub. It rules out an earlier hub of the same cluster.
    #[prost(uint64, tag = "5")]
    pub lineage: u64,
    /// The highest lineage of any partition in `archive`, and at least `lineage`.
    #[prost(uint64, tag = "6")]
    pub highest_lineage: u64,
    /// The hub's newest restorable archive.
    #[prost(string, tag = "7")]
    pub archive: String,
    /// How long one read of the record lets a node serve; 0 for no limit. Fixed once the owner has accepted.
    #[prost(uint64, tag = "8")]
    pub lease_ms: u64,
    /// The current or last switchover or failover.
    #[prost(message, required, tag = "9")]
    pub request: Request,
    /// The last changes of ownership, oldest first.
    #[prost(message, repeated, tag = "10")]
    pub transfers: Vec<Transfer>,
    /// Set if the link has ended only in this store.
    #[prost(message, optional, tag = "11")]
    pub moved: Option<Moved>,
    /// When the link last moved. From then on the owner expects the standby in the new store.
    #[prost(message, optional, tag = "12")]
    pub moved_at: Option<StoredTimestamp>,
}

/// An operator's request to move ownership.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// Number of the record that started it.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The caller.
    #[prost(string, tag = "2")]
    pub by: String,
    /// Either cluster aborts a switchover after this long.
    #[prost(uint32, tag = "3")]
    pub timeout_seconds: u32,
    /// Switch over although the write queues of unreachable nodes cannot be checked. From the freeze on, whether
    /// there were such nodes.
    #[prost(bool, tag = "4")]
    pub ignore_unreachable: bool,
    /// By partition: an entry after the freeze, which carries the state digest.
    #[prost(uint64, repeated, tag = "5")]
    pub barriers: Vec<u64>,
    /// When the owner began to freeze.
    #[prost(message, optional, tag = "6")]
    pub frozen_at: Option<StoredTimestamp>,
    /// Why it was aborted; otherwise empty.
    #[prost(string, tag = "7")]
    pub aborted: String,
    /// For a failover, the owner's last sign of activity before the request. The receipt vouches for no later time,
    /// because later entries may come from an older disk that has returned meanwhile.
    #[prost(message, optional, tag = "8")]
    pub owner_seen: Option<StoredTimestamp>,
}

/// The consistent cut that a standby's tables hold.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StandbyCut {
    /// By partition: the last applied entry.
    #[prost(uint64, repeated, tag = "1")]
    pub indexes: Vec<u64>,
    /// By partition: the table has every write up to this time.
    #[prost(message, repeated, tag = "2")]
    pub through: Vec<StoredTimestamp>,
    /// The entry that would turn the tables into a new hub.
    #[prost(message, required, tag = "3")]
    pub adopted: AdoptLineage,
}

impl StandbyCut {
    /// The time up to which every partition is complete.
    pub fn complete_through(&self) -> Timestamp {
        self.through.iter().copied().map(Timestamp::from).min().unwrap_or_default()
    }

    /// Whether it has the entries at these indexes.
    pub fn contains(&self, indexes: &[u64]) -> bool {
        self.indexes.len() == indexes.len()
            && self.indexes.iter().zip(indexes).all(|(has, needs)| has >= needs)
    }
}

/// A change of ownership, and its receipt.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transfer {
    /// [`Request::id`].
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The caller.
    #[prost(string, tag = "2")]
    pub by: String,
    /// The old owner's address.
    #[prost(string, tag = "3")]
    pub from: String,
    /// The new owner's address.
    #[prost(string, tag = "4")]
    pub to: String,
    /// Lineage of the hub that was superseded.
    #[prost(uint64, tag = "5")]
    pub from_lineage: u64,
    /// The archive that the cut refers to.
    #[prost(string, tag = "6")]
    pub archive: String,
    /// What the new owner starts from.
    #[prost(message, required, tag = "7")]
    pub cut: StandbyCut,
    /// When ownership moved.
    #[prost(message, required, tag = "8")]
    pub at: StoredTimestamp,
    /// When the old owner began to freeze. Absent in a failover.
    #[prost(message, optional, tag = "9")]
    pub frozen_at: Option<StoredTimestamp>,
    /// When the new owner had thawed the hub.
    #[prost(message, optional, tag = "10")]
    pub resumed_at: Option<StoredTimestamp>,
    /// Number of lost requests, once it is known.
    #[prost(uint64, optional, tag = "11")]
    pub lost: Option<u64>,
    /// Why more may have been lost.
    #[prost(string, tag = "12")]
    pub note: String,
    /// The store that has `archive`, if the link has left it.
    #[prost(string, tag = "13")]
    pub url: String,
    /// The caller who attested that the old owner reported from its latest disk, if one did.
    #[prost(string, tag = "14")]
    pub attested_by: String,
    /// [`Loss::is_disk_checked`].
    #[prost(bool, tag = "15")]
    pub is_disk_checked: bool,
}

impl Transfer {
    /// Whether ownership moved without the old owner.
    pub fn is_failover(&self) -> bool {
        self.frozen_at.is_none()
    }

    /// Why more may have been lost than was reported; otherwise empty.
    pub fn caveat(&self) -> &str {
        let has_evidence = !self.is_failover() || self.is_disk_checked || !self.attested_by.is_empty();
        if self.lost.is_some() && self.note.is_empty() && !has_evidence {
            UNVERIFIED_DISK
        } else {
            &self.note
        }
    }

    pub(super) fn set_loss(&mut self, loss: &Loss) {
        (self.lost, self.is_disk_checked) = (Some(loss.requests.len() as u64), loss.is_disk_checked);
        self.note.clone_from(&loss.note);
    }
}

/// The freeze reason of a request. Each has its own, so that a late thaw cannot undo a later freeze.
pub fn freeze_reason(request: u64) -> String {
    format!("link-{request}")
}

/// The request that a freeze reason names, if it names one.
pub fn frozen_by(reason: &str) -> Option<u64> {
    reason.strip_prefix("link-")?.parse().ok()
}

impl Record {
    /// Whether the hub with this lineage in this cluster is the current one.
    pub fn is_owned_by(&self, cluster: &str, lineage: u64) -> bool {
        self.owner.cluster == cluster && self.lineage == lineage
    }

    /// Whether that hub may acknowledge writes.
    pub fn permits(&self, cluster: &str, lineage: u64) -> bool {
        (self.is_owned_by(cluster, lineage) && self.state() != State::FailingOver)
            || mutants::active("superseded-owner-serves")
    }

    /// Whether a switchover is in progress.
    pub fn is_switching(&self) -> bool {
        matches!(self.state(), State::Requested | State::Frozen)
    }

    /// The last transfer, until the new owner has a restorable archive of its own.
    pub fn founding(&self) -> Option<&Transfer> {
        self.transfers.last().filter(|transfer| transfer.archive == self.archive)
    }

    /// The lineage that the standby's tables would get.
    pub fn next_lineage(&self) -> u64 {
        self.highest_lineage.saturating_add(LINEAGE_LEAP)
    }

    /// How long after a fence the owner has certainly stopped, with a tenth added for clock drift.
    pub fn lease_wait(&self) -> Option<Duration> {
        let lease = Duration::from_millis(self.lease_ms);
        (!lease.is_zero() && self.state() != State::Joining).then(|| lease + lease / 10 + LEASE_MARGIN)
    }

    /// The next record, with this state.
    pub fn next(&self, state: State) -> Self {
        Self { number: self.number + 1, state: state.into(), ..self.clone() }
    }

    /// The record that starts a switchover or a failover.
    pub fn start(&self, state: State, request: Request) -> Self {
        Self { request: Request { id: self.number + 1, ..request }, ..self.next(state) }
    }

    pub(super) fn abort(&self, why: String) -> Self {
        let request = Request { id: self.request.id, aborted: why, ..Request::default() };
        Self { request, ..self.next(State::Active) }
    }

    /// The record that makes the standby the owner.
    pub(super) fn transfer(&self, to: Member, mut cut: StandbyCut, now: Timestamp) -> Self {
        let mut next = self.next(State::Active);
        let Request { id, by, frozen_at, ignore_unreachable, owner_seen, .. } =
            std::mem::take(&mut next.request);
        for through in &mut cut.through {
            *through = Timestamp::from(*through).min(owner_seen.unwrap_or(*through).into()).into();
        }
        next.push_transfer(Transfer {
            id,
            by,
            from: self.owner.address.clone(),
            to: to.address.clone(),
            from_lineage: self.lineage,
            archive: self.archive.clone(),
            cut,
            at: now.into(),
            frozen_at,
            lost: frozen_at.map(|_| 0),
            note: if ignore_unreachable { UNCHECKED_QUEUES.to_owned() } else { String::new() },
            ..Transfer::default()
        });
        Self { owner: to, standby: self.owner.clone(), ..next }
    }

    pub(super) fn push_transfer(&mut self, transfer: Transfer) {
        (self.lineage, self.highest_lineage) = (transfer.cut.adopted.lineage, transfer.cut.adopted.lineage);
        self.transfers.push(transfer);
        let excess = self.transfers.len().saturating_sub(TRANSFERS_KEPT);
        self.transfers.drain(..excess);
    }

    /// The failover from the hub with this lineage, unless its receipt can no longer improve or claim too much.
    pub(super) fn failover_from(&self, lineage: u64) -> Option<&Transfer> {
        let is_open =
            |it: &Transfer| it.lost.is_none() || ["", NO_REPORT, UNVERIFIED_DISK].contains(&it.note.as_str());
        self.transfers.iter().find(|it| it.from_lineage == lineage && it.is_failover() && is_open(it))
    }

    /// The record that corrects a finished receipt, because its old owner has returned once more.
    ///
    /// `confirmed` is the stored report if this copy of the old owner has arrived at the same one.
    pub fn revise(&self, lineage: u64, confirmed: Option<&Loss>) -> Option<Self> {
        let known =
            self.failover_from(lineage).filter(|it| it.lost.is_some() && self.state() != State::Ended)?;
        let mut next = self.next(self.state());
        let transfer = next.transfers.iter_mut().find(|it| it.id == known.id)?;
        match confirmed {
            Some(loss) => transfer.set_loss(loss),
            None => OTHER_COPY.clone_into(&mut transfer.note),
        }
        (next.transfers != self.transfers).then_some(next)
    }

    /// The record that makes a receipt exact. `None` unless that lacks only the proof of the old owner's disk.
    pub fn attest_disk(&self, id: u64, by: &str) -> Option<Self> {
        let mut next = Some(self.next(self.state())).filter(|it| it.state() != State::Ended)?;
        let transfer = next.transfers.iter_mut().find(|it| it.id == id && it.caveat() == UNVERIFIED_DISK)?;
        (transfer.note, transfer.attested_by) = (String::new(), by.to_owned());
        Some(next)
    }

    /// The record that adds to the last receipt.
    pub fn amend(&self, change: impl FnOnce(&mut Transfer)) -> Self {
        let mut next = self.next(self.state());
        if let Some(transfer) = next.transfers.last_mut() {
            change(transfer);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_an_earlier_release_needs_an_attestation() {
        let record = Record { transfers: vec![Transfer::default()], ..Record::default() };
        let [earlier, current] = [false, true].map(|is_disk_checked| {
            record.amend(|it| it.set_loss(&Loss { is_disk_checked, ..Loss::default() }))
        });
        assert_eq!(current.transfers[0].caveat(), "");
        assert_eq!(earlier.transfers[0].caveat(), UNVERIFIED_DISK);
        assert_eq!(earlier.attest_disk(0, "ann").unwrap().transfers[0].caveat(), "");
    }

    #[test]
    fn entries_that_arrive_during_a_failover_do_not_extend_its_receipt() {
        let at = |second| StoredTimestamp::from(Timestamp::new(second, 0));
        let request = Request { owner_seen: Some(at(5)), ..Request::default() };
        let cut = StandbyCut { through: vec![at(4), at(9)], ..StandbyCut::default() };
        let record = Record::default().start(State::FailingOver, request);
        let moved = record.transfer(Member::default(), cut, Timestamp::ZERO);
        assert_eq!(moved.transfers[0].cut.through, [at(4), at(5)]);
    }
}
