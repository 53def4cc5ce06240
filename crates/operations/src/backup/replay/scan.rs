//! Finds the client commands in a window of an archive.
//!
//! A log also holds commands that were refused, and retries that were deduplicated. Only applying an entry tells
//! them apart, so the scan replays the log on a staged table. That table also supplies the large values.

use std::collections::{BTreeMap, BTreeSet};

use api::{ReplayOutcome, ReplayReceipt, ReplayedCommand};
use archive::Error;
use archive::link::LostRequest;
use archive::stage::StagedTable;
use archive::stage::salvage::{LogScan, Outcome};
use bytes::Bytes;
use engine::id::InstanceId;
use engine::partition::command::{Command, DeleteEntity, Purge};
use engine::partition::view;
use engine::payload::{Reference, packed};
use engine::time::Timestamp;
use futures_util::future::{LocalBoxFuture, ready};
use procedures::OperationError;
use runtime::observe::codes;

use super::ancestry::Span;
use super::keys::{IdAssigner, IdScheme, Key, Keys, Source, key_of};
use super::requests::{client_request, describe, instance_or_entity};
use super::scope::Scope;
use super::stops::{Stop, Stops};
use super::submit::Spool;
use super::targets::StartTimes;
use super::values::LoggedValues;
use super::{ArchivedEntry, Replay, Visitor};
use crate::backup::purge_survey::parent_of;

/// The offset and length of a command in the spool.
type Spooled = (u64, usize);

/// A selected command.
pub(super) struct SelectedCommand {
    pub(super) archive: String,
    /// Its partition and index there.
    pub(super) entry: (u32, u64),
    pub(super) at: Timestamp,
    pub(super) id: InstanceId,
    pub(super) keys: Keys,
    /// What it did in that archive.
    pub(super) original: Outcome,
    /// Whether the operator overrides its refusals, with `again` and its position. A range of positions only filters.
    pub(super) is_forced: bool,
    /// Where the spool has it, with its large values in place.
    pub(super) spooled: Spooled,
    /// Its instance's parent, if an erasure has followed. That may have reached the instance without naming it.
    pub(super) parent: Option<InstanceId>,
    pub(super) listed: ReplayedCommand,
}

impl SelectedCommand {
    pub(super) fn is_pending(&self) -> bool {
        self.listed.outcome == ReplayOutcome::Pending
    }

    #[cfg(test)]
    pub(super) fn start_at(archive: &str, entry: (u32, u64)) -> Self {
        let listed = ReplayedCommand {
            position: format!("{}.{}", entry.0, entry.1),
            at: String::new(),
            kind: api::ReplayKind::Start,
            id: "order".to_owned(),
            name: String::new(),
            outcome: ReplayOutcome::Pending,
            error: None,
        };
        let (archive, id) = (archive.to_owned(), InstanceId::parse("order").unwrap());
        let (at, original) = (Timestamp::ZERO, Outcome::Applied);
        Self {
            archive,
            entry,
            at,
            id,
            keys: Keys::default(),
            original,
            is_forced: false,
            spooled: (0, 0),
            parent: None,
            listed,
        }
    }

    /// Leaves it to the operator, because the hub may have it for this reason.
    pub(super) fn refuse(&mut self, why: &str) {
        self.refuse_unless(why, "if the hub lacks it");
    }

    /// Refuses it if its client may have got an error.
    pub(super) fn refuse_unverified(&mut self) {
        if self.original == Outcome::Unknown {
            self.refuse_unless("no snapshot shows whether the hub accepted it", "if its client got no error");
        }
    }

    /// Refuses it, and says when and how the operator overrides that.
    pub(super) fn refuse_unless(&mut self, why: &str, when: &str) {
        self.listed.outcome = ReplayOutcome::Refused;
        self.listed.error = Some(format!("{why}; {when}, add --again --position {}", self.listed.position));
    }
}

/// A scan and its results so far.
pub(super) struct Scan {
    request: Replay,
    scope: Scope,
    /// The wanted positions: the text before the index, the first index and the last.
    positions: BTreeSet<(String, u64, u64)>,
    /// What the receiving hub descends from.
    kept: Vec<Span>,
    ids: IdAssigner,
    pub(super) stops: Stops,
    pub(super) starts: StartTimes,
    values: LoggedValues,
    pub(super) spool: Spool,
    pub(super) found: Vec<SelectedCommand>,
    pub(super) receipt: ReplayReceipt,
}

fn parse_positions(text: &str) -> Option<(String, u64, u64)> {
    let (log, indexes) = text.rsplit_once('.')?;
    let (first, last) = indexes.split_once('-').unwrap_or((indexes, indexes));
    Some((log.to_owned(), first.parse().ok()?, last.parse().ok()?))
}

/// A command's first outcome, its error and its place in the spool. It is not spooled if the hub has it.
fn outcome_of(
    spooled: Option<Result<Spooled, Error>>,
) -> Result<(ReplayOutcome, Option<String>, Spooled), Error> {
    match spooled {
        None => Ok((ReplayOutcome::Present, None, (0, 0))),
        Some(Ok(spooled)) => Ok((ReplayOutcome::Pending, None, spooled)),
        Some(Err(why)) if why.is_damage() => Ok((ReplayOutcome::Refused, Some(why.to_string()), (0, 0))),
        Some(Err(why)) => Err(why),
    }
}

impl Scan {
    pub(super) fn new(
        request: Replay,
        archive: &str,
        kept: Vec<Span>,
        spool: Spool,
        scheme: IdScheme,
    ) -> Result<Self, OperationError> {
        let parse = |text: &String| {
            let why = || format!("{text:?} is not a log position such as 3.1207");
            parse_positions(text).ok_or_else(|| OperationError::Coded(&codes::PARAMETER_INVALID, why()))
        };
        let positions = request.options.positions.iter().map(parse).collect::<Result<_, _>>()?;
        let receipt = ReplayReceipt { archive: archive.to_owned(), ..ReplayReceipt::default() };
        Ok(Self {
            ids: IdAssigner::new(scheme),
            scope: Scope::of(&request),
            request,
            positions,
            kept,
            stops: Stops::default(),
            starts: StartTimes::default(),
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

    fn add(&mut self, logged: ArchivedEntry<'_>, scan: &mut LogScan<'_>) -> Result<(), OperationError> {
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
        let source = Source { archive, position: &request.position, at };
        let (keys, is_repeat) = self.ids.assign(&mut command, source, original);
        let log = if archive == self.receipt.archive {
            partition.to_string()
        } else {
            format!("{archive}:{partition}")
        };
        let (options, position) = (&self.request.options, format!("{log}.{index}"));
        let described = describe(&command).map(|it| it.0).zip(instance_or_entity(&request.id));
        if let Some((kind, id)) = described.as_ref().filter(|it| it.0.controls_instance()) {
            self.stops.note(id, Stop { kind: *kind, order: (at, index), position: position.clone() });
        }
        if !self.is_wanted((&log, index), at, &request.id) || logged.erasures.covers(&request.id, at) {
            return Ok(());
        }
        let is_kept = self.kept.iter().any(|it| it.archive == archive && index <= it.through.of(partition));
        let is_forced = options.again && self.positions.contains(&(log, index, index));
        let is_present = is_repeat || (is_kept && !options.again);
        let LostRequest { at: time, kind: word, id: text, name, .. } = request;
        let Some((kind, id)) = described else {
            let request = api::LostRequest { position, at: time, kind: word, id: text, name };
            self.receipt.unsupported.extend((!is_present).then_some(request));
            return Ok(());
        };
        let table = scan.table.as_mut().filter(|_| logged.erasures.any_after(at));
        let parent = table.map(|it| parent_of(it, &id)).transpose()?.flatten();
        if parent.as_ref().is_some_and(|it| logged.erasures.covers(it.as_str(), at)) {
            return Ok(());
        }
        // The other kinds stop, repeat or delete work, and are often the very mistake that a restore undid.
        let is_default = options.kinds.is_empty() && !kind.controls_instance();
        if !is_default && !options.kinds.contains(&kind) {
            self.receipt.other_kinds += 1;
            return Ok(());
        }
        let (outcome, error, spooled) =
            outcome_of((!is_present).then(|| self.keep(command, scan.table.as_mut())))?;
        let listed = ReplayedCommand { position, at: time, kind, id: text, name, outcome, error };
        self.found.push(SelectedCommand {
            archive: archive.to_owned(),
            entry: (partition, index),
            at,
            id,
            keys,
            original,
            is_forced,
            spooled,
            parent,
            listed,
        });
        Ok(())
    }

    fn value(&mut self, reference: Reference, table: Option<&mut StagedTable>) -> Result<Vec<Bytes>, Error> {
        let staged = table.map(|it| it.view(|rows| view::payload(rows, reference))).transpose()?.flatten();
        let parts = if staged.is_some() { staged } else { self.values.get(reference, &mut self.spool)? };
        parts.ok_or_else(|| {
            Error::Inconsistent("neither a snapshot nor the log holds its large value".to_owned())
        })
    }

    fn keep(&mut self, mut command: Command, mut table: Option<&mut StagedTable>) -> Result<Spooled, Error> {
        let mut read = Ok(());
        command.visit_texts(&mut |text| {
            let Some(reference) = Reference::parse(text) else { return packed::unpack(text) };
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
    fn reads(&self, partition: u32, partitions: u32) -> bool {
        self.scope.reads(partition, partitions)
    }

    fn visit<'a>(
        &'a mut self,
        logged: ArchivedEntry<'a>,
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
    pub(super) scope: Scope,
    pub(super) requests: u64,
    pub(super) keys: BTreeMap<Key, Option<Timestamp>>,
    /// When those keys were first used with an unknown outcome.
    pub(super) attempts: BTreeMap<Key, Timestamp>,
}

impl Tally {
    fn note(&mut self, key: Key, outcome: Outcome, at: Timestamp) {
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
    fn reads(&self, partition: u32, partitions: u32) -> bool {
        self.scope.reads(partition, partitions)
    }

    fn visit<'a>(
        &'a mut self,
        logged: ArchivedEntry<'a>,
        scan: &'a mut LogScan<'_>,
    ) -> LocalBoxFuture<'a, Result<(), OperationError>> {
        Box::pin(async move {
            let (outcome, at) = (scan.apply(logged.id, &logged.entry)?, Timestamp::from(logged.entry.at));
            if let Some(mut command) = logged.entry.command.filter(|_| outcome != Outcome::NoEffect) {
                let request = client_request((logged.partition, logged.id.index), at, &command);
                self.requests += u64::from(request.as_ref().is_some_and(|it| self.scope.includes(&it.id)));
                if let Some(key) = key_of(&mut command) {
                    self.note(key, outcome, at);
                }
                if let Some(request) = request.filter(|_| !self.keys.is_empty()) {
                    let source = Source { archive: logged.archive, position: &request.position, at };
                    // It is the very same entry, so its outcome does not matter.
                    for (_, key) in source.replay_keys(&command) {
                        self.note(key, Outcome::Applied, Timestamp::ZERO);
                    }
                }
            }
            Ok(())
        })
    }
}
