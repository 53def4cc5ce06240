//! The audit log: actor, operation, target and outcome of each administrative change.
//!
//! One log entry makes the change and writes its audit event, atomically. Each event hashes itself
//! and its predecessor, so a last hash stored elsewhere reveals edits, truncation and reordering
//! ([`Link::follow`]). The node decides which commands carry an actor.

use std::fmt;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::catalog::rows::{self, CatalogRow, audit_event_key, meta_key};
use crate::catalog::{Command, Refusal, Reply, State, is_node_name};
use crate::mutants;
use crate::partition::command::RequestId;
use crate::rows::{KeyBuilder, Needs, Range, Row, Transaction, WorkingSet, decode};
use crate::time::{StoredTimestamp, Timestamp};

/// First cluster version in which a log can take in that of another cluster.
pub(super) const AUDIT_IMPORT_SINCE: u32 = 7;
/// Starts the detail of an imported event, followed by its number in the other log.
const IMPORTED: &str = "restored event ";
/// Size limit of an audit event's target and detail.
pub(super) const TEXT_BYTES_MAX: usize = 4_096;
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
        tags = "10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 30, 31, 32, 33, 34, 35, 40, 41, 42, 43, 44, 50, 51, 54, 60, 61, 62, 67, 70, 71, 100, 101, 120, 130, 140, 175, 150, 151, 190"
    )]
    pub command: Option<Command>,
    /// Identifies retries; absent for a plan step. Needs cluster version 3.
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
    /// The receiving node has refused the operation, for the reason in `detail`. From cluster version 6 on.
    #[prost(bool, tag = "4")]
    pub refused: bool,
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

/// An [`AuditEventView`] as it is stored, in the catalog and in a backup.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditEventRecord {
    /// [`AuditEventView::number`]
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// [`AuditEventView::at`]
    #[prost(message, required, tag = "2")]
    pub at: StoredTimestamp,
    /// [`AuditEventView::by`]
    #[prost(string, tag = "3")]
    pub by: String,
    /// [`AuditEventView::verb`]
    #[prost(string, tag = "4")]
    pub verb: String,
    /// [`AuditEventView::on`]
    #[prost(string, tag = "5")]
    pub on: String,
    /// [`AuditEventView::detail`]
    #[prost(string, tag = "6")]
    pub detail: String,
    /// [`AuditEventView::outcome`]
    #[prost(enumeration = "Outcome", tag = "7")]
    pub outcome: i32,
    /// [`AuditEventView::hash`]
    #[prost(bytes = "bytes", tag = "8")]
    pub hash: Bytes,
}

impl Row for AuditEventRecord {}

impl From<&AuditEventView> for AuditEventRecord {
    fn from(audit_event: &AuditEventView) -> Self {
        Self {
            number: audit_event.number,
            at: audit_event.at.into(),
            by: audit_event.by.clone(),
            verb: audit_event.verb.clone(),
            on: audit_event.on.clone(),
            detail: audit_event.detail.clone(),
            outcome: audit_event.outcome.into(),
            hash: audit_event.hash.clone(),
        }
    }
}

impl AuditEventRecord {
    /// Its decoded form.
    pub fn view(self) -> AuditEventView {
        AuditEventView {
            outcome: Outcome::try_from(self.outcome).unwrap_or(Outcome::Done),
            number: self.number,
            at: self.at.into(),
            by: self.by,
            verb: self.verb,
            on: self.on,
            detail: self.detail,
            hash: self.hash,
        }
    }
}

/// Appends events of the cluster that this one is restored from. Those that are already here are skipped.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImportAuditEvents {
    /// In the order of that cluster's log.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<AuditEventRecord>,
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
    /// The position that follows if `audit_event` is next, whatever its own hash says.
    #[must_use]
    pub fn after(&self, audit_event: &AuditEventView) -> Self {
        Self { number: self.number + 1, hash: hash(&self.hash, audit_event) }
    }

    /// Verifies that `audit_event` is the unmodified next event, and returns its position.
    pub fn follow(&self, audit_event: &AuditEventView) -> Result<Self, Broken> {
        let next = self.after(audit_event);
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

impl Audited {
    /// Its audit event, or `None` if it has none or the event is too large to keep permanently.
    pub(super) fn event(&self) -> Option<RecordAuditEvent> {
        let event = self.command.as_ref()?.policy().audit?;
        let fits = event.on.len() <= TEXT_BYTES_MAX && event.detail.len() <= DETAIL_BYTES_MAX;
        (fits && is_node_name(&self.by)).then_some(event)
    }
}

impl State<'_> {
    pub(super) fn append_audit_event(&mut self, by: &str, event: RecordAuditEvent, reply: &Reply) {
        let RecordAuditEvent { verb, on, detail, refused: _ } = event;
        let outcome = match reply {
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
        let at = Timestamp::new(self.at.seconds(), self.at.nanos() / 1_000 * 1_000);
        let (by, hash) = (by.to_owned(), Bytes::new());
        self.chain(AuditEventView { number: 0, at, by, verb, on, detail, outcome, hash });
    }

    /// The log is never rewritten, because nodes and auditors hold checkpoints. An imported event therefore gets a new
    /// number and hash, and its detail says where it came from.
    pub(super) fn import_audit_events(&mut self, command: &ImportAuditEvents) -> Reply {
        let mut imported = self.cluster_settings().audit_imported;
        for event in &command.events {
            if event.number == imported + 1 {
                imported = event.number;
                let detail = format!("{IMPORTED}{imported}: {}", event.detail);
                self.chain(AuditEventView { detail, ..event.clone().view() });
            }
        }
        self.meta.cluster_settings.get_or_insert_default().audit_imported = imported;
        Reply::Noted
    }

    fn chain(&mut self, mut audit_event: AuditEventView) {
        let number = self.meta.audit_events + 1;
        audit_event.number = number;
        let forgets = mutants::active(mutants::AUDIT_EVENT_NOT_CHAINED);
        audit_event.hash = hash(if forgets { &[] } else { &self.meta.audit_hash }, &audit_event);
        self.tx.insert(audit_event_key(number), &AuditEventRecord::from(&audit_event));
        self.meta.audit_events = number;
        self.meta.audit_hash = audit_event.hash;
    }
}

impl AuditEventView {
    /// An imported event as the other cluster's log had it, except for its hash.
    pub fn original(&self) -> Option<Self> {
        let (number, detail) = self.detail.strip_prefix(IMPORTED)?.split_once(": ")?;
        Some(Self { number: number.parse().ok()?, detail: detail.to_owned(), ..self.clone() })
    }

    /// The target's name, if it was recorded as the id of one of these hubs or nodes.
    pub fn on_by_name(&self, hubs: &[super::HubView], nodes: &[super::NodeView]) -> Option<String> {
        // A restore renames the hub that it replaces.
        let name = |hub: &super::HubView| {
            let replaced = hub.name.rsplit_once("-replaced-").filter(|_| hub.deleted.is_some());
            replaced.map_or(hub.name.as_str(), |(name, _)| name).to_owned()
        };
        let hub = |number: &str| hubs.iter().find(|hub| number.parse() == Ok(hub.id.0)).map(name);
        match self.verb.as_str() {
            // Its ids are those of another cluster.
            _ if self.detail.starts_with(IMPORTED) => None,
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

/// Returns the events after number `after`, and the end of the log.
pub fn audit_events(rows: &WorkingSet, after: u64, limit: usize) -> Result<AuditPage, Needs> {
    let tx = Transaction::new(rows);
    let meta: CatalogRow = tx.get(&meta_key())?.unwrap_or_default();
    let all = Range::all(KeyBuilder::table(rows::AUDIT_EVENT), limit);
    let page = tx.range(&Range { from: audit_event_key(after.saturating_add(1)), ..all })?;
    let audit_events = page.iter().map(|(_, bytes)| decode::<AuditEventRecord>(bytes).view()).collect();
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
