//! Ownership decisions that were taken without a link's store, and that the store does not show yet.
//!
//! They are rows of their own, because they must outlast the link, a move of the backup and the hub itself.

use bytes::Bytes;

use super::{LinkRow, Origin};
use crate::catalog::{State, rows};
use crate::partition::command::Moment;
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};

/// A store in which the other cluster of a link may still find itself entitled to the hub.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PendingFence {
    /// The backup generation at which it was added.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The hub's name.
    #[prost(string, tag = "2")]
    pub hub: String,
    /// The object store.
    #[prost(string, tag = "3")]
    pub url: String,
    /// The link's last ownership record in the cluster that acted without the store.
    #[prost(bytes = "bytes", tag = "4")]
    pub record: Bytes,
    /// Whether a standby was promoted. Otherwise an owner has left the link.
    #[prost(bool, tag = "5")]
    pub is_promotion: bool,
    /// When that cluster acted.
    #[prost(message, required, tag = "6")]
    pub since: Moment,
}

impl Row for PendingFence {}

fn key(id: u64) -> Key {
    KeyBuilder::table(rows::PENDING_FENCE).number(id).key()
}

pub(super) fn pending(tx: &Transaction<'_>) -> Loaded<Vec<PendingFence>> {
    let page = tx.range(&Range::all(KeyBuilder::table(rows::PENDING_FENCE), usize::MAX))?;
    Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
}

impl State<'_> {
    pub(super) fn add_pending_fence(&mut self, link: &LinkRow) -> Loaded<()> {
        let fence = PendingFence {
            id: self.next_backup_generation(),
            hub: link.hub.clone(),
            url: link.url.clone(),
            record: link.observed.record.clone(),
            is_promotion: link.offline.is_some(),
            since: self.at.into(),
        };
        self.tx.put(key(fence.id), &fence)?;
        Ok(())
    }

    /// Adds the fences of a new hub's source that this catalog lacks. Returns the origin without them.
    pub(super) fn inherit_fences(&mut self, origin: &Origin) -> Loaded<Origin> {
        let mut origin = origin.clone();
        for fence in std::mem::take(&mut origin.fences) {
            if !pending(&self.tx)?.into_iter().any(|it| PendingFence { id: fence.id, ..it } == fence) {
                let id = self.next_backup_generation();
                self.tx.put(key(id), &PendingFence { id, ..fence })?;
            }
        }
        Ok(origin)
    }

    pub(super) fn remove_pending_fence(&mut self, id: u64) -> Loaded<()> {
        self.next_backup_generation();
        self.tx.remove(key(id))?;
        Ok(())
    }
}
