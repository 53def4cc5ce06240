//! The cluster's controllers, as state machines without I/O, clocks or randomness.
//!
//! A *driver* (the server or the simulator) passes an [`Event`] to [`Reconciler::step`], executes the returned
//! [`Action`]s and passes their results back as events. [`protocol`] states the rules that a driver must follow.
//!
//! - [`reconciler`]: converges one node on the catalog, and runs the other two machines
//! - [`repair`]: replaces replicas that are corrupt or do not fit on the disk
//! - [`placer`]: moves replicas between nodes; active on the catalog leader only
//! - [`rollback`], [`cluster_version`], [`replicas`]: the rules that the machines apply
//! - [`upgrade`]: rolling upgrades of services and of Outlast
//! - [`availability`]: the check before every planned stop; [`stop_check`]: its quorum rule
//! - [`layout`]: the catalog's contents as a node has read them

pub mod availability;
pub mod cluster_version;
pub mod layout;
pub mod mutants;
pub mod placer;
pub mod protocol;
pub mod reconciler;
pub mod repair;
pub mod replicas;
pub mod rollback;
pub mod stop_check;
#[cfg(test)]
mod tests;
pub mod upgrade;

pub use layout::Layout;
pub use protocol::{Action, Event, LocalState};
pub use reconciler::Reconciler;
