//! Waits for the result of a client's entity call.

use std::pin::pin;
use std::time::Duration;

use engine::id::EntityId;
use engine::partition::command::{OperationResult, REPLIES_SINCE, RequestId};
use partition::messages::Unavailable;
use partition::query;
use partition::watch::Until;

use crate::Hub;

/// A failed read is repeated after this long, because a stored result triggers no more notifications.
const READ_AGAIN: Duration = Duration::from_secs(1);

impl Hub {
    /// Fails with the reason if an older node would apply an entity call as a signal, or an event without its start.
    pub fn check_replies_supported(&self) -> Result<(), String> {
        match self.cluster_version() {
            REPLIES_SINCE.. => Ok(()),
            version => Err(format!("this request needs cluster version {REPLIES_SINCE}, not {version}")),
        }
    }

    /// The result of a queued call, across leader changes. `None` if it has none when `until` resolves.
    pub async fn call_result(
        &self,
        entity: &EntityId,
        request: &RequestId,
        until: impl Future<Output = ()>,
    ) -> Result<Option<OperationResult>, Unavailable> {
        let (partition, mut until) = (entity.as_instance().partition(self.partitions()), pin!(until));
        // Register before the read, so that a result in between is not missed.
        let watch = self.watch(entity.as_instance(), Until::Ended);
        loop {
            let is_unread = match self.query(partition, query::CallResult(request.clone())).await {
                Ok(Some(result)) => return Ok(Some(result)),
                Ok(None) => false,
                Err(Unavailable::NotLeading | Unavailable::Unknown | Unavailable::Overloaded) => true,
                Err(error) => return Err(error),
            };
            tokio::select! {
                biased;
                () = &mut until => return Ok(None),
                () = watch.changed() => {}
                () = tokio::time::sleep(READ_AGAIN), if is_unread => {}
            }
        }
    }
}
