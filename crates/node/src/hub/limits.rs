//! Reads a hub's policies, and refuses inputs, events and signals that exceed its workers' size limit.

use std::sync::PoisonError;
use std::time::Duration;

use engine::catalog::{HubLimits, IdReuse};
use engine::id::InstanceId;
use engine::partition::command::Command;
use futures_util::future::BoxFuture;
use partition::dispatch::{HEADROOM_BYTES, ITEM_BYTES_MIN, SizeCheck, WorkerCoverage};
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;
use runtime::config::{Config, IdReusePolicy};

use crate::Hub;

/// Smaller requests are not checked, because the check costs a query.
const CHECKED_BYTES_MIN: usize = 16 << 10;
/// An unavailable partition is left to the request itself, which may be queued.
const CHECK_WITHIN: Duration = Duration::from_secs(2);

/// The bytes that a request adds to its target's next work item.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Addition {
    Input(usize),
    Event(usize),
    Signal(usize),
}

impl Addition {
    /// `None` for a command that needs no check.
    pub(crate) fn of(command: &Command) -> Option<Self> {
        let large = |bytes: usize| (bytes >= CHECKED_BYTES_MIN).then_some(bytes);
        if let Command::StartOrchestration(start) = command {
            let bytes = start.input.as_ref()?.len();
            return (bytes + HEADROOM_BYTES > ITEM_BYTES_MIN as usize).then_some(Self::Input(bytes));
        }
        if let Command::RaiseEvent(event) = command {
            let start = event.or_start.as_ref().and_then(|it| it.input.as_ref());
            return large(event.input.iter().chain(start).map(String::len).sum()).map(Self::Event);
        }
        let Command::SignalEntity(signal) = command else { return None };
        large(signal.event.encoded_len()).map(Self::Signal)
    }
}

impl Hub {
    /// The cluster version that this node knows to be agreed.
    pub fn cluster_version(&self) -> u32 {
        self.gateway.cluster_version().get()
    }

    /// Whether non-determinism holds an instance instead of failing it.
    pub fn holds_instances(&self) -> bool {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner).holds
    }

    /// Whether a start by an entity replaces a finished instance. The entity cannot be told of a refusal, so only the
    /// hub's own policy can forbid it.
    pub fn lets_entities_replace(&self) -> bool {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner).id_reuse() != IdReuse::Reject
    }

    /// The hub's own id reuse policy, or else this node's setting.
    pub fn id_reuse_policy(&self, config: &Config) -> IdReusePolicy {
        let policy = self.limits.lock().unwrap_or_else(PoisonError::into_inner).id_reuse();
        match policy {
            IdReuse::Inherit => config.hubs.id_reuse_policy,
            IdReuse::Reject => IdReusePolicy::Reject,
            IdReuse::ReplaceFinished => IdReusePolicy::ReplaceFinished,
        }
    }

    /// The sizes of an instance or entity and its workers' limits, if its partition answers in time.
    pub fn check_size(&self, target: &InstanceId, within: Duration) -> BoxFuture<'_, Option<SizeCheck>> {
        let size = Some(SizeCheck { target: target.as_str().to_owned(), ..SizeCheck::default() });
        let query = query::Fitness(WorkerCoverage { size, ..WorkerCoverage::default() });
        let partition = target.partition(self.partitions());
        Box::pin(
            async move { tokio::time::timeout(within, self.query(partition, query)).await.ok()?.ok()?.size },
        )
    }

    /// Fails if the addition would make the target's work item too large for every known worker.
    pub(crate) async fn check_deliverable(
        &self,
        target: &InstanceId,
        addition: Addition,
    ) -> Result<(), Unavailable> {
        let check = self.check_size(target, CHECK_WITHIN).await;
        let Some(check) = check.filter(|it| it.limit > 0) else { return Ok(()) };
        let (Addition::Input(bytes) | Addition::Event(bytes) | Addition::Signal(bytes)) = addition;
        let added = (bytes + HEADROOM_BYTES) as u64;
        let needed = match (addition, check.stored) {
            (Addition::Event(_), _) if added <= check.streaming_limit => return Ok(()),
            (Addition::Input(_), _) | (_, None) => added,
            (Addition::Event(_) | Addition::Signal(_), Some(stored)) => stored.saturating_add(added),
        };
        if needed <= check.limit {
            return Ok(());
        }
        let [bytes, bytes_max] =
            [needed, check.limit].map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        Err(Unavailable::Undeliverable { bytes, bytes_max })
    }
}

/// The limits of a new hub, which has none unless it holds instances.
pub fn first_limits(holds: bool) -> Option<HubLimits> {
    holds.then(|| HubLimits { version: 1, holds, ..HubLimits::default() })
}
