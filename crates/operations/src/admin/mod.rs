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
pub mod quorum;
pub mod replicas;
mod site_names;
pub mod tolerance;
pub mod warnings;
mod workers;

pub use change_lock::check_lock;
pub use error::AdminError;
