//! Lets a derived protobuf message hold [`Text`](super::Text) in its string fields. The encoding is unchanged.
//!
//! This module mirrors the paths that prost's derive uses. A message selects it with
//! `#[prost(prost_path = "crate::text::codec")]`. Its plain strings must then be `Text`. Optional strings and maps
//! may stay `String` if the message also has `#[prost(skip_debug)]`.

pub(crate) use prost::{DecodeError, Message, bytes};

pub(crate) mod alloc {
    pub(crate) use std::vec;

    pub(crate) mod string {
        pub(crate) use crate::text::Text as String;
    }
}

pub(crate) mod encoding {
    pub(crate) use prost::encoding::*;

    pub(crate) mod string {
        use std::ops::Deref;

        use bytes::{Buf, BufMut};
        use prost::DecodeError;
        use prost::encoding::{DecodeContext, WireType, encode_key, encode_varint, key_len};

        use crate::wire;

        pub(crate) fn encode<S: Deref<Target = str>>(tag: u32, value: &S, buf: &mut impl BufMut) {
            encode_key(tag, WireType::LengthDelimited, buf);
            encode_varint(value.len() as u64, buf);
            buf.put_slice(value.as_bytes());
        }

        pub(crate) fn encoded_len<S: Deref<Target = str>>(tag: u32, value: &S) -> usize {
            key_len(tag) + prost::length_delimiter_len(value.len()) + value.len()
        }

        pub(crate) fn merge<S: for<'a> From<&'a str>>(
            wire_type: WireType,
            value: &mut S,
            buf: &mut impl Buf,
            context: DecodeContext,
        ) -> Result<(), DecodeError> {
            let mut rest = buf.chunk();
            if wire_type == WireType::LengthDelimited
                && let Some(Ok(text)) = wire::take_delimited(&mut rest).map(std::str::from_utf8)
            {
                *value = S::from(text);
                let used = buf.chunk().len() - rest.len();
                buf.advance(used);
                return Ok(());
            }
            // The field is invalid or spans chunks.
            let mut text = String::new();
            prost::encoding::string::merge(wire_type, &mut text, buf, context)?;
            *value = S::from(text.as_str());
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;
    use prost::Message;

    use crate::partition::command::ActivityKey;

    #[test]
    fn shared_strings_are_encoded_like_owned_ones() {
        for text in [String::new(), "注文-1".to_owned(), "x".repeat(200)] {
            let key = ActivityKey { instance: text.as_str().into(), ..ActivityKey::default() };
            let encoded = key.encode_to_vec();
            assert_eq!(encoded, text.encode_to_vec());
            assert_eq!(key.encoded_len(), encoded.len());
            for at in 0..=encoded.len() {
                let (front, back) = encoded.split_at(at);
                assert_eq!(ActivityKey::decode(front.chain(back)).unwrap(), key);
            }
        }
    }

    #[test]
    fn invalid_strings_are_rejected() {
        for invalid in [[0x0a_u8, 1, 0xff], [0x0a, 2, b'a'], [0x08, 1, b'a']] {
            assert!(ActivityKey::decode(invalid.as_slice()).is_err(), "{invalid:?}");
        }
    }
}
