//! Adapts the work item stream to a Dapr worker.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use node::Hub;
use outlast_proto::durable_task as proto;
use partition::dispatch::NAME_OMITTED;
use peers::gateway::work::token_of;
use prost::Message as _;
use proto::work_item::Request;

use super::{DAPR_CAPABILITY, EXECUTION_ID_TAG, content_of, delimited};
use crate::grpc::origin::Origin;

const WORK_ITEM_ACTIVITY: u32 = 2;
const WORK_ITEM_ENTITY: u32 = 5;
/// Holds the tags in the Durable Task protocol.
const ACTIVITY_EXECUTION_ID: u32 = 7;

/// The evidence that a worker uses Dapr's dialect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::grpc::workers) enum DaprWorker {
    /// It sent Dapr's capabilities.
    Declared,
    /// It is a Python worker with an empty request, as in Dapr 1.18. It gets no pings. Only the activities
    /// of Dapr workflows are adapted, because other workers can look like this too.
    Presumed,
}

impl DaprWorker {
    /// `WorkItem { healthPing }` for a declared worker.
    pub(in crate::grpc::workers) const PING: &[u8] = &[0x32, 0];

    pub(in crate::grpc::workers) fn of(call: &Origin, request: &proto::GetWorkItemsRequest) -> Option<Self> {
        if request.capabilities.contains(&DAPR_CAPABILITY) {
            call.peer.is_dapr.store(true, Ordering::Relaxed);
            return Some(Self::Declared);
        }
        (call.is_python() && *request == proto::GetWorkItemsRequest::default()).then_some(Self::Presumed)
    }

    /// `None` for an entity batch, which the worker would hold unanswered. It goes to another worker.
    pub(in crate::grpc::workers) fn adapt(self, hub: &Hub, item: Bytes) -> Option<Bytes> {
        if self == Self::Declared
            && content_of(&item, WORK_ITEM_ENTITY).is_some()
            && let Some(token) = token_of(&item, hub.dispatch())
        {
            hub.reassign_unregistered(&token, NAME_OMITTED);
            return None;
        }
        Some(self.with_execution_id(&item).unwrap_or(item))
    }

    /// Replaces an activity's tags with its task execution id.
    fn with_execution_id(self, item: &[u8]) -> Option<Bytes> {
        content_of(content_of(item, WORK_ITEM_ACTIVITY)?, ACTIVITY_EXECUTION_ID)?;
        let mut item = proto::WorkItem::decode(item).ok()?;
        let Some(Request::ActivityRequest(activity)) = &mut item.request else { return None };
        let id = std::mem::take(&mut activity.tags).remove(EXECUTION_ID_TAG);
        let id = id.or((self == Self::Declared).then(String::new))?;
        // A decoder merges the two occurrences of the activity.
        let added = delimited(WORK_ITEM_ACTIVITY, &delimited(ACTIVITY_EXECUTION_ID, id.as_bytes()));
        Some([item.encode_to_vec(), added].concat().into())
    }
}
