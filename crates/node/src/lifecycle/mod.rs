//! Starts and stops a node: its threads, background tasks and stored location, and the checks before a planned stop.

pub mod background;
pub mod location;
pub(crate) mod shutdown;
pub(crate) mod start;
pub(crate) mod stop_check;
pub(crate) mod threads;
pub(crate) mod upgrade;
