//! Machine state as ordered key-value rows, of which only some are in memory.
//!
//! Code that reads an unloaded row returns [`Needs`], and is called again once the `partition` crate
//! has loaded it.

mod cells;
mod key;
mod key_map;
mod overlay;
mod transaction;
mod value;
mod working_set;

pub(crate) use key::KeyBuilder;
pub use key::{Key, Needs, Range};
pub(crate) use overlay::DIGEST_TABLE;
pub use overlay::{DigestRow, Found, Overlay};
pub(crate) use transaction::{Changes, Loaded, Transaction};
pub(crate) use value::{Cached, Row, Value, decode, plain_len};
pub use working_set::{Change, Corrupt, WorkingSet, WriteSet, row_digest};
