//! What clients do: each has one orchestration, a program for it, and a script of calls that it
//! repeats until they are answered.
//!
//! - `clients`: the state of each client and what it calls next; [`scripts`]: drawn from the seed.
//! - `bustle`: work beside theirs that does not stop; `errands`: what else is asked, on some seeds.
//!
//! Not here: delivering calls (`cluster`).

pub(crate) mod bustle;
pub mod clients;
mod errands;
pub mod scripts;

pub use clients::Clients;
pub use errands::Errands;
