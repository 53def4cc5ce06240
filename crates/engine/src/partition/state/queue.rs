//! A chunked double-ended queue in which a change touches one chunk, whatever the length.
//!
//! Items are opaque bytes, so a chunk is read in place and grows without being decoded.

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::limits;
use crate::partition::state::{State, keys};
use crate::rows::{Key, Loaded, Row, Transaction};
use crate::wire;

/// Maximum chunks to prefetch, since each may hold a failure of 1 MiB.
const AHEAD_MAX: u32 = 64;
/// The number of the first chunk of an empty queue: in the middle, so that both ends can grow.
const MIDDLE: u32 = 1 << 31;

// Field numbers of `QueueChunk`.
const OWNER: u32 = 1;
const ITEMS: u32 = 2;

/// Where a queue begins and ends.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct QueueHead {
    #[prost(uint32, tag = "1")]
    first: u32,
    /// The number of the chunk after the last. Invariant: `first == next` iff `length == 0`.
    #[prost(uint32, tag = "2")]
    next: u32,
    /// Items already dequeued from the first chunk.
    #[prost(uint32, tag = "3")]
    skip: u32,
    /// Items waiting.
    #[prost(uint32, tag = "4")]
    length: u32,
    /// Bytes of the last chunk.
    #[prost(uint32, tag = "5")]
    tail_bytes: u32,
}

impl QueueHead {
    pub(crate) fn length(&self) -> u32 {
        self.length
    }

    pub(crate) fn skip(&self) -> u32 {
        self.skip
    }

    /// The head of a single-chunk queue with `length` items.
    #[cfg(test)]
    pub(crate) fn of_length(length: u32) -> Self {
        Self { first: MIDDLE, next: MIDDLE + 1, length, ..Self::default() }
    }

    pub(crate) fn chunks(&self) -> std::ops::Range<u32> {
        self.first..self.next
    }
}

/// The stored chunk.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct QueueChunk {
    /// The queue's owner, so that a new leader can find pending work from these rows alone.
    #[prost(string, tag = "1")]
    pub(crate) owner: String,
    /// Encoded items.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) items: Vec<Bytes>,
}

impl Row for QueueChunk {
    fn read(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(bytes.clone())
    }
}

/// A queue's owner and the location of its chunks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Queue<'a> {
    pub(crate) table: u8,
    /// Keys the chunks. Invariant: never reused by another queue of the table.
    pub(crate) number: u64,
    pub(crate) owner: &'a str,
}

impl Queue<'_> {
    fn chunk(&self, chunk: u32) -> Key {
        keys::of(self.table, self.number).small(chunk).key()
    }

    fn begin_chunk(&self) -> QueueChunk {
        QueueChunk { owner: self.owner.to_owned(), items: Vec::new() }
    }

    /// The last chunk's key, where there is one: what `push_back` reads.
    pub(crate) fn tail(&self, head: Option<QueueHead>) -> Option<Key> {
        let chunks = head?.chunks();
        (!chunks.is_empty()).then(|| self.chunk(chunks.end - 1))
    }

    /// Prefetches as many chunks as were read before `number`, because each miss restarts the
    /// caller.
    fn want_ahead(&self, tx: &Transaction, chunks: std::ops::Range<u32>, number: u32) -> Loaded<()> {
        let read = number - chunks.start;
        if read == 0 || !(read.is_power_of_two() || read.is_multiple_of(AHEAD_MAX)) {
            return Ok(());
        }
        tx.want(
            (number..chunks.end.min(number.saturating_add(read.min(AHEAD_MAX))))
                .map(|number| self.chunk(number)),
        )
    }

    /// Visits the queued items in order, until `visit` stops the scan.
    pub(crate) fn scan(
        &self,
        tx: &Transaction,
        head: Option<QueueHead>,
        mut visit: impl FnMut(Bytes) -> ScanControl,
    ) -> Loaded<()> {
        let Some(head) = head else { return Ok(()) };
        let mut skip = usize::try_from(head.skip).unwrap_or(usize::MAX);
        for number in head.chunks() {
            self.want_ahead(tx, head.chunks(), number)?;
            let Some(chunk) = tx.peek_bytes(&self.chunk(number))? else { continue };
            for item in wire::repeated(chunk, ITEMS).skip(std::mem::take(&mut skip)) {
                if visit(chunk.slice_ref(item)) == ScanControl::Enough {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Whether a scan of a queue continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanControl {
    Further,
    Enough,
}

impl State<'_> {
    /// Appends an item.
    pub(crate) fn push_back(&mut self, queue: &Queue, head: &mut QueueHead, item: &[u8]) -> Loaded<()> {
        let item_bytes = wire::delimited_len(item.len());
        if head.length == 0 {
            *head = QueueHead { first: MIDDLE, next: MIDDLE, ..QueueHead::default() };
        }
        let tail_bytes = head.tail_bytes as usize;
        head.length = head.length.saturating_add(1);
        if head.first == head.next || tail_bytes + item_bytes > limits::CHUNK_BYTES {
            let mut chunk = Vec::with_capacity(wire::delimited_len(queue.owner.len()) + item_bytes);
            wire::put_string(&mut chunk, OWNER, queue.owner);
            wire::put_bytes(&mut chunk, ITEMS, item);
            head.tail_bytes = u32::try_from(chunk.len()).unwrap_or(u32::MAX);
            let key = queue.chunk(head.next);
            head.next += 1;
            self.tx.insert_bytes(key, Bytes::from(chunk));
            return Ok(());
        }
        // Protobuf messages concatenate, so a chunk grows without being decoded.
        let part = QueueChunk { owner: String::new(), items: vec![Bytes::copy_from_slice(item)] };
        let tail_bytes = self.tx.append(queue.chunk(head.next - 1), &part)?;
        head.tail_bytes = u32::try_from(tail_bytes).unwrap_or(u32::MAX);
        Ok(())
    }

    /// Prepends items, preserving their order.
    pub(crate) fn push_front(
        &mut self,
        queue: &Queue,
        head: &mut QueueHead,
        items: Vec<Bytes>,
    ) -> Loaded<()> {
        if head.length == 0 {
            return items.iter().try_for_each(|item| self.push_back(queue, head, item));
        }
        self.drop_taken(queue, head)?;
        let mut chunks: Vec<QueueChunk> = Vec::new();
        let mut bytes = usize::MAX;
        for item in items {
            if bytes.saturating_add(item.len()) > limits::CHUNK_BYTES {
                chunks.push(queue.begin_chunk());
                bytes = 0;
            }
            bytes += item.len();
            head.length = head.length.saturating_add(1);
            if let Some(chunk) = chunks.last_mut() {
                chunk.items.push(item);
            }
        }
        for chunk in chunks.iter().rev() {
            head.first -= 1;
            self.tx.insert(queue.chunk(head.first), chunk);
        }
        Ok(())
    }

    /// Rewrites the first chunk without its dequeued items.
    fn drop_taken(&mut self, queue: &Queue, head: &mut QueueHead) -> Loaded<()> {
        if head.skip == 0 {
            return Ok(());
        }
        let key = queue.chunk(head.first);
        let mut chunk: QueueChunk = self.tx.get(&key)?.expect("InboxIsWhole: the first chunk exists");
        chunk.items.drain(..(head.skip as usize).min(chunk.items.len()));
        head.skip = 0;
        if head.next - head.first == 1 {
            head.tail_bytes = u32::try_from(chunk.encoded_len()).unwrap_or(u32::MAX);
        }
        self.tx.put(key, &chunk)
    }

    /// Dequeues the first `count` items.
    pub(crate) fn take_front(
        &mut self,
        queue: &Queue,
        head: &mut QueueHead,
        count: u32,
    ) -> Loaded<Vec<Bytes>> {
        let mut left = count.min(head.length);
        let (mut taken, chunks) = (Vec::with_capacity(left as usize), head.chunks());
        while left > 0 && head.first < head.next {
            queue.want_ahead(&self.tx, chunks.clone(), head.first)?;
            let key = queue.chunk(head.first);
            let is_drained = {
                let chunk = self.tx.peek_bytes(&key)?.expect("InboxIsWhole: each chunk exists");
                let mut waiting = wire::repeated(chunk, ITEMS).skip(head.skip as usize);
                for item in waiting.by_ref().take(left as usize) {
                    taken.push(chunk.slice_ref(item));
                    left -= 1;
                    head.length -= 1;
                    head.skip += 1;
                }
                waiting.next().is_none()
            };
            if is_drained {
                self.tx.remove(key)?;
                head.first += 1;
                head.skip = 0;
            }
        }
        if head.length == 0 {
            *head = QueueHead::default();
        }
        Ok(taken)
    }
}
