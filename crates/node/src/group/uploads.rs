//! Uploads large payloads to their partition, with bounded memory, before the command that
//! references them.
//!
//! Each part is sent after the previous one commits, so other requests wait behind at most one
//! part. The last part goes with the command. A payload that the partition has dropped meanwhile,
//! through a leader change or expiry, is uploaded again.

use std::sync::Arc;

use engine::partition::command::{Command, StorePayload};
use engine::partition::effect::{Refusal, Reply};
use partition::mailbox::Admission;
use partition::messages::{Outcome, Request, Unavailable};
use partition::payloads::{Payload, PayloadThresholds};
use peers::hold;
use peers::route::Answered;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::group::GroupHandle;

/// Maximum concurrent uploads per partition.
const CONCURRENCY_MAX: usize = 4;
/// Upload attempts before the caller is asked to retry.
const TRIES: u32 = 3;

/// The minimum accounted size of a payload. Short payloads are pipelined up to the size of one part: with a commit for
/// each of hundreds, the first would expire.
const SHORT_BYTES: usize = 2 << 10;

/// Maximum pending upload bytes per node. Further callers are asked to retry.
const NODE_BYTES_MAX: usize = 256 << 20;
const KIB: usize = 1 << 10;

/// A node's memory budget for payload uploads.
#[derive(Debug, Clone)]
pub(crate) struct UploadBudget(Arc<Semaphore>);

impl Default for UploadBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(NODE_BYTES_MAX / KIB)))
    }
}

impl UploadBudget {
    fn enter(&self, payloads: &[Payload]) -> Result<SemaphorePermit<'_>, Unavailable> {
        let kib: usize = payloads.iter().map(|payload| payload.bytes().div_ceil(KIB)).sum();
        let kib = u32::try_from(kib).unwrap_or(u32::MAX);
        self.0.try_acquire_many(kib).map_err(|_| Unavailable::Overloaded)
    }
}

/// Sends commands with large payloads to one partition.
#[derive(Debug)]
pub(crate) struct Uploads {
    budget: UploadBudget,
    places: Semaphore,
}

impl Uploads {
    pub(crate) fn new(budget: UploadBudget) -> Self {
        Self { budget, places: Semaphore::new(CONCURRENCY_MAX) }
    }

    /// Uploads the payloads, sends the command and waits for its commit.
    pub(crate) async fn submit(
        &self,
        member: &GroupHandle,
        admission: &Admission,
        (payloads, apart, command): (&[Payload], PayloadThresholds, Command),
        answered: Option<Answered<'_>>,
    ) -> Result<Reply, Unavailable> {
        let _permit = self.budget.enter(payloads)?;
        // Waiters hold shared budget, and without a leader every upload waits.
        let place = tokio::time::timeout_at(hold::until(), self.places.acquire());
        let _place = place.await.map_err(|_| Unavailable::Overloaded)?;
        for attempt in 0..TRIES {
            // Extend the expiry: on a slow link the first part may have expired before the last arrived.
            let apart = PayloadThresholds { keep: apart.keep * 4_u32.pow(attempt), ..apart };
            let mut last = None;
            let (mut whole, mut delivered) = (true, 0);
            for part in payloads.iter().flat_map(|payload| payload.parts(apart)) {
                let Some(part) = last.replace(part) else { continue };
                delivered += part.part.len().max(SHORT_BYTES);
                if delivered < apart.part_bytes {
                    member.route.send_one_way(request(part.into()));
                    continue;
                }
                (whole, delivered) = (store(member, admission, part).await?, 0);
                if !whole {
                    break;
                }
            }
            if !whole {
                continue;
            }
            // No need to wait for the last part: a command with missing payloads is refused.
            last.into_iter().for_each(|part| member.route.send_one_way(request(part.into())));
            match member
                .route
                .submit(admission, request(command.clone()), answered)
                .await
                .and_then(Outcome::into_partition)?
            {
                Reply::Refused(Refusal::PayloadMissing) => {}
                reply => return Ok(reply),
            }
        }
        Err(Unavailable::Overloaded)
    }
}

fn request(command: Command) -> Request {
    Request::Partition(command)
}

/// Uploads a part. Returns `false` if the partition has dropped the preceding parts.
async fn store(member: &GroupHandle, admission: &Admission, part: StorePayload) -> Result<bool, Unavailable> {
    match member.route.submit(admission, request(part.into()), None).await.and_then(Outcome::into_partition) {
        Ok(Reply::Refused(_)) => Ok(false),
        Ok(Reply::Done | Reply::Unchanged | Reply::Started { .. } | Reply::Purged { .. }) => Ok(true),
        // A part without its command has no visible effect.
        Err(Unavailable::Unknown) => Err(Unavailable::NotLeading),
        Err(why) => Err(why),
    }
}

#[cfg(test)]
mod tests {
    use engine::partition::command::RaiseEvent;
    use partition::payloads::take_out;

    use super::*;

    #[test]
    fn uploads_are_limited_by_the_nodes_memory_budget() {
        let budget = UploadBudget(Arc::new(Semaphore::new(300)));
        let input = Some("x".repeat(200 * KIB));
        let mut command = Command::RaiseEvent(RaiseEvent { input, ..RaiseEvent::default() });
        let payloads = take_out(&mut command, PayloadThresholds::default());
        let first = budget.enter(&payloads).expect("there is room");
        assert!(matches!(budget.enter(&payloads), Err(Unavailable::Overloaded)));
        drop(first);
        assert!(budget.enter(&payloads).is_ok());
    }
}
