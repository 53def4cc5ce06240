//! One attempt of a transaction: the versions that it read and the writes that it buffers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use serde_json::value::RawValue;

use super::wire::{Item, ItemPage, KEY_NOT_FOUND, Operation};
use super::{Partition, lock};
use crate::error::Error;

/// JSON text, or `None` for an absent key or an empty queue.
type Value = Option<Box<RawValue>>;
/// A dictionary name and a key.
type EntryId = (String, String);

/// One attempt of [`Partition::transact`]. Pass it to the methods of dictionaries and queues; it sees its own writes.
///
/// ```
/// # use outlast_sdk::{Error, state::*};
/// # async fn example(tx: Transaction, jobs: Queue<u32>) -> Result<(), Error> {
/// jobs.enqueue(&tx, &7)?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Transaction(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    partition: Partition,
    /// `None` once the attempt has ended.
    buffer: Mutex<Option<Buffer>>,
    /// Serializes queue reads, since each depends on how many items were dequeued before.
    queue_turn: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Buffer {
    /// Checks and dequeues. They concern committed state, so they are sent before the writes.
    reads: Vec<Operation>,
    seen: BTreeMap<EntryId, Value>,
    written: BTreeMap<EntryId, Value>,
    dequeued: BTreeMap<String, usize>,
    enqueued: BTreeMap<String, VecDeque<Box<RawValue>>>,
}

impl Transaction {
    pub(super) fn new(partition: Partition) -> Self {
        let buffer = Mutex::new(Some(Buffer::default()));
        Self(Arc::new(Shared { partition, buffer, queue_turn: tokio::sync::Mutex::new(()) }))
    }

    pub(super) fn share(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    fn with<T>(&self, change: impl FnOnce(&mut Buffer) -> T) -> Result<T, Error> {
        lock(&self.0.buffer).as_mut().map(change).ok_or_else(ended)
    }

    pub(super) async fn get(&self, id: EntryId) -> Result<Value, Error> {
        let known = self.with(|it| it.written.get(&id).or(it.seen.get(&id)).cloned())?;
        if let Some(value) = known {
            return Ok(value);
        }
        let response = self.0.partition.get(&["dictionaries", id.0.as_str(), id.1.as_str()], "").await?;
        let item = if response.has_code(KEY_NOT_FOUND) { None } else { Some(response.json::<Item>()?) };
        let (value, version) = item.map(|it| (it.value, it.version)).unzip();
        self.with(|it| {
            it.seen.insert(id.clone(), value.clone());
            it.reads.push(Operation { version, ..Operation::on_key("check", id) });
            value
        })
    }

    pub(super) fn write(&self, id: EntryId, value: Value) -> Result<(), Error> {
        self.with(|it| drop(it.written.insert(id, value)))
    }

    pub(super) fn enqueue(&self, queue: &str, value: Box<RawValue>) -> Result<(), Error> {
        self.with(|it| it.enqueued.entry(queue.to_owned()).or_default().push_back(value))
    }

    /// The first item that this attempt has not dequeued. Its own items follow the committed ones.
    pub(super) async fn head(&self, queue: &str, remove: bool) -> Result<Value, Error> {
        let _turn = self.0.queue_turn.lock().await;
        let skip = self.with(|it| it.dequeued.get(queue).copied().unwrap_or(0))?;
        let more = format!("&limit=1&skip={skip}");
        let mut page: ItemPage = self.0.partition.get(&["queues", queue], &more).await?.json()?;
        self.with(|it| {
            let Some(item) = page.items.pop() else {
                it.reads.push(Operation::on_queue("check", queue));
                let own = it.enqueued.get_mut(queue)?;
                return if remove { own.pop_front() } else { own.front().cloned() };
            };
            let op = if remove { "dequeue" } else { "check" };
            it.reads.push(Operation { version: Some(item.version), ..Operation::on_queue(op, queue) });
            it.dequeued.insert(queue.to_owned(), skip + usize::from(remove));
            Some(item.value)
        })
    }

    /// Ends the attempt, and returns its reads and its writes.
    pub(super) fn close(&self) -> Result<(Vec<Operation>, Vec<Operation>), Error> {
        let buffer = lock(&self.0.buffer).take().ok_or_else(ended)?;
        let mut writes = Vec::new();
        for (id, value) in buffer.written {
            let op = if value.is_some() { "put" } else { "delete" };
            writes.push(Operation { value, ..Operation::on_key(op, id) });
        }
        for (queue, items) in buffer.enqueued {
            let enqueue = |item| Operation { value: Some(item), ..Operation::on_queue("enqueue", &queue) };
            writes.extend(items.into_iter().map(enqueue));
        }
        Ok((buffer.reads, writes))
    }
}

fn ended() -> Error {
    Error::Invalid("the transaction was used after its closure returned".to_owned())
}
