//! One page of a cross-partition list, ordered by partition and key.
//!
//! Pages are bounded by count, bytes and reads, so a selective filter gives a short page rather than a slow
//! one. No state is kept between pages.

use engine::id::PartitionId;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesOrdered;

use crate::partition::messages::Unavailable;

/// Bytes on a page of more than one item: the SDKs' clients take messages of 4 MiB.
pub(super) const BYTES_MAX: usize = 3 << 20;
/// Reads for one page that do not come to a partition's end.
pub(super) const READS_MAX: usize = 64;
/// Partitions that are asked together once one has not filled the page: each may be regions away.
const PARTITIONS_TOGETHER: usize = 8;
/// Items that are read again together, at most.
const ITEMS_TOGETHER: usize = 32;
/// Bytes that they are meant to have.
const BYTES_TOGETHER: usize = 1 << 20;

/// What there is a list of.
pub trait Item {
    /// What orders the items of one partition.
    type Key;
    fn key(&self) -> Self::Key;
    /// What it counts for on a page.
    fn bytes(&self) -> usize;
}

/// Where a list goes on. The default is its beginning.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place<Key> {
    /// In which partition.
    pub partition: PartitionId,
    /// The last item that is done with; `None`: the partition from its beginning.
    pub after: Option<Key>,
}

impl<Key> Place<Key> {
    fn start_of(partition: PartitionId) -> Self {
        Self { partition, after: None }
    }
}

impl<Key> Default for Place<Key> {
    fn default() -> Self {
        Self::start_of(PartitionId(0))
    }
}

/// One answer of one partition.
pub(super) struct Part<T: Item> {
    pub(super) items: Vec<T>,
    /// After what it has more; `None`: it is read to its end.
    pub(super) next: Option<T::Key>,
}

impl<T: Item> Part<T> {
    /// Of a question that is answered with `limit` items for as long as there are so many.
    pub(super) fn up_to(limit: usize, items: Vec<T>) -> Self {
        Self { next: items.last().filter(|_| items.len() >= limit).map(T::key), items }
    }
}

/// Some items of a list. There may be fewer than were asked for, even none, although more follow.
#[derive(Debug)]
pub struct Page<T, Key = <T as Item>::Key> {
    /// Each with its partition.
    pub items: Vec<(PartitionId, T)>,
    /// `None`: there are no more.
    pub next: Option<Place<Key>>,
    size: usize,
    bytes: usize,
}

impl<T: Item> Page<T> {
    /// At most `size` items of `partitions`, which are in order. `ask` is given a place, and how many are wanted there.
    /// The error of a partition counts only where the page reaches it.
    pub(super) async fn read<Asked: Future<Output = Result<Part<T>, Unavailable>>>(
        partitions: impl IntoIterator<Item = PartitionId>,
        from: Place<T::Key>,
        size: usize,
        ask: impl Fn(Place<T::Key>, usize) -> Asked,
    ) -> Result<Self, Unavailable> {
        let mut page = Self { items: Vec::new(), next: None, size: size.max(1), bytes: 0 };
        let partitions: Vec<_> = partitions.into_iter().filter(|it| *it >= from.partition).collect();
        let mut left = partitions.as_slice();
        let Some(&first) = left.first() else { return Ok(page) };
        // One question for each of the first of `left`. All are polled: one that stood still could hold up the others.
        let mut asked = FuturesOrdered::new();
        asked.push_back(ask(if first == from.partition { from } else { Place::start_of(first) }, page.size));
        let mut reads = 0;
        while let (Some((&partition, later)), Some(part)) = (left.split_first(), asked.next().await) {
            let Part { items, next: after } = part?;
            if !items.into_iter().all(|item| page.add(partition, item)) {
                break;
            }
            let room = page.size - page.items.len();
            if after.is_some() {
                reads += 1;
                if room == 0 || reads == READS_MAX {
                    return Ok(Self { next: Some(Place { partition, after }), ..page });
                }
                asked.push_front(ask(Place { partition, after }, room));
            } else if room == 0 {
                return Ok(Self { next: later.first().copied().map(Place::start_of), ..page });
            } else {
                left = later;
                let unasked = left.iter().take(PARTITIONS_TOGETHER).skip(asked.len());
                asked.extend(unasked.map(|partition| ask(Place::start_of(*partition), room)));
            }
        }
        Ok(page)
    }

    /// With what `ask` makes of each item, as far as there is room; `None` leaves one out. That may have ten bytes or
    /// ten million: at first one is asked for, and more together for as long as they are short.
    pub(super) async fn read_again<Asked: Future<Output = Result<Option<T>, Unavailable>>>(
        self,
        ask: impl Fn(T) -> Asked,
    ) -> Result<Self, Unavailable> {
        let mut page = Self { items: Vec::new(), next: self.next, size: self.size, bytes: 0 };
        let (mut unread, mut together) = (self.items.into_iter(), 1);
        while unread.len() > 0 {
            let (partitions, items): (Vec<_>, Vec<_>) = unread.by_ref().take(together).unzip();
            let items = try_join_all(items.into_iter().map(&ask)).await?;
            let largest = items.iter().flatten().map(T::bytes).fold(1, usize::max);
            together = (BYTES_TOGETHER / largest).clamp(1, ITEMS_TOGETHER.min(8 * together));
            let mut read = partitions.into_iter().zip(items);
            if !read.all(|(partition, item)| item.is_none_or(|item| page.add(partition, item))) {
                break;
            }
        }
        Ok(page)
    }

    /// `false`: there is no room, so the next page begins with it. The first one always has room.
    fn add(&mut self, partition: PartitionId, item: T) -> bool {
        self.bytes += item.bytes();
        let is_full = self.items.len() == self.size || self.bytes > BYTES_MAX;
        if let Some((partition, last)) = self.items.last().filter(|_| is_full) {
            self.next = Some(Place { partition: *partition, after: Some(last.key()) });
            return false;
        }
        self.items.push((partition, item));
        true
    }
}
