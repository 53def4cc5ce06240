//! Request ids, which identify the retries of a client call.
//!
//! The server allocates them, and `state::requests` stores the replies.

use crate::event::EventKind;
use crate::id::{fmix64, fnv1a64};
use crate::partition::command::Command;
use crate::recovery::frozen_by;

/// The id a gateway gave a client call before its first attempt, and uses again on every retry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct RequestId {
    /// The gateway's incarnation, or a caller's idempotency key.
    #[prost(string, tag = "1")]
    pub source: String,
    /// The gateway's own count; 0 with an idempotency key.
    #[prost(uint64, tag = "2")]
    pub counter: u64,
}

impl RequestId {
    /// The id of a retried start. The first attempt needs none, because its execution id identifies it.
    pub fn of_start(execution: &str) -> Self {
        Self { source: execution.to_owned(), counter: 1 }
    }

    /// The id of a request with an idempotency `key`. The prefix keeps it apart from the ids that gateways give.
    ///
    /// A key of the form `recovery-ID:...` marks a repair, which passes the freeze of that recovery.
    pub fn of_key(key: &str, hash: &str) -> Self {
        let recovery = key.split_once(':').and_then(|(reason, _)| frozen_by(reason));
        let suffix = recovery.map(|id| format!(" recovery-{id}")).unwrap_or_default();
        Self { source: format!("key:{hash}{suffix}"), counter: 0 }
    }

    /// The freeze reason that this request may pass.
    pub fn passes_freeze(&self) -> Option<&str> {
        self.source.strip_prefix("key:")?.split_once(' ').map(|(_, reason)| reason)
    }

    pub(crate) fn is_from_gateway(&self) -> bool {
        self.counter > 0
    }
}

impl Command {
    /// A digest of the name and input of a start, event or signal that has an idempotency key. It distinguishes a retry
    /// from another request with the same key (IETF, "The Idempotency-Key HTTP Header Field", section 2.4), so it omits
    /// fields that a gateway regenerates per attempt. It detects mistakes, not forgery. It is stored and must never
    /// change. A schedule command carries its own.
    pub fn fingerprint(&self) -> Option<u64> {
        let (request, name, input) = if let Self::StartOrchestration(start) = self {
            (&start.request, &start.name, &start.input)
        } else if let Self::RaiseEvent(event) = self {
            (&event.request, &event.name, &event.input)
        } else if let Self::SignalEntity(command) = self
            && let Some(EventKind::EntityOperationSignaled(signal)) = &command.event.kind
        {
            (&command.request, &signal.operation, &signal.input)
        } else if let Self::PutSchedule(put) = self {
            return put.fingerprint;
        } else if let Self::Transact(transaction) = self {
            return transaction.fingerprint();
        } else {
            return None;
        };
        if request.as_ref()?.is_from_gateway() {
            return None;
        }
        let start = if let Self::RaiseEvent(event) = self { event.or_start.as_deref() } else { None };
        Some(
            digest(name, input.as_deref())
                ^ start.map_or(0, |it| fmix64(digest(&it.name, it.input.as_deref()))),
        )
    }

    /// The request id field, if this is a client command.
    pub fn request_mut(&mut self) -> Option<&mut Option<RequestId>> {
        match self {
            Self::StartOrchestration(command) => Some(&mut command.request),
            Self::RaiseEvent(command) => Some(&mut command.request),
            Self::Suspend(command) => Some(&mut command.request),
            Self::Resume(command) => Some(&mut command.request),
            Self::Terminate(command) => Some(&mut command.request),
            Self::CancelActivity(command) => Some(&mut command.request),
            Self::Purge(command) => Some(&mut command.request),
            Self::Restart(command) => Some(&mut command.request),
            Self::Rewind(command) => Some(&mut command.request),
            Self::ResendEvents(command) => Some(&mut command.request),
            Self::SignalEntity(command) => Some(&mut command.request),
            Self::DeleteEntity(command) => Some(&mut command.request),
            Self::ReleaseLock(command) => Some(&mut command.request),
            Self::ResumeEntity(command) => Some(&mut command.request),
            Self::StopEntity(command) => Some(&mut command.request),
            Self::PutSchedule(command) => Some(&mut command.request),
            Self::ChangeSchedule(command) => Some(&mut command.request),
            Self::ImportInstance(command) => Some(&mut command.request),
            Self::Transact(command) => Some(&mut command.request),
            Self::HoldSingleton(command) => Some(&mut command.request),
            Self::StorePayload(_)
            | Self::CompleteOrchestrationTurn(_)
            | Self::CompleteActivity(_)
            | Self::CompleteActivities(_)
            | Self::CompleteTurns(_)
            | Self::CompleteEntityBatch(_)
            | Self::ReceiveMessages(_)
            | Self::AcknowledgeMessages(_)
            | Self::RaiseEpoch(_)
            | Self::FireTimers(_)
            | Self::Sweep(_)
            | Self::BackfillIndex(_)
            | Self::Recheck(_)
            | Self::MarkStuck(_)
            | Self::ForceTerminate(_)
            | Self::ConfigureFeed(_)
            | Self::AppendLeaseEvents(_)
            | Self::ReportBackup(_)
            | Self::AcknowledgeFeed(_)
            | Self::FireSchedule(_)
            | Self::MarkEntityStuck(_)
            | Self::Maintain(_)
            | Self::Install(_)
            | Self::AdvanceEntity(_) => None,
        }
    }
}

fn digest(name: &str, input: Option<&str>) -> u64 {
    let input = crate::payload::packed::plain(input.unwrap_or_default());
    fmix64(fnv1a64(name.as_bytes())) ^ fnv1a64(input.as_bytes())
}
