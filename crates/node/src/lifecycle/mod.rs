//! Builds, starts and stops a node, starts its background tasks and stores its location.

mod assembly;
pub mod background;
pub mod location;
mod shutdown;
mod start;
