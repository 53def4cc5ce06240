//! Counts a hub's client and worker requests by outcome.
//!
//! Retries that changed nothing and partition-internal work are not counted. Gauges are read at
//! scrape time (`http_api`).

use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use runtime::observe::metrics::HubMetrics;

/// What to count for a command, saved while it is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    Event,
    Turn,
    ActivityDone,
    ActivityFailed,
    /// An entity batch, with its number of operations.
    Batch(usize),
    Other,
}

impl Counted {
    pub(crate) fn of(command: &Command) -> Self {
        match command {
            Command::RaiseEvent(_) => Self::Event,
            Command::CompleteOrchestrationTurn(_) => Self::Turn,
            Command::CompleteActivity(answer) if answer.failure.is_some() => Self::ActivityFailed,
            Command::CompleteActivity(_) => Self::ActivityDone,
            Command::CompleteEntityBatch(answer) => Self::Batch(answer.results.len()),
            Command::StartOrchestration(_)
            | Command::CompleteActivities(_)
            | Command::CompleteTurns(_)
            | Command::Suspend(_)
            | Command::Resume(_)
            | Command::CancelActivity(_)
            | Command::Terminate(_)
            | Command::Purge(_)
            | Command::Restart(_)
            | Command::Rewind(_)
            | Command::SignalEntity(_)
            | Command::DeleteEntity(_)
            | Command::ReleaseLock(_)
            | Command::ResumeEntity(_)
            | Command::StopEntity(_)
            | Command::StorePayload(_)
            | Command::MarkEntityStuck(_)
            | Command::Maintain(_)
            | Command::AdvanceEntity(_)
            | Command::ReceiveMessages(_)
            | Command::AcknowledgeMessages(_)
            | Command::RaiseEpoch(_)
            | Command::FireTimers(_)
            | Command::Sweep(_)
            | Command::BackfillIndex(_)
            | Command::Recheck(_)
            | Command::MarkStuck(_)
            | Command::ForceTerminate(_)
            | Command::ResendEvents(_)
            | Command::PutSchedule(_)
            | Command::ChangeSchedule(_)
            | Command::FireSchedule(_)
            | Command::ConfigureFeed(_)
            | Command::Transact(_)
            | Command::HoldSingleton(_)
            | Command::AppendLeaseEvents(_)
            | Command::ReportBackup(_)
            | Command::ImportInstance(_)
            | Command::Install(_)
            | Command::AcknowledgeFeed(_) => Self::Other,
        }
    }

    pub(crate) fn count(self, reply: &Reply, metrics: &HubMetrics) {
        match (reply, self) {
            (Reply::Started { .. }, Self::Event) => {
                metrics.events_raised.inc();
                metrics.started.inc()
            }
            (Reply::Started { .. }, _) => metrics.started.inc(),
            (Reply::Purged { count }, _) => metrics.purged.inc_by(u64::from(*count)),
            (Reply::Refused(Refusal::StaleWorkItem), _) => metrics.stale_answers.inc(),
            (Reply::Done, Self::Event) => metrics.events_raised.inc(),
            (Reply::Done, Self::Turn) => metrics.turns.inc(),
            (Reply::Done, Self::ActivityDone) => metrics.activities_completed.inc(),
            (Reply::Done, Self::ActivityFailed) => metrics.activities_failed.inc(),
            (Reply::Done, Self::Batch(operations)) => {
                metrics.operations.inc_by(u64::try_from(operations).unwrap_or(u64::MAX));
                metrics.batches.inc()
            }
            (Reply::Done, Self::Other) | (Reply::Unchanged | Reply::Refused(_), _) => return,
        };
    }
}
