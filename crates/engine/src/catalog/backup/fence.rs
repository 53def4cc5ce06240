//! Ownership decisions that a store does not show yet.
//!
//! They are rows of their own, because they must outlast the link, a move of the backup and the hub itself.

use bytes::Bytes;

use super::{LinkRow, Origin, Record, Token};
use crate::catalog::{State, rows};
use crate::rows::{Key, KeyBuilder, Loaded, Range, Row, Transaction, decode};
use crate::time::StoredTimestamp;

/// A record that a store lacks: one of the hub's register, or else one of its link. They are written in order of id.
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
    pub since: StoredTimestamp,
    /// Set for a record of the register, from cluster version 7 on. `record` is then empty.
    #[prost(message, optional, boxed, tag = "7")]
    pub register: Option<Box<PendingRecord>>,
}

/// A record for a register, and the condition under which it is appended.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PendingRecord {
    /// The head that it must follow. Absent if it starts a register.
    #[prost(message, optional, tag = "1")]
    pub after: Option<Token>,
    /// Complete, apart from its number.
    #[prost(message, required, tag = "2")]
    pub record: Record,
    /// Of a takeover: how long the previous owner may take to read the record.
    #[prost(uint64, tag = "3")]
    pub wait_ms: u64,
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
            register: None,
        };
        self.tx.put(key(fence.id), &fence)?;
        Ok(())
    }

    pub(super) fn add_pending_record(&mut self, hub: &str, url: &str, pending: PendingRecord) -> Loaded<()> {
        let fence = PendingFence {
            id: self.next_backup_generation(),
            hub: hub.to_owned(),
            url: url.to_owned(),
            since: self.at.into(),
            register: Some(Box::new(pending)),
            ..PendingFence::default()
        };
        self.tx.put(key(fence.id), &fence)
    }

    /// Adds the fences of a new hub's source. Returns the origin without them.
    pub(super) fn inherit_fences(&mut self, origin: &Origin) -> Loaded<Origin> {
        let mut origin = origin.clone();
        self.add_fences(std::mem::take(&mut origin.fences))?;
        Ok(origin)
    }

    /// Adds those of another catalog's fences that this one lacks.
    pub(super) fn add_fences(&mut self, fences: Vec<PendingFence>) -> Loaded<()> {
        for fence in fences {
            if !pending(&self.tx)?.into_iter().any(|it| PendingFence { id: fence.id, ..it } == fence) {
                let id = self.next_backup_generation();
                self.tx.put(key(id), &PendingFence { id, ..fence })?;
            }
        }
        Ok(())
    }

    pub(super) fn remove_pending_fence(&mut self, id: u64) -> Loaded<()> {
        if let Some(PendingFence { hub, register: Some(pending), .. }) = self.tx.get(&key(id))?
            && pending.wait_ms > 0
        {
            self.delay_thaw(&hub, &pending)?;
        }
        self.next_backup_generation();
        self.tx.remove(key(id))
    }
}
