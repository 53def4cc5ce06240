//! Client workloads: each client has one orchestration, its program, and a script of calls that it
//! retries until answered.
//!
//! - `clients`: client state; [`scripts`]: scripts generated from the seed
//! - `background`: continuous traffic; `auxiliary`: other requests, on some seeds

mod auxiliary;
pub(crate) mod background;
pub mod clients;
pub mod scripts;

pub use auxiliary::AuxiliaryWorkloads;
pub use clients::Clients;
