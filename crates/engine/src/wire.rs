//! Reads protobuf fields in place and writes them in one pass, for the bytes that every step touches.
//!
//! The output must equal prost's, because replicas of different releases compare their rows.

use prost::encoding::decode_varint;

/// Splits a length-prefixed value off the front. `None` if it is incomplete.
#[inline]
pub(crate) fn take_delimited<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(decode_varint(&mut *bytes).ok()?).ok()?;
    bytes.split_off(..length)
}
