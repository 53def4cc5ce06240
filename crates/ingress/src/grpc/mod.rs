//! The gRPC protocol of the Durable Task SDKs.
//!
//! - `serve`: listeners, health and reflection. `connection`: one HTTP/2 connection. `proxies`: their detection.
//! - `service`: routing. [`rpc`](self): the methods and their permissions.
//! - `unary`: unary bodies. `compression`: compressed requests. `codec`: pre-encoded stream messages.
//! - `call`, `origin`: handler context. `status`: error mapping.
//! - `instances`, `entities`, `query`, `history`, `hubs`, `requests`: client calls. `workers`, `app_lease`: worker calls.
//! - `check`: input validation. `convert`: type conversions.
//!
//! Each call becomes a command or a query, and is answered once its result is durable.

mod app_lease;
mod call;
mod check;
mod codec;
mod compression;
mod connection;
mod convert;
mod cursor;
mod deadline;
mod entities;
mod history;
mod hubs;
mod instances;
mod origin;
mod peer;
mod proxies;
mod query;
mod queued;
mod requests;
mod rerun;
mod rpc;
mod serve;
mod service;
mod site_claim;
mod stale_reads;
mod status;
mod unary;
mod workers;

#[cfg(test)]
mod tests;

pub use self::serve::{Error, Options, Phase, serve};
pub use rpc::Rpc;
pub use workers::code_check;
