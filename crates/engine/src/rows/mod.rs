//! Machine state as ordered key-value rows, of which only some are in memory.
//!
//! Code that reads an unloaded row returns [`Needs`], and is called again once `server::partition`
//! has loaded it.

mod key;
mod transaction;
mod value;
mod working_set;

pub(crate) use key::KeyBuilder;
pub use key::{Key, Needs, Range};
pub(crate) use transaction::{Changes, Loaded, Transaction};
pub(crate) use value::{Cached, Row, Value, decode};
pub use working_set::{Corrupt, WorkingSet, WriteSet, row_digest};
