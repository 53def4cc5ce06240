//! Encryption keys, and the encrypted form of an object: `key id (8) | salt (32) | ciphertext | tag (16)`.
//!
//! HKDF-SHA256 derives an AES-256-GCM key per object from its random salt, so a key can encrypt any number of objects.
//! The object's path is authenticated too.

use std::path::Path;

use archive::{Error, frame};
use bytes::Bytes;
use platform::Disk;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom as _, SystemRandom};
use sha2::{Digest as _, Sha256};

use super::files;

pub(super) const KEY_BYTES: usize = 32;
const ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
const CONTEXT: &[&[u8]] = &[b"outlast backup object"];

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key(pub(super) [u8; KEY_BYTES]);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.id())
    }
}

/// Each derived key encrypts one message.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

impl Key {
    /// The start of its SHA-256 hash, in hex.
    pub(super) fn id(&self) -> String {
        hex::encode(&Sha256::digest(self.0)[..ID_BYTES])
    }

    fn derive(&self, salt: &[u8]) -> LessSafeKey {
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        LessSafeKey::new(UnboundKey::from(
            secret.expand(CONTEXT, &AES_256_GCM).expect("one key fits in HKDF's output"),
        ))
    }

    pub(super) fn encrypt(&self, path: &str, plaintext: &[u8]) -> Result<Bytes, Error> {
        let failed = |_| Error::Key(format!("the system cannot encrypt {path}"));
        // Not `platform::Entropy`, which may be seeded: a repeated salt would break the cipher.
        let mut salt = [0; SALT_BYTES];
        SystemRandom::new().fill(&mut salt).map_err(failed)?;
        let mut bytes = [&Sha256::digest(self.0)[..ID_BYTES], &salt[..], plaintext].concat();
        let body = &mut bytes[ID_BYTES + SALT_BYTES..];
        let tag =
            self.derive(&salt).seal_in_place_separate_tag(nonce(), Aad::from(path), body).map_err(failed)?;
        bytes.extend_from_slice(tag.as_ref());
        Ok(frame::seal_ciphertext(path, &bytes))
    }
}

/// An encrypted object whose checksum matches.
pub(super) struct Ciphertext<'a> {
    path: &'a str,
    pub(super) key_id: String,
    salt: &'a [u8],
    body: &'a [u8],
}

impl<'a> Ciphertext<'a> {
    /// `None` if the object is unencrypted or damaged.
    pub(super) fn parse(path: &'a str, bytes: &'a [u8]) -> Option<Self> {
        let (id, rest) = frame::ciphertext(path, bytes)?.split_at_checked(ID_BYTES)?;
        let (salt, body) = rest.split_at_checked(SALT_BYTES)?;
        Some(Self { path, key_id: hex::encode(id), salt, body })
    }

    pub(super) fn key_in(&self, keys: &[Key]) -> Option<Key> {
        keys.iter().find(|key| key.id() == self.key_id).cloned()
    }

    pub(super) fn decrypt(&self, key: &Key) -> Result<Bytes, Error> {
        let altered = |_| Error::Corrupt {
            path: self.path.to_owned(),
            why: "it was altered after encryption".to_owned(),
        };
        let mut bytes = self.body.to_vec();
        let length = key
            .derive(self.salt)
            .open_in_place(nonce(), Aad::from(self.path), &mut bytes)
            .map_err(altered)?
            .len();
        bytes.truncate(length);
        Ok(bytes.into())
    }
}

/// Reads `backup.encryption_key_file`. The result is empty only if that is not set.
pub(super) fn load(path: Option<&Path>, disk: &dyn Disk) -> Result<Vec<Key>, Error> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let keys = files::read_text(disk, path).map_err(|why| why.to_string()).and_then(|text| parse(&text));
    keys.map_err(|why| Error::Key(format!("cannot use backup.encryption_key_file {}: {why}", path.display())))
}

/// Errors never repeat a line.
pub(super) fn parse(text: &str) -> Result<Vec<Key>, String> {
    const ADVICE: &str = "`openssl rand -base64 32` prints a new key";
    let key = |(number, line): (u32, &str)| {
        let line = files::unquote(line);
        let base64 =
            || base64_simd::forgiving_decode_to_vec(line.replace('-', "+").replace('_', "/").as_bytes()).ok();
        let bytes = hex::decode(line).ok().or_else(base64).filter(|_| !line.contains(' '));
        let key = bytes.and_then(|bytes| bytes.try_into().ok()).map(Key);
        key.ok_or_else(|| format!("line {number} is not 32 bytes in Base64 or hex; {ADVICE}"))
    };
    let keys = files::lines(text).map(key).collect::<Result<Vec<Key>, String>>()?;
    if keys.is_empty() { Err(format!("it holds no key; {ADVICE}")) } else { Ok(keys) }
}
