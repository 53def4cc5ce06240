//! The file format of reports and plans: JSON with a checksum that ignores whitespace.
//!
//! The checksum detects edits and damage. It does not stop an attacker, who would also have the data directories.

use base64_simd::STANDARD;
use peers::Refusal;
use prost::Message;
use runtime::observe::codes;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

/// A protobuf message, as base64 text.
#[derive(Debug, Clone, Default)]
pub(super) struct Binary<M>(pub M);

impl<M: Message> Serialize for Binary<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode_to_string(self.0.encode_to_vec()))
    }
}

impl<'de, M: Message + Default> Deserialize<'de> for Binary<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = STANDARD.decode_to_vec(String::deserialize(deserializer)?).map_err(D::Error::custom)?;
        M::decode(&bytes[..]).map(Self).map_err(D::Error::custom)
    }
}

pub(super) fn hash(value: &Value) -> String {
    blake3::hash(value.to_string().as_bytes()).to_hex().to_string()
}

pub(super) fn encode(kind: &str, content: &impl Serialize) -> String {
    let mut file =
        json!({ "checksum": null, "edition": engine::cluster_version::CLUSTER_VERSION, kind: content });
    file["checksum"] = hash(&file).into();
    format!("{file:#}\n")
}

pub(super) fn decode<T: DeserializeOwned>(kind: &str, bytes: &[u8]) -> Result<T, Refusal> {
    let invalid = |why: String| Refusal::new(&codes::RECOVERY_FILE_INVALID, why);
    let malformed = |error: serde_json::Error| invalid(format!("not a valid recovery {kind}: {error}"));
    let mut file: Value = serde_json::from_slice(bytes).map_err(malformed)?;
    if file.get(kind).is_none() {
        return Err(invalid(format!("not a recovery {kind}")));
    }
    if file["checksum"].take() != hash(&file) {
        return Err(invalid(format!("the {kind} was edited or damaged: its checksum does not match")));
    }
    if file["edition"] != engine::cluster_version::CLUSTER_VERSION {
        return Err(invalid(format!(
            "the {kind} is from a release with cluster version {}",
            file["edition"]
        )));
    }
    serde_json::from_value(file[kind].take()).map_err(malformed)
}
