//! Reliable dictionaries and queues, changed by optimistic transactions within one partition.
//!
//! A client reads entries with their versions, then sends its checks and writes in one [`Transact`]. The operations
//! run in order, and a failed check discards them all, so transactions are serializable in log order.

pub(crate) mod apply;
mod command;
pub(crate) mod rows;
mod view;

pub use command::{Operation, Transact, Verb, Version};
pub use rows::{Collection, Item, Kind};
pub use view::{ItemScan, Read, ReadResult, Selection, Verdict, read};

/// The singleton of a partition's active process. The control character keeps it apart from those that users name.
pub const ACTIVE_PROCESS: &str = "\0active";

/// Bytes in the name of a collection.
pub const NAME_BYTES_MAX: usize = 256;
/// Bytes in one value. Values are stored inline, and a transaction loads every value that it checks or replaces.
pub const VALUE_BYTES_MAX: usize = 256 << 10;
/// Checks and writes in one transaction.
pub const OPERATIONS_MAX: usize = 512;
/// Bytes of names, keys and values in one transaction. Other commands of the partition wait behind it.
pub const TRANSACTION_BYTES_MAX: usize = 1 << 20;
