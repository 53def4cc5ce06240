//! The app lease: which site and app own a hub, and any move in progress.
//!
//! ```text
//! stable --(move to another site or app)-->           moving, next epoch
//! stable --(renew at the same site)-->                moving, next epoch
//! stable --(owner site recorded as down or up)-->     stable
//! stable --(failback proposed or approved)-->         stable
//! moving --(grant: every partition has the epoch)-->  stable
//! moving --(aborted or expired)-->                    moving back, next epoch
//! moving --(failover: the target site is down)-->     moving elsewhere, next epoch
//! ```
//!
//! An abort also raises the epoch, because some partitions may already have the aborted one.
//! The node propagates a move from this record alone, and `partition::apply` fences stale turns. A
//! hub without a record belongs to the site of node 1, for compatibility with data that predates
//! leases.

mod command;
mod events;
mod fail_back;
mod moves;
mod policy;
mod record;
mod unknown_writes;
mod workers;

use std::time::Duration;

use crate::catalog::replicas::find_hub;
use crate::catalog::rows::{self, HubRow, NodeRow, lease_change_key, lease_changes, lease_key, node_key};
use crate::catalog::{CreateHub, Refusal, Reply, State, nodes};
use crate::id::HubId;
use crate::mutants;
use crate::partition::maintenance::AdoptLineage;
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

pub use command::{GrantLease, LogPosition, MoveLease, NoteOwner, NoteReturn, SetLeasePolicy};
pub use events::lease_events_since;
pub use fail_back::{FailBack, Gate, ReturnFacts, Window, may_return, returns_of_lease};
pub(super) use moves::is_app;
pub use record::{
    ActivityPlace, Lease, LeaseChange, LeaseMove, LeaseOwner, LeasePolicy, LeaseReturn, OtherApps, Ownership,
    PlaceRule, WorkerGrant,
};
pub use unknown_writes::{RecordUnknownWrites, UNKNOWN_WRITES_MAX, UnknownWrite};
pub use workers::{FOLLOW_WORKERS_SINCE, MoveReason, NoteWorker};

/// The number of most recent receipts kept per hub.
pub const LEASE_CHANGES_MAX: usize = 100;
/// First cluster version in which a restored hub keeps the receipts of the hub that it replaces.
const KEEPS_HISTORY_SINCE: u32 = 7;
/// A failback proposal expires after a day, and is then proposed again.
const RETURN_SECONDS: u64 = 24 * 60 * 60;

impl State<'_> {
    /// Grants a new hub's lease to the site that its creator specified.
    pub(super) fn first_lease(&mut self, hub: HubId, command: &CreateHub) -> Loaded<()> {
        let Some(owner) = command.owner.clone() else { return Ok(()) };
        let policy = command.policy.clone().unwrap_or_default();
        let lease = Lease { owner, app: command.app.clone(), policy, ..implied(hub, self.at) };
        self.store_lease(lease).map(|_| ())
    }

    /// The first lease of a restored hub. Its epoch is above every epoch of the source and of the replaced hub.
    pub(super) fn restored_lease(
        &mut self,
        hub: HubId,
        command: &CreateHub,
        adopted: &AdoptLineage,
        replaced: Option<&HubRow>,
    ) -> Loaded<()> {
        let before = replaced.map(|row| lease_of(&self.tx, row)).transpose()?;
        if let Some(replaced) = replaced.filter(|_| self.has_cluster_version(KEEPS_HISTORY_SINCE)) {
            self.copy_receipts(HubId(replaced.number), hub)?;
        }
        let epoch = before.map_or(0, |lease| lease.given().0 + 1).max(adopted.lease);
        let (owner, app) = (adopted.owner.clone(), adopted.app.clone());
        let policy = command.policy.clone().unwrap_or_default();
        self.store_lease(Lease { epoch, owner, app, policy, ..implied(hub, self.at) }).map(drop)
    }

    /// Gives a resized hub the lease of the one that it replaces, with an epoch above both. Changes nothing on a refusal.
    pub(super) fn inherit_lease(&mut self, new: &HubRow, old: &HubRow) -> Loaded<Option<Refusal>> {
        let (own, lease) = (lease_of(&self.tx, new)?, lease_of(&self.tx, old)?);
        if lease.moving.is_some() {
            return Ok(Some(Refusal::LeaseMoving));
        }
        self.forget_lease(HubId(new.number))?;
        self.copy_receipts(HubId(old.number), HubId(new.number))?;
        let (epoch, version) = (lease.epoch.max(own.given().0) + 1, lease.version.max(own.version));
        self.store_lease(Lease { hub: new.number, epoch, version, ..lease }).map(|_| None)
    }

    fn copy_receipts(&mut self, from: HubId, to: HubId) -> Loaded<()> {
        for (_, bytes) in self.tx.range(&Range::all(lease_changes(from), LEASE_CHANGES_MAX))? {
            let receipt: LeaseChange = decode(&bytes);
            self.tx.put(lease_change_key(to, receipt.epoch), &receipt)?;
        }
        Ok(())
    }

    pub(super) fn move_lease(&mut self, command: &MoveLease) -> Loaded<Reply> {
        let mut lease = match self.known_lease(command.hub)? {
            Ok(lease) => lease,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if command.version != lease.version {
            let is_repeat = !command.operation.is_empty()
                && lease.moving.as_ref().is_some_and(|moving| moving.operation == command.operation);
            return Ok(if is_repeat { Reply::Lease(lease) } else { Reply::Refused(Refusal::LeaseChanged) });
        }
        let app = moves::app(&lease, command);
        let refusal =
            moves::complaint(command).or_else(|| moves::cannot_move(&lease, (command, &app), self.at));
        if let Some(refusal) = refusal {
            return Ok(Reply::Refused(refusal));
        }
        if command.to != lease.owner && !self.has_nodes(&command.to)? {
            return Ok(Reply::Refused(Refusal::SiteUnknown));
        }
        if moves::targets_drained_site(&lease, command) {
            return Ok(Reply::Refused(Refusal::SiteDrained));
        }
        let is_given_again = lease.moving.is_some() && mutants::active(mutants::LEASE_EPOCH_GIVEN_AGAIN);
        let epoch = lease.given().0.max(command.epoch_known) + u64::from(!is_given_again);
        lease.moving = Some(moves::next_move(lease.moving.take(), (command, app), (epoch, self.at)));
        lease.returning = None;
        Ok(Reply::Lease(self.store_lease(lease)?))
    }

    pub(super) fn grant_lease(&mut self, command: &GrantLease) -> Loaded<Reply> {
        let Some(row) = find_hub(&self.tx, HubId(command.hub))? else {
            return Ok(Reply::Refused(Refusal::NotFound));
        };
        let mut lease = lease_of(&self.tx, &row)?;
        let requested = (command.epoch, LeaseOwner { site: &command.to, app: &command.app });
        if (lease.epoch, lease.lease_owner()) == requested {
            return Ok(Reply::Lease(lease));
        }
        let is_same_move = |moving: &LeaseMove| {
            (moving.epoch, moving.lease_owner()) == requested
                || mutants::active(mutants::LEASE_GRANTED_BY_AN_OLDER_MOVE)
        };
        let Some(moved) = lease.moving.take().filter(is_same_move) else {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        };
        self.store_receipt(&lease, &moved, command)?;
        let stays = moved.to == lease.owner;
        let granted = Lease {
            awaits_worker: if stays { lease.awaits_worker } else { moved.reason() == MoveReason::Forced },
            epoch: moved.epoch,
            owner: moved.to,
            app: moved.app,
            since: self.at.into(),
            cause: moved.cause,
            by: moved.by,
            moving: None,
            unowned_since: None,
            ..lease
        };
        Ok(Reply::Lease(self.store_lease(granted)?))
    }

    pub(super) fn note_owner(&mut self, command: &NoteOwner) -> Loaded<Reply> {
        let mut lease = match self.known_lease(command.hub)? {
            Ok(lease) => lease,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if command.version != lease.version {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        }
        if lease.unowned_since.is_some() == command.is_gone {
            return Ok(Reply::Lease(lease));
        }
        lease.unowned_since = command.is_gone.then(|| self.at.into());
        Ok(Reply::Lease(self.store_lease(lease)?))
    }

    pub(super) fn note_return(&mut self, command: &NoteReturn) -> Loaded<Reply> {
        let mut lease = match self.known_lease(command.hub)? {
            Ok(lease) => lease,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if command.version != lease.version {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        }
        let proposed = lease.returning.take().filter(|proposed| proposed.is_open(self.at));
        let returning = match (proposed, command.is_approved) {
            (None, true) => return Ok(Reply::Refused(Refusal::ReturnNotProposed)),
            (Some(_), true) if command.by.is_empty() || !moves::is_text(&command.by) => {
                return Ok(Reply::Refused(Refusal::LeaseInvalid));
            }
            (Some(proposed), true) => LeaseReturn { approved_by: command.by.clone(), ..proposed },
            (Some(proposed), false) => proposed,
            (None, false) if fail_back::waits_for_approval(&lease) => LeaseReturn {
                since: self.at.into(),
                expires: self.at.plus(Duration::from_secs(RETURN_SECONDS)).into(),
                approved_by: String::new(),
            },
            (None, false) => return Ok(Reply::Refused(Refusal::LeaseInvalid)),
        };
        lease.returning = Some(returning);
        Ok(Reply::Lease(self.store_lease(lease)?))
    }

    pub(super) fn set_lease_policy(&mut self, command: &SetLeasePolicy) -> Loaded<Reply> {
        let lease = match self.known_lease(command.hub)? {
            Ok(lease) => lease,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        if command.version != lease.version {
            return Ok(Reply::Refused(Refusal::LeaseChanged));
        }
        let before = command.keeps_sites.then_some(&lease.policy);
        if let Some(refusal) = self.complaint_about(&command.policy, before)? {
            return Ok(Reply::Refused(refusal));
        }
        // Failback is proposed again under the new policy.
        Ok(Reply::Lease(self.store_lease(Lease {
            policy: command.policy.clone(),
            returning: None,
            ..lease
        })?))
    }

    /// Why a policy is invalid, if it is. Sites already named in `before` are not checked.
    pub(super) fn complaint_about(
        &self,
        policy: &LeasePolicy,
        before: Option<&LeasePolicy>,
    ) -> Loaded<Option<Refusal>> {
        if policy.flaw().is_some() {
            return Ok(Some(Refusal::LeaseInvalid));
        }
        for site in policy.sites_beyond(before) {
            if !self.has_nodes(site)? {
                return Ok(Some(Refusal::SiteUnknown));
            }
        }
        Ok(None)
    }

    /// Removes a hub's lease and its receipts.
    pub(super) fn forget_lease(&mut self, hub: HubId) -> Loaded<()> {
        if self.tx.get::<Lease>(&lease_key(hub))?.is_some() {
            self.tx.remove(lease_key(hub))?;
        }
        for (key, _) in self.tx.range(&Range::all(lease_changes(hub), usize::MAX))? {
            self.tx.remove(key)?;
        }
        Ok(())
    }

    /// The lease of a hub that exists and is not deleted.
    fn known_lease(&self, hub: u32) -> Loaded<Result<Lease, Refusal>> {
        let Some(row) = find_hub(&self.tx, HubId(hub))? else { return Ok(Err(Refusal::NotFound)) };
        if row.deleted.is_some() {
            return Ok(Err(Refusal::Deleted));
        }
        lease_of(&self.tx, &row).map(Ok)
    }

    /// Whether the site has a node that can lead. A single node need not have registered its
    /// location.
    fn has_nodes(&self, site: &str) -> Loaded<bool> {
        if self.meta.nodes == 0 {
            return Ok(nodes::is_site(site));
        }
        let nodes = self.tx.range(&Range::all(KeyBuilder::table(rows::NODE), usize::MAX))?;
        let leads_there = |node: NodeRow| node.site == site && !node.witness;
        Ok(nodes.iter().any(|(_, bytes)| leads_there(decode(bytes))))
    }

    fn store_lease(&mut self, mut lease: Lease) -> Loaded<Lease> {
        lease.version += 1;
        self.tx.put(lease_key(HubId(lease.hub)), &lease)?;
        Ok(lease)
    }

    fn store_receipt(&mut self, before: &Lease, moved: &LeaseMove, grant: &GrantLease) -> Loaded<()> {
        let hub = HubId(before.hub);
        let kept = self.tx.range(&Range::all(lease_changes(hub), LEASE_CHANGES_MAX))?;
        if let Some((oldest, _)) = kept.first().filter(|_| kept.len() == LEASE_CHANGES_MAX) {
            self.tx.remove(oldest.clone())?;
        }
        let receipt = LeaseChange {
            epoch: moved.epoch,
            epoch_before: before.epoch,
            from: before.owner.clone(),
            to: moved.to.clone(),
            from_app: before.app.clone(),
            to_app: moved.app.clone(),
            cause: moved.cause,
            reason: moved.reason,
            by: moved.by.clone(),
            operation: moved.operation.clone(),
            began: moved.began,
            ended: self.at.into(),
            pause_ms: grant.pause_ms,
            open: grant.open.filter(|_| self.cluster_settings().cluster_version() > 1),
            unsettled: Vec::new(),
            positions: if self.cluster_settings().cluster_version() > 1 {
                grant.positions.clone()
            } else {
                Vec::new()
            },
        };
        self.tx.put(lease_change_key(hub, receipt.epoch), &receipt)
    }
}

/// The default lease of a hub without a record.
fn implied(hub: HubId, since: Timestamp) -> Lease {
    Lease { hub: hub.0, epoch: 1, since: since.into(), ..Lease::default() }
}

fn lease_of(tx: &Transaction<'_>, row: &HubRow) -> Loaded<Lease> {
    let hub = HubId(row.number);
    if let Some(lease) = tx.get(&lease_key(hub))? {
        return Ok(lease);
    }
    let first: Option<NodeRow> = tx.get(&node_key(1))?;
    let owner = first.map(|node| node.site).unwrap_or_default();
    Ok(Lease { owner, ..implied(hub, row.created.into()) })
}

/// The lease of a hub, if there is such a hub.
pub fn lease(rows: &WorkingSet, hub: HubId) -> Result<Option<Lease>, Needs> {
    let tx = Transaction::new(rows);
    // A record is removed with its hub, so the hubs are scanned only if there is none.
    if let Some(lease) = tx.get(&lease_key(hub))? {
        return Ok(Some(lease));
    }
    find_hub(&tx, hub)?.map(|row| lease_of(&tx, &row)).transpose()
}

/// The leases of all hubs, deleted ones too, in order of the hubs' names.
pub fn leases(rows: &WorkingSet) -> Result<Vec<Lease>, Needs> {
    let tx = Transaction::new(rows);
    tx.range(&Range::all(KeyBuilder::table(rows::LEASE), usize::MAX))?;
    let hubs = tx.range(&Range::all(KeyBuilder::table(rows::HUB), usize::MAX))?;
    hubs.iter().map(|(_, bytes)| lease_of(&tx, &decode(bytes))).collect()
}

/// The most recent changes of a hub's lease, oldest first.
pub fn changes_of_lease(rows: &WorkingSet, hub: HubId) -> Result<Vec<LeaseChange>, Needs> {
    let kept = Transaction::new(rows).range(&Range::all(lease_changes(hub), LEASE_CHANGES_MAX))?;
    Ok(kept.iter().map(|(_, bytes)| decode(bytes)).collect())
}
