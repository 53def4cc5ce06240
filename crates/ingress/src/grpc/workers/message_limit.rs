//! Limits the number of nested messages in a worker's request before it is decoded.
//!
//! An empty message takes two bytes on the wire and hundreds in memory. The protobuf descriptors identify
//! message fields. `turn` and `batch` apply much lower limits after decoding.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

use outlast_proto::durable_task::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use runtime::observe::codes;
use tonic::{Code, Status};

use crate::grpc::rpc::Rpc;
use crate::grpc::status;

/// Enough for a turn's actions or a whole carried-over inbox, with their nested messages.
const MESSAGES_MAX: usize = 500_000;
/// The decoder's recursion limit.
pub(super) const DEPTH_MAX: usize = 100;

/// Protobuf type of a turn's response.
pub(super) const TURN: &str = ".OrchestratorResponse";
/// Protobuf type of a message on the batched stream.
pub(in crate::grpc) const FROM_WORKER: &str = ".outlast.v1.FromWorker";
/// Protobuf type of a worker's request for work, with its filters.
const OPENING: &str = ".GetWorkItemsRequest";
/// The completion calls and their request types.
const ANSWERS: [(Rpc, &str); 3] = [
    (Rpc::CompleteOrchestratorTask, TURN),
    (Rpc::CompleteActivityTask, ".ActivityResponse"),
    (Rpc::CompleteEntityTask, ".EntityBatchResult"),
];

/// For each message type, the counted fields and their types.
static FIELDS: LazyLock<BTreeMap<String, BTreeMap<u32, String>>> = LazyLock::new(|| {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("the build has written it");
    let mut open: Vec<(String, &DescriptorProto)> = Vec::new();
    for file in &set.file {
        let scope = if file.package().is_empty() { String::new() } else { format!(".{}", file.package()) };
        open.extend(file.message_type.iter().map(|message| (scope.clone(), message)));
    }
    let mut found = BTreeMap::new();
    while let Some((scope, message)) = open.pop() {
        let name = format!("{scope}.{}", message.name());
        open.extend(message.nested_type.iter().map(|nested| (name.clone(), nested)));
        found.insert(name, message.field.iter().filter_map(counted).collect());
    }
    found
});

/// Strings and tags are not counted, because decoding barely expands them.
fn counted(field: &FieldDescriptorProto) -> Option<(u32, String)> {
    let name = field.type_name();
    let is_text = name.ends_with(".StringValue") || name.ends_with(".TagsEntry");
    (field.r#type() == Type::Message && !is_text).then(|| (field.number().cast_unsigned(), name.to_owned()))
}

/// The request type of a completion call.
pub(super) fn answer_of(rpc: Rpc) -> Option<&'static str> {
    ANSWERS.into_iter().find(|(of, _)| *of == rpc).map(|(_, name)| name)
}

/// The message type of a field, unless it is a string or a tag.
pub(super) fn within(name: &str, tag: u32) -> Option<&'static str> {
    FIELDS.get(name)?.get(&tag).map(String::as_str)
}

/// Parses the first field's number and content range. The range ends where the field ends, may extend beyond
/// `bytes`, and is empty for a scalar. `None` if the input is incomplete or not proto3.
pub(super) fn first_field(bytes: &[u8]) -> Option<(u32, Range<usize>)> {
    let mut rest = bytes;
    let (tag, wire_type) = decode_key(&mut rest).ok()?;
    let (scalar, content) = match wire_type {
        WireType::Varint => decode_varint(&mut rest).ok().and(Some((0, 0)))?,
        WireType::ThirtyTwoBit => (4, 0),
        WireType::SixtyFourBit => (8, 0),
        WireType::LengthDelimited => (0, usize::try_from(decode_varint(&mut rest).ok()?).ok()?),
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let start = bytes.len() - rest.len() + scalar;
    Some((tag, start..start.checked_add(content)?))
}

/// Runs [`check`] if this is a worker's call.
pub(in crate::grpc) fn check_call(bytes: &[u8], rpc: Rpc) -> Result<(), Status> {
    let name = if rpc == Rpc::GetWorkItems { Some(OPENING) } else { answer_of(rpc) };
    name.map_or(Ok(()), |name| check(bytes, name))
}

/// Rejects a message of type `name` that has too many nested messages.
pub(in crate::grpc) fn check(bytes: &[u8], name: &str) -> Result<(), Status> {
    if bytes.len() <= 2 * MESSAGES_MAX || count(bytes, name, DEPTH_MAX, MESSAGES_MAX).is_some() {
        return Ok(());
    }
    let message = format!("the message is malformed or has more than {MESSAGES_MAX} nested messages");
    Err(status::coded(&codes::PAYLOAD_TOO_LARGE, Code::OutOfRange, message))
}

/// Subtracts the messages in `bytes` from `left`. Also `None` for malformed input, which the decoder might
/// detect only after allocating a lot.
fn count(mut bytes: &[u8], name: &str, depth: usize, mut left: usize) -> Option<usize> {
    let fields = FIELDS.get(name)?;
    while !bytes.is_empty() {
        let (tag, content) = first_field(bytes)?;
        let (field, rest) = bytes.split_at_checked(content.end)?;
        if let Some(inner) = fields.get(&tag) {
            left = count(&field[content], inner, depth.checked_sub(1)?, left.checked_sub(1)?)?;
        }
        bytes = rest;
    }
    Some(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(tag: u32, content: Vec<u8>) -> Vec<u8> {
        let mut out = Vec::new();
        prost::encoding::bytes::encode(tag, &bytes::Bytes::from(content), &mut out);
        out
    }

    #[test]
    fn empty_actions_are_counted_before_they_are_decoded_and_texts_are_not() {
        let actions = |count: usize| field(2, Vec::new()).repeat(count);
        let answer = |count: usize| [actions(count), field(4, actions(MESSAGES_MAX + 1))].concat();
        assert!(check_call(&answer(MESSAGES_MAX), Rpc::CompleteOrchestratorTask).is_ok());
        assert!(check_call(&answer(MESSAGES_MAX + 1), Rpc::CompleteOrchestratorTask).is_err());
        let turn = field(2, actions(MESSAGES_MAX / 2));
        assert!(check(&turn.repeat(3), FROM_WORKER).is_err(), "all of a list count together");
        let filters = field(11, field(1, Vec::new()).repeat(MESSAGES_MAX + 1));
        assert!(check_call(&filters, Rpc::GetWorkItems).is_err());
    }

    #[test]
    fn every_named_message_type_has_a_descriptor() {
        let inner = FIELDS.values().flat_map(BTreeMap::values).map(String::as_str);
        for name in inner.chain(ANSWERS.map(|(_, name)| name)).chain([FROM_WORKER, OPENING]) {
            assert!(FIELDS.contains_key(name), "{name}");
        }
    }
}
