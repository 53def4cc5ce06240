//! One page of a cross-partition list, ordered by partition and key.
//!
//! Pages are bounded by count, bytes and reads, so a selective filter gives a short page rather than a slow
//! one. No state is kept between pages.

use engine::id::PartitionId;
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesOrdered;
use partition::messages::Unavailable;

/// Size limit of a page with several items. SDK clients accept messages of up to 4 MiB.
pub(super) const BYTES_MAX: usize = 3 << 20;
/// Maximum reads per page, not counting those that reach a partition's end.
pub(super) const READS_MAX: usize = 64;
/// Partitions queried concurrently if the first does not fill the page. Each may be in a distant region.
const CONCURRENT_PARTITIONS: usize = 8;
/// Maximum items reread concurrently.
const CONCURRENT_ITEMS: usize = 32;
/// Target total size of the items reread concurrently.
const CONCURRENT_BYTES: usize = 1 << 20;

/// An element of a paged list.
pub trait Item {
    /// The sort key within a partition.
    type Key;
    fn key(&self) -> Self::Key;
    /// The size that counts towards the page limit.
    fn bytes(&self) -> usize;
}

/// A list cursor. The default is the start of the list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place<Key> {
    /// The partition in which to continue.
    pub partition: PartitionId,
    /// The last key processed; `None` starts at the partition's beginning.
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

/// The result of one query to one partition.
pub(super) struct Part<T: Item> {
    pub(super) items: Vec<T>,
    /// The key to continue after; `None` at the partition's end.
    pub(super) next: Option<T::Key>,
}

impl<T: Item> Part<T> {
    /// For a query that returns fewer than `limit` items only at the partition's end.
    pub(super) fn up_to(limit: usize, items: Vec<T>) -> Self {
        Self { next: items.last().filter(|_| items.len() >= limit).map(T::key), items }
    }
}

/// A page of a list. It may be short, or even empty, although more items follow.
#[derive(Debug)]
pub struct Page<T, Key = <T as Item>::Key> {
    /// The items, each with its partition.
    pub items: Vec<(PartitionId, T)>,
    /// The cursor of the next page; `None` at the end of the list.
    pub next: Option<Place<Key>>,
    size: usize,
    bytes: usize,
}

impl<T: Item> Page<T> {
    /// The sorted items that fit. `next` applies if all do.
    pub(super) fn of(
        items: impl IntoIterator<Item = (PartitionId, T)>,
        next: Option<Place<T::Key>>,
        size: usize,
    ) -> Self {
        let mut page = Self { items: Vec::new(), next, size: size.max(1), bytes: 0 };
        for (partition, item) in items {
            if !page.add(partition, item) {
                break;
            }
        }
        page
    }

    /// Reads up to `size` items from `partitions`, which must be sorted. `submit` receives a cursor and a limit. A
    /// partition's error is returned only if the page reaches that partition.
    pub(super) async fn read<Asked: Future<Output = Result<Part<T>, Unavailable>>>(
        partitions: impl IntoIterator<Item = PartitionId>,
        from: Place<T::Key>,
        size: usize,
        submit: impl Fn(Place<T::Key>, usize) -> Asked,
    ) -> Result<Self, Unavailable> {
        let mut page = Self { items: Vec::new(), next: None, size: size.max(1), bytes: 0 };
        let partitions: Vec<_> = partitions.into_iter().filter(|it| *it >= from.partition).collect();
        let mut left = partitions.as_slice();
        let Some(&first) = left.first() else { return Ok(page) };
        // One query per partition in a prefix of `left`. All are polled, as an unpolled one could block the others.
        let mut requests = FuturesOrdered::new();
        requests.push_back(submit(
            if first == from.partition { from } else { Place::start_of(first) },
            page.size,
        ));
        let mut reads = 0;
        while let (Some((&partition, later)), Some(part)) = (left.split_first(), requests.next().await) {
            let Part { items, next: after } = part?;
            if !items.into_iter().all(|item| page.add(partition, item)) {
                break;
            }
            let remaining = page.size - page.items.len();
            if after.is_some() {
                reads += 1;
                if remaining == 0 || reads == READS_MAX {
                    return Ok(Self { next: Some(Place { partition, after }), ..page });
                }
                requests.push_front(submit(Place { partition, after }, remaining));
            } else if remaining == 0 {
                return Ok(Self { next: later.first().copied().map(Place::start_of), ..page });
            } else {
                left = later;
                let unasked = left.iter().take(CONCURRENT_PARTITIONS).skip(requests.len());
                requests.extend(unasked.map(|partition| submit(Place::start_of(*partition), remaining)));
            }
        }
        Ok(page)
    }

    /// Replaces each item with the result of `submit` until the page is full; `None` omits the item. A result may have ten
    /// bytes or ten million, so concurrency starts at one and grows while results are small.
    pub(super) async fn read_again<Asked: Future<Output = Result<Option<T>, Unavailable>>>(
        self,
        submit: impl Fn(T) -> Asked,
    ) -> Result<Self, Unavailable> {
        let mut page = Self { items: Vec::new(), next: self.next, size: self.size, bytes: 0 };
        let (mut unread, mut together) = (self.items.into_iter(), 1);
        while unread.len() > 0 {
            let (partitions, items): (Vec<_>, Vec<_>) = unread.by_ref().take(together).unzip();
            let items = try_join_all(items.into_iter().map(&submit)).await?;
            let largest = items.iter().flatten().map(T::bytes).fold(1, usize::max);
            together = (CONCURRENT_BYTES / largest).clamp(1, CONCURRENT_ITEMS.min(8 * together));
            let mut read = partitions.into_iter().zip(items);
            if !read.all(|(partition, item)| item.is_none_or(|item| page.add(partition, item))) {
                break;
            }
        }
        Ok(page)
    }

    /// Returns `false` if the item does not fit, so that it starts the next page. The first item always fits.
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
