//! Chooses how a turn's history reaches its worker: inline, streamed, or from the worker's cache.

use engine::event::kind_in;
use engine::partition::view;
use engine::time::Timestamp;
use outlast_proto::Keep;
use prost::Message as _;
use prost::encoding::message;

/// A history of this size is long, and always worth caching.
const LONG_BYTES_MIN: usize = 16 << 10;
/// A short history is cached only by a worker that holds this many turns. They then share the cost of reaching the
/// cache's thread. For fewer, replay is as cheap, has lower latency and detects non-determinism.
const BUSY_TURNS_MIN: u32 = 8;
/// `HistoryEvent` field numbers of the results of activities, sub-orchestrations, entity calls and locks.
const RESULT_KINDS: [u32; 7] = [7, 8, 10, 11, 25, 26, 28];

/// How a turn's history is delivered. The first four also describe a worker, which supports the earlier ones too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Past {
    /// Always in the work item.
    Inline,
    /// A history of more than 1 MiB, or one that does not fit, is left out, and the worker fetches it.
    Streamed,
    /// Like `Streamed`, and the worker caches the execution, whose history is long.
    Kept,
    /// The same for a short history.
    KeptShort,
    /// A long history is omitted, because the worker has cached the execution.
    Known,
    /// The same for a short history.
    KnownShort,
}

impl Past {
    /// The delivery of a turn to a worker that supports `self`. `is_sticky`: it was asked to cache the previous turn.
    pub(in crate::dispatch) fn choose(self, turn: &view::Turn, is_sticky: bool, turns_held: u32) -> Self {
        // After a reset, the worker has cached a history that no longer exists.
        let is_sticky = is_sticky && turn.turn > 1;
        if matches!(self, Self::Inline | Self::Streamed) {
            self
        } else if turn.past_bytes >= LONG_BYTES_MIN {
            if is_sticky { Self::Known } else { Self::Kept }
        } else if self != Self::KeptShort || turn.bytes >= LONG_BYTES_MIN {
            Self::Streamed
        } else if is_sticky && turn.past_bytes > 0 && has_result(turn) {
            Self::KnownShort
        } else if turns_held >= BUSY_TURNS_MIN {
            Self::KeptShort
        } else {
            Self::Streamed
        }
    }

    pub(in crate::dispatch) fn is_omitted(self) -> bool {
        matches!(self, Self::Known | Self::KnownShort)
    }

    /// Bytes of history in the work item. `None` if it exceeds `streamed_min` and the worker fetches it.
    pub(super) fn len_inline(self, turn: &view::Turn, streamed_min: usize) -> Option<usize> {
        if self.is_omitted() {
            return Some(0);
        }
        (self == Self::Inline || turn.past_bytes <= streamed_min).then_some(turn.past_bytes)
    }

    /// The length of what [`Self::put_keep`] appends.
    pub(super) fn keep_len(self, turn: &view::Turn) -> usize {
        match self {
            Self::Inline | Self::Streamed => 0,
            Self::Kept | Self::Known => self.keep(turn).into_request().encoded_len(),
            Self::KeptShort | Self::KnownShort => {
                message::encoded_len(Keep::SHORT_FIELD, &self.keep(turn).into_short())
            }
        }
    }

    /// Appends the caching instruction to an `OrchestratorRequest`.
    pub(super) fn put_keep(self, turn: &view::Turn, out: &mut Vec<u8>) {
        match self {
            Self::Inline | Self::Streamed => {}
            Self::Kept | Self::Known => self.keep(turn).into_request().encode_raw(out),
            Self::KeptShort | Self::KnownShort => {
                message::encode(Keep::SHORT_FIELD, &self.keep(turn).into_short(), out)
            }
        }
    }

    fn keep(self, turn: &view::Turn) -> Keep {
        if !self.is_omitted() {
            return Keep::FromNow;
        }
        let previous = turn.follows.unwrap_or(Timestamp::ZERO);
        Keep::Since(prost_types::Timestamp { seconds: previous.seconds(), nanos: previous.nanos() })
    }
}

/// A worker caches a short history only while a call is open. A result among the new events shows that one was.
fn has_result(turn: &view::Turn) -> bool {
    turn.new_events
        .iter()
        .rev()
        .filter_map(|event| kind_in(event))
        .any(|(kind, _)| RESULT_KINDS.contains(&kind))
}
