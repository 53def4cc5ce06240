//! Error responses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An error response in RFC 9457 format.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Problem)]
pub struct ProblemBody {
    /// Path of the page that explains the code.
    #[serde(rename = "type")]
    pub kind: String,
    /// Summary, identical for every occurrence of the code.
    pub title: String,
    /// HTTP status code.
    pub status: u16,
    /// Stable error code, such as `OL-2010`.
    pub code: String,
    /// Explanation of this occurrence.
    pub detail: String,
    /// Recommended action.
    pub next: String,
}
