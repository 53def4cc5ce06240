//! Test support: [`cluster`] starts several nodes in one process, and [`layout`] builds a layout without them.

pub mod cluster;
pub mod layout;
