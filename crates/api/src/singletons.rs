//! Singletons: named, expiring locks with fencing tokens.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::client::operations;
use crate::json::required_whole_number;

operations! {
    /// Returns the holder of a singleton.
    fn show_singleton(hub: &str, id: &str) -> Singleton = GET "/api/v1/hubs/{hub}/singletons/{id}";
    /// Acquires or renews a singleton.
    fn hold_singleton(hub: &str, id: &str) -> Singleton =
        POST "/api/v1/hubs/{hub}/singletons/{id}", body: NewHolder;
    /// Releases a singleton before it expires.
    fn release_singleton(hub: &str, id: &str) -> () =
        DELETE "/api/v1/hubs/{hub}/singletons/{id}", query: ReleaseSingletonQuery;
}

/// The current holder of a singleton.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Singleton {
    /// Version of the response format.
    pub schema: u32,
    /// Singleton name.
    pub name: String,
    /// Name of the holder.
    pub holder: String,
    /// Fencing token, higher than that of every earlier holder. Send it with each write and reject lower
    /// ones.
    pub number: u64,
    /// `number` in decimal. It can exceed 2^53, above which JavaScript and other JSON parsers round numbers.
    #[serde(default)]
    pub number_text: String,
    /// Time it was acquired.
    pub since: String,
    /// Expiry time, unless renewed.
    pub until: String,
}

/// Request to acquire or renew a singleton.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHolder {
    /// A name unique to the calling process.
    #[schema(min_length = 1, max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    pub holder: String,
    /// Seconds from now until expiry.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(minimum = 1, maximum = 86_400)]
    pub seconds: u32,
}

/// Identifies the holder that releases a singleton.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ReleaseSingletonQuery {
    /// Name of the holder.
    #[param(min_length = 1, max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    pub holder: String,
}
