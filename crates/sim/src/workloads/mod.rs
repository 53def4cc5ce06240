//! What clients do: each has one orchestration, a program for it, and a script of calls that it
//! repeats until they are answered.
//!
//! - `clients`: the state of each client and what it calls next; [`scripts`]: drawn from the seed.
//! - `background`: work beside theirs that does not stop; `auxiliary`: what else is asked, on some seeds.
//!
//! Not here: delivering calls (`cluster`).

mod auxiliary;
pub(crate) mod background;
pub mod clients;
pub mod scripts;

pub use auxiliary::AuxiliaryWorkloads;
pub use clients::Clients;
