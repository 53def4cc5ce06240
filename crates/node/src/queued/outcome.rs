//! Records the outcome of an attempt to send a queued write.

use engine::partition::effect::{Refusal, Reply};
use partition::messages::Unavailable;
use partition::mutants;

use crate::queued::QueueError;
use crate::queued::store::{Ended, Store};

/// Records an attempt's outcome. Returns whether the next write may follow.
pub(crate) fn settle(
    store: &mut Store,
    number: u64,
    is_first: bool,
    answer: Result<Reply, Unavailable>,
) -> Result<bool, QueueError> {
    let (ended, refused) = match answer {
        Ok(Reply::Refused(refusal)) => (Ended::Refused, why(refusal).to_owned()),
        Ok(Reply::Done | Reply::Unchanged | Reply::Started { .. } | Reply::Purged { .. }) => {
            (Ended::Done, String::new())
        }
        Err(why @ (Unavailable::TooLarge { .. } | Unavailable::Undeliverable { .. })) => {
            (Ended::Refused, why.to_string())
        }
        Err(Unavailable::Unknown) => return store.mark_outcome_unknown(number).map(|()| false),
        Err(
            Unavailable::NotLeading
            | Unavailable::NotServing
            | Unavailable::Overloaded
            | Unavailable::Halted(_)
            | Unavailable::Frozen
            | Unavailable::DiskFull,
        ) => {
            // This attempt was not applied, but an earlier one may have been.
            if is_first || mutants::active("queued-write-forgets-its-first-attempt") {
                store.retry(number)?;
            }
            return Ok(false);
        }
    };
    store.end(number, ended, refused)
}

/// Describes a partition's refusal of a queued write.
fn why(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::InstanceNotFound => "the instance does not exist",
        Refusal::InstanceExists => "an instance with this id already exists",
        Refusal::InboxFull | Refusal::MailboxFull => "the inbox or mailbox is full",
        Refusal::PayloadMissing => "it contains text that is reserved for large payload references",
        Refusal::KeyReused => "its idempotency key was used for another request",
        Refusal::StaleWorkItem
        | Refusal::ScheduleChanged
        | Refusal::Conflict
        | Refusal::Fenced
        | Refusal::EpochOver
        | Refusal::NotEnded
        | Refusal::NotFailed
        | Refusal::UsedEntities
        | Refusal::HistoryTooLarge
        | Refusal::InvalidResetPoint
        | Refusal::TooManySchedules => "its partition rejected it",
    }
}
