//! Keeps the selected commands in a scratch file, and sends them to the hub.

use std::sync::Arc;
use std::time::Duration;

use api::ReplayOutcome;
use archive::stage::salvage::took_effect;
use archive::{Error, Meter};
use engine::id::InstanceId;
use engine::partition::command::{Command, Entry};
use engine::partition::effect::{Refusal, Reply};
use node::Hub;
use partition::watch::Until;
use platform::{File, Mode};
use procedures::OperationError;
use prost::Message as _;

use super::scan::SelectedCommand;
use super::targets::TakenIds;
use crate::backup::Scratch;

/// How long a request waits for a worker to finish the termination before it.
const TERMINATION_WAIT: Duration = Duration::from_secs(5);

/// Encoded commands on disk, so that their size does not limit a replay. Its methods block.
pub(super) struct Spool {
    scratch: Scratch,
    file: Option<Arc<dyn File>>,
    length: u64,
}

fn failed(why: impl std::fmt::Display) -> Error {
    Error::Local(format!("the scratch file of the replay: {why}"))
}

impl Spool {
    pub(super) fn new(scratch: Scratch) -> Self {
        Self { scratch, file: None, length: 0 }
    }

    fn file(&mut self) -> std::io::Result<&Arc<dyn File>> {
        let Scratch { disk, path } = &self.scratch;
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                path.parent().map_or(Ok(()), |directory| disk.create_dir_all(directory))?;
                disk.open(path, Mode::CreatePrivate)?
            }
        };
        Ok(self.file.insert(file))
    }

    /// Returns the command's offset and size.
    pub(super) fn push(&mut self, command: Command) -> Result<(u64, usize), Error> {
        let (bytes, offset) =
            (Entry { command: Some(command), ..Entry::default() }.encode_to_vec(), self.length);
        self.file().and_then(|file| file.write_at(&bytes, offset)).map_err(failed)?;
        self.length += bytes.len() as u64;
        Ok((offset, bytes.len()))
    }

    pub(super) fn get(&mut self, (offset, size): (u64, usize)) -> Result<Command, Error> {
        let mut bytes = vec![0; size];
        self.file().and_then(|file| file.read_at(&mut bytes, offset)).map_err(failed)?;
        Entry::decode(&bytes[..]).map_err(failed)?.command.ok_or_else(|| failed("a command is missing"))
    }
}

/// Stops at the first unconfirmed command, so that no later one overtakes it.
pub(super) async fn submit_pending(
    hub: &Hub,
    commands: &mut [SelectedCommand],
    spool: &mut Spool,
    meter: &Meter,
) {
    meter.expect(commands.iter().filter(|it| it.is_pending()).map(|it| it.spooled.1 as u64).sum());
    let (mut wait, mut taken) = (TERMINATION_WAIT, TakenIds::default());
    for found in commands.iter_mut().filter(|it| it.is_pending()) {
        taken.check(found);
        if !found.is_pending() {
            continue;
        }
        (found.listed.outcome, found.listed.error) = match submit(hub, found, spool, &mut wait).await {
            Ok(Reply::Refused(refusal)) => (ReplayOutcome::Refused, Some(explain(refusal))),
            Ok(reply) if took_effect(&reply) => (ReplayOutcome::Applied, None),
            Ok(_) => (ReplayOutcome::Unchanged, None),
            Err(why) => (ReplayOutcome::Unknown, Some(why.to_string())),
        };
        if found.listed.outcome == ReplayOutcome::Unknown {
            return;
        }
        taken.note(hub, found).await;
        meter.advance(found.spooled.1 as u64);
    }
}

/// Whether an instance has not ended. It waits for a termination, until one of them has used up the `wait`.
async fn is_unfinished(hub: &Hub, id: &InstanceId, wait: &mut Duration) -> Result<bool, OperationError> {
    let (watch, mut limit) = (hub.watch(id, Until::Changed), Box::pin(tokio::time::sleep(*wait)));
    loop {
        match hub.instance(id, false).await?.filter(|it| !it.status.is_terminal()) {
            Some(it) if it.terminating && !wait.is_zero() => tokio::select! {
                biased;
                () = &mut limit => *wait = Duration::ZERO,
                () = watch.changed() => {}
            },
            instance => return Ok(instance.is_some()),
        }
    }
}

async fn submit(
    hub: &Hub,
    found: &SelectedCommand,
    spool: &mut Spool,
    wait: &mut Duration,
) -> Result<Reply, OperationError> {
    let mut command = spool.get(found.spooled)?;
    let needs_end = matches!(command, Command::Purge(_) | Command::Restart(_));
    let may_replace = start_in(&mut command).is_some_and(|it| it.reuse.is_some());
    let is_early = (needs_end || may_replace) && is_unfinished(hub, &found.id, wait).await?;
    // The hub would remember its answer, and give it to the next replay too.
    if is_early && needs_end {
        return Ok(Reply::Refused(Refusal::NotEnded));
    }
    // The original could replace only an older instance. A newer one is typically the client's own retry.
    if let Some(start) = start_in(&mut command)
        && start.reuse.is_some()
        && hub.instance(&found.id, false).await?.is_none_or(|existing| existing.created >= found.at)
    {
        start.reuse = None;
    }
    Ok(hub.submit_now(&found.id, command).await?)
}

fn start_in(command: &mut Command) -> Option<&mut engine::partition::command::StartOrchestration> {
    if let Command::RaiseEvent(event) = command {
        return event.or_start.as_deref_mut();
    }
    if let Command::StartOrchestration(start) = command { Some(start) } else { None }
}

fn explain(refusal: Refusal) -> String {
    let texts = [
        (Refusal::InstanceNotFound, "the instance does not exist"),
        (Refusal::InstanceExists, "an instance with this id exists"),
        (Refusal::NotEnded, "the instance has not ended"),
        (Refusal::NotFailed, "the instance has not failed"),
        (Refusal::InvalidResetPoint, "the instance's history has no such step to reset to"),
        (Refusal::KeyReused, "another request has used its idempotency key"),
    ];
    texts
        .iter()
        .find(|(known, _)| *known == refusal)
        .map_or_else(|| format!("{refusal:?}"), |(_, text)| (*text).to_owned())
}
