//! Finds the client commands in a window of an archive.
//!
//! A log also holds commands that were refused, and retries that were deduplicated. Only applying an entry tells
//! them apart, so the scan replays the log on a staged table. That table also supplies the large values.

use std::collections::{BTreeMap, BTreeSet};

use api::{Omission, ReplayKind, ReplayOutcome, ReplayReceipt, ReplayedCommand};
use archive::Error;
use archive::link::LostRequest;
use archive::stage::StagedTable;
use archive::stage::salvage::{LogScan, Outcome};
use bytes::Bytes;
use engine::id::InstanceId;
use engine::partition::command::{Command, DeleteEntity, Purge, RequestId};
use engine::partition::view;
use engine::payload::{self, Reference};
use engine::time::Timestamp;
use futures_util::future::{LocalBoxFuture, ready};
use procedures::OperationError;
use runtime::observe::codes;

use super::ancestry::Span;
use super::requests::{client_request, describe, instance_or_entity};
use super::submit::Spool;
use super::targets::Starts;
use super::values::LoggedValues;
use super::{Logged, Replay, Visitor};

/// Positions that one message names.
const NAMED_MAX: usize = 20;

/// A hash of a request's id and content. Retries and replays of one request share it.
pub(super) type Key = [u8; 32];

fn key_of(command: &mut Command) -> Option<Key> {
    // Each partition deduplicates on its own, so requests for different instances may share an id.
    let content = format!("{:?} {:?}", command.fingerprint(), describe(command).map(|it| it.1));
    let RequestId { source, counter } = command.request_mut()?.as_ref()?;
    Some(blake3::hash(format!("{counter} {content} {source}").as_bytes()).into())
}

/// The id with which a replay sends a request that has no key of its own.
///
/// It names no archive, because after a fork several can hold the same entry.
fn replay_id(at: Timestamp, position: &str) -> RequestId {
    RequestId { source: format!("replay:{position}@{}", archive::show_time(at)), counter: 0 }
}

/// The keys that replays give a request. Release 0.1.0 named the archive.
fn replay_keys(mut command: Command, archive: &str, at: Timestamp, position: &str) -> [Option<Key>; 2] {
    let former = RequestId { source: format!("replay:{archive}:{position}"), counter: 0 };
    [replay_id(at, position), former].map(|id| {
        *command.request_mut()? = Some(id);
        key_of(&mut command)
    })
}

/// A selected command.
pub(super) struct Found {
    pub(super) archive: String,
    /// Its partition and index there.
    pub(super) entry: (u32, u64),
    pub(super) at: Timestamp,
    pub(super) id: InstanceId,
    /// The keys under which a hub may have it.
    pub(super) keys: [Key; 3],
    /// What it did in that archive.
    pub(super) original: Outcome,
    /// Where the spool has it, with its large values in place.
    pub(super) spooled: (u64, usize),
    pub(super) listed: ReplayedCommand,
}

impl Found {
    pub(super) fn is_pending(&self) -> bool {
        self.listed.outcome == ReplayOutcome::Pending
    }

    /// Leaves it to the operator, because the hub may have it for this reason.
    pub(super) fn refuse(&mut self, why: &str) {
        self.listed.outcome = ReplayOutcome::Refused;
        self.listed.error =
            Some(format!("{why}; if the hub lacks it, add --again --position {}", self.listed.position));
    }
}

/// Reports the pending commands that their hub may have refused. They are sent, because almost all were acknowledged.
pub(super) fn unverified(found: &[Found]) -> Option<Omission> {
    let unverified = found.iter().filter(|it| it.is_pending() && it.original == Outcome::Unknown);
    let positions = Vec::from_iter(unverified.map(|it| it.listed.position.as_str()));
    let (named, others) = positions.split_at(positions.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let problem = format!(
        "no snapshot shows whether the hub accepted the requests at {}{more}. A replay sends them all, so check that \
         their clients did not get an error",
        named.join(", ")
    );
    (!named.is_empty()).then_some(Omission { problem, remedy: None })
}

/// A scan and its results so far.
pub(super) struct Scan {
    request: Replay,
    /// The wanted positions: the text before the index, the first index and the last.
    positions: BTreeSet<(String, u64, u64)>,
    /// What the receiving hub descends from.
    kept: Vec<Span>,
    /// The keys so far, each with its archive.
    seen: BTreeMap<Key, String>,
    /// The instances that the replay would start.
    started: BTreeSet<String>,
    pub(super) starts: Starts,
    values: LoggedValues,
    pub(super) spool: Spool,
    pub(super) found: Vec<Found>,
    pub(super) receipt: ReplayReceipt,
}

fn parse_positions(text: &str) -> Option<(String, u64, u64)> {
    let (log, indexes) = text.rsplit_once('.')?;
    let (first, last) = indexes.split_once('-').unwrap_or((indexes, indexes));
    Some((log.to_owned(), first.parse().ok()?, last.parse().ok()?))
}

impl Scan {
    pub(super) fn new(
        request: Replay,
        archive: &str,
        kept: Vec<Span>,
        spool: Spool,
    ) -> Result<Self, OperationError> {
        let parse = |text: &String| {
            let why = || format!("{text:?} is not a log position such as 3.1207");
            parse_positions(text).ok_or_else(|| OperationError::Coded(&codes::PARAMETER_INVALID, why()))
        };
        let positions = request.options.positions.iter().map(parse).collect::<Result<_, _>>()?;
        let receipt = ReplayReceipt { archive: archive.to_owned(), ..ReplayReceipt::default() };
        Ok(Self {
            request,
            positions,
            kept,
            seen: BTreeMap::new(),
            started: BTreeSet::new(),
            starts: Starts::default(),
            values: LoggedValues::default(),
            spool,
            found: Vec::new(),
            receipt,
        })
    }

    fn is_wanted(&self, (log, index): (&str, u64), at: Timestamp, id: &str) -> bool {
        let (options, from) = (&self.request.options, (log.to_owned(), 0, 0));
        let mut earlier = self.positions.range(from..=(log.to_owned(), index, u64::MAX)).rev();
        self.request.selector.at.is_none_or(|since| at > since)
            && (options.instances.is_empty() || options.instances.iter().any(|wanted| wanted == id))
            && (self.positions.is_empty() || earlier.any(|it| index <= it.2))
    }

    fn add(&mut self, logged: Logged<'_>, scan: &mut LogScan<'_>) -> Result<(), OperationError> {
        let (archive, partition, index) = (logged.archive, logged.partition, logged.id.index);
        if self.request.options.kinds.iter().any(|it| it.controls_instance()) {
            self.starts.note(&logged, scan)?;
        }
        let (original, at) = (scan.apply(logged.id, &logged.entry)?, Timestamp::from(logged.entry.at));
        let mut command = match (logged.entry.command, original) {
            (Some(Command::StorePayload(part)), Outcome::Unknown) => {
                return Ok(self.values.add(part, &mut self.spool)?);
            }
            (None, _) | (_, Outcome::NoEffect) => return Ok(()),
            (Some(command), _) => command,
        };
        let Some(request) = client_request((partition, index), at, &command) else { return Ok(()) };
        let own_id = replay_id(at, &request.position);
        let (key, is_repeat) = self.assign_key(&mut command, own_id, archive, original);
        let [own, former] = replay_keys(command.clone(), archive, at, &request.position);
        let keys = [key, own.unwrap_or(key), former.unwrap_or(key)];
        let log = if archive == self.receipt.archive {
            partition.to_string()
        } else {
            format!("{archive}:{partition}")
        };
        if !self.is_wanted((&log, index), at, &request.id) {
            return Ok(());
        }
        let (options, position) = (&self.request.options, format!("{log}.{index}"));
        let is_kept = self.kept.iter().any(|it| it.archive == archive && index <= it.through.of(partition));
        let is_present = is_repeat || (is_kept && !options.again);
        let LostRequest { at: time, kind: word, id: text, name, .. } = request;
        let Some((kind, id)) = describe(&command).map(|it| it.0).zip(instance_or_entity(&text)) else {
            let request = api::LostRequest { position, at: time, kind: word, id: text, name };
            self.receipt.unsupported.extend((!is_present).then_some(request));
            return Ok(());
        };
        // The other kinds stop, repeat or delete work, and are often the very mistake that a restore undid.
        let is_default = options.kinds.is_empty() && !kind.controls_instance();
        if !is_default && !options.kinds.contains(&kind) {
            self.receipt.other_kinds += 1;
            if matches!(kind, ReplayKind::Terminate | ReplayKind::Purge) && self.started.remove(&text) {
                self.receipt.warnings.push(format!(
                    "the replay starts {text:?}, but leaves out its later {word} at {position}"
                ));
            }
            return Ok(());
        }
        let (outcome, error, spooled) = match (!is_present).then(|| self.keep(command, scan.table.as_mut())) {
            None => (ReplayOutcome::Present, None, (0, 0)),
            Some(Ok(spooled)) => (ReplayOutcome::Pending, None, spooled),
            Some(Err(why)) if why.is_damage() => (ReplayOutcome::Refused, Some(why.to_string()), (0, 0)),
            Some(Err(why)) => return Err(why.into()),
        };
        if (kind, outcome) == (ReplayKind::Start, ReplayOutcome::Pending) {
            self.started.insert(text.clone());
        }
        let listed = ReplayedCommand { position, at: time, kind, id: text, name, outcome, error };
        self.found.push(Found {
            archive: archive.to_owned(),
            entry: (partition, index),
            at,
            id,
            keys,
            original,
            spooled,
            listed,
        });
        Ok(())
    }

    /// Sets the id with which a command is sent. Also returns whether it repeats an earlier command of the window.
    fn assign_key(
        &mut self,
        command: &mut Command,
        own_id: RequestId,
        archive: &str,
        original: Outcome,
    ) -> (Key, bool) {
        let earlier = key_of(command).and_then(|key| self.seen.insert(key, archive.to_owned()));
        // A hub applies a key again once it has forgotten it. The receiver would take that for a retry.
        let is_reused = original == Outcome::Applied && earlier.as_deref() == Some(archive);
        if let Some(request) = command.request_mut()
            && (is_reused || self.request.options.again || request.as_ref().is_none_or(|it| it.counter > 0))
        {
            *request = Some(own_id);
        }
        let key = key_of(command).unwrap_or_default();
        let is_shared = self.seen.insert(key, archive.to_owned()).is_some_and(|it| it != archive);
        (key, is_shared || (earlier.is_some() && !is_reused))
    }

    fn value(&mut self, reference: Reference, table: Option<&mut StagedTable>) -> Result<Vec<Bytes>, Error> {
        let staged = table.map(|it| it.view(|rows| view::payload(rows, reference))).transpose()?.flatten();
        let parts = if staged.is_some() { staged } else { self.values.get(reference, &mut self.spool)? };
        parts.ok_or_else(|| {
            Error::Inconsistent("neither a snapshot nor the log holds its large value".to_owned())
        })
    }

    fn keep(
        &mut self,
        mut command: Command,
        mut table: Option<&mut StagedTable>,
    ) -> Result<(u64, usize), Error> {
        let mut read = Ok(());
        payload::visit_texts(&mut command, &mut |text| {
            let Some(reference) = Reference::parse(text) else { return };
            match self.value(reference, table.as_deref_mut()) {
                Ok(parts) => *text = String::from_utf8_lossy(&parts.concat()).into_owned(),
                Err(error) => read = Err(error),
            }
        });
        read?;
        if let Command::Purge(Purge { caller, .. }) | Command::DeleteEntity(DeleteEntity { caller, .. }) =
            &mut command
        {
            caller.clone_from(&self.request.by);
        }
        if self.request.options.dry_run { Ok((0, 0)) } else { self.spool.push(command) }
    }
}

impl Visitor for Scan {
    fn visit<'a>(
        &'a mut self,
        logged: Logged<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(ready(self.add(logged, scan)))
    }
}

/// Counts client requests, and notes when those with the given keys were applied.
///
/// The original of a replayed request counts as applied at time zero, because the hub never knew the replay's key.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) requests: u64,
    pub(super) keys: BTreeMap<Key, Option<Timestamp>>,
    /// When those keys were first used with an unknown outcome.
    pub(super) attempts: BTreeMap<Key, Timestamp>,
}

impl Tally {
    fn note(&mut self, command: &mut Command, outcome: Outcome, at: Timestamp) {
        let Some(key) = key_of(command) else { return };
        match self.keys.get_mut(&key) {
            Some(_) if outcome == Outcome::Unknown => {
                self.attempts.entry(key).or_insert(at);
            }
            Some(time) => *time = Some(at).max(*time),
            None => {}
        }
    }
}

impl Visitor for Tally {
    fn visit<'a>(
        &'a mut self,
        logged: Logged<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let (outcome, at) = (scan.apply(logged.id, &logged.entry)?, Timestamp::from(logged.entry.at));
            if let Some(mut command) = logged.entry.command.filter(|_| outcome != Outcome::NoEffect) {
                let request = client_request((logged.partition, logged.id.index), at, &command);
                self.requests += u64::from(request.is_some());
                self.note(&mut command, outcome, at);
                if let (Some(request), Some(id)) =
                    (request.filter(|_| !self.keys.is_empty()), command.request_mut())
                {
                    *id = Some(replay_id(at, &request.position));
                    // It is the very same entry, so its outcome does not matter.
                    self.note(&mut command, Outcome::Applied, Timestamp::ZERO);
                }
            }
            Ok(())
        })
    }
}
