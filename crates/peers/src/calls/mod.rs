//! Wire encoding of peer requests and responses, version 1. Field numbers are never reused.
//!
//! Commands use their log encoding. All input is validated, and invalid input is [`Malformed`].

mod access;
mod entities;
mod feeds;
mod filter;
mod instances;
mod outcomes;
mod queries;
mod query_results;

use ::partition::messages::Request;
use bytes::Bytes;
use engine::id::{EntityId, InstanceId};
use engine::time::{StoredTimestamp, Timestamp};
use engine::{catalog as catalog_machine, partition};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

pub use self::filter::{filter, read_filter};
pub use self::outcomes::{outcome, read_outcome};
pub use self::queries::{decode_query, encode_query};
pub use self::query_results::{answer, read_answer};

/// A peer's message cannot be decoded, because of a later version or a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub &'static str);

type Read<T> = Result<T, Malformed>;

#[derive(Clone, PartialEq, Message)]
struct WireRequest {
    #[prost(message, optional, tag = "1")]
    partition: Option<partition::command::Entry>,
    #[prost(message, optional, tag = "2")]
    catalog: Option<catalog_machine::Entry>,
}

/// Encodes a command.
pub fn request(request: &Request) -> Bytes {
    let (tag, length) = match request {
        Request::Partition(command) => (1, command.encoded_len()),
        Request::Catalog(command) => (2, command.encoded_len()),
    };
    let mut out = Vec::with_capacity(length + 16);
    encode_key(tag, WireType::LengthDelimited, &mut out);
    encode_varint(u64::try_from(length).unwrap_or(u64::MAX), &mut out);
    // The receiver assigns the entry's time.
    match request {
        Request::Partition(command) => command.encode(&mut out),
        Request::Catalog(command) => command.encode(&mut out),
    }
    out.into()
}

/// Decodes the output of [`request`].
pub fn read_request(bytes: Bytes) -> Read<Request> {
    let read = WireRequest::decode(bytes).map_err(|_| Malformed("malformed request"))?;
    let partition = read.partition.and_then(|entry| entry.command).map(Request::Partition);
    let catalog = read.catalog.and_then(|entry| entry.command).map(Request::Catalog);
    match (partition, catalog) {
        (Some(request), None) | (None, Some(request)) => Ok(request),
        (None, None) | (Some(_), Some(_)) => Err(Malformed("unknown request kind")),
    }
}

/// One list of variants and their numbers, for both directions: a variant without a number does not
/// compile.
macro_rules! numbered {
    ($type:ty: $($variant:ident = $number:literal),+ $(,)?) => {
        impl $crate::calls::Numbered for $type {
            fn number(self) -> i32 {
                match self {
                    $(Self::$variant => $number,)+
                }
            }

            fn of(number: i32) -> Option<Self> {
                match number {
                    $($number => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }
    };
}
use numbered;

/// An enumeration with a number for each variant, from 1.
trait Numbered: Sized {
    fn number(self) -> i32;
    fn of(number: i32) -> Option<Self>;

    fn read(number: i32) -> Read<Self> {
        Self::of(number).ok_or(Malformed("unknown enum value"))
    }
}

fn moment(time: Option<Timestamp>) -> Option<StoredTimestamp> {
    time.map(StoredTimestamp::from)
}

fn time(moment: Option<StoredTimestamp>) -> Option<Timestamp> {
    moment.map(Timestamp::from)
}

fn instance_id(text: &str) -> Read<InstanceId> {
    InstanceId::parse(text).map_err(|_| Malformed("invalid instance id"))
}

fn entity_id(text: &str) -> Read<EntityId> {
    EntityId::parse(text).map_err(|_| Malformed("invalid entity id"))
}

fn number(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

fn all<W, T>(wire: Vec<W>, read: impl Fn(W) -> Read<T>) -> Read<Vec<T>> {
    wire.into_iter().map(read).collect()
}

#[cfg(test)]
mod tests;
