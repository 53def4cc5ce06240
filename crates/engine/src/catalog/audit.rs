//! The audit log: actor, operation, target and outcome of each administrative change.
//!
//! One log entry makes the change and writes its audit event, atomically. Each event hashes itself
//! and its predecessor, so a last hash stored elsewhere reveals edits, truncation and reordering
//! ([`Link::follow`]). `server` decides which commands carry an actor.

use std::fmt;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::catalog::rows::{self, AuditEventRow, CatalogRow, audit_event_key, meta_key};
use crate::catalog::{
    BreakLock, Command, CreateCredential, Lock, NodeState, Refusal, Reply, State, is_node_name,
};
use crate::mutants;
use crate::partition::command::RequestId;
use crate::rows::{KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

/// Size limit of an audit event's target and detail.
const TEXT_BYTES_MAX: usize = 4_096;
/// Size limit of a command's description: twice the longest list of task hubs.
const DETAIL_BYTES_MAX: usize = 8 << 10;

/// A command and its actor, to be recorded in the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Audited {
    /// The actor's name; see [`is_node_name`].
    #[prost(string, tag = "1")]
    pub by: String,
    /// The command, which must not itself be `Audited`.
    #[prost(
        oneof = "Command",
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 30, 31, 32, 33, 40, 41, 42, 43, 44, 50, 51, 54, 60, 61, 62, 100, 101, 120, 130, 140, 175, 150, 151, 190"
    )]
    pub command: Option<Command>,
    /// Identifies retries; absent for a plan step. Needs edition 3.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
}

/// Records an operation that was or will be executed outside the catalog.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordAuditEvent {
    /// The operation, such as `purge`.
    #[prost(string, tag = "1")]
    pub verb: String,
    /// The operation's target.
    #[prost(string, tag = "2")]
    pub on: String,
    /// The operation's parameters.
    #[prost(string, tag = "3")]
    pub detail: String,
}

/// The outcome of an audited operation. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Outcome {
    /// The operation was executed.
    Done = 1,
    /// The requested state already held.
    Unchanged = 2,
    /// It was refused, and nothing changed.
    Refused = 3,
    /// The operation awaits two-person approval.
    Asked = 4,
}

/// An event in the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEventView {
    /// Counted from 1, without a gap.
    pub number: u64,
    /// Log time, at the displayed precision of one microsecond.
    pub at: Timestamp,
    /// The actor's name.
    pub by: String,
    /// The operation, such as `purge`.
    pub verb: String,
    /// The operation's target.
    pub on: String,
    /// The operation's parameters.
    pub detail: String,
    /// Whether the operation took effect.
    pub outcome: Outcome,
    /// Hash of these fields and the previous event's hash.
    pub hash: Bytes,
}

/// A page of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditPage {
    /// Events in ascending order.
    pub audit_events: Vec<AuditEventView>,
    /// The end of the whole log.
    pub last: Link,
}

/// A position in the hash chain. The default precedes the first event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Link {
    /// The event's number.
    pub number: u64,
    /// Its hash.
    pub hash: Bytes,
}

/// An abbreviated [`Link`], sufficient to detect an accidental fork.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuditCheckpoint {
    /// The event's number; 0 before the first.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// A prefix of the event's hash.
    #[prost(fixed64, tag = "2")]
    hash: u64,
}

impl AuditCheckpoint {
    /// Abbreviates the event with this number and hash.
    pub fn new(number: u64, hash: &[u8]) -> Self {
        Self { number, hash: hash.first_chunk().copied().map_or(0, u64::from_be_bytes) }
    }
}

/// The hash chain is broken: the log was modified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Broken {
    /// The event number at which verification failed.
    pub number: u64,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "audit event {} does not chain to the previous event", self.number)
    }
}

impl std::error::Error for Broken {}

impl Link {
    /// Verifies that `deed` is the unmodified next event, and returns its position.
    pub fn follow(&self, audit_event: &AuditEventView) -> Result<Self, Broken> {
        let next = Self { number: self.number + 1, hash: hash(&self.hash, audit_event) };
        let is_next = audit_event.number == next.number && audit_event.hash == next.hash;
        if is_next { Ok(next) } else { Err(Broken { number: next.number }) }
    }
}

/// Fields are length-prefixed, so distinct events have distinct encodings.
fn hash(before: &[u8], audit_event: &AuditEventView) -> Bytes {
    let AuditEventView { number, at, by, verb, on, detail, outcome, hash: _ } = audit_event;
    let numbers =
        [number.to_be_bytes(), at.seconds().to_be_bytes(), (i64::from(at.nanos())).to_be_bytes()].concat();
    let outcome = (*outcome as i32).to_be_bytes();
    let mut hasher = Sha256::new();
    let texts = [by, verb, on, detail].map(|text| text.as_bytes());
    for part in [before, &numbers, &outcome].into_iter().chain(texts) {
        hasher.update(u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
        hasher.update(part);
    }
    Bytes::copy_from_slice(&hasher.finalize())
}

impl State<'_> {
    /// Executes a command and appends its audit event.
    pub(super) fn audited(&mut self, audited: &Audited) -> Loaded<Reply> {
        let Some(command) = &audited.command else { return Ok(Reply::Refused(Refusal::Invalid)) };
        // Refused commands are also recorded permanently.
        let fits = |(_, on, detail): &(String, String, String)| {
            is_node_name(&audited.by) && on.len() <= TEXT_BYTES_MAX && detail.len() <= DETAIL_BYTES_MAX
        };
        let Some((verb, on, mut detail)) = audit_event(command).filter(fits) else {
            return Ok(Reply::Refused(Refusal::Invalid));
        };
        let nodes = self.meta.nodes;
        let reply = if let Command::Approve(approve) = command {
            match self.approve(&audited.by, approve.number)? {
                Ok(approved) => {
                    detail = format!("{} {} by {}", approved.verb, approved.on, approved.by);
                    Reply::Noted
                }
                Err(refusal) => Reply::Refused(refusal),
            }
        } else if self.is_approved(&audited.by, command, (&verb, &on, &detail))? {
            self.carry_out(command)?
        } else {
            Reply::Refused(Refusal::NeedsApproval)
        };
        // A join token's holder may retry freely, and only this code knows which attempt added the
        // node.
        if matches!(command, Command::RegisterNode(_)) && self.meta.nodes == nodes {
            return Ok(reply);
        }
        let outcome = match &reply {
            Reply::Refused(Refusal::NeedsApproval) => Outcome::Asked,
            Reply::Refused(_) => Outcome::Refused,
            Reply::Unchanged(_) => Outcome::Unchanged,
            Reply::Done(_)
            | Reply::Removed(_)
            | Reply::Node(_)
            | Reply::Placement(_)
            | Reply::Lease(_)
            | Reply::Noted => Outcome::Done,
        };
        let number = self.meta.audit_events + 1;
        let at = Timestamp::new(self.at.seconds(), self.at.nanos() / 1_000 * 1_000);
        let (by, hash) = (audited.by.clone(), Bytes::new());
        let mut audit_event = AuditEventView { number, at, by, verb, on, detail, outcome, hash };
        let forgets = mutants::active(mutants::AUDIT_EVENT_NOT_CHAINED);
        audit_event.hash = self::hash(if forgets { &[] } else { &self.meta.audit_hash }, &audit_event);
        self.tx.insert(audit_event_key(number), &AuditEventRow::from(&audit_event));
        self.meta.audit_events = number;
        self.meta.audit_hash = audit_event.hash;
        Ok(reply)
    }
}

/// A command's audit verb, target and detail, or `None` if it cannot be audited. These strings are
/// hashed into stored rows and must never change.
#[expect(clippy::too_many_lines, reason = "one arm for each command")]
pub(super) fn audit_event(command: &Command) -> Option<(String, String, String)> {
    let plain = |verb: &str, on: &str| Some((verb.to_owned(), on.to_owned(), String::new()));
    match command {
        Command::CreateHub(command) => plain("create-hub", &command.name),
        Command::DeleteHub(command) => plain("delete-hub", &command.name),
        Command::UndeleteHub(command) => plain("undelete-hub", &command.name),
        Command::RemoveHub(command) => plain("remove-hub", &command.name),
        Command::RegisterNode(command) if command.replaces != 0 => Some((
            "rejoin-node".to_owned(),
            command.name.clone(),
            format!("replaces node {}", command.replaces),
        )),
        Command::RegisterNode(command) => plain("register-node", &command.name),
        Command::SetNodeState(command) if command.state == NodeState::Draining as i32 => {
            plain("drain-node", &command.node.to_string())
        }
        Command::SetNodeState(command) => plain("resume-node", &command.node.to_string()),
        Command::RemoveNode(command) => plain("remove-node", &command.node.to_string()),
        Command::PlaceReplicas(command) => {
            let on = format!("{}/{}", command.hub, command.partition);
            Some(("place-replicas".to_owned(), on, listed(&command.nodes)))
        }
        Command::SetPlacementPolicy(command) => {
            Some(("set-placement".to_owned(), command.name.clone(), command.policy.to_string()))
        }
        Command::ChangeService(command) => Some(command.audit_text()),
        Command::SetLimits(command) => Some(command.audit_text()),
        Command::SetRecoveryPolicy(it) => {
            Some(("set-recovery-policy".to_owned(), it.hub.clone(), it.policy.to_string()))
        }
        Command::SetReplication(command) => {
            Some(("set-replication".to_owned(), command.name.clone(), command.to_string()))
        }
        Command::SetNodeCapacity(command) => {
            let mut detail = listed(command.capacity.as_slice());
            detail.extend((command.reserve > 0).then(|| format!(" reserve {}", command.reserve)));
            Some(("set-capacity".to_owned(), command.node.to_string(), detail))
        }
        Command::MoveLease(command) => {
            let app = command.app.as_ref().map_or_else(String::new, |app| format!("/{app}"));
            Some(("move-lease".to_owned(), command.hub.to_string(), format!("{}{app}", command.to)))
        }
        Command::GrantLease(command) => {
            Some(("grant-lease".to_owned(), command.hub.to_string(), command.to.clone()))
        }
        Command::SetLeasePolicy(command) => plain("set-lease-policy", &command.hub.to_string()),
        Command::NoteOwner(command) => {
            let detail = if command.is_gone { "gone" } else { "back" };
            Some(("note-owner".to_owned(), command.hub.to_string(), detail.to_owned()))
        }
        Command::NoteReturn(command) => {
            let verb = if command.is_approved { "approve-return" } else { "propose-return" };
            plain(verb, &command.hub.to_string())
        }
        Command::CreateCredential(command) => {
            Some(("create-credential".to_owned(), command.name.clone(), granted(command)))
        }
        Command::RemoveCredential(command) => plain("remove-credential", &command.name),
        Command::RecordAuditEvent(RecordAuditEvent { verb, on, detail }) => {
            let fits = is_node_name(verb) && on.len() <= TEXT_BYTES_MAX && detail.len() <= TEXT_BYTES_MAX;
            fits.then(|| (verb.clone(), on.clone(), detail.clone()))
        }
        Command::SetClusterSettings(command) => {
            let (is_locked, needs_approval) = (command.lock() == Lock::Locked, command.needs_approval);
            let detail = format!("locked {is_locked} second person {needs_approval}");
            Some(("set-charter".to_owned(), "cluster".to_owned(), detail))
        }
        Command::BreakLock(BreakLock { reason }) => {
            let fits = !reason.is_empty() && reason.len() <= TEXT_BYTES_MAX;
            fits.then(|| ("break-lock".to_owned(), "cluster".to_owned(), reason.clone()))
        }
        Command::BeginUpgrade(command) => Some(command.audit_text()),
        Command::UpdateUpgrade(it) => {
            Some(("update-upgrade".to_owned(), it.id.to_string(), it.summary.clone()))
        }
        Command::ChangeDrills(command) => command.step.as_ref()?.audit_text(),
        Command::SetBackup(command) => Some(command.audit_text()),
        Command::ChangeLink(command) => command.audit_text(),
        Command::BeginRestore(job) => Some(job.audit_text()),
        Command::UpdateRestore(update) => update.audit_text(),
        Command::BeginRecovery(job) => {
            Some(("begin-recovery".to_owned(), job.name.clone(), format!("plan {}", job.plan)))
        }
        Command::UpdateRecovery(update) => update.audit_text(),
        Command::Approve(approve) => plain("approve", &approve.number.to_string()),
        // Receipt additions and edition raises are automatic, and plan steps are audited
        // individually. Health reports arrive every few seconds and affect only verdicts.
        Command::Audited(_)
        | Command::AssignService(_)
        | Command::ReportHealth(_)
        | Command::WithdrawReport(_)
        | Command::RaiseFences(_)
        | Command::NoteSeedSet(_)
        | Command::NoteWorker(_)
        | Command::RaiseUnlessHeld(_)
        | Command::RaiseEdition(_)
        | Command::ApplyPlan(_)
        | Command::RecordUnknownWrites(_) => None,
    }
}

impl AuditEventView {
    /// The target's name, if it was recorded as the id of one of these hubs or nodes.
    pub fn on_by_name(&self, hubs: &[super::HubView], nodes: &[super::NodeView]) -> Option<String> {
        let hub =
            |number: &str| hubs.iter().find(|hub| number.parse() == Ok(hub.id.0)).map(|hub| hub.name.clone());
        match self.verb.as_str() {
            "drain-node" | "resume-node" | "remove-node" | "set-capacity" => {
                nodes.iter().find(|node| self.on.parse() == Ok(node.id.0)).map(|node| node.name.clone())
            }
            "move-lease" | "grant-lease" | "set-lease-policy" | "note-owner" | "approve-return"
            | "finish-restore" | "propose-return" => hub(&self.on),
            "place-replicas" => {
                let (number, partition) = self.on.split_once('/')?;
                Some(format!("{}/{partition}", hub(number)?))
            }
            _ => None,
        }
    }
}

fn listed(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn granted(command: &CreateCredential) -> String {
    let hubs = if command.hubs.is_empty() { "*".to_owned() } else { listed(&command.hubs) };
    let app = if command.app.is_empty() { String::new() } else { format!(" app {}", command.app) };
    format!("roles {} hubs {hubs}{app}", listed(&command.roles))
}

/// Returns the events after number `after`, and the end of the log.
pub fn audit_events(rows: &WorkingSet, after: u64, limit: usize) -> Result<AuditPage, Needs> {
    let tx = Transaction::new(rows);
    let meta: CatalogRow = tx.get(&meta_key())?.unwrap_or_default();
    let all = Range::all(KeyBuilder::room(rows::AUDIT_EVENT), limit);
    let page = tx.range(&Range { from: audit_event_key(after.saturating_add(1)), ..all })?;
    let audit_events = page.iter().map(|(_, bytes)| decode::<AuditEventRow>(bytes).view()).collect();
    Ok(AuditPage { audit_events, last: Link { number: meta.audit_events, hash: meta.audit_hash } })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log() -> Vec<AuditEventView> {
        let mut link = Link::default();
        let one = |number: u64| {
            let text = |what: &str| format!("{what}{number}");
            let (by, verb, on, detail) = (text("by"), text("verb"), text("on"), text("how"));
            let at = Timestamp::new(i64::try_from(number).unwrap(), 0);
            let (outcome, hash) = (Outcome::Done, Bytes::new());
            let mut audit_event = AuditEventView { number, at, by, verb, on, detail, outcome, hash };
            audit_event.hash = hash_of(&mut link, &audit_event);
            audit_event
        };
        (1..=1_000).map(one).collect()
    }

    fn hash_of(link: &mut Link, audit_event: &AuditEventView) -> Bytes {
        *link = Link { number: audit_event.number, hash: hash(&link.hash, audit_event) };
        link.hash.clone()
    }

    /// The event number at which tampering is detected, if it is.
    fn noticed(audit_events: &[AuditEventView], last: &Link) -> Option<u64> {
        let end = audit_events.iter().try_fold(Link::default(), |link, audit_event| link.follow(audit_event));
        match end {
            Err(broken) => Some(broken.number),
            Ok(end) if end != *last => Some(end.number + 1),
            Ok(_) => None,
        }
    }

    #[test]
    fn edits_deletions_reordering_and_truncation_are_detected() {
        let whole = log();
        let last = whole
            .last()
            .map(|audit_event| Link { number: audit_event.number, hash: audit_event.hash.clone() })
            .unwrap();
        assert_eq!(noticed(&whole, &last), None);
        for at in 0..whole.len() {
            let shows = u64::try_from(at).unwrap() + 1;
            let mut changed = whole.clone();
            changed.get_mut(at).unwrap().by = "somebody else".to_owned();
            assert_eq!(noticed(&changed, &last), Some(shows));
            let mut deleted = whole.clone();
            deleted.remove(at);
            assert_eq!(noticed(&deleted, &last), Some(shows));
            assert_eq!(noticed(whole.get(..at).unwrap(), &last), Some(shows));
            if at > 0 {
                let mut reordered = whole.clone();
                reordered.swap(at - 1, at);
                assert_eq!(noticed(&reordered, &last), Some(shows - 1));
            }
        }
    }

    #[test]
    fn moving_text_between_fields_changes_the_hash() {
        let mut audit_event = log().swap_remove(0);
        let before = hash(&[], &audit_event);
        (audit_event.by, audit_event.verb) = ("by1v".to_owned(), "erb1".to_owned());
        assert_ne!(hash(&[], &audit_event), before);
    }
}
