//! Reads of collections. The types are also their wire format between nodes.

use bytes::Bytes;

use super::rows::{collection_key, collections, entry_key, items, position_key};
use super::{Collection, Item, Kind, Transact, apply};
use crate::id::LogId;
use crate::partition::effect::{Refusal, Reply};
use crate::partition::state::State;
use crate::rows::{Key, KeyBuilder, Loaded, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::Timestamp;

/// A page ends once it holds this much.
const PAGE_BYTES: usize = 1 << 20;
/// Rows loaded at once, which bounds how far loading overshoots [`PAGE_BYTES`].
const STEP_ROWS: usize = 64;

/// A read of one partition's collections.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Read {
    /// What to return.
    #[prost(oneof = "Selection", tags = "1, 2, 3, 4")]
    pub selection: Option<Selection>,
}

/// The kinds of [`Read`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Selection {
    /// The dictionary entry whose key equals the scan's prefix.
    #[prost(message, tag = "1")]
    Entry(ItemScan),
    /// A page of a collection's items.
    #[prost(message, tag = "2")]
    Items(ItemScan),
    /// A page of the collections of the scan's kind, by name.
    #[prost(message, tag = "3")]
    Collections(ItemScan),
    /// Whether the transaction would commit now.
    #[prost(message, tag = "4")]
    DryRun(Transact),
}

impl From<Selection> for Read {
    fn from(selection: Selection) -> Self {
        Self { selection: Some(selection) }
    }
}

/// Selects a page.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ItemScan {
    /// Dictionaries or queues.
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The collection whose items are read.
    #[prost(string, tag = "2")]
    pub collection: String,
    /// Only keys with this prefix.
    #[prost(string, tag = "3")]
    pub prefix: String,
    /// The `next` of the previous page.
    #[prost(string, optional, tag = "4")]
    pub after: Option<String>,
    /// Items to skip at the head of a queue.
    #[prost(uint64, tag = "5")]
    pub skip: u64,
    /// Maximum page size.
    #[prost(uint32, tag = "6")]
    pub limit: u32,
}

/// The outcome of a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Verdict {
    /// It would commit.
    Valid = 0,
    /// See [`Refusal::Conflict`].
    Conflict = 1,
    /// See [`Refusal::Fenced`].
    Fenced = 2,
}

/// The result of a [`Read`]. Only the fields of its selection are set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadResult {
    /// In key or queue order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Item>,
    /// In name order.
    #[prost(message, repeated, tag = "2")]
    pub collections: Vec<Collection>,
    /// The last key or name, if more follow.
    #[prost(string, optional, tag = "3")]
    pub next: Option<String>,
    /// The outcome of a dry run.
    #[prost(enumeration = "Verdict", tag = "4")]
    pub verdict: i32,
}

/// Evaluates a read at log time `now`.
pub fn read(rows: &WorkingSet, request: &Read, now: Timestamp) -> Result<ReadResult, Needs> {
    let (tx, mut result) = (Transaction::new(rows), ReadResult::default());
    match &request.selection {
        None => {}
        Some(Selection::Entry(scan)) => {
            let found: Option<Item> = tx.get(&entry_key(&scan.collection, &scan.prefix))?;
            result.items.extend(found.map(|item| Item { key: scan.prefix.clone(), ..item }));
        }
        Some(Selection::Items(scan)) => {
            let mut first = None;
            if scan.kind() == Kind::Queue {
                let queue: Collection =
                    tx.get(&collection_key(Kind::Queue, &scan.collection))?.unwrap_or_default();
                first = Some(position_key(&scan.collection, queue.head.saturating_add(scan.skip)));
            }
            let found = page(&tx, &items(scan.kind(), &scan.collection), first, scan)?;
            result
                .items
                .extend(found.rows.into_iter().map(|(key, row)| Item { key, ..decode::<Item>(&row) }));
            result.next = found.next;
        }
        Some(Selection::Collections(scan)) => {
            let found = page(&tx, &collections(scan.kind()), None, scan)?;
            result.collections.extend(found.rows.iter().map(|(_, row)| decode::<Collection>(row)));
            result.next = found.next;
        }
        Some(Selection::DryRun(command)) => {
            let reply = apply::transact(&mut State::begin(rows, LogId::default(), now)?, command)?;
            if let Reply::Refused(refusal) = reply {
                result.set_verdict(if refusal == Refusal::Fenced {
                    Verdict::Fenced
                } else {
                    Verdict::Conflict
                });
            }
        }
    }
    Ok(result)
}

/// Encoded rows, each with the last part of its key.
struct Page {
    rows: Vec<(String, Bytes)>,
    next: Option<String>,
}

fn page(tx: &Transaction, table: &KeyBuilder, first: Option<Key>, scan: &ItemScan) -> Loaded<Page> {
    let mut range = Range::all(table.clone().text(&scan.prefix), 0);
    let after = scan.after.as_ref().map(|after| table.clone().text(after).key().next());
    range.from = first.into_iter().chain(after).fold(range.from.clone(), Ord::max);
    let (shared, limit) = (table.clone().key().as_bytes().len(), scan.limit.max(1) as usize);
    let (mut rows, mut bytes) = (Vec::<(String, Bytes)>::new(), 0);
    while range.from < range.to {
        // One extra row shows whether another page follows.
        range.limit = STEP_ROWS.min(limit - rows.len() + 1);
        let step = tx.range(&range)?;
        for (key, row) in &step {
            if rows.len() == limit || bytes >= PAGE_BYTES {
                return Ok(Page { next: rows.last().map(|(key, _)| key.clone()), rows });
            }
            bytes += key.as_bytes().len() + row.len();
            let suffix = key.as_bytes().get(shared..).unwrap_or_default();
            rows.push((String::from_utf8_lossy(suffix).into_owned(), row.clone()));
        }
        let Some((last, _)) = step.last().filter(|_| step.len() == range.limit) else { break };
        range.from = last.next();
    }
    Ok(Page { rows, next: None })
}
