//! The decisions behind admin operations: validation, safety checks, plans and health.
//!
//! Most functions compute a result from a cluster layout and change nothing. Callers authorize the request,
//! read the state and propose the resulting commands. Nothing here depends on HTTP.

pub mod audit;
mod change_lock;
pub mod convert;
pub mod diagnosis;
pub mod drills;
mod error;
pub mod handover;
pub mod health;
pub mod lease_move;
pub mod lease_policy;
pub mod lease_views;
pub mod limits;
pub mod locks;
pub mod lookup;
pub mod nodes;
pub mod placement;
pub mod planner;
pub mod production;
pub mod quorum;
pub mod replicas;
pub mod retention;
pub(crate) mod site_names;
pub mod subscriptions;
pub mod warnings;
pub(crate) mod workers;

pub use change_lock::check_lock;
pub use error::AdminError;
