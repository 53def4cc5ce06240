//! Rewrites the past events of encoded work items, without decoding the rest.

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

/// `WorkItem.orchestratorRequest`, and its `pastEvents`.
const WORK_ITEM_TURN: u32 = 1;
const TURN_PAST: u32 = 3;

/// [`with_fields`] for the past events of a `WorkItem`.
pub(super) fn with_past_events(
    item: &[u8],
    mut change: impl FnMut(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    with_fields(item, WORK_ITEM_TURN, |turn| with_fields(turn, TURN_PAST, &mut change))
}

/// Applies `change` to the fields with this number and copies the rest. An empty result removes its field. `None` if
/// nothing changed.
pub(super) fn with_fields(
    message: &[u8],
    number: u32,
    mut change: impl FnMut(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let (mut out, mut copied, mut rest) = (Vec::new(), 0, message);
    while !rest.is_empty() {
        let begin = message.len() - rest.len();
        let (found, wire_type) = decode_key(&mut rest).ok()?;
        if found != number || wire_type != WireType::LengthDelimited {
            skip_field(wire_type, found, &mut rest, DecodeContext::default()).ok()?;
            continue;
        }
        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let (field, behind) = rest.split_at_checked(length)?;
        rest = behind;
        if let Some(changed) = change(field) {
            out.extend_from_slice(&message[copied..begin]);
            if !changed.is_empty() {
                encode_key(number, wire_type, &mut out);
                encode_varint(u64::try_from(changed.len()).ok()?, &mut out);
                out.extend_from_slice(&changed);
            }
            copied = message.len() - rest.len();
        }
    }
    (copied > 0).then(|| {
        out.extend_from_slice(&message[copied..]);
        out
    })
}
