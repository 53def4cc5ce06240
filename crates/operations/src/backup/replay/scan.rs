//! Finds the client commands in a window of an archive.
//!
//! A log also holds commands that were refused, and retries that were deduplicated. Only applying an entry tells
//! them apart, so the scan replays the log on a staged table. That table also supplies the large values.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{ReplayKind, ReplayOutcome, ReplayedCommand};
use archive::link::LostRequest;
use archive::stage::{Entries, Meter, Source, StagedTable};
use archive::{Archive, show_time};
use engine::catalog::backup::CutPoint;
use engine::event::EventKind;
use engine::id::{EntityId, InstanceId};
use engine::partition::command::{Command, DeleteEntity, Purge};
use engine::partition::effect::Effect;
use engine::partition::view;
use engine::payload::{self, Reference};
use engine::time::Timestamp;
use procedures::OperationError;

use super::{Replay, took_effect};
use crate::backup::Scratch;
use crate::backup::instance::staged_value;

/// Bounds on what one replay holds in memory.
const COMMANDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 128 << 20;
/// The other kinds stop, repeat or delete work, and are often the very mistake that a restore undid.
const DEFAULT_KINDS: &[ReplayKind] = &[ReplayKind::Start, ReplayKind::Raise, ReplayKind::Signal];

/// A selected command, with its large values in place.
pub(super) struct Found {
    pub(super) partition: u32,
    pub(super) index: u64,
    pub(super) at: Timestamp,
    pub(super) id: InstanceId,
    pub(super) command: Command,
    pub(super) listed: ReplayedCommand,
}

/// A scan and its results so far.
pub(super) struct Scan {
    request: Replay,
    positions: BTreeSet<String>,
    archive: Archive,
    meter: Arc<Meter>,
    bytes: usize,
    pub(super) found: Vec<Found>,
    pub(super) other_kinds: u64,
}

impl Scan {
    pub(super) fn new(request: Replay, archive: Archive, meter: Arc<Meter>) -> Self {
        let positions = request.options.positions.iter().cloned().collect();
        Self { request, positions, archive, meter, bytes: 0, found: Vec::new(), other_kinds: 0 }
    }

    /// Reads the entries after `start`, up to index `last` or the end of the window.
    pub(super) async fn read_partition(
        &mut self,
        partition: u32,
        start: CutPoint,
        last: u64,
        scratch: &Scratch,
    ) -> Result<(), OperationError> {
        let (archive, meter) = (self.archive.clone(), Arc::clone(&self.meter));
        for_each_applied((&archive, partition), (start, last), scratch, &meter, &mut |applied, table| {
            if self.request.until.is_some_and(|until| applied.at > until) {
                return Ok(false);
            }
            if let Some(found) = self.select(partition, applied.index, applied.at, applied.command) {
                self.keep(found, table)?;
            }
            Ok(true)
        })
        .await
    }

    fn select(&mut self, partition: u32, index: u64, at: Timestamp, command: Command) -> Option<Found> {
        let (kind, id, name) = describe(&command)?;
        let (options, position) = (&self.request.options, format!("{partition}.{index}"));
        let is_wanted = self.request.selector.at.is_none_or(|since| at > since)
            && (options.instances.is_empty() || options.instances.iter().any(|wanted| wanted == id))
            && (self.positions.is_empty() || self.positions.contains(&position));
        let is_of_kind =
            if options.kinds.is_empty() { DEFAULT_KINDS } else { &options.kinds }.contains(&kind);
        self.other_kinds += u64::from(is_wanted && !is_of_kind);
        if !is_wanted || !is_of_kind {
            return None;
        }
        let listed = ReplayedCommand {
            position,
            at: show_time(at),
            kind,
            id: id.to_owned(),
            name: name.to_owned(),
            outcome: ReplayOutcome::Pending,
            error: None,
        };
        let id =
            EntityId::parse(id).map(|it| it.as_instance().clone()).or_else(|_| InstanceId::parse(id)).ok()?;
        Some(Found { partition, index, at, id, command, listed })
    }

    fn keep(&mut self, mut found: Found, table: &mut StagedTable) -> Result<(), OperationError> {
        let mut read = Ok(());
        payload::visit_texts(&mut found.command, &mut |text| match Reference::parse(text)
            .map(|it| staged_value(table, it))
        {
            Some(Ok(parts)) => *text = String::from_utf8_lossy(&parts.concat()).into_owned(),
            Some(Err(error)) => read = Err(error),
            None => {}
        });
        read?;
        if let Command::Purge(Purge { caller, .. }) | Command::DeleteEntity(DeleteEntity { caller, .. }) =
            &mut found.command
        {
            caller.clone_from(&self.request.by);
        }
        self.bytes += found.command.encoded_len();
        self.found.push(found);
        if self.found.len() > COMMANDS_MAX || self.bytes > BYTES_MAX {
            return Err(OperationError::RestoreRefused(format!(
                "the window holds more than {COMMANDS_MAX} commands or {} MiB; split it with --until and --since",
                BYTES_MAX >> 20
            )));
        }
        Ok(())
    }
}

/// A command that changed its partition.
pub(in crate::backup) struct Applied {
    pub(in crate::backup) index: u64,
    pub(in crate::backup) at: Timestamp,
    pub(in crate::backup) command: Command,
}

/// Replays the entries after `start` up to `last`, and visits those that took effect until `visit` returns `false`.
pub(in crate::backup) async fn for_each_applied(
    (archive, partition): (&Archive, u32),
    (start, last): (CutPoint, u64),
    scratch: &Scratch,
    meter: &Meter,
    visit: &mut dyn FnMut(Applied, &mut StagedTable) -> Result<bool, OperationError>,
) -> Result<(), OperationError> {
    let mut entries = Entries::open(archive, partition, (start.index, last), meter).await?;
    let mut table =
        Source::open(archive, partition, start, meter).await?.stage(&scratch.disk, &scratch.path).await?;
    while let Some((id, entry)) = entries.next_entry().await? {
        let digest = table.view(view::meta)?.digest;
        let effects = table.replay(id, entry.as_ref())?;
        let Some((at, Some(command))) = entry.map(|it| (Timestamp::from(it.at), it.command)) else {
            continue;
        };
        // A deduplicated retry repeats the first reply, but changes no row.
        let was_applied = effects.iter().any(|it| matches!(it, Effect::Reply(reply) if took_effect(reply)))
            && table.view(view::meta)?.digest != digest;
        if was_applied && !visit(Applied { index: id.index, at, command }, &mut table)? {
            break;
        }
    }
    Ok(())
}

/// Describes a client's command for a receipt, also if it cannot be replayed.
pub(in crate::backup) fn client_request(
    (partition, index): (u32, u64),
    at: Timestamp,
    command: &Command,
) -> Option<LostRequest> {
    let (kind, id, name) = match command {
        Command::Transact(_) => ("transaction", "", ""),
        Command::PutSchedule(it) => ("schedule", it.name.as_str(), ""),
        Command::ChangeSchedule(it) => ("schedule", it.name.as_str(), ""),
        Command::ReleaseLock(it) => ("unlock", it.entity.as_str(), ""),
        Command::StopEntity(it) => ("stop-entity", it.entity.as_str(), ""),
        Command::ResumeEntity(it) => ("resume-entity", it.entity.as_str(), ""),
        Command::ImportInstance(it) => ("import", it.instance.as_str(), ""),
        other => describe(other).map(|(kind, id, name)| (kind.as_str(), id, name))?,
    };
    let [kind, id, name] = [kind, id, name].map(str::to_owned);
    Some(LostRequest { position: format!("{partition}.{index}"), at: show_time(at), kind, id, name })
}

/// Kind, id and name of a command that can be replayed.
fn describe(command: &Command) -> Option<(ReplayKind, &str, &str)> {
    Some(match command {
        Command::StartOrchestration(it) => (ReplayKind::Start, &it.instance, &it.name),
        Command::RaiseEvent(it) => (ReplayKind::Raise, &it.instance, &it.name),
        Command::SignalEntity(it) => {
            let Some(EventKind::EntityOperationSignaled(signal)) = &it.event.kind else { return None };
            (ReplayKind::Signal, &it.entity, &signal.operation)
        }
        Command::Suspend(it) => (ReplayKind::Suspend, &it.instance, ""),
        Command::Resume(it) => (ReplayKind::Resume, &it.instance, ""),
        Command::Terminate(it) => (ReplayKind::Terminate, &it.instance, ""),
        Command::Restart(it) => (ReplayKind::Restart, &it.instance, ""),
        Command::Rewind(it) => (ReplayKind::Rewind, &it.instance, ""),
        // Only retention purges by age.
        Command::Purge(it) if it.only.as_ref().is_none_or(|only| only.ended_for_seconds == 0) => {
            (ReplayKind::Purge, &it.instance, "")
        }
        Command::DeleteEntity(it) => (ReplayKind::Purge, &it.entity, ""),
        // An allowlist: worker results and commands that are added later must never be resubmitted.
        _ => return None,
    })
}
