//! Searches the instances of a partition with a bounded scan.
//!
//! Search has no index of its own, so it costs writes nothing and covers data of any cluster version. Rows bypass the
//! working set, which a scan would flush, and most are rejected before they are decoded.

mod filter;

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;

pub use self::filter::{Attributes, Period, Search};
use super::command::Moment;
use super::listing::PAGE_BYTES;
use super::state::finished::FinishedRow;
use super::state::instances::Instance;
use super::state::keys;
use super::state::listed::Listed;
use super::state::values::{Value, ValueRow};
use super::view::{Counts, InstanceView, InstancesPage, bare};
use crate::format;
use crate::id::InstanceId;
use crate::rows::{Corrupt, Key, KeyBuilder, Range};

/// The first cluster version whose nodes answer a search query.
pub const SEARCH_SINCE: u32 = 5;
/// The first cluster version whose nodes know [`Search::roots`].
pub const ROOTS_SINCE: u32 = 6;
/// Work in one query, during which the partition applies nothing. A scanned row or a KiB counts as 1.
const WORK_MAX: usize = 16_384;
/// Work of reading a row by its key.
const LOOKUP_WORK: usize = 8;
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
#[derive(Debug, Clone, PartialEq)]
pub struct Matches {
    /// Matches up to `page.next`.
    pub count: u64,
    /// Those matches without their payloads. Empty if they were only counted.
    pub page: InstancesPage,
}

/// Finds up to `limit` matches after the id `after`, or without a limit only counts them.
pub fn run<S: Store>(
    store: &mut S,
    counts: &Counts,
    search: &Search,
    after: Option<&InstanceId>,
    limit: Option<usize>,
) -> Result<Matches, S::Error> {
    let mut found = Matches { count: 0, page: InstancesPage { instances: Vec::new(), next: None } };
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
    let mut scan = Scan { store, search, lists: sparse_lists(search, counts), texts: texts(search), work: 0 };
    let (mut after, mut bytes) = (after.map(keys::instance), 0);
    loop {
        let mut batch = scan.batch(after.as_ref())?;
        let is_last_batch = batch.len() < BATCH_ROWS;
        for (index, (key, row)) in batch.iter().enumerate() {
            if let Some(view) = scan.check(key, row.as_ref())? {
                found.count += 1;
                if limit.is_some() {
                    bytes += view.listed_bytes();
                    found.page.instances.push(view);
                }
            }
            let is_full =
                limit.is_some_and(|limit| found.page.instances.len() >= limit) || bytes >= PAGE_BYTES;
            let is_end = is_last_batch && index + 1 == batch.len();
            if (is_full || scan.work >= WORK_MAX) && !is_end {
                found.page.next = Some(id_of(key)?);
                return Ok(found);
            }
        }
        if is_last_batch {
            return Ok(found);
        }
        after = batch.pop().map(|(key, _)| key);
    }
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

/// The key of an instance, with its row unless it was found in the status index.
type Candidate = (Key, Option<Bytes>);

struct Scan<'a, S> {
    store: &'a mut S,
    search: &'a Search,
    lists: Option<BTreeSet<Listed>>,
    texts: Vec<&'a str>,
    work: usize,
}

impl<S: Store> Scan<'_, S> {
    /// The next candidates in id order. Fewer than [`BATCH_ROWS`] means that none follow.
    fn batch(&mut self, after: Option<&Key>) -> Result<Vec<Candidate>, S::Error> {
        let prefix = &self.search.prefix;
        let range = |table: KeyBuilder| {
            let all = Range::all(table.clone().text(prefix), BATCH_ROWS);
            let Some(after) = after else { return all };
            Range { from: table.bytes(key_suffix(after, 1)).key().next().max(all.from.clone()), ..all }
        };
        let Some(lists) = &self.lists else {
            let rows = self.store.scan(&range(KeyBuilder::table(keys::INSTANCE)))?;
            return Ok(rows.into_iter().map(|(key, row)| (key, Some(row))).collect());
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
        if !contains(key_suffix(key, 1), &self.search.attributes.id_contains) {
            return Ok(None);
        }
        let fetched = if row.is_none() { self.get(key)? } else { None };
        let Some(row) = row.or(fetched.as_ref()).filter(|row| self.may_match(row)) else { return Ok(None) };
        let row = format::instance(row).map_err(|reason| corrupt(key, &reason))?;
        let instance = Instance::from_row(id_of(key)?, row.into());
        let view = bare(&instance);
        Ok((self.search.matches_row(&view) && self.matches_custom_status(&instance)?).then_some(view))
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

    fn matches_custom_status(&mut self, instance: &Instance) -> Result<bool, S::Error> {
        if self.search.attributes.custom_status.is_none() || !instance.row.has_value(Value::CustomStatus) {
            return Ok(self.search.matches_custom_status(None));
        }
        let key = instance.row.value_key(Value::CustomStatus);
        let row =
            ValueRow::decode(self.get(&key)?.unwrap_or_default()).map_err(|error| corrupt(&key, &error))?;
        Ok(self.search.matches_custom_status(row.text.as_deref()))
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
