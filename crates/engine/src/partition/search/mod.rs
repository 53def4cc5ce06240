//! Searches the instances of a partition in bounded steps.
//!
//! An index or a scan yields candidates, and each is checked against its own rows. Rows bypass the working set, which
//! a scan would flush, and most are rejected before they are decoded.

mod cause;
mod filter;
mod newest;

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;

pub use self::cause::Cause;
pub use self::filter::{Attributes, Period, Search};
pub use self::newest::Position;
use super::StatusName;
use super::command::Moment;
use super::listing::PAGE_BYTES;
use super::state::finished::FinishedRow;
pub use super::state::index::INDEX_SINCE;
use super::state::index::rank;
use super::state::instances::Instance;
use super::state::keys;
use super::state::listed::Listed;
use super::state::meta::MetaRow;
use super::state::values::{Value, ValueRow};
use super::view::{Counts, InstanceView, InstancesPage, bare};
use crate::format;
use crate::id::InstanceId;
use crate::rows::{Corrupt, Key, KeyBuilder, Needs, Range, Transaction, WorkingSet};

/// The first cluster version whose nodes answer a search query.
pub const SEARCH_SINCE: u32 = 5;
/// Work in one query, during which the partition applies nothing. A scanned row or a KiB counts as 1.
const WORK_MAX: usize = 16_384;
/// Work of reading a row by its key.
const LOOKUP_WORK: usize = 8;
/// Work of finding a candidate in the sections of the creation indexes.
const MERGE_WORK: usize = 2;
/// From this many candidates on, a scan soon fills a page in id order.
const SORTED_ROWS_MAX: usize = 1_024;
/// Rows held in memory at once.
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
    /// Those matches without their payloads. Empty if they were only counted.
    pub page: InstancesPage,
    /// Takes the place of `page.next` in a newest-first search.
    pub next_position: Option<Position>,
    /// A newest-first search was not run, because the backfill has not finished.
    pub lacks_index: bool,
}

/// Whether the creation indexes hold all instances of the partition.
pub fn is_indexed(rows: &WorkingSet) -> Result<bool, Needs> {
    Ok(Transaction::new(rows).kept::<MetaRow>(&keys::meta())?.is_none_or(|meta| meta.indexes_all()))
}

/// What a search needs to know of a partition to choose its index.
#[derive(Debug)]
pub struct Statistics {
    counts: Counts,
    is_indexed: bool,
}

/// Reads the partition's [`Statistics`].
pub fn statistics(rows: &WorkingSet) -> Result<Statistics, Needs> {
    Ok(Statistics { counts: super::view::counts(rows)?, is_indexed: is_indexed(rows)? })
}

/// Finds up to `limit` matches after the id `after`, or without a limit only counts them.
pub fn run<S: Store>(
    store: &mut S,
    Statistics { counts, is_indexed }: &Statistics,
    search: &Search,
    after: Option<&InstanceId>,
    limit: Option<usize>,
) -> Result<Matches, S::Error> {
    let found = Matches::default();
    let statuses = search.superset().statuses;
    let with_status: u64 = statuses.iter().filter_map(|status| counts.by_status.get(status)).sum();
    if with_status == 0 {
        return Ok(found);
    }
    if limit.is_none()
        && after.is_none()
        && let Some(count) = count_without_scan(store, search, with_status)?
    {
        return Ok(Matches { count, ..found });
    }
    let mut scan = Scan { store, search, texts: texts(search), limit, found, bytes: 0, work: 0 };
    match &search.newest_after {
        Some(position) if *is_indexed => scan.newest_first(position.clone())?,
        Some(_) => scan.found.lacks_index = true,
        None => {
            let few = if *is_indexed { few_candidates(scan.store, search)? } else { None };
            let source = few.map(Source::Keys).or_else(|| sparse_lists(search, counts).map(Source::Lists));
            scan.in_id_order(&source.unwrap_or(Source::Table), after.map(keys::instance))?;
        }
    }
    Ok(scan.found)
}

/// The keys of all candidates, if the creation indexes yield few enough to sort them by id.
fn few_candidates<S: Store>(store: &mut S, search: &Search) -> Result<Option<BTreeSet<Key>>, S::Error> {
    let is_narrowed = search.attributes.name.is_some()
        || search.created != Period::default()
        || search.statuses.len() < StatusName::ALL.len();
    if !is_narrowed {
        return Ok(None);
    }
    let found = newest::candidates(store, search, &Position::default(), SORTED_ROWS_MAX)?;
    Ok((found.len() < SORTED_ROWS_MAX).then(|| found.iter().map(instance_key).collect()))
}

fn instance_key(position: &Position) -> Key {
    KeyBuilder::table(keys::INSTANCE).text(&position.id).key()
}

/// Answers a count by status from the counters, and one by status and end time from the index of end times.
fn count_without_scan<S: Store>(
    store: &mut S,
    search: &Search,
    with_status: u64,
) -> Result<Option<u64>, S::Error> {
    let (statuses, updated) = (search.superset().statuses, search.attributes.updated);
    let mut simple = Search::by_status(|status, _| statuses.contains(&status));
    if *search == simple {
        return Ok(Some(with_status));
    }
    simple.attributes.updated = updated;
    if *search != simple || !statuses.iter().all(|status| status.is_terminal()) {
        return Ok(None);
    }
    let all = Range::all(KeyBuilder::table(keys::FINISHED), WORK_MAX);
    let key = |at: Moment| KeyBuilder::table(keys::FINISHED).time(at.into()).key();
    let (from, to) = (updated.from.map_or(all.from, key), updated.before.map_or(all.to, key));
    let rows = store.scan(&Range { from, to, limit: WORK_MAX })?;
    if rows.len() == WORK_MAX {
        return Ok(None);
    }
    let mut count = 0;
    for (key, row) in rows {
        let row = FinishedRow::decode(row).map_err(|error| corrupt(&key, &error))?;
        count += u64::from(search.statuses.contains(&row.status));
    }
    Ok(Some(count))
}

/// The lists of the status index that hold all matches, if following them is cheaper than a scan.
fn sparse_lists(search: &Search, counts: &Counts) -> Option<BTreeSet<Listed>> {
    let lists = search.superset().lists()?;
    let listed =
        counts.by_status.iter().filter(|(it, _)| Listed::of(**it).is_some_and(|it| lists.contains(&it)));
    let (listed, all): (u64, u64) = (listed.map(|(_, count)| count).sum(), counts.by_status.values().sum());
    (listed.saturating_mul(u64::try_from(LOOKUP_WORK).ok()?) <= all).then_some(lists)
}

/// Texts that the encoded row of every match contains.
fn texts(search: &Search) -> Vec<&str> {
    let Attributes { name, version, tags, .. } = &search.attributes;
    let tags = tags.iter().filter_map(|tag| tag.rsplit('=').next());
    tags.chain(name.as_deref()).chain(version.as_deref()).collect()
}

/// The times of an `InstanceRow`, which decode without allocating.
#[derive(Clone, Copy, PartialEq, Message)]
struct Times {
    #[prost(message, required, tag = "6")]
    created: Moment,
    #[prost(message, required, tag = "7")]
    updated: Moment,
}

/// The key of an instance, with its row unless it was found in an index.
type Candidate = (Key, Option<Bytes>);

/// Where a search in id order finds its candidates.
enum Source {
    Table,
    Lists(BTreeSet<Listed>),
    Keys(BTreeSet<Key>),
}

struct Scan<'a, S> {
    store: &'a mut S,
    search: &'a Search,
    texts: Vec<&'a str>,
    limit: Option<usize>,
    found: Matches,
    /// Size of the listed matches.
    bytes: usize,
    work: usize,
}

impl<S: Store> Scan<'_, S> {
    fn in_id_order(&mut self, source: &Source, mut after: Option<Key>) -> Result<(), S::Error> {
        loop {
            let batch = self.batch(source, after.as_ref())?;
            let is_last = batch.len() < BATCH_ROWS;
            for (key, row) in batch {
                if self.is_spent() {
                    self.found.page.next = after.as_ref().map(id_of).transpose()?;
                    return Ok(());
                }
                self.visit(&key, row.as_ref())?;
                after = Some(key);
            }
            if is_last {
                return Ok(());
            }
        }
    }

    fn newest_first(&mut self, mut after: Position) -> Result<(), S::Error> {
        if let Some(few) = self.few_with_prefix()? {
            return self.visit_all(few.into_iter().filter(|it| *it > after).collect(), &mut after);
        }
        // Usually every candidate matches.
        let mut rows = self.limit.unwrap_or(BATCH_ROWS).min(BATCH_ROWS) + 1;
        loop {
            let batch = newest::candidates(self.store, self.search, &after, rows)?;
            let is_last = batch.len() < rows;
            self.visit_all(batch, &mut after)?;
            if is_last || self.found.next_position.is_some() {
                return Ok(());
            }
            rows = BATCH_ROWS;
        }
    }

    /// The sorted positions of the instances with the id prefix, if they are few.
    fn few_with_prefix(&mut self) -> Result<Option<BTreeSet<Position>>, S::Error> {
        if self.search.prefix.is_empty() {
            return Ok(None);
        }
        let prefix = KeyBuilder::table(keys::INSTANCE).text(&self.search.prefix);
        let mut positions = BTreeSet::new();
        for (key, row) in self.store.scan(&Range::all(prefix, BATCH_ROWS))? {
            let created = Times::decode(row).map_err(|error| corrupt(&key, &error))?.created;
            positions.insert(Position { rank: rank(created.into()), id: id_of(&key)?.as_str().to_owned() });
        }
        Ok((positions.len() < BATCH_ROWS).then_some(positions))
    }

    /// Advances `after` through the candidates until the query must end.
    fn visit_all(&mut self, candidates: Vec<Position>, after: &mut Position) -> Result<(), S::Error> {
        for position in candidates {
            if self.is_spent() {
                self.found.next_position = Some(after.clone());
                break;
            }
            self.work += MERGE_WORK;
            self.visit(&instance_key(&position), None)?;
            *after = position;
        }
        Ok(())
    }

    /// Whether the query must end. Never before its first candidate, so that a search advances.
    fn is_spent(&self) -> bool {
        self.limit.is_some_and(|limit| self.found.page.instances.len() >= limit.max(1))
            || self.bytes >= PAGE_BYTES
            || self.work >= WORK_MAX
    }

    fn visit(&mut self, key: &Key, row: Option<&Bytes>) -> Result<(), S::Error> {
        let Some(view) = self.check(key, row)? else { return Ok(()) };
        self.found.count += 1;
        if self.limit.is_some() {
            self.bytes += view.listed_bytes().max(view.text_bytes());
            self.found.page.instances.push(view);
        }
        Ok(())
    }

    /// The next candidates in id order. Fewer than [`BATCH_ROWS`] means that none follow.
    fn batch(&mut self, source: &Source, after: Option<&Key>) -> Result<Vec<Candidate>, S::Error> {
        let prefix = &self.search.prefix;
        let range = |table: KeyBuilder| {
            let all = Range::all(table.clone().text(prefix), BATCH_ROWS);
            let Some(after) = after else { return all };
            Range { from: table.bytes(key_suffix(after, 1)).key().next().max(all.from.clone()), ..all }
        };
        let lists = match source {
            Source::Lists(lists) => lists,
            Source::Table => {
                let rows = self.store.scan(&range(KeyBuilder::table(keys::INSTANCE)))?;
                return Ok(rows.into_iter().map(|(key, row)| (key, Some(row))).collect());
            }
            Source::Keys(all) => {
                let rest = all.iter().filter(|key| Some(*key) > after);
                return Ok(rest.take(BATCH_ROWS).map(|key| (key.clone(), None)).collect());
            }
        };
        let mut merged = BTreeSet::new();
        for list in lists {
            for (key, _) in self.store.scan(&range(KeyBuilder::table(keys::LISTED).byte(list.number())))? {
                merged.insert(KeyBuilder::table(keys::INSTANCE).bytes(key_suffix(&key, 2)).key());
            }
        }
        Ok(merged.into_iter().take(BATCH_ROWS).map(|key| (key, None)).collect())
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, S::Error> {
        let row = self.store.get(key)?;
        self.work += LOOKUP_WORK + row.as_ref().map_or(0, Bytes::len) / 1_024;
        Ok(row)
    }

    /// Returns the candidate if it matches.
    fn check(&mut self, key: &Key, row: Option<&Bytes>) -> Result<Option<InstanceView>, S::Error> {
        self.work += 1 + row.map_or(0, Bytes::len) / 1_024;
        let id = key_suffix(key, 1);
        if !id.starts_with(self.search.prefix.as_bytes())
            || !contains(id, &self.search.attributes.id_contains)
        {
            return Ok(None);
        }
        let fetched = if row.is_none() { self.get(key)? } else { None };
        let Some(row) = row.or(fetched.as_ref()).filter(|row| self.may_match(row)) else { return Ok(None) };
        let row = format::instance(row).map_err(|reason| corrupt(key, &reason))?;
        let instance = Instance::from_row(id_of(key)?, row.into());
        let mut view = bare(&instance);
        if !self.search.matches_row(&view) {
            return Ok(None);
        }
        if self.search.attributes.custom_status.is_some() {
            let status = self.value(&instance, Value::CustomStatus)?.text;
            if !self.search.matches_custom_status(status.as_deref()) {
                return Ok(None);
            }
        }
        if self.search.reads_failures() {
            view.failure = self.value(&instance, Value::Failure)?.failure.as_ref().map(cause::summary);
        }
        Ok(self.search.matches_cause(&view).then_some(view))
    }

    /// A cheap test of an encoded row that never rejects a match.
    fn may_match(&self, row: &[u8]) -> bool {
        // A row can be updated after its instance has finished, so only the lower bound applies here.
        let (created, updated) =
            (self.search.created, Period { before: None, ..self.search.attributes.updated });
        let is_within =
            |it: Times| created.contains(it.created.into()) && updated.contains(it.updated.into());
        self.texts.iter().all(|text| contains(row, text))
            && ([created, updated] == [Period::default(); 2] || Times::decode(row).ok().is_none_or(is_within))
    }

    fn value(&mut self, instance: &Instance, value: Value) -> Result<ValueRow, S::Error> {
        let key = instance.row.value_key(value);
        let row = if instance.row.has_value(value) { self.get(&key)? } else { None };
        Ok(ValueRow::decode(row.unwrap_or_default()).map_err(|error| corrupt(&key, &error))?)
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    let text = text.as_bytes();
    text.is_empty()
        || bytes.windows(text.len()).any(|window| window.first() == text.first() && window == text)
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
