//! Reads protobuf fields in place and writes them in one pass, for the bytes that every step touches.
//!
//! The output must equal prost's, because replicas of different releases compare their rows.

use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

/// Splits a length-prefixed value off the front. `None` if it is incomplete.
#[inline]
pub(crate) fn take_delimited<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(decode_varint(&mut *bytes).ok()?).ok()?;
    bytes.split_off(..length)
}

/// The values of a length-delimited field of a valid message, in order.
pub(crate) fn repeated(mut message: &[u8], field: u32) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (number, wire_type) = decode_key(&mut message).ok()?;
            if wire_type == WireType::LengthDelimited {
                let value = take_delimited(&mut message)?;
                if number == field {
                    return Some(value);
                }
            } else {
                skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
            }
        }
        None
    })
}

/// The size of a length-delimited field whose number is below 16.
pub(crate) fn delimited_len(length: usize) -> usize {
    1 + prost::length_delimiter_len(length) + length
}

/// Writes an unsigned field, unless it is zero.
#[inline]
pub(crate) fn put_unsigned(out: &mut Vec<u8>, field: u32, value: u64) {
    if value != 0 {
        encode_key(field, WireType::Varint, out);
        encode_varint(value, out);
    }
}

/// Writes an `int32` or `int64` field, unless it is zero.
#[inline]
pub(crate) fn put_signed(out: &mut Vec<u8>, field: u32, value: i64) {
    put_unsigned(out, field, value.cast_unsigned());
}

/// Writes a length-delimited field, even an empty one.
#[inline]
pub(crate) fn put_bytes(out: &mut Vec<u8>, field: u32, value: &[u8]) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

/// Writes a string field, unless it is empty.
#[inline]
pub(crate) fn put_string(out: &mut Vec<u8>, field: u32, value: &str) {
    if !value.is_empty() {
        put_bytes(out, field, value.as_bytes());
    }
}

/// Writes a message field, if it is present.
#[inline]
pub(crate) fn put_optional(out: &mut Vec<u8>, field: u32, value: Option<&impl Message>) {
    if let Some(value) = value {
        prost::encoding::message::encode(field, value, out);
    }
}

/// Writes a message field without measuring it first: the length is filled in after `write` has appended the body.
#[inline]
pub(crate) fn put_nested(out: &mut Vec<u8>, field: u32, write: impl FnOnce(&mut Vec<u8>)) {
    encode_key(field, WireType::LengthDelimited, out);
    let at = out.len();
    out.push(0);
    write(out);
    let length = out.len() - at - 1;
    match (u8::try_from(length), out.get_mut(at)) {
        (Ok(short @ 0..0x80), Some(place)) => *place = short,
        _ => widen_length(out, at, length),
    }
}

/// Replaces the one-byte placeholder at `at`, moving the body to make room.
fn widen_length(out: &mut Vec<u8>, at: usize, length: usize) {
    let (end, body) = (out.len(), at + prost::length_delimiter_len(length));
    out.resize(body + length, 0);
    out.copy_within(at + 1..end, body);
    let (_, mut prefix) = out.split_at_mut(at);
    encode_varint(length as u64, &mut prefix);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_fields_get_the_shortest_length_prefix() {
        for length in [0, 1, 127, 128, 255, 256, 16_383, 16_384] {
            let body: Vec<u8> = (0..=250).cycle().take(length).collect();
            let (mut nested, mut expected) = (vec![7], vec![7]);
            put_nested(&mut nested, 3, |out| out.extend_from_slice(&body));
            prost::encoding::bytes::encode(3, &body, &mut expected);
            assert_eq!(nested, expected, "{length}");
            assert_eq!(nested.len(), 1 + delimited_len(length));
        }
    }

    #[test]
    fn repeated_values_are_read_past_other_fields() {
        let mut message = Vec::new();
        put_string(&mut message, 1, "owner");
        put_bytes(&mut message, 2, b"");
        put_signed(&mut message, 900, -1);
        put_bytes(&mut message, 2, b"last");
        assert_eq!(repeated(&message, 2).collect::<Vec<_>>(), ["", "last"].map(str::as_bytes));
    }
}
