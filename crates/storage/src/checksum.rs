//! CRC32C, the checksum of everything that this crate writes.
//!
//! A checksum always covers the position or key as well as the data, so misdirected writes are detected.

use crc_fast::{CrcAlgorithm, Digest};

/// Checksum of several pieces as if they were one.
pub(crate) fn crc32c(pieces: &[&[u8]]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    for piece in pieces {
        digest.update(piece);
    }
    u32::try_from(digest.finalize()).expect("a 32-bit checksum fits into 32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_matches_the_published_test_vector() {
        assert_eq!(crc32c(&[b"123456789"]), 0xe306_9283);
        assert_eq!(crc32c(&[b"1234", b"", b"56789"]), 0xe306_9283);
    }
}
