//! Rebuilds a catalog that has permanently lost its quorum. These changes are made offline and are never logged.
//!
//! [`merge`] adds what surviving nodes have cached beyond the chosen replica. [`found`] expels all other nodes and starts
//! the catalog's next lineage.

mod founding;
mod merging;

use std::collections::BTreeMap;

pub use founding::{LINEAGE_LEAP, NewClusterPlan, found};
pub use merging::{CachedLayout, merge, merge_credentials};

use super::rows::{self, CatalogRow, HubRow, NodeRow, hub_key, meta_key, node_key, node_name_key};
use super::{ReplicaView, State};
use crate::id::HubId;
use crate::rows::{KeyBuilder, Loaded, Range, Row, Transaction, Value, WorkingSet, decode};
use crate::serving::Group;
use crate::time::Timestamp;

/// The replicas on the survivors' disks.
pub type StoredReplicas = BTreeMap<Group, Vec<ReplicaView>>;

/// Commits a change without moving the catalog's log position or time.
fn edit<T>(rows: &mut WorkingSet, change: impl FnOnce(&mut State<'_>) -> Loaded<T>) -> Loaded<T> {
    let tx = Transaction::new(rows);
    let meta: CatalogRow = tx.get(&meta_key())?.unwrap_or_default();
    let at = meta.at.map_or(Timestamp::ZERO, Timestamp::from);
    let mut state = State { tx, meta, at, effects: Vec::new(), before_plan: None };
    let result = change(&mut state)?;
    let State { tx, mut meta, .. } = state;
    tx.seal().commit(rows, |moved| {
        meta.digest = meta.digest.wrapping_add(moved);
        (meta_key(), Value::of(&meta))
    });
    Ok(result)
}

impl State<'_> {
    fn all_rows<R: Row>(&self, prefix: u8) -> Loaded<Vec<R>> {
        let page = self.tx.range(&Range::all(KeyBuilder::table(prefix), usize::MAX))?;
        Ok(page.iter().map(|(_, bytes)| decode(bytes)).collect())
    }

    fn erase_hub(&mut self, hub: &HubRow) -> Loaded<()> {
        self.tx.remove(hub_key(&hub.name))?;
        self.forget_placements(HubId(hub.number))?;
        self.forget_lease(HubId(hub.number))
    }

    /// Removes the nodes that are not `kept`, and returns them.
    fn retain_nodes(&mut self, is_kept: impl Fn(u64) -> bool) -> Loaded<Vec<NodeRow>> {
        let mut removed = self.all_rows::<NodeRow>(rows::NODE)?;
        removed.retain(|node| !is_kept(node.id));
        for node in &removed {
            self.tx.remove(node_name_key(&node.name))?;
            self.tx.remove(node_key(node.id))?;
            self.meta.nodes_now -= 1;
        }
        Ok(removed)
    }

    /// Restores [`HubRow::placed`] after placements were written directly.
    fn count_placements(&mut self) -> Loaded<()> {
        for hub in self.all_rows::<HubRow>(rows::HUB)? {
            let stored = self.tx.range(&Range::all(rows::placements(HubId(hub.number)), usize::MAX))?;
            self.store(&HubRow { placed: u32::try_from(stored.len()).unwrap_or(u32::MAX), ..hub })?;
        }
        Ok(())
    }
}
