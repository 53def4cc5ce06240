//! Wire encoding of command outcomes and unavailability errors.

use bytes::Bytes;
use engine::catalog::encoding::WireReply as CatalogReply;
use engine::id::LogId;
use engine::partition::effect::{Refusal, Reply};
use partition::messages::{Outcome, Unavailable};
use prost::Message;

use super::{Malformed, Numbered as _, Read, instance_id, number, numbered};

numbered!(Refusal:
    InstanceNotFound = 1,
    InstanceExists = 2,
    StaleWorkItem = 3,
    InboxFull = 4,
    EpochOver = 5,
    NotEnded = 6,
    NotFailed = 7,
    UsedEntities = 8,
    HistoryTooLarge = 9,
    MailboxFull = 10,
    TooManySchedules = 11,
    PayloadMissing = 12,
    ScheduleChanged = 13,
    KeyReused = 14,
    Conflict = 15,
    Fenced = 16,
    InvalidResetPoint = 17,
);

#[derive(Clone, PartialEq, Message)]
struct WireOutcome {
    #[prost(oneof = "Kind", tags = "1, 2, 3")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Unavailable(WireUnavailable),
    #[prost(message, tag = "2")]
    Partition(WireReply),
    #[prost(message, tag = "3")]
    Catalog(CatalogReply),
}

#[derive(Clone, PartialEq, Message)]
struct WireReply {
    #[prost(oneof = "WireResponse", tags = "1, 2, 3, 4, 5")]
    reply: Option<WireResponse>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum WireResponse {
    #[prost(message, tag = "1")]
    Done(()),
    #[prost(message, tag = "2")]
    Unchanged(()),
    #[prost(message, tag = "3")]
    Started(Started),
    #[prost(uint32, tag = "4")]
    Purged(u32),
    #[prost(int32, tag = "5")]
    Refused(i32),
}

#[derive(Clone, PartialEq, Message)]
struct Started {
    #[prost(string, tag = "1")]
    instance: String,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

/// Wire form of an unavailability error.
#[derive(Clone, PartialEq, Message)]
pub(super) struct WireUnavailable {
    #[prost(oneof = "WireReason", tags = "1, 2, 3, 4, 5, 6, 7")]
    why: Option<WireReason>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum WireReason {
    #[prost(message, tag = "1")]
    NotLeading(()),
    #[prost(message, tag = "2")]
    Overloaded(()),
    #[prost(string, tag = "3")]
    Halted(String),
    #[prost(message, tag = "4")]
    DiskFull(()),
    #[prost(message, tag = "5")]
    TooLarge(TooLarge),
    #[prost(message, tag = "6")]
    Unknown(()),
    #[prost(message, tag = "7")]
    Frozen(()),
}

#[derive(Clone, PartialEq, Message)]
struct TooLarge {
    #[prost(uint64, tag = "1")]
    bytes: u64,
    #[prost(uint64, tag = "2")]
    bytes_max: u64,
}

/// Encodes a command's outcome.
pub fn outcome(outcome: &Result<Outcome, Unavailable>) -> Bytes {
    let kind = match outcome {
        Ok(Outcome::Partition(reply)) => Kind::Partition(reply.into()),
        Ok(Outcome::Catalog(reply)) => Kind::Catalog(reply.as_ref().into()),
        Err(why) => Kind::Unavailable(why.into()),
    };
    WireOutcome { kind: Some(kind) }.encode_to_vec().into()
}

/// Decodes the output of [`outcome`].
pub fn read_outcome(bytes: Bytes) -> Read<Result<Outcome, Unavailable>> {
    let wire = WireOutcome::decode(bytes).map_err(|_| Malformed("malformed outcome"))?;
    match wire.kind.ok_or(Malformed("unknown outcome kind"))? {
        Kind::Unavailable(why) => Ok(Err(why.read()?)),
        Kind::Partition(reply) => Ok(Ok(Outcome::Partition(reply.read()?))),
        Kind::Catalog(reply) => Ok(Ok(Outcome::Catalog(Box::new(reply.read().map_err(Malformed)?)))),
    }
}

impl From<&Reply> for WireReply {
    fn from(reply: &Reply) -> Self {
        let outcome = match reply {
            Reply::Done => WireResponse::Done(()),
            Reply::Unchanged => WireResponse::Unchanged(()),
            Reply::Started { instance, by } => WireResponse::Started(Started {
                instance: instance.as_str().to_owned(),
                term: by.term,
                index: by.index,
            }),
            Reply::Purged { count } => WireResponse::Purged(*count),
            Reply::Refused(refusal) => WireResponse::Refused(refusal.number()),
        };
        Self { reply: Some(outcome) }
    }
}

impl WireReply {
    fn read(self) -> Read<Reply> {
        Ok(match self.reply.ok_or(Malformed("unknown reply kind"))? {
            WireResponse::Done(()) => Reply::Done,
            WireResponse::Unchanged(()) => Reply::Unchanged,
            WireResponse::Started(Started { instance, term, index }) => {
                Reply::Started { instance: instance_id(&instance)?, by: LogId { term, index } }
            }
            WireResponse::Purged(count) => Reply::Purged { count },
            WireResponse::Refused(refusal) => Reply::Refused(Refusal::read(refusal)?),
        })
    }
}

impl From<&Unavailable> for WireUnavailable {
    fn from(why: &Unavailable) -> Self {
        let why = match why {
            // Only the caller's own node reports `NotServing`.
            Unavailable::NotLeading | Unavailable::NotServing => WireReason::NotLeading(()),
            Unavailable::Overloaded => WireReason::Overloaded(()),
            Unavailable::Halted(why) => WireReason::Halted(why.clone()),
            Unavailable::Frozen => WireReason::Frozen(()),
            Unavailable::DiskFull => WireReason::DiskFull(()),
            Unavailable::TooLarge { bytes, bytes_max } | Unavailable::Undeliverable { bytes, bytes_max } => {
                WireReason::TooLarge(TooLarge { bytes: number(*bytes), bytes_max: number(*bytes_max) })
            }
            Unavailable::Unknown => WireReason::Unknown(()),
        };
        Self { why: Some(why) }
    }
}

impl WireUnavailable {
    pub(super) fn read(self) -> Read<Unavailable> {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        Ok(match self.why.ok_or(Malformed("unknown reason kind"))? {
            WireReason::NotLeading(()) => Unavailable::NotLeading,
            WireReason::Overloaded(()) => Unavailable::Overloaded,
            WireReason::Halted(why) => Unavailable::Halted(why),
            WireReason::Frozen(()) => Unavailable::Frozen,
            WireReason::DiskFull(()) => Unavailable::DiskFull,
            WireReason::TooLarge(TooLarge { bytes, bytes_max }) => {
                Unavailable::TooLarge { bytes: size(bytes), bytes_max: size(bytes_max) }
            }
            WireReason::Unknown(()) => Unavailable::Unknown,
        })
    }
}
