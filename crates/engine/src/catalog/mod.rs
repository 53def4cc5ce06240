//! The catalog state machine: task hubs, nodes, replica placement and hub ownership.
//!
//! As for a partition, [`needs`] and [`apply`] turn an entry into row changes and [`Effects`].
//! [`list`], [`hub`], [`nodes`], [`placements`] and [`leases`] are queries. Hub, node and replica
//! ids are never reused, and a deleted hub is retained until it is permanently removed.

mod approvals;
mod audit;
pub mod backup;
mod command;
mod constraints;
mod credentials;
pub mod drills;
mod effect;
pub mod encoding;
mod fences;
pub mod force_new_cluster;
pub mod health;
mod hub_limits;
mod hubs;
pub mod invariants;
mod lease;
mod nodes;
pub mod placement;
mod plan;
mod policy;
pub mod recovery;
mod replicas;
mod requests;
mod retention;
pub(crate) mod rows;
pub mod services;
mod settings;
mod subscriptions;
pub mod upgrade;

use std::collections::BTreeMap;

use crate::catalog::rows::{CatalogRow, HubRow, hub_key, meta_key};
use crate::id::{HubId, LogId};
use crate::rows::{Changes, KeyBuilder, Loaded, Needs, Range, Transaction, Value, WorkingSet, decode};
use crate::time::Timestamp;

pub use approvals::{APPROVAL_SECONDS, Approval, Approve, Reject, approvals};
pub use audit::{
    AuditCheckpoint, AuditEventRecord, AuditEventView, AuditPage, Audited, Broken, ImportAuditEvents, Link,
    Outcome, RecordAuditEvent, audit_events,
};
pub use command::{
    Command, CreateHub, DeleteHub, Entry, Mode, NodeState, PlaceReplicas, Placed, RegisterNode, RemoveHub,
    RemoveNode, SetNodeState, Survive, UndeleteHub,
};
pub use constraints::{PlacementPolicy, SetNodeCapacity, SetPlacementPolicy, SetReplication};
pub use credentials::{
    CREDENTIALS_MAX, CreateCredential, CredentialView, RemoveCredential, Role, SECRET_HASH_BYTES, credentials,
};
pub use effect::{Effect, Effects, HubView, NodeView, PlacementView, Refusal, ReplicaView, Reply};
pub use fences::{FENCES_SINCE, NoteSeedSet, RaiseFences};
pub use hub_limits::{
    AFTER_BACKUP_SINCE, ActivityLimit, HUB_SETTINGS_SINCE, HubLimits, IdReuse, LIMITED_ACTIVITIES_MAX,
    LIMITS_SINCE, Rate, SetLimits,
};
pub use lease::{
    ActivityPlace, FailBack, Gate, GrantLease, LEASE_CHANGES_MAX, Lease, LeaseChange, LeaseMove, LeaseOwner,
    LeasePolicy, LeaseReturn, LogPosition, MoveLease, NoteOwner, NoteReturn, OtherApps, Ownership, PlaceRule,
    RecordUnknownWrites, ReturnFacts, SetLeasePolicy, UNKNOWN_WRITES_MAX, UnknownWrite, Window, WorkerGrant,
    changes_of_lease, lease, lease_events_since, leases, may_return, returns_of_lease,
};
pub use lease::{FOLLOW_WORKERS_SINCE, MoveReason, NoteWorker};
pub use nodes::{are_labels, is_address, is_domain_path, is_node_name, node, nodes};
pub use plan::ApplyPlan;
pub use policy::{AdminOp, AuditText, Guard, POLICY_SINCE, Policy, Rules, Scratch};
pub use replicas::{placement, placements, placements_by_name};
pub use retention::{RetentionPeriod, SetRetention};
pub use settings::{
    BreakLock, ClusterSettings, KEEPS_SITES_SINCE, Lock, REQUESTS_SINCE, RaiseClusterVersion,
    SetClusterSettings, UNDELETE_DRAINED_SINCE, cluster_settings,
};
pub use subscriptions::{
    HubSubscriptions, SUBSCRIPTION_BYTES_MAX, SUBSCRIPTIONS_MAX, SetSubscription, Webhook,
    is_subscription_name,
};

/// The hub of the catalog's own group, which every cluster has.
pub const CATALOG: HubId = HubId(0);
/// How long a deleted hub can be undeleted: 7 days.
pub const TOMBSTONE_SECONDS: u64 = 7 * 24 * 60 * 60;
/// Bytes of a hub's signing key.
pub const HUB_KEY_BYTES: usize = 32;
/// Maximum partitions per hub.
pub const PARTITIONS_MAX: u32 = 1_024;
/// Maximum length of a hub's name.
pub const HUB_NAME_CHARS_MAX: usize = 64;
/// Maximum nodes per cluster, since every node has a session with every other.
pub const NODES_MAX: u32 = 1_000;
/// Maximum replicas per partition. More slow each commit without making the quorum safer.
pub const REPLICAS_MAX: usize = 9;
/// Default replica count, which allows one replica to fail and be replaced.
pub const REPLICAS_TARGET: u32 = 3;
/// Default minimum replica count at creation.
pub const REPLICAS_MIN: u32 = 2;

/// Letters, digits, `-` and `_`, beginning with a letter, at most [`HUB_NAME_CHARS_MAX`].
pub fn is_hub_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.len() <= HUB_NAME_CHARS_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

/// The rows that must be loaded to apply `command`. Call repeatedly until nothing is missing.
pub fn needs(command: &Command, at: Timestamp, rows: &WorkingSet) -> Needs {
    run(rows, LogId::default(), at, Some(command)).err().unwrap_or_default()
}

/// Applies an entry whose rows are loaded. A refusal is a reply, not an error.
///
/// # Panics
/// If a row that [`needs`] listed is missing. That is a bug in the caller, and the replica must stop.
pub fn apply(rows: &mut WorkingSet, id: LogId, entry: &Entry) -> Effects {
    match try_apply(rows, id, entry) {
        Ok(effects) => effects,
        Err(needs) => panic!("catalog entry {id} is applied without its rows: {needs:?}"),
    }
}

/// Applies an entry, or returns the missing rows and changes nothing.
pub fn try_apply(rows: &mut WorkingSet, id: LogId, entry: &Entry) -> Result<Effects, Needs> {
    let (changes, mut meta, effects) = run(rows, id, entry.at.into(), entry.command.as_ref())?;
    changes.commit(rows, |moved| {
        meta.digest = meta.digest.wrapping_add(moved);
        (meta_key(), Value::of(&meta))
    });
    Ok(effects)
}

struct State<'a> {
    tx: Transaction<'a>,
    meta: CatalogRow,
    at: Timestamp,
    effects: Effects,
    /// While a plan is applied, the settings before its first step.
    before_plan: Option<ClusterSettings>,
}

fn run(
    rows: &WorkingSet,
    id: LogId,
    at: Timestamp,
    command: Option<&Command>,
) -> Loaded<(Changes, CatalogRow, Effects)> {
    let tx = Transaction::new(rows);
    let meta: CatalogRow = tx.get(&meta_key())?.unwrap_or_default();
    let at = at.max(meta.at.map_or(Timestamp::ZERO, Timestamp::from));
    let mut state = State { tx, meta, at, effects: Vec::new(), before_plan: None };
    let reply = command.map(|command| state.submit(command)).transpose()?;
    state.effects.extend(reply.map(Effect::Reply));
    let State { tx, mut meta, at, effects, before_plan: _ } = state;
    meta.term = id.term;
    meta.index = id.index;
    meta.at = Some(at.into());
    Ok((tx.seal(), meta, effects))
}

impl State<'_> {
    fn submit(&mut self, command: &Command) -> Loaded<Reply> {
        if !self.has_cluster_version(command.policy().since) {
            return Ok(Reply::Refused(Refusal::NodesOlder));
        }
        match command.request() {
            Some(request) => self.once(request, command),
            None => self.execute(command),
        }
    }

    fn change(&mut self, command: &Command) -> Loaded<Reply> {
        match command {
            Command::CreateHub(command) => self.create(command),
            Command::DeleteHub(command) => self.delete(&command.name),
            Command::UndeleteHub(command) => self.undelete(command),
            Command::RemoveHub(command) => self.remove(&command.name),
            Command::RegisterNode(command) => self.register(command),
            Command::SetNodeState(command) => self.set_node_state(command),
            Command::RemoveNode(command) => self.remove_node(command.node),
            Command::PlaceReplicas(command) => self.place(command),
            Command::ChangeService(command) => self.change_service(command),
            Command::AssignService(command) => self.assign_service(command),
            Command::ChangeDrills(command) => self.change_drills(command),
            Command::SetLimits(command) => self.set_limits(command),
            Command::SetRetention(command) => self.set_retention(command),
            Command::SetSubscription(command) => self.set_subscription(command),
            Command::SetRecoveryPolicy(command) => self.set_recovery_policy(command),
            Command::RaiseFences(command) => self.raise_fences(command),
            Command::NoteSeedSet(command) => self.note_seed_set(*command),
            Command::SetReplication(command) => self.set_replication(command),
            Command::SetPlacementPolicy(command) => self.set_placement_policy(command),
            Command::SetNodeCapacity(command) => self.set_node_capacity(*command),
            Command::ReportHealth(report) => self.report(report),
            Command::WithdrawReport(key) => self.withdraw_report(key),
            Command::MoveLease(command) => self.move_lease(command),
            Command::GrantLease(command) => self.grant_lease(command),
            Command::SetLeasePolicy(command) => self.set_lease_policy(command),
            Command::NoteOwner(command) => self.note_owner(command),
            Command::NoteWorker(command) => self.note_worker(command),
            Command::NoteReturn(command) => self.note_return(command),
            Command::RecordUnknownWrites(command) => self.record_unknown_writes(command),
            Command::CreateCredential(command) => self.create_credential(command),
            Command::RemoveCredential(command) => self.remove_credential(&command.name),
            Command::Audited(audited) => self.audited(audited),
            // Has an effect only inside `Audited`, which writes the audit event.
            Command::RecordAuditEvent(_) => Ok(Reply::Noted),
            Command::RaiseClusterVersion(command) => self.raise_cluster_version(command),
            Command::RaiseUnlessHeld(command) => self.raise_unless_held(command),
            Command::BeginUpgrade(command) => self.begin_upgrade(command),
            Command::UpdateUpgrade(command) => self.update_upgrade(command),
            Command::ApplyPlan(plan) => self.apply_plan(plan),
            Command::SetClusterSettings(command) => Ok(self.set_cluster_settings(*command)),
            Command::BreakLock(_) => Ok(self.break_lock()),
            Command::SetBackup(command) => self.set_backup(command),
            Command::ChangeLink(command) => self.change_link(command),
            Command::BeginRestore(job) => self.begin_restore(job),
            Command::BranchArchive(branch) => self.branch_archive(branch),
            Command::SetSuperseded(entry) => self.set_superseded(entry),
            Command::TakeOver(command) => self.take_over(command),
            Command::ImportAuditEvents(command) => Ok(self.import_audit_events(command)),
            Command::EncryptBackups(is_on) => Ok(self.encrypt_backups(*is_on)),
            Command::UpdateRestore(update) => self.update_restore(update),
            Command::ChangeTransfer(command) => self.change_transfer(command),
            Command::ChangeErasure(command) => self.change_erasure(command),
            Command::BeginRecovery(job) => self.begin_recovery(job),
            Command::UpdateRecovery(update) => self.update_recovery(update),
            // An approval needs an actor.
            Command::Approve(_) | Command::Reject(_) => Ok(Reply::Refused(Refusal::Invalid)),
        }
    }
}

/// Where the next page of [`outstanding`] begins: after a hub's name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor(Option<String>);

/// Hubs per page.
const PAGE_HUBS: usize = 64;

/// One page of effects that re-establish which hubs are open and which are closed.
pub fn outstanding(rows: &WorkingSet, cursor: &Cursor) -> Result<(Effects, Option<Cursor>), Needs> {
    let page = list(rows, cursor.0.as_deref(), PAGE_HUBS)?;
    let next = page.last().filter(|_| page.len() >= PAGE_HUBS).map(|hub| Cursor(Some(hub.name.clone())));
    let effect = |hub: HubView| if hub.deleted.is_some() { Effect::Close(hub.id) } else { Effect::Open(hub) };
    Ok((page.into_iter().map(effect).collect(), next))
}

/// Hubs after `after`, in order of their names, deleted ones too.
pub fn list(rows: &WorkingSet, after: Option<&str>, limit: usize) -> Result<Vec<HubView>, Needs> {
    let all = Range::all(KeyBuilder::table(rows::HUB), limit);
    let from = after.map_or_else(|| all.from.clone(), |after| hub_key(after).next());
    let page = Transaction::new(rows).range(&Range { from, ..all })?;
    Ok(page.iter().map(|(_, bytes)| decode::<HubRow>(bytes).view()).collect())
}

/// The hub of this name, deleted or not.
pub fn hub(rows: &WorkingSet, name: &str) -> Result<Option<HubView>, Needs> {
    Ok(Transaction::new(rows).get::<HubRow>(&hub_key(name))?.map(|row| row.view()))
}

/// Indexes a list of hubs, for callers that look up the hub of every placement.
pub fn hubs_by_id(hubs: &[HubView]) -> BTreeMap<HubId, &HubView> {
    hubs.iter().map(|hub| (hub.id, hub)).collect()
}

/// The time of the last applied entry. Catalog time never falls below it.
pub fn time(rows: &WorkingSet) -> Result<Timestamp, Needs> {
    let meta: CatalogRow = Transaction::new(rows).get(&meta_key())?.unwrap_or_default();
    Ok(meta.at.map_or(Timestamp::ZERO, Timestamp::from))
}

/// The last applied entry and the state digest.
pub fn applied(rows: &WorkingSet) -> Result<(LogId, u64), Needs> {
    let meta: CatalogRow = Transaction::new(rows).get(&meta_key())?.unwrap_or_default();
    Ok((LogId { term: meta.term, index: meta.index }, meta.digest))
}

#[cfg(test)]
mod tests;
