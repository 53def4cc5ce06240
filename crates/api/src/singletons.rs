//! Singletons: named, expiring locks with fencing tokens.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::args;
use crate::json::required_whole_number;
use crate::operation::operations;

operations! {
    tag = "singletons";

    /// Returns the holder of a singleton.
    ShowSingleton = GET "/api/v1/hubs/{hub}/singletons/{id}" {
        fn show_singleton(hub: String, id: String) -> Singleton;
        need: Need::Hub(Action::Read),
    }

    /// Acquires or renews a singleton.
    ///
    /// Renew it well before it expires.
    HoldSingleton = POST "/api/v1/hubs/{hub}/singletons/{id}" {
        fn hold_singleton(hub: String, id: String) -> Singleton, body: NewHolder;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Releases a singleton before it expires.
    ReleaseSingleton = DELETE "/api/v1/hubs/{hub}/singletons/{id}" {
        fn release_singleton(hub: String, id: String) -> (), query: ReleaseSingletonQuery;
        need: Need::Hub(Action::Write),
        statuses: &[(204, "The named holder no longer holds the singleton")],
    }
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
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct NewHolder {
    /// A name unique to the calling process.
    #[schema(min_length = 1, max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    #[arg(long, value_name = "NAME")]
    pub holder: String,
    /// Seconds from now until expiry.
    #[serde(deserialize_with = "required_whole_number")]
    #[schema(minimum = 1, maximum = 86_400)]
    #[arg(
        long = "for",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = args::duration::seconds,
        help = "Lease duration from now",
    )]
    pub seconds: u32,
}

/// Identifies the holder that releases a singleton.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ReleaseSingletonQuery {
    /// Name of the holder.
    #[param(min_length = 1, max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
    #[arg(long, value_name = "NAME")]
    pub holder: String,
}
