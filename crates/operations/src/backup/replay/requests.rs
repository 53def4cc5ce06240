//! Recognizes the client requests among archived commands, and describes them for receipts.

use api::ReplayKind;
use archive::link::LostRequest;
use archive::stage::salvage::{LogScan, Outcome};
use archive::{Archive, Error, Meter, show_time};
use engine::catalog::backup::CutPoint;
use engine::event::EventKind;
use engine::id::{EntityId, InstanceId};
use engine::partition::collections::{Kind, Operation, Verb};
use engine::partition::command::Command;
use engine::partition::schedules::command::Change;
use engine::time::Timestamp;
use procedures::OperationError;

use crate::backup::Scratch;

/// The id by which an instance or entity is routed.
pub(crate) fn instance_or_entity(text: &str) -> Option<InstanceId> {
    EntityId::parse(text).map(|it| it.as_instance().clone()).or_else(|_| InstanceId::parse(text)).ok()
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
    visit: &mut dyn FnMut(Applied) -> Result<bool, OperationError>,
) -> Result<(), OperationError> {
    let file = (&scratch.disk, scratch.path.as_path());
    let mut scan = LogScan::open((archive, partition), (start.index, last), file, meter).await?;
    scan.start(&[]).await?;
    while let Some((id, entry)) = scan.next_entry().await? {
        if scan.apply(id, &entry)? != Outcome::NoEffect
            && let Some(command) = entry.command
            && !visit(Applied { index: id.index, at: entry.at.into(), command })?
        {
            break;
        }
    }
    scan.gaps.pop().map_or(Ok(()), |gap| Err(Error::Inconsistent(gap).into()))
}

/// Describes a client's command for a receipt, also if it cannot be replayed.
pub(in crate::backup) fn client_request(
    (partition, index): (u32, u64),
    at: Timestamp,
    command: &Command,
) -> Option<LostRequest> {
    let changes;
    let (kind, id, name) = match command {
        Command::Transact(it) => {
            let writes = || it.operations.iter().filter(|it| it.verb() != Verb::Check);
            changes = Vec::from_iter(writes().map(describe_write)).join(", ");
            ("transaction", writes().next()?.collection.as_str(), changes.as_str())
        }
        Command::PutSchedule(it) => {
            ("schedule", it.name.as_str(), if it.create { "create" } else { "update" })
        }
        Command::ChangeSchedule(it) => {
            let change = match it.change.as_ref()? {
                Change::Pause(_) => "pause",
                Change::Resume(_) => "resume",
                Change::Delete(_) => "delete",
                Change::Trigger(_) => "trigger",
            };
            ("schedule", it.name.as_str(), change)
        }
        Command::CancelActivity(it) => ("cancel-activity", it.activity.as_ref()?.instance.as_str(), ""),
        Command::ReleaseLock(it) => ("unlock", it.entity.as_str(), ""),
        Command::StopEntity(it) => ("stop-entity", it.entity.as_str(), ""),
        Command::ResumeEntity(it) => ("resume-entity", it.entity.as_str(), ""),
        Command::ImportInstance(it) => ("import", it.instance.as_str(), ""),
        other => describe(other).map(|(kind, id, name)| (kind.as_str(), id, name))?,
    };
    let [kind, id, name] = [kind, id, name].map(str::to_owned);
    Some(LostRequest { position: format!("{partition}.{index}"), at: show_time(at), kind, id, name })
}

fn describe_write(write: &Operation) -> String {
    let Operation { collection, key, .. } = write;
    match (write.kind() == Kind::Queue, write.verb() == Verb::Put) {
        (false, true) => format!("put {collection}/{key}"),
        (false, false) => format!("remove {collection}/{key}"),
        (true, true) => format!("enqueue {collection}"),
        (true, false) => format!("dequeue {collection}"),
    }
}

/// Kind, id and name of a command that can be replayed.
pub(super) fn describe(command: &Command) -> Option<(ReplayKind, &str, &str)> {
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
