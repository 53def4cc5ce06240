//! Typed names of dictionaries and queues.

use std::borrow::{Borrow, Cow};
use std::fmt::Display;
use std::marker::PhantomData;
use std::str::FromStr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

use super::wire::ItemPage;
use super::{Partition, Transaction};
use crate::client::task_hub::encoded;
use crate::error::Error;

/// A reliable dictionary. Keys are stored as their `Display` text, and values as JSON.
///
/// Each partition has its own dictionary of this name. It needs no creation.
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// # async fn example() -> Result<(), Error> {
/// const STOCK: Dictionary<String, u32> = Dictionary::new("stock");
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Dictionary<K, V> {
    name: Cow<'static, str>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V: Serialize + DeserializeOwned> Dictionary<K, V> {
    /// Names a dictionary.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example() -> Result<(), Error> {
    /// const NAMES: Dictionary<u64, String> = Dictionary::new("names");
    /// # Ok(()) }
    /// ```
    pub const fn new(name: &'static str) -> Self {
        Self { name: Cow::Borrowed(name), types: PhantomData }
    }

    /// Names a dictionary at run time.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tenant: &str) -> Result<(), Error> {
    /// let stock = Dictionary::<String, u32>::named(format!("stock-{tenant}"));
    /// # Ok(()) }
    /// ```
    pub fn named(name: String) -> Self {
        Self { name: Cow::Owned(name), types: PhantomData }
    }

    /// Reads a key. The transaction conflicts if another one changes or creates the key first.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, stock: Dictionary<String, u32>) -> Result<(), Error> {
    /// let bolts = stock.get(&tx, "bolts").await?.unwrap_or(0);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The request failed, or the stored value is not a `V`.
    pub async fn get<Q: Display + ?Sized>(&self, tx: &Transaction, key: &Q) -> Result<Option<V>, Error>
    where
        K: Borrow<Q>,
    {
        decode(tx.get((self.name.to_string(), key.to_string())).await?)
    }

    /// Sets a key when the transaction commits.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, stock: Dictionary<String, u32>) -> Result<(), Error> {
    /// stock.put(&tx, "bolts", &40)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The value cannot be serialized, or the transaction has ended.
    pub fn put<Q: Display + ?Sized>(&self, tx: &Transaction, key: &Q, value: &V) -> Result<(), Error>
    where
        K: Borrow<Q>,
    {
        tx.write((self.name.to_string(), key.to_string()), Some(to_raw_value(value)?))
    }

    /// Deletes a key, if it exists, when the transaction commits.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, stock: Dictionary<String, u32>) -> Result<(), Error> {
    /// stock.delete(&tx, "bolts")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The transaction has ended.
    pub fn delete<Q: Display + ?Sized>(&self, tx: &Transaction, key: &Q) -> Result<(), Error>
    where
        K: Borrow<Q>,
    {
        tx.write((self.name.to_string(), key.to_string()), None)
    }

    /// Returns all entries whose key text starts with `prefix`, in text order. A scan is not transactional: each page
    /// is read at another time.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(partition: Partition, stock: Dictionary<String, u32>) -> Result<(), Error> {
    /// let all = stock.scan(&partition, "").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// A request failed, or an entry does not have the dictionary's types.
    pub async fn scan(&self, partition: &Partition, prefix: &str) -> Result<Vec<(K, V)>, Error>
    where
        K: FromStr,
    {
        let (mut entries, mut cursor) = (Vec::new(), String::new());
        loop {
            let more = format!("&limit=1000&prefix={}{cursor}", encoded(prefix));
            let page: ItemPage = partition.get(&["dictionaries", &*self.name], &more).await?.json()?;
            for item in page.items {
                let Ok(key) = item.key.parse::<K>() else {
                    return Err(Error::Invalid(format!(
                        "key {:?} is not a {}",
                        item.key,
                        std::any::type_name::<K>()
                    )));
                };
                entries.push((key, serde_json::from_str(item.value.get())?));
            }
            let Some(next) = page.next else { return Ok(entries) };
            cursor = format!("&cursor={}", encoded(&next));
        }
    }
}

/// A reliable first-in, first-out queue of JSON values.
///
/// Each partition has its own queue of this name. It needs no creation.
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// # async fn example() -> Result<(), Error> {
/// const JOBS: Queue<String> = Queue::new("jobs");
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Queue<T> {
    name: Cow<'static, str>,
    item: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> Queue<T> {
    /// Names a queue.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example() -> Result<(), Error> {
    /// const DEPOSITS: Queue<u64> = Queue::new("deposits");
    /// # Ok(()) }
    /// ```
    pub const fn new(name: &'static str) -> Self {
        Self { name: Cow::Borrowed(name), item: PhantomData }
    }

    /// Names a queue at run time.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tenant: &str) -> Result<(), Error> {
    /// let jobs = Queue::<String>::named(format!("jobs-{tenant}"));
    /// # Ok(()) }
    /// ```
    pub fn named(name: String) -> Self {
        Self { name: Cow::Owned(name), item: PhantomData }
    }

    /// Appends an item when the transaction commits. This never causes the transaction to conflict.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, jobs: Queue<u32>) -> Result<(), Error> {
    /// jobs.enqueue(&tx, &7)?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The item cannot be serialized, or the transaction has ended.
    pub fn enqueue(&self, tx: &Transaction, item: &T) -> Result<(), Error> {
        tx.enqueue(&self.name, to_raw_value(item)?)
    }

    /// Takes the first item, or returns `None` at once. Exactly one committed transaction takes each item.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, jobs: Queue<u32>) -> Result<(), Error> {
    /// let job: Option<u32> = jobs.dequeue(&tx).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The request failed, or the item is not a `T`. To discard such an item, commit despite the error.
    pub async fn dequeue(&self, tx: &Transaction) -> Result<Option<T>, Error> {
        decode(tx.head(&self.name, true).await?)
    }

    /// Reads the first item and leaves it in the queue.
    ///
    /// ```
    /// # use outlast_sdk::{Error, state::*};
    /// # async fn example(tx: Transaction, jobs: Queue<u32>) -> Result<(), Error> {
    /// let is_empty = jobs.peek(&tx).await?.is_none();
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The request failed, or the item is not a `T`.
    pub async fn peek(&self, tx: &Transaction) -> Result<Option<T>, Error> {
        decode(tx.head(&self.name, false).await?)
    }
}

fn decode<T: DeserializeOwned>(value: Option<Box<RawValue>>) -> Result<Option<T>, Error> {
    Ok(value.map(|it| serde_json::from_str::<T>(it.get())).transpose()?)
}
