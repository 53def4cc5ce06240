//! What the HTTP API's JSON looks like. These shapes are frozen with `/api/v1`: fields are added,
//! never renamed or removed; lists say their `schema`.
//!
//! Times are RFC 3339 in UTC. Values of orchestrations (`input`, `output`, `custom_status`) are the
//! stored JSON, spliced in as it is; a value that is no JSON comes as a JSON string.

mod hubs;
mod instances;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

pub use hubs::*;
pub use instances::*;

/// The version of the shapes in this folder.
pub const SCHEMA: u32 = 1;

/// The status of an instance, as one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Accepted, not yet started or scheduled for later.
    Pending,
    /// Started and not finished.
    Running,
    /// Held: takes no turns.
    Suspended,
    /// Finished with an output.
    Completed,
    /// Finished with a failure.
    Failed,
    /// Ended by somebody.
    Terminated,
}

impl Status {
    /// All, in the order of an instance's life.
    pub const ALL: [Self; 6] =
        [Self::Pending, Self::Running, Self::Suspended, Self::Completed, Self::Failed, Self::Terminated];

    /// The word.
    pub fn word(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Suspended => "suspended",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Terminated => "terminated",
        }
    }

    /// Reads the word.
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|status| status.word() == word)
    }

    /// Whether nothing happens after it.
    pub fn is_final(self) -> bool {
        match self {
            Self::Completed | Self::Failed | Self::Terminated => true,
            Self::Pending | Self::Running | Self::Suspended => false,
        }
    }
}

/// Stored JSON text as it goes out; text that is no JSON becomes a JSON string.
pub fn stored_json(text: &str) -> Box<RawValue> {
    let as_string = |text: &str| {
        let quoted = serde_json::Value::from(text).to_string();
        RawValue::from_string(quoted).expect("a quoted string is JSON")
    };
    match serde_json::from_str::<&RawValue>(text) {
        Ok(value) => value.to_owned(),
        Err(_) => as_string(text),
    }
}

/// A node's state.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct NodeStatus {
    /// Version of this shape.
    pub schema: u32,
    /// Who says all this: the node's name, or its number where it has none.
    pub node: String,
    /// The program's version.
    pub version: String,
    /// When the node started.
    pub started_at: String,
    /// When this was true.
    pub as_of: String,
    /// Whether queries work.
    pub ready: bool,
    /// Its data directory.
    pub data_dir: String,
    /// Where workers and clients reach it.
    pub grpc: Vec<String>,
    /// Where HTTP reaches it.
    pub http: Vec<String>,
    /// Those of `grpc` and `http` that ask for TLS and a proof.
    pub guarded: Vec<String>,
    /// What an operator should know now.
    pub warnings: Vec<Warning>,
    /// What does not work because of that, and what does; empty while everything works.
    pub degraded: Vec<Degraded>,
    /// Its task hubs.
    pub hubs: Vec<Hub>,
}

/// What one trouble stops, and what it does not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct Degraded {
    /// The code of the warning that tells the trouble.
    pub because: &'static str,
    /// What does not work.
    pub stops: &'static str,
    /// What works all the same.
    pub goes_on: &'static str,
}

/// Something an operator should know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct Warning {
    /// A code of the register.
    pub code: String,
    /// What it is about.
    pub detail: String,
    /// What to do.
    pub next: String,
}

/// JSON does not tell 8 from 8.0.
pub(super) fn whole_number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    let Some(number) = Option::<serde_json::Number>::deserialize(from)? else { return Ok(None) };
    let whole = number.as_f64().and_then(|number| number.to_string().parse().ok());
    whole
        .map(Some)
        .ok_or_else(|| serde::de::Error::custom(format!("{number} is not a whole number of 32 bits")))
}

/// The same where there has to be one.
pub(super) fn required_whole_number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    whole_number(from)?.ok_or_else(|| serde::de::Error::custom("null is not a whole number"))
}
