//! The operations of the admin HTTP API under `/api/v1`, with their types and a typed client.
//!
//! Each resource's module declares its operations once, in `operations!`. A declaration gives an [`Operation`], which
//! the server and the CLI read, and a function that returns a [`Request`]. The caller sends that over any transport
//! and passes the response body to [`Request::decode`]. Error responses hold a [`ProblemBody`].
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
mod activities;
pub mod args;
mod backlog;
mod backup;
mod client;
mod cluster;
mod collections;
mod data_loss;
mod declaration;
mod drills;
pub mod duration;
mod entities;
mod erasures;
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
mod operation;
mod partitions;
mod problem;
mod recoveries;
mod recovery;
mod replies;
mod retention;
mod rewind;
mod schedules;
mod search;
mod services;
mod session;
mod shell;
mod singletons;
mod specification;
mod spreadsheet;
mod steps;
mod transfers;
mod upgrade;
mod workload;

pub use access::*;
pub use activities::*;
pub use backlog::*;
pub use backup::*;
pub use client::{Decoder, MaybeQueued, Request, percent_encode};
pub use cluster::*;
pub use collections::*;
pub use data_loss::*;
pub use declaration::{Action, Declaration, Header, Input, Need, ParameterKind, Policy};
pub use drills::*;
pub use entities::*;
pub use erasures::*;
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
pub use operation::{Operation, PathValue, Repeated, Schemas};
pub use partitions::*;
pub use problem::*;
pub use recoveries::*;
pub use recovery::*;
pub use replies::*;
pub use retention::*;
pub use rewind::*;
pub use schedules::*;
pub use search::*;
pub use services::*;
pub use session::*;
pub use shell::shell_word;
pub use singletons::*;
pub use specification::*;
pub use spreadsheet::csv_line;
pub use steps::*;
pub use transfers::*;
pub use upgrade::*;
pub use workload::*;

/// The value of the `schema` field in responses.
pub const SCHEMA: u32 = 1;
/// The value of a required time that is not known.
pub const UNKNOWN_TIME: &str = "1970-01-01T00:00:00Z";
/// The `scope` of link, replay and recovery receipts.
pub const DISK_ASSUMPTION: &str =
    "This receipt assumes that no node ran on an older copy or snapshot of its disk.";
