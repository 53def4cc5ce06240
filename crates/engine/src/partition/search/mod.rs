//! Searches the instances of a partition. A query is bounded, and runs in short steps between which rows may change.
//!
//! An index or a scan yields candidates, and each is checked against its own rows. Rows bypass the working set, which
//! a scan would flush.

mod by_id;
mod cause;
mod check;
mod count;
mod filter;
mod indexes;
mod newest;

use std::collections::VecDeque;

use bytes::Bytes;

pub use self::cause::{Cause, Grouping};
pub use self::filter::{Attributes, Period, Search, Values};
pub use self::indexes::Position;
use super::listing::PAGE_BYTES;
use super::state::index::Index;
pub use super::state::index::{INDEX_SINCE, TAG_INDEX_SINCE};
use super::state::keys;
use super::state::meta::MetaRow;
use super::view::{Counts, InstanceView, InstancesPage};
use crate::id::InstanceId;
use crate::rows::{Corrupt, Key, Needs, Range, Transaction, WorkingSet};

/// The first cluster version whose nodes answer a search query.
pub const SEARCH_SINCE: u32 = 5;
/// Work after which a query returns a cursor. A scanned row or a KiB counts as 1.
const QUERY_WORK: usize = 16_384;
/// Work after which a step ends. The partition applies nothing during a step.
const STEP_WORK: usize = 256;
/// Work of finding a key.
const LOOKUP_WORK: usize = 8;
/// From this many candidates on, a scan soon fills a page in id order.
const SORTED_ROWS_MAX: usize = 1_024;
/// Rows read from one range at once.
const BATCH_ROWS: usize = 256;

/// Direct access to the rows of a partition.
pub trait Store {
    /// A failed read.
    type Error: From<Corrupt>;
    /// The first `range.limit` rows of a range.
    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, Self::Error>;
    /// One row.
    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, Self::Error>;
}

/// The result of one query.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Matches {
    /// Matches up to `page.next`.
    pub count: u64,
    /// Those matches, with the payloads of [`Search::values`]. Empty if they were only counted.
    pub page: InstancesPage,
    /// Takes the place of `page.next` in a newest-first search.
    pub next_position: Option<Position>,
    /// A newest-first search has no result, because an index is incomplete or a scan in id order is cheaper.
    pub needs_scan: bool,
}

/// Whether the indexes of this cluster version hold all instances of the partition.
pub fn is_indexed(rows: &WorkingSet, cluster_version: u32) -> Result<bool, Needs> {
    Ok(incomplete_index(rows)?.is_none_or(|index| !index.is_backfilled_in(cluster_version)))
}

/// The first index that lacks instances.
fn incomplete_index(rows: &WorkingSet) -> Result<Option<Index>, Needs> {
    let meta = Transaction::new(rows).kept::<MetaRow>(&keys::meta())?;
    Ok(meta.and_then(|meta| Index::ALL.into_iter().find(|index| !meta.indexes_all(*index))))
}

/// What a search needs to know of a partition to choose its index.
#[derive(Debug)]
pub struct Statistics {
    counts: Counts,
    incomplete_index: Option<Index>,
}

impl Statistics {
    fn has(&self, index: Index) -> bool {
        self.incomplete_index.is_none_or(|incomplete| index < incomplete)
    }

    fn instances(&self) -> u64 {
        self.counts.by_status.values().sum()
    }
}

/// Reads the partition's [`Statistics`].
pub fn statistics(rows: &WorkingSet) -> Result<Statistics, Needs> {
    Ok(Statistics { counts: super::view::counts(rows)?, incomplete_index: incomplete_index(rows)? })
}

/// One query of a search.
#[derive(Debug, Clone, Copy)]
pub struct Query<'a> {
    /// The conditions.
    pub search: &'a Search,
    /// The id after which a search in id order continues.
    pub after: Option<&'a InstanceId>,
    /// Maximum matches. Without one, they are only counted.
    pub limit: Option<usize>,
}

/// The state of a query between its steps. The default is its start.
#[derive(Debug, Default)]
pub struct Progress {
    stage: Stage,
    found: Matches,
    /// Size of the listed matches.
    bytes: usize,
    /// Work since the query chose its source of candidates.
    work: usize,
    /// The part of `work` that read custom statuses and failures.
    value_work: usize,
}

impl Progress {
    /// Whether the query has ended.
    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// The result of a query that has ended.
    pub fn into_matches(self) -> Matches {
        self.found
    }
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Start,
    /// Counts in the index of end times, from this key on.
    CountEnded(Key),
    /// Counts in the index of a tag, after this position.
    CountIndexed(Position),
    Collect(by_id::Collected),
    ById(by_id::Walk),
    Newest(newest::Walk),
    Compare(newest::Comparison),
    Done,
}

/// Candidates that have been read but not checked.
#[derive(Debug)]
struct Batch<T> {
    items: VecDeque<T>,
    /// No match follows them.
    is_last: bool,
}

impl<T> Default for Batch<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), is_last: false }
    }
}

impl<T> Batch<T> {
    /// The result of reading up to `limit` candidates.
    fn up_to(limit: usize, items: impl IntoIterator<Item = T>) -> Self {
        let items: VecDeque<T> = items.into_iter().take(limit).collect();
        Self { is_last: items.len() < limit, items }
    }
}

/// Runs the next step of a query. After an error, `progress` must be discarded.
pub fn step<S: Store>(
    store: &mut S,
    statistics: &Statistics,
    Query { search, after, limit }: Query<'_>,
    progress: &mut Progress,
) -> Result<(), S::Error> {
    let texts = check::texts(search);
    let mut step = Step { store, statistics, search, after, limit, texts, progress, work: 0 };
    while step.work < STEP_WORK && !step.progress.is_done() {
        step.progress.stage = match std::mem::take(&mut step.progress.stage) {
            Stage::Start => step.start()?,
            Stage::CountEnded(from) => step.count_ended(from)?,
            Stage::CountIndexed(after) => step.count_indexed(after)?,
            Stage::Collect(collected) => step.collect(collected)?,
            Stage::ById(walk) => step.walk_by_id(walk)?,
            Stage::Newest(walk) => step.walk_newest(walk)?,
            Stage::Compare(comparison) => step.compare(comparison)?,
            Stage::Done => Stage::Done,
        };
    }
    Ok(())
}

/// The context of a step. Each method that returns a [`Stage`] reads one batch or checks one candidate.
struct Step<'a, S> {
    store: &'a mut S,
    statistics: &'a Statistics,
    search: &'a Search,
    after: Option<&'a InstanceId>,
    limit: Option<usize>,
    texts: Vec<&'a str>,
    progress: &'a mut Progress,
    work: usize,
}

impl<S: Store> Step<'_, S> {
    fn start(&mut self) -> Result<Stage, S::Error> {
        let statuses = self.search.superset().statuses;
        let by_status = &self.statistics.counts.by_status;
        let with_status: u64 = statuses.iter().filter_map(|status| by_status.get(status)).sum();
        if with_status == 0 {
            return Ok(Stage::Done);
        }
        if let Some(stage) = self.start_count(&statuses, with_status) {
            return Ok(stage);
        }
        match self.search.newest_after.clone() {
            Some(after) => self.start_newest(after),
            None => Ok(self.start_by_id()),
        }
    }

    /// Ends a newest-first query without a result.
    fn ask_for_scan(&mut self) -> Stage {
        self.progress.found = Matches { needs_scan: true, ..Matches::default() };
        Stage::Done
    }

    /// Whether the query must end. Never before its first candidate, so that a search advances.
    fn is_spent(&self) -> bool {
        let Progress { found, bytes, work, .. } = &*self.progress;
        self.limit.is_some_and(|limit| found.page.instances.len() >= limit.max(1))
            || *bytes >= PAGE_BYTES
            || *work >= QUERY_WORK
    }

    fn add_match(&mut self, view: InstanceView) {
        self.progress.found.count += 1;
        if self.limit.is_some() {
            self.progress.bytes += view.listed_bytes().max(view.text_bytes());
            self.progress.found.page.instances.push(view);
        }
    }

    fn charge(&mut self, work: usize) {
        self.work += work;
        self.progress.work += work;
    }

    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, S::Error> {
        let rows = if range.from < range.to { self.store.scan(range)? } else { Vec::new() };
        self.charge(LOOKUP_WORK + rows.len());
        Ok(rows)
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, S::Error> {
        let row = self.store.get(key)?;
        self.charge(LOOKUP_WORK + row.as_ref().map_or(0, Bytes::len) / 1_024);
        Ok(row)
    }
}

fn key_suffix(key: &Key, from: usize) -> &[u8] {
    key.as_bytes().get(from..).unwrap_or_default()
}

fn id_of(key: &Key) -> Result<InstanceId, Corrupt> {
    std::str::from_utf8(key_suffix(key, 1)).map(InstanceId::trusted).map_err(|error| corrupt(key, &error))
}

fn corrupt(key: &Key, reason: &impl ToString) -> Corrupt {
    Corrupt { key: key.clone(), reason: reason.to_string() }
}
