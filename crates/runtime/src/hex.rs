//! Ids and hashes as hexadecimal text.

use std::time::Duration;

/// Encodes in lower case. Ids are on the request path, and `hex::encode` appends one `char` at a time.
pub fn encode(bytes: &[u8]) -> String {
    let mut digits = vec![0; 2 * bytes.len()];
    hex::encode_to_slice(bytes, &mut digits).expect("the buffer has two digits per byte");
    String::from_utf8(digits).expect("digits are ASCII")
}

/// Derives a 32-digit hex id from these bytes. .NET parses it as a GUID.
pub fn id_of(bytes: &[u8]) -> String {
    encode(&blake3::hash(bytes).as_bytes()[..16])
}

/// Turns 32 random digits into an instance id by replacing the first 12 with the Unix time in milliseconds.
///
/// Instance rows are keyed by id. With random ids, a checkpoint rewrites one table page per new instance; with
/// ascending ids, new instances share their pages. The remaining 80 random bits keep ids unique on any clock.
pub fn time_ordered(mut random: String, wall: Duration) -> String {
    random.replace_range(..12, &encode(&wall.as_millis().to_be_bytes()[10..]));
    random
}

#[cfg(test)]
mod tests {
    #[test]
    fn instance_ids_sort_by_time_and_keep_their_random_part() {
        let id =
            |digit: &str, millis| super::time_ordered(digit.repeat(32), super::Duration::from_millis(millis));
        assert_eq!(id("e", 0x01a2_0000_00ff), "01a2000000ffeeeeeeeeeeeeeeeeeeee");
        assert!(id("f", 255) < id("0", 256));
    }

    #[test]
    fn each_byte_is_two_digits() {
        assert_eq!(super::encode(&[0, 0x0f, 0xa7, 0xff]), "000fa7ff");
    }
}
