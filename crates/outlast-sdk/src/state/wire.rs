//! The JSON of the collections API.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub(super) const CONFLICT: &str = "OL-8060";
pub(super) const KEY_NOT_FOUND: &str = "OL-8063";
pub(super) const ROLE_HELD: &str = "OL-8065";

#[derive(Debug, Default, Serialize)]
pub(super) struct Operation {
    pub(super) op: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) dictionary: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) queue: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<String>,
}

impl Operation {
    pub(super) fn on_key(op: &'static str, (dictionary, key): (String, String)) -> Self {
        Self { op, dictionary: Some(dictionary), key: Some(key), ..Self::default() }
    }

    pub(super) fn on_queue(op: &'static str, queue: &str) -> Self {
        Self { op, queue: Some(queue.to_owned()), ..Self::default() }
    }

    /// The size that counts towards the server's limit.
    pub(super) fn bytes(&self) -> usize {
        let names: usize =
            [&self.dictionary, &self.key, &self.queue].into_iter().flatten().map(String::len).sum();
        names + self.value.as_ref().map_or(0, |value| value.get().len())
    }
}

#[derive(Serialize)]
pub(super) struct Commit<'a> {
    pub(super) operations: Vec<&'a Operation>,
    pub(super) fence: Option<u64>,
    pub(super) dry_run: bool,
}

#[derive(Deserialize)]
pub(super) struct Item {
    #[serde(default)]
    pub(super) key: String,
    pub(super) value: Box<RawValue>,
    pub(super) version: String,
}

#[derive(Deserialize)]
pub(super) struct ItemPage {
    pub(super) items: Vec<Item>,
    pub(super) next: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Processes {
    pub(super) partitions: u32,
}

/// The lease on a partition's active role.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct Grant {
    pub(super) fence: u64,
    pub(super) lineage: u64,
}

#[derive(Default, Deserialize)]
pub(super) struct Problem {
    pub(super) code: String,
    pub(super) detail: String,
}
