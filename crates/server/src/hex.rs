//! Ids and hashes as hexadecimal text.

/// Encodes in lower case. Ids are on the request path, and `hex::encode` appends one `char` at a time.
pub fn encode(bytes: &[u8]) -> String {
    let mut digits = vec![0; 2 * bytes.len()];
    hex::encode_to_slice(bytes, &mut digits).expect("the buffer has two digits per byte");
    String::from_utf8(digits).expect("digits are ASCII")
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
