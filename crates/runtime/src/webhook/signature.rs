//! Standard Webhooks signatures: HMAC-SHA256 over id, timestamp and body.
//!
//! Receivers can verify them with any library from <https://www.standardwebhooks.com>. The timestamp prevents
//! replay.

use base64_simd::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// The prefix of an encoded secret.
const PREFIX: &str = "whsec_";
/// The valid lengths of a decoded secret.
const BYTES: std::ops::RangeInclusive<usize> = 24..=64;

/// What [`Secret::parse`] accepts.
pub(crate) const SECRET_RULE: &str =
    "must be `whsec_` and 24 to 64 bytes in base 64; make one with `openssl rand -base64 32`";

/// A key that receiver and sender share.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    /// Parses `whsec_` followed by 24 to 64 bytes in base64.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(PREFIX)?.trim_end_matches('=');
        let digits = digits.replace('-', "+").replace('_', "/");
        STANDARD_NO_PAD.decode_to_vec(digits).ok().filter(|bytes| BYTES.contains(&bytes.len())).map(Self)
    }

    /// The value of `webhook-signature`.
    pub fn sign(&self, id: &str, seconds: i64, body: &str) -> String {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("a key of any length will do");
        mac.update(format!("{id}.{seconds}.").as_bytes());
        mac.update(body.as_bytes());
        format!("v1,{}", STANDARD.encode_to_string(mac.finalize().into_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_matches_the_published_example() {
        let secret = Secret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").expect("a secret");
        let signed = secret.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, r#"{"test": 2432232314}"#);
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn short_or_non_base64_secret_is_rejected() {
        for text in ["", "whsec_", "whsec_c2hvcnQ=", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_!!!!"] {
            assert_eq!(Secret::parse(text), None, "{text}");
        }
        assert_eq!(
            format!("{:?}", Secret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")),
            "Some(Secret(..))"
        );
    }
}
