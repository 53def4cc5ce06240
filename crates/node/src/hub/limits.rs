//! Changes a hub's limits, and refuses inputs, events and signals that exceed its workers' size limit.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use engine::catalog::{self, HubLimits, HubView, IdReuse, SetLimits};
use engine::id::InstanceId;
use engine::partition::command::{Command, HOLDING_SINCE};
use futures_util::future::BoxFuture;
use partition::dispatch::{HEADROOM_BYTES, ITEM_BYTES_MIN, SizeCheck, WorkerCoverage};
use partition::messages::Unavailable;
use partition::query;
use prost::Message as _;
use runtime::config::IdReusePolicy;

use crate::catalog::access::audited;
use crate::hubs::to_its_end;
use crate::{Hub, HubError, Node};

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
            return large(event.input.as_ref()?.len()).map(Self::Event);
        }
        let Command::SignalEntity(signal) = command else { return None };
        large(signal.event.encoded_len()).map(Self::Signal)
    }
}

impl Hub {
    /// The cluster version that this node knows to be agreed.
    pub fn cluster_version(&self) -> u32 {
        self.gateway.agreed().cluster_version()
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

impl Node {
    /// The limits of a new hub. It holds instances by default, once all nodes can.
    pub async fn first_limits(&self, holds: Option<bool>) -> Result<Option<HubLimits>, HubError> {
        let holds = match holds {
            Some(holds) => holds,
            None => self.catalog.has_cluster_version(HOLDING_SINCE).await?,
        };
        Ok(holds.then(|| HubLimits { version: 1, holds, ..HubLimits::default() }))
    }

    /// Changes a hub's limits. They apply on this node at once, and on others when they read the catalog.
    pub async fn set_limits(self: &Arc<Self>, command: SetLimits, by: &str) -> Result<HubView, HubError> {
        let (node, name) = (Arc::clone(self), command.hub.clone());
        let command = audited(by, catalog::Command::SetLimits(command));
        to_its_end(async move {
            let (catalog::Reply::Done(view) | catalog::Reply::Unchanged(view)) =
                node.catalog().change_hub(&name, command).await?
            else {
                return Err(Unavailable::Unknown.into());
            };
            node.apply_limits(&view);
            Ok(view)
        })
        .await
    }

    /// The hub's own id reuse policy, or else this node's setting.
    pub fn id_reuse_policy(&self, hub: &Hub) -> IdReusePolicy {
        let policy = hub.limits.lock().unwrap_or_else(PoisonError::into_inner).id_reuse();
        match policy {
            IdReuse::Inherit => self.config.hubs.id_reuse_policy,
            IdReuse::Reject => IdReusePolicy::Reject,
            IdReuse::ReplaceFinished => IdReusePolicy::ReplaceFinished,
        }
    }

    pub(crate) fn apply_limits(&self, view: &HubView) {
        if let Some(hub) = self.hub_here(view.id).filter(|_| view.limits.version > 0) {
            hub.dispatch().set_limits(&view.limits);
            let mut limits = hub.limits.lock().unwrap_or_else(PoisonError::into_inner);
            if view.limits.version > limits.version {
                limits.clone_from(&view.limits);
            }
        }
    }
}
