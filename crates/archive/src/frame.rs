//! The envelope of every object: `hash (32) | format (4) | cluster version (4) | length (4) | LZ4 block`, big-endian.
//!
//! The BLAKE3 hash covers the object's path and everything after the hash, so a misplaced object is detected too. Later
//! formats must keep the hash and the format field: that is how a reader tells a newer object from a corrupt one.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;

use crate::Error;

const FORMAT: u32 = 1;
/// The format `hash | format | ciphertext`. A release without encryption takes it for a newer object, not for damage.
const ENCRYPTED: [u8; 4] = *b"ENC1";
const HASH_BYTES: usize = 32;
const HEADER_BYTES: usize = HASH_BYTES + 12;
/// Bounds the allocation for one decompressed object.
const BODY_BYTES_MAX: usize = 256 << 20;

fn hash(path: &str, rest: &[u8]) -> blake3::Hash {
    blake3::Hasher::new().update(path.as_bytes()).update(&[0]).update(rest).finalize()
}

/// Compresses and hashes the encoded object that will be stored at `path`.
pub fn seal(path: &str, cluster_version: u32, body: &[u8]) -> Bytes {
    let mut bytes = vec![0; HASH_BYTES];
    bytes.put_u32(FORMAT);
    bytes.put_u32(cluster_version);
    bytes.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
    bytes.extend_from_slice(&lz4_flex::block::compress(body));
    let hash = hash(path, &bytes[HASH_BYTES..]);
    bytes[..HASH_BYTES].copy_from_slice(hash.as_bytes());
    bytes.into()
}

/// Frames an encrypted object, so that damage can be told from a wrong key.
pub fn seal_ciphertext(path: &str, ciphertext: &[u8]) -> Bytes {
    let mut bytes = [&[0; HASH_BYTES][..], &ENCRYPTED[..], ciphertext].concat();
    let hash = hash(path, &bytes[HASH_BYTES..]);
    bytes[..HASH_BYTES].copy_from_slice(hash.as_bytes());
    bytes.into()
}

/// The inverse of [`seal_ciphertext`]; `None` if the object is unencrypted or damaged.
pub fn ciphertext<'a>(path: &str, bytes: &'a [u8]) -> Option<&'a [u8]> {
    let (expected, rest) = bytes.split_at_checked(HASH_BYTES)?;
    rest.strip_prefix(&ENCRYPTED[..]).filter(|_| hash(path, rest) == *expected)
}

/// Verifies and decodes the bytes that were read from `path`.
pub fn open<M: Message + Default>(path: &str, bytes: &[u8]) -> Result<M, Error> {
    if bytes.len() < HEADER_BYTES || hash(path, &bytes[HASH_BYTES..]) != bytes[..HASH_BYTES] {
        return Err(Error::corrupt(path, "its checksum does not match; it was truncated, altered or moved"));
    }
    let mut rest = &bytes[HASH_BYTES..];
    if rest.get_u32() > FORMAT || rest.get_u32() > engine::cluster_version::CLUSTER_VERSION {
        return Err(Error::Newer(path.to_owned()));
    }
    let length = rest.get_u32() as usize;
    if length > BODY_BYTES_MAX {
        return Err(Error::corrupt(path, format!("it claims to hold {length} bytes")));
    }
    let body = lz4_flex::block::decompress(rest, length).map_err(|why| Error::corrupt(path, why))?;
    M::decode(Bytes::from(body)).map_err(|why| Error::corrupt(path, why))
}
