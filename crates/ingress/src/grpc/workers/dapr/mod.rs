//! The protocol dialect of Dapr Workflows.
//!
//! Dapr forked the protocol, kept the service name and reused some field numbers. Its SDKs do not identify
//! themselves, so each message is recognised by an encoding that the Durable Task protocol cannot produce,
//! and is translated before it is decoded. All other messages pass unchanged.
//!
//! - `requests`, `turns`: incoming messages. `work_items`: outgoing ones. `calls`: methods that only Dapr has.

pub(in crate::grpc) mod calls;
mod requests;
#[cfg(test)]
mod tests;
mod turns;
pub(super) mod work_items;

use prost::encoding::{WireType, encode_key, encode_varint};

pub(in crate::grpc) use self::requests::translate;
use super::message_limit::first_field;

/// Dapr's name for `CompleteOrchestratorTask`.
pub(super) const COMPLETE_TURN_PATH: &str = "/TaskHubSidecarService/CompleteWorkflowTask";
/// The activity tag that stores Dapr's task execution id, which is the same for all retries.
const EXECUTION_ID_TAG: &str = "dapr.taskExecutionId";
/// Marks a translated `GetWorkItemsRequest`. The protocol has no capability with this number.
const DAPR_CAPABILITY: i32 = 5_000;

/// One field of an encoded message.
#[derive(Clone, Copy)]
struct Field<'a> {
    number: u32,
    /// `None` unless the field is length-delimited.
    content: Option<&'a [u8]>,
    encoded: &'a [u8],
}

impl Field<'_> {
    /// Whether a boolean or an enum differs from its default.
    fn is_nonzero(self) -> bool {
        self.encoded.last() != Some(&0)
    }
}

/// Splits a message. A malformed rest becomes field 0, so that it is copied and the decoder rejects it.
fn fields(mut message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let is_delimited = *message.first()? & 7 == WireType::LengthDelimited as u8;
        let whole = first_field(message).filter(|(_, content)| content.end <= message.len());
        let (number, content) = whole.unwrap_or((0, 0..message.len()));
        let (encoded, rest) = message.split_at(content.end);
        message = rest;
        Some(Field { number, content: encoded.get(content).filter(|_| is_delimited), encoded })
    })
}

fn content_of(message: &[u8], number: u32) -> Option<&[u8]> {
    fields(message).find(|field| field.number == number)?.content
}

fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut encoded);
    encode_varint(u64::try_from(content.len()).unwrap_or(u64::MAX), &mut encoded);
    encoded.extend_from_slice(content);
    encoded
}

/// Fails if a `TaskRouter` names a target app (field 2) other than its source app (field 1).
fn check_router(router: &[u8]) -> Result<(), String> {
    match content_of(router, 2) {
        Some(target) if !target.is_empty() && Some(target) != content_of(router, 1) => Err(format!(
            "cross-app calls are not supported: omit the app id {:?} and connect that app's workers to this \
             task hub",
            String::from_utf8_lossy(&target[..target.len().min(100)])
        )),
        Some(_) | None => Ok(()),
    }
}
