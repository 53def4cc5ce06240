//! The `outlast-when-unreachable` metadata entry: queues a write if no leader is reachable.
//!
//! It applies to calls that change one instance or signal an entity. They get their usual response, with the queued
//! write's number in the `outlast-queued` metadata. The queue is in `node::queued`.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue};
use node::hub::queue_request::QueueRequest;
use node::queued::QueueError;
use runtime::observe::codes;
use tonic::{Code, Status};

use super::call::Call;
use super::origin::metadata_value;
use super::rpc::Rpc;
use super::status;

impl Call {
    /// The caller's request to queue this write, if any.
    pub(super) fn queue_request(&self) -> Result<Option<QueueRequest>, Status> {
        let writes = matches!(
            self.rpc,
            Rpc::StartInstance
                | Rpc::RaiseEvent
                | Rpc::SuspendInstance
                | Rpc::ResumeInstance
                | Rpc::TerminateInstance
                | Rpc::PurgeInstances
                | Rpc::SignalEntity
        );
        if !writes {
            return Ok(None);
        }
        match metadata_value(&self.metadata, "outlast-when-unreachable") {
            None => Ok(None),
            Some(value) if value == "queue" => {
                Ok(Some(QueueRequest::new(Arc::clone(self.shared.node.queued()), self.fresh_id())))
            }
            Some(_) => {
                let message = "\"outlast-when-unreachable\" must be `queue` or omitted";
                Err(status::invalid(&codes::METADATA_INVALID, message))
            }
        }
    }
}

/// Serves a call whose write may be queued, and returns the write's number if it was.
pub(super) async fn answered<T>(
    queue_request: QueueRequest,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<(T, Option<u64>), Status> {
    let (answer, receipt) = queue_request.around(answer).await.map_err(|error| {
        let (code, kind) = match &error {
            QueueError::Full { .. } => (&codes::QUEUE_FULL, Code::ResourceExhausted),
            QueueError::File(_) => (&codes::QUEUE_BROKEN, Code::Unavailable),
            QueueError::Removed => (&codes::PEER_REMOVED, Code::Unavailable),
        };
        status::coded(code, kind, error.to_string())
    })?;
    Ok((answer?, receipt.map(|receipt| receipt.number)))
}

/// Adds a queued write's number to the response headers.
pub(super) fn add_headers(headers: &mut HeaderMap, number: Option<u64>) {
    if let Some(number) = number {
        headers.insert("outlast-queued", HeaderValue::from(number));
    }
}
