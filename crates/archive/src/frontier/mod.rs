//! Keeps a reader within the uploads of one copy of a cluster, by the [`Frontier`](crate::objects::Frontier) of each object.

pub(crate) mod choice;
pub mod gaps;

pub use choice::Unconfirmed;
