//! The names of one partition's segments, listed on demand.
//!
//! A busy partition has about 120,000 segments after a week, and stores list only forwards, a page at a time. Each index
//! is listed at most once, so the answers do not change while the archive grows.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;

use crate::layout::parse_index;
use crate::{Archive, Error, Store};

/// Above every index that names an object.
pub(crate) const END: u64 = 1 << 62;
const CONCURRENT_PAGES: usize = 16;
/// How many entries back the search for a segment starts. Most segments are shorter.
const FIRST_STEP: u64 = 1 << 10;

#[derive(Debug)]
pub(crate) struct Listing {
    store: Arc<dyn Store>,
    folder: String,
    /// Stored bytes by first index.
    sizes: BTreeMap<u64, u64>,
    /// Disjoint inclusive intervals in which `sizes` is complete.
    covered: BTreeMap<u64, u64>,
    /// How many indexes a page is expected to cover.
    stride: usize,
}

impl Listing {
    pub(crate) fn new(archive: &Archive, partition: u32) -> Self {
        Self {
            store: Arc::clone(&archive.bucket.store),
            folder: archive.partition_path(partition, "log"),
            sizes: BTreeMap::new(),
            covered: BTreeMap::from([(0, 0)]),
            stride: usize::MAX,
        }
    }

    /// Overrides the listing with the outcome of a read. `None` hides a segment.
    pub(crate) fn set(&mut self, first: u64, bytes: Option<u64>) {
        self.covered.extend(self.unlisted(first, first));
        match bytes {
            Some(bytes) => self.sizes.insert(first, bytes),
            None => self.sizes.remove(&first),
        };
    }

    /// The first index and the size of each segment that starts in `from..=to`.
    pub(crate) async fn range(&mut self, from: u64, to: u64) -> Result<Vec<(u64, u64)>, Error> {
        let mut width = if to >= END { 1 } else { CONCURRENT_PAGES };
        loop {
            let intervals = self.unlisted(from, to).into_iter();
            let starts: Vec<u64> =
                intervals.flat_map(|(low, high)| (low..=high).step_by(self.stride)).take(width).collect();
            if starts.is_empty() {
                let sizes = self.sizes.range(from..).map(|(first, bytes)| (*first, *bytes));
                return Ok(sizes.take_while(|(first, _)| *first <= to).collect());
            }
            self.fetch(&starts).await?;
            width = CONCURRENT_PAGES.min(2 * width);
        }
    }

    /// The last segment that starts at or before `index`. It steps back until it finds one, and then bisects.
    pub(crate) async fn at_or_before(&mut self, index: u64) -> Result<Option<u64>, Error> {
        let (at_first, mut step) = (self.last_known(index), FIRST_STEP);
        loop {
            let known = self.last_known(index);
            let Some((low, high)) = self.unlisted(known.unwrap_or(0), index).pop() else { return Ok(known) };
            let start =
                if known == at_first { low.max(high.saturating_sub(step)) } else { low.midpoint(high) };
            self.fetch(&[start]).await?;
            step = step.saturating_mul(32);
        }
    }

    /// The first segment that starts in `from..=to`.
    pub(crate) async fn first_in(&mut self, from: u64, to: u64) -> Result<Option<u64>, Error> {
        loop {
            let known = self.sizes.range(from..).next().map(|(first, _)| *first).filter(|it| *it <= to);
            let Some(&(start, _)) = self.unlisted(from, known.unwrap_or(to)).first() else {
                return Ok(known);
            };
            self.fetch(&[start]).await?;
        }
    }

    fn last_known(&self, index: u64) -> Option<u64> {
        self.sizes.range(..=index).next_back().map(|(first, _)| *first)
    }

    /// The parts of `from..=to` that no page has covered, in order.
    fn unlisted(&self, mut from: u64, to: u64) -> Vec<(u64, u64)> {
        let (to, mut intervals) = (to.min(END), Vec::new());
        let first = self.covered.range(..=from).next_back().map_or(0, |(low, _)| *low);
        for (&low, &high) in self.covered.range(first..).take_while(|(low, _)| **low <= to) {
            if from < low {
                intervals.push((from, low - 1));
            }
            from = from.max(high + 1);
        }
        intervals.extend((from <= to).then_some((from, to)));
        intervals
    }

    async fn fetch(&mut self, starts: &[u64]) -> Result<(), Error> {
        let requests: Vec<_> = starts.iter().map(|start| self.page(*start)).collect();
        let (pages, mut widest) = (try_join_all(requests).await?, None);
        for (&start, (sizes, end)) in starts.iter().zip(pages) {
            for (low, high) in self.unlisted(start, end) {
                self.sizes.extend(sizes.range(low..=high));
                self.covered.insert(low, high);
            }
            widest = widest.max((end < END).then(|| end - start));
        }
        if let Some(widest) = widest {
            // Pages that overlap a little leave no remainders to list.
            self.stride = usize::try_from(widest - widest / 8 + 1).unwrap_or(usize::MAX);
        }
        Ok(())
    }

    /// One page from `start` on, and the last index that it covers.
    async fn page(&self, start: u64) -> Result<(BTreeMap<u64, u64>, u64), Error> {
        let mut after = format!("{:020}", start - 1);
        loop {
            let mut page = self.store.list_page(&self.folder, &after).await?;
            let sizes: BTreeMap<u64, u64> =
                page.objects.iter().filter_map(|it| Some((parse_index(&it.name)?, it.bytes))).collect();
            match (page.objects.pop().filter(|_| !page.is_last), sizes.keys().next_back().copied()) {
                (None, _) => return Ok((sizes, END)),
                (Some(_), Some(last)) => return Ok((sizes, last)),
                (Some(foreign), None) => after = foreign.name,
            }
        }
    }
}
