//! Runs the rolling upgrades of [`control::upgrade`].
//!
//! - `start`, `requests`, `gate`: the admin operations; `view`: their results
//! - `driver`: steps the state machine on the catalog leader, with input from `observe`, `health` and `workload`
//! - [`agent`]: restarts this node when its turn comes; [`binaries`]: the files that it shares with the launcher

pub mod agent;
pub mod binaries;
mod driver;
mod gate;
mod health;
mod observe;
mod requests;
mod start;
mod view;
mod workload;

pub use self::driver::spawn;
pub use self::gate::next_step;
pub use self::requests::{finalize, intervene, show, status};
pub use self::start::{upgrade_cluster, upgrade_service};
