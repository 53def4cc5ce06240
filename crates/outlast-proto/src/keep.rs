//! What a turn says of its past to a worker that keeps orchestrations' code between their turns.
//!
//! It stands in `OrchestratorRequest.properties`, the published protocol's room for such things, and only
//! workers are told that have said `FromWorker.keeps`. Not here: when a server counts on a worker, and what
//! that keeps.
//!
//! A short history uses [`Keep::SHORT_FIELD`] instead, because the property costs about as much as its replay.

use prost_types::{Timestamp, Value, value};

use crate::durable_task::OrchestratorRequest;

/// Its name among the properties.
const NAME: &str = "outlast.keep";

/// What becomes of the code, and what there was of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// The whole past is there: keep the code for the next turn.
    FromNow,
    /// No past is there: the code goes on that was kept after the turn whose `OrchestratorStarted` has this
    /// time. A worker that has no such code answers with `requiresHistory`.
    Since(Timestamp),
}

impl Keep {
    /// Stream metadata, with the value `v1`, by which a worker also offers to keep short histories.
    pub const SHORT_HEADER: &str = "outlast-keep-short";
    /// The extension field of `OrchestratorRequest` that is sent to such a worker.
    pub const SHORT_FIELD: u32 = 1000;

    /// The value of [`Self::SHORT_FIELD`]. [`Self::FromNow`] has a number of nanoseconds that no time has.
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

    /// As the property of a request that has nothing else.
    pub fn into_request(self) -> OrchestratorRequest {
        let kind = match self {
            Self::FromNow => value::Kind::BoolValue(true),
            Self::Since(turn) => value::Kind::StringValue(turn.to_string()),
        };
        let properties = [(NAME.to_owned(), Value { kind: Some(kind) })].into();
        OrchestratorRequest { properties, ..OrchestratorRequest::default() }
    }

    /// What a request says, if it does. A time that is none is that of no turn.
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
    fn a_request_says_whether_code_is_kept_and_since_which_turn() {
        let turn = Timestamp { seconds: 1_700_000_000, nanos: 123_456_789 };
        for keep in [Keep::FromNow, Keep::Since(turn)] {
            assert_eq!(Keep::of(&keep.into_request()), Some(keep));
        }
        assert_eq!(Keep::of(&OrchestratorRequest::default()), None);
    }
}
