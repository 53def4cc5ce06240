//! Tests of paging over partitions with a one-second round trip.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use engine::id::PartitionId;
use partition::messages::Unavailable;
use platform::fault::SimEntropy;
use tokio::time::timeout;

use super::page::{BYTES_MAX, Item, Page, Part, Place, READS_MAX};

/// Rows that a partition scans per query.
const ROWS_MAX: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq)]
struct Row {
    key: usize,
    bytes: usize,
}

impl Item for Row {
    type Key = usize;

    fn key(&self) -> usize {
        self.key
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Row sizes by partition. Rows of size zero do not match the filter.
#[derive(Default)]
struct FakePartitions {
    partitions: Vec<Vec<usize>>,
    down: Option<PartitionId>,
    asked: Cell<usize>,
}

impl FakePartitions {
    fn of(partitions: Vec<Vec<usize>>) -> Self {
        Self { partitions, ..Self::default() }
    }

    fn ids(&self) -> Vec<PartitionId> {
        (0..).take(self.partitions.len()).map(PartitionId).collect()
    }

    fn rows(&self, of: PartitionId) -> impl Iterator<Item = Row> {
        self.partitions[of.0 as usize].iter().enumerate().map(|(key, &bytes)| Row { key, bytes })
    }

    async fn submit(&self, place: Place<usize>, limit: usize) -> Result<Part<Row>, Unavailable> {
        self.asked.set(self.asked.get() + 1);
        if self.down == Some(place.partition) {
            return Err(Unavailable::NotLeading);
        }
        let rows = self.rows(place.partition).filter(|row| Some(row.key) > place.after);
        let limit = limit.min(ROWS_MAX);
        let mut part = Part::up_to(limit, rows.take(limit).collect());
        part.items.retain(|row| row.bytes > 0);
        after_a_round_trip(part).await
    }

    async fn page(&self, from: Place<usize>, size: usize) -> Result<Page<Row>, Unavailable> {
        Page::read(self.ids(), from, size, |place, limit| self.submit(place, limit)).await
    }

    /// Reads all pages, rereading each item through `grown`.
    async fn all(&self, size: usize) -> Vec<(PartitionId, Row)> {
        let (mut all, mut next) = (Vec::new(), Some(Place::default()));
        while let Some(from) = next {
            let page = self.page(from.clone(), size).await.expect("all are up");
            let page = page.read_again(|row| after_a_round_trip(grown(row))).await.expect("all are up");
            let bytes: usize = page.items.iter().map(|(_, row)| row.bytes).sum();
            assert!(page.items.len() <= size && (bytes <= BYTES_MAX || page.items.len() == 1));
            assert!(page.next.as_ref().is_none_or(|next| *next > from));
            all.extend(page.items);
            next = page.next;
        }
        all
    }
}

/// Treats some rows as deleted since they were listed.
fn grown(row: Row) -> Option<Row> {
    (!row.bytes.is_multiple_of(3)).then_some(Row { bytes: 2 * row.bytes, ..row })
}

async fn after_a_round_trip<T>(answer: T) -> Result<T, Unavailable> {
    let _over = timeout(Duration::from_secs(1), pending::<()>()).await;
    Ok(answer)
}

/// The number of items on a page, if it completes within the given number of round trips.
async fn within(
    round_trips: u64,
    read: impl Future<Output = Result<Page<Row>, Unavailable>>,
) -> Option<usize> {
    let page = timeout(Duration::from_millis(1_000 * round_trips + 500), read).await.ok()?;
    Some(page.expect("those that count are up").items.len())
}

#[tokio::test(start_paused = true)]
async fn the_pages_have_each_item_once_and_in_order() {
    for seed in 0..300 {
        let entropy = SimEntropy::new(seed);
        let below = |bound: usize| usize::try_from(entropy.below(bound as u64)).expect("it is below one");
        let bytes = |_| below(if entropy.chance(seed % 50) { BYTES_MAX } else { 3 });
        let far = FakePartitions::of((0..=below(20)).map(|_| (0..below(50)).map(bytes).collect()).collect());
        let of = |id| far.rows(id).filter_map(grown).map(move |row| (id, row));
        let expected: Vec<_> = far.ids().into_iter().flat_map(of).collect();
        assert_eq!(far.all(1 + below(200)).await, expected, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn sparse_partitions_are_queried_concurrently() {
    for (partitions, round_trips) in [(8, 2), (32, 5)] {
        let far = FakePartitions::of(vec![vec![1]; partitions]);
        assert_eq!(within(round_trips, far.page(Place::default(), 100)).await, Some(partitions));
        assert_eq!(far.asked.get(), partitions);
    }
}

#[tokio::test(start_paused = true)]
async fn partition_that_fills_the_page_is_the_only_one_queried() {
    for (bytes, shown, reads) in [(1, ROWS_MAX, 1), (0, 0, READS_MAX)] {
        let far = FakePartitions::of(vec![vec![bytes; 10_000]; 8]);
        let page = far.page(Place::default(), ROWS_MAX).await.expect("all are up");
        assert_eq!((page.items.len(), page.next.is_some(), far.asked.get()), (shown, true, reads));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_is_down_fails_only_the_page_that_reaches_it() {
    let far = FakePartitions { down: Some(PartitionId(3)), ..FakePartitions::of(vec![vec![1]; 8]) };
    assert_eq!(within(2, far.page(Place::default(), 3)).await, Some(3));
    assert_eq!(far.page(Place::default(), 4).await.err(), Some(Unavailable::NotLeading));
}

#[tokio::test(start_paused = true)]
async fn cursor_in_a_skipped_partition_hides_no_item_of_the_next() {
    let (far, from) =
        (FakePartitions::of(vec![vec![1; 5]; 2]), Place { partition: PartitionId(0), after: Some(3) });
    let read = Page::read(vec![PartitionId(1)], from, 100, |place, limit| far.submit(place, limit));
    assert_eq!(within(1, read).await, Some(5));
}

#[tokio::test(start_paused = true)]
async fn short_values_share_round_trips_and_large_ones_are_not_read_ahead() {
    for (bytes, shown, reads) in [(100, 100, 100), (BYTES_MAX / 3, 3, 4)] {
        let page =
            FakePartitions::of(vec![vec![1; 13]; 8]).page(Place::default(), 100).await.expect("all are up");
        let calls = Cell::new(0);
        let read = page.read_again(|row| {
            calls.set(calls.get() + 1);
            after_a_round_trip(Some(Row { bytes, ..row }))
        });
        assert_eq!((within(5, read).await, calls.get()), (Some(shown), reads));
    }
}
