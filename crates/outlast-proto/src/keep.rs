//! Sticky execution: tells a worker whether a turn carries its history or continues a cached execution.
//!
//! The directive is in `OrchestratorRequest.properties`, the published protocol's extension point. Only workers that
//! set `FromWorker.keeps` receive it.
//!
//! A short history uses [`Keep::SHORT_FIELD`] instead, because the property costs about as much as its replay.

use prost_types::{Timestamp, Value, value};

use crate::durable_task::OrchestratorRequest;

/// The property's name.
const NAME: &str = "outlast.keep";

/// The sticky execution directive of a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// The full history is included. Cache the execution for the next turn.
    FromNow,
    /// The history is omitted. Continue the execution cached after the turn whose `OrchestratorStarted` has this time.
    /// On a cache miss, the worker responds with `requiresHistory`.
    Since(Timestamp),
}

impl Keep {
    /// Stream metadata, with the value `v1`, by which a worker also offers to keep short histories.
    pub const SHORT_HEADER: &str = "outlast-keep-short";
    /// The extension field of `OrchestratorRequest` that is sent to such a worker.
    pub const SHORT_FIELD: u32 = 1000;

    /// The value of [`Self::SHORT_FIELD`]. [`Self::FromNow`] is encoded as an invalid nanosecond count.
    pub fn into_short(self) -> Timestamp {
        match self {
            Self::FromNow => Timestamp { seconds: 0, nanos: i32::MAX },
            Self::Since(turn) => turn,
        }
    }

    /// The inverse of [`Self::into_short`].
    pub fn from_short(value: Timestamp) -> Self {
        if value == Self::FromNow.into_short() { Self::FromNow } else { Self::Since(value) }
    }

    /// A request that contains only this directive.
    pub fn into_request(self) -> OrchestratorRequest {
        let kind = match self {
            Self::FromNow => value::Kind::BoolValue(true),
            Self::Since(turn) => value::Kind::StringValue(turn.to_string()),
        };
        let properties = [(NAME.to_owned(), Value { kind: Some(kind) })].into();
        OrchestratorRequest { properties, ..OrchestratorRequest::default() }
    }

    /// Reads a request's directive, if any. An invalid time matches no turn.
    pub fn of(request: &OrchestratorRequest) -> Option<Self> {
        match request.properties.get(NAME)?.kind.as_ref()? {
            value::Kind::StringValue(turn) => Some(Self::Since(turn.parse().unwrap_or_default())),
            _ => Some(Self::FromNow),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sticky_directive_round_trips_through_a_request() {
        let turn = Timestamp { seconds: 1_700_000_000, nanos: 123_456_789 };
        for keep in [Keep::FromNow, Keep::Since(turn)] {
            assert_eq!(Keep::of(&keep.into_request()), Some(keep));
        }
        assert_eq!(Keep::of(&OrchestratorRequest::default()), None);
    }
}
