//! Reliable dictionaries and queues, and services with one active process per partition.
//!
//! This module needs an Outlast server, and uses its HTTP API.
//!
//! ```no_run
//! use outlast_sdk::TaskHub;
//! use outlast_sdk::state::{Dictionary, Queue, Store};
//!
//! const STOCK: Dictionary<String, u32> = Dictionary::new("stock");
//! const SHIPMENTS: Queue<String> = Queue::new("shipments");
//!
//! # async fn example() -> Result<(), outlast_sdk::Error> {
//! let partition = Store::new(TaskHub::new("http://localhost:4002")?.named("orders")).partition(0);
//! let shipped = partition
//!     .transact(|tx| async move {
//!         let Some(left @ 1..) = STOCK.get(&tx, "bolts").await? else { return Ok(false) };
//!         STOCK.put(&tx, "bolts", &(left - 1))?;
//!         SHIPMENTS.enqueue(&tx, &"bolts".to_owned())?;
//!         Ok(true)
//!     })
//!     .await?;
//! # Ok(())
//! # }
//! ```

mod collections;
mod commits;
mod nodes;
mod service;
mod store;
mod transaction;
mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use collections::{Dictionary, Queue};
pub use service::{Role, StatefulService};
pub use store::{Partition, Store};
pub use transaction::Transaction;

/// No user code runs under these locks, so a poisoned one still holds consistent data.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
