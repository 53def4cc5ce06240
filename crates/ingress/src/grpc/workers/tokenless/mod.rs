//! Support for SDKs without completion tokens: Microsoft's Java and Go SDKs.
//!
//! Such a worker only echoes the work item's instance id. Where the SDK uses that id for nothing else, the
//! token replaces it, so the response still identifies the exact delivery.

pub(super) mod go;
pub(super) mod go_steps;
pub(super) mod java;

use std::sync::Arc;

use bytes::Bytes;
use node::Hub;
use partition::dispatch::{Invalid, Worker};

use self::go::Go;
use self::java::Java;
use super::wire::{ActivityAnswer, TurnAnswer};
use crate::grpc::call::Call;

/// Stream state for a tokenless worker.
#[derive(Debug)]
pub(super) enum Tokenless {
    Java(Java),
    Go(Go),
}

impl Tokenless {
    /// Detects a tokenless SDK. `is_early_go` is [`Go::speaks`].
    pub(super) fn of(call: &Call, hub: &Arc<Hub>, worker: &mut Worker, is_early_go: bool) -> Option<Self> {
        Java::of(call, hub, worker)
            .map(Self::Java)
            .or_else(|| is_early_go.then(|| Self::Go(Go::new(call, hub))))
    }

    /// Embeds the token where the SDK echoes it. `None` if the worker would never answer the item; it then goes to
    /// another worker.
    pub(super) fn put_into(&self, item: Bytes) -> Option<Bytes> {
        match self {
            Self::Java(java) => java.put_into(item),
            Self::Go(go) => go.put_into(item),
        }
    }
}

/// A response that identifies its work item by instance id and token.
pub(super) trait Answer {
    /// The instance, and the token.
    fn names(&mut self) -> (&mut String, &mut String);
}

impl Answer for TurnAnswer {
    fn names(&mut self) -> (&mut String, &mut String) {
        (&mut self.instance, &mut self.completion_token)
    }
}

impl Answer for ActivityAnswer {
    fn names(&mut self) -> (&mut String, &mut String) {
        (&mut self.instance, &mut self.completion_token)
    }
}

/// Moves a token from the instance id field to the token field.
pub(super) fn put_token_back(hub: &Hub, answer: &mut impl Answer) {
    let (instance, token) = answer.names();
    // Later versions of these SDKs send both.
    if token == instance || token.is_empty() && is_token(hub, instance) {
        *token = std::mem::take(instance);
    }
}

/// Whether it looks like one of our tokens; it may still be another hub's.
fn is_token(hub: &Hub, text: &str) -> bool {
    !matches!(hub.dispatch().token(text), Err(Invalid::Missing | Invalid::Malformed))
}
