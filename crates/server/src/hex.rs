//! Bytes as hex digits: ids, hashes, cursors.
//!
//! Not here: reading them, which each place does with a refusal of its own.

const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Two digits a byte, in lower case.
pub fn encode(bytes: &[u8]) -> String {
    let digit = |value: u8| DIGITS[usize::from(value & 15)];
    let pairs: Vec<_> = bytes.iter().map(|byte| [digit(byte >> 4), digit(*byte)]).collect();
    String::from_utf8(pairs.into_flattened()).expect("digits are ASCII")
}

/// 32 digits that go with these bytes alone. .NET reads them as a GUID.
pub fn id_of(bytes: &[u8]) -> String {
    encode(&blake3::hash(bytes).as_bytes()[..16])
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_is_two_digits() {
        assert_eq!(super::encode(&[0, 0x0f, 0xa7, 0xff]), "000fa7ff");
    }
}
