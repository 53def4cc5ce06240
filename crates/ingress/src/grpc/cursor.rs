//! Continuation tokens: opaque, validated on return, and usable across restarts.
//!
//! A token names the last instance returned, so the server keeps no state between pages.

use base64_simd::URL_SAFE_NO_PAD;
use engine::id::{InstanceId, PartitionId};
use engine::time::Timestamp;
use node::lists::Place;
use prost::Message;
use runtime::observe::codes;
use tonic::Status;

use super::status;

const VERSION: u32 = 1;

#[derive(Clone, PartialEq, prost::Message)]
struct Stored {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(string, tag = "2")]
    instance: String,
    #[prost(uint32, optional, tag = "3")]
    partition: Option<u32>,
    #[prost(int64, optional, tag = "4")]
    seconds: Option<i64>,
    #[prost(int32, tag = "5")]
    nanos: i32,
    /// See [`node::Hub::transferred_as`].
    #[prost(uint32, optional, tag = "6")]
    hub: Option<u32>,
}

/// A position in a list sorted by completion time, then id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ByCompletion {
    pub(super) completed: Timestamp,
    pub(super) instance: InstanceId,
}

/// Encodes a position in a list sorted by partition and id.
pub(super) fn write(hub: Option<u32>, Place { partition, after }: Place<impl ToString>) -> String {
    let instance = after.map(|id| id.to_string()).unwrap_or_default();
    let stored =
        Stored { version: VERSION, instance, partition: Some(partition.0), hub, ..Stored::default() };
    URL_SAFE_NO_PAD.encode_to_string(stored.encode_to_vec())
}

/// The inverse of [`write`]. For the first page, SDKs send an absent, empty or "0" token.
pub(super) fn read<Id, E>(
    hub: Option<u32>,
    text: Option<&str>,
    id: fn(&str) -> Result<Id, E>,
) -> Result<Place<Id>, Status> {
    let Some(text) = text.filter(|text| !text.is_empty() && *text != "0") else {
        return Ok(Place::default());
    };
    let read = || {
        let stored = decode(text).filter(|it| it.hub == hub)?;
        let after = if stored.instance.is_empty() { None } else { Some(id(&stored.instance).ok()?) };
        Some(Place { partition: PartitionId(stored.partition?), after })
    };
    read().ok_or_else(invalid)
}

impl ByCompletion {
    pub(super) fn to_text(&self) -> String {
        let stored = Stored {
            version: VERSION,
            instance: self.instance.as_str().to_owned(),
            seconds: Some(self.completed.seconds()),
            nanos: self.completed.nanos(),
            ..Stored::default()
        };
        URL_SAFE_NO_PAD.encode_to_string(stored.encode_to_vec())
    }

    /// `None`: from the beginning.
    pub(super) fn parse(text: Option<&str>) -> Result<Option<Self>, Status> {
        let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
        let read = || {
            let stored = decode(text)?;
            let completed = Timestamp::new(stored.seconds?, stored.nanos);
            Some(Self { completed, instance: InstanceId::parse(&stored.instance).ok()? })
        };
        read().map(Some).ok_or_else(invalid)
    }
}

fn decode(text: &str) -> Option<Stored> {
    let stored = Stored::decode(URL_SAFE_NO_PAD.decode_to_vec(text).ok()?.as_slice()).ok()?;
    (stored.version == VERSION).then_some(stored)
}

fn invalid() -> Status {
    let message = "invalid continuation token; restart the query without one";
    status::invalid(&codes::CURSOR_INVALID, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_round_trip() {
        let instance = InstanceId::parse("注文-1").expect("an id");
        for after in [None, Some(instance.clone())] {
            let place = Place { partition: PartitionId(7), after };
            let text = write(None, place.clone());
            assert_eq!(read(None, Some(&text), InstanceId::parse).expect("ours"), place);
            assert!(read(Some(3), Some(&text), InstanceId::parse).is_err(), "the hub was resized");
        }
        let cursor = ByCompletion { completed: Timestamp::new(5, 6), instance };
        assert_eq!(ByCompletion::parse(Some(&cursor.to_text())).expect("ours"), Some(cursor));
    }

    #[test]
    fn absent_empty_and_zero_tokens_select_the_first_page() {
        for text in [None, Some(""), Some("0")] {
            assert_eq!(read(None, text, InstanceId::parse).expect("the beginning"), Place::default());
        }
    }

    #[test]
    fn a_token_that_is_not_ours_is_refused() {
        let other =
            ByCompletion { completed: Timestamp::ZERO, instance: InstanceId::parse("a").expect("an id") };
        for text in ["x", "!!!!", "AAAA", &other.to_text()] {
            assert!(read(None, Some(text), InstanceId::parse).is_err(), "{text}");
        }
    }
}
