//! Finds an entity's scheduled signals. The types are also their encoding between nodes.
//!
//! The rows are ordered by due time only, so this scans them. It costs writes nothing and covers data of any cluster version.

use bytes::Bytes;

use crate::event::EventKind;
use crate::partition::state::entities::scheduled::ScheduledRow;
use crate::partition::state::keys;
use crate::rows::{Key, KeyBuilder, Needs, Range, Transaction, WorkingSet, decode};
use crate::time::StoredTimestamp;

const PAGE_ROWS: usize = 512;

/// Selects a page.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignalsScan {
    /// The canonical entity id.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// The previous page's `next`; empty for the first.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Bytes,
    /// Selects every entity whose id starts with `entity`.
    #[prost(bool, tag = "3")]
    pub is_prefix: bool,
}

/// The entity's signals among a bounded number of rows.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignalsPage {
    /// By due time. May be empty although more follow.
    #[prost(message, repeated, tag = "1")]
    pub signals: Vec<ScheduledSignal>,
    /// The cursor of the next page, if there is one.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub next: Option<Bytes>,
    /// The entity's signals to itself are discarded.
    #[prost(bool, tag = "3")]
    pub is_stopped: bool,
}

/// A signal that is not due yet.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ScheduledSignal {
    /// Identifies it for cancellation.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// When it enters the mailbox.
    #[prost(message, required, tag = "2")]
    pub due: StoredTimestamp,
    /// The operation's name.
    #[prost(string, tag = "3")]
    pub operation: String,
    /// The entity's id.
    #[prost(string, tag = "4")]
    pub entity: String,
}

/// Reads one page.
pub fn scheduled(rows: &WorkingSet, scan: &SignalsScan) -> Result<SignalsPage, Needs> {
    let tx = Transaction::new(rows);
    let is_stopped = tx.bytes(&keys::stopped(&scan.entity))?.is_some();
    let all = Range::all(KeyBuilder::table(keys::SCHEDULED), PAGE_ROWS);
    let is_cursor = scan.from.first() == Some(&keys::SCHEDULED);
    let from = if is_cursor { Key::from_bytes(scan.from.clone()) } else { all.from.clone() };
    let page = tx.range(&Range { from, ..all })?;
    let next = page.get(PAGE_ROWS - 1).map(|(key, _)| key.next().into_bytes());
    let signals = page.into_iter().filter_map(|(key, row)| {
        let ScheduledRow { due, operation } = decode(&row);
        let Some(EventKind::EntityOperationSignaled(signal)) = operation.event.kind else { return None };
        let entity = operation.entity;
        let is_selected =
            if scan.is_prefix { entity.starts_with(&scan.entity) } else { entity == scan.entity };
        is_selected.then(|| ScheduledSignal {
            key: key.into_bytes(),
            due,
            operation: signal.operation,
            entity,
        })
    });
    Ok(SignalsPage { signals: signals.collect(), next, is_stopped })
}
