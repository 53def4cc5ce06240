//! Code shared by the `outlast` binary and its black-box tests.
//!
//! This is not a stable API. Applications use the `outlast-sdk` crate.

pub mod net;
