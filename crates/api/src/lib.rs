//! Types and a typed client for the admin HTTP API under `/api/v1`.
//!
//! Each operation is a function that returns a [`Request`]. The caller sends it over any transport and passes
//! the response body to [`Request::decode`]. Error responses hold a [`ProblemBody`].
//!
//! Times are RFC 3339 in UTC. Orchestration payloads are the stored JSON text, unchanged; a payload that is not
//! JSON appears as a JSON string. Doc comments on the types are the OpenAPI descriptions.
//!
//! # Compatibility
//!
//! - JSON fields and schema names are never renamed or removed. `serde(rename)` and `schema(as)` pin them.
//! - Responses ignore unknown fields. A new response field must be optional or have a default.
//! - Requests reject unknown fields. A new request field must be omitted when it is unset.
//! - Enums that occur only in responses decode new values as `Unknown`. The other enums are closed.

mod access;
mod backup;
mod client;
mod cluster;
mod collections;
mod data_loss;
mod drills;
mod entities;
mod events;
mod faults;
mod health;
mod hubs;
mod instances;
mod json;
mod keyword;
mod leases;
mod limits;
mod links;
mod node;
mod partitions;
mod problem;
mod recoveries;
mod recovery;
mod rewind;
mod schedules;
mod search;
mod services;
mod session;
mod shell;
mod singletons;
mod specification;
mod steps;
mod upgrade;
mod workload;

pub use access::*;
pub use backup::*;
pub use client::{Decoder, MaybeQueued, Operation, Request, percent_encode};
pub use cluster::*;
pub use collections::*;
pub use data_loss::*;
pub use drills::*;
pub use entities::*;
pub use events::*;
pub use faults::*;
pub use health::*;
pub use hubs::*;
pub use instances::*;
pub use json::readable_json;
pub use keyword::is_keyword;
pub use leases::*;
pub use limits::*;
pub use links::*;
pub use node::*;
pub use partitions::*;
pub use problem::*;
pub use recoveries::*;
pub use recovery::*;
pub use rewind::*;
pub use schedules::*;
pub use search::*;
pub use services::*;
pub use session::*;
pub use shell::shell_word;
pub use singletons::*;
pub use specification::*;
pub use steps::*;
pub use upgrade::*;
pub use workload::*;

/// The value of the `schema` field in responses.
pub const SCHEMA: u32 = 1;
/// The value of a required time that is not known.
pub const UNKNOWN_TIME: &str = "1970-01-01T00:00:00Z";
/// The `scope` of link, replay and recovery receipts.
pub const DISK_ASSUMPTION: &str =
    "This receipt assumes that no node ran on an older copy or snapshot of its disk.";

/// Describes every client operation, so that a test can compare them with the server's routes.
pub fn operations() -> Vec<Operation> {
    [
        access::operations(),
        backup::operations(),
        cluster::operations(),
        collections::operations(),
        drills::operations(),
        entities::operations(),
        events::operations(),
        faults::operations(),
        health::operations(),
        hubs::operations(),
        instances::operations(),
        leases::operations(),
        limits::operations(),
        links::operations(),
        node::operations(),
        partitions::operations(),
        recoveries::operations(),
        data_loss::operations(),
        recovery::operations(),
        schedules::operations(),
        rewind::operations(),
        search::operations(),
        services::operations(),
        session::operations(),
        singletons::operations(),
        specification::operations(),
        steps::operations(),
        upgrade::operations(),
        workload::operations(),
    ]
    .concat()
}
