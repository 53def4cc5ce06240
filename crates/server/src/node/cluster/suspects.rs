//! Replicas here whose log is damaged, in groups that have no majority without them.
//!
//! Nobody leads there, so nobody can replace them (`mending`). Each begins blank once a candidate shows that it has all
//! that this one had, and the leader that they elect fills it again. That needs no catalog: it may be the catalog's own.
//! Not here: why that is safe (`replication::Suspect`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::{HubId, PartitionId};
use replication::{ReplicaId, Suspect};
use storage::tables::copy;
use storage::{GroupKey, Remains};
use tokio::sync::Notify;

use super::Broken;
use super::following::kept_or_placed;
use crate::node::Node;
use crate::node::opening::{CATALOG, place_of};
use crate::observe::codes;
use crate::partition::machine::Machine;
use crate::peers::frame::Raft;

/// See the file's header.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    inside: Mutex<Inside>,
    covered: Notify,
}

#[derive(Debug, Default)]
struct Inside {
    all: BTreeMap<GroupKey, Suspect>,
    /// Those that a candidate has covered since it was looked.
    covered: BTreeSet<GroupKey>,
}

impl Suspects {
    fn lock(&self) -> MutexGuard<'_, Inside> {
        // Each step leaves it whole.
        self.inside.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The node log has found so much of its damaged groups.
    pub(crate) fn found(&self, remains: &BTreeMap<GroupKey, Remains>) {
        let all = remains.iter().filter_map(|(key, remains)| Some((*key, Suspect::of(*key, remains)?)));
        self.lock().all = all.collect();
    }

    /// What a replica knows of itself, if its log is damaged. Given once: from then on the new log has it.
    pub(crate) fn take(&self, key: GroupKey) -> Option<Suspect> {
        self.lock().all.remove(&key)
    }

    /// A message came for a replica that is not open.
    pub(super) fn heard(&self, message: &Raft) {
        let Inside { all, covered } = &mut *self.lock();
        for (key, suspect) in all.iter() {
            let is_meant = place_of(*key) == (HubId(message.hub), PartitionId(message.partition));
            if is_meant && suspect.is_covered_by(ReplicaId(message.from), message.bytes.clone()) {
                covered.insert(*key);
                self.covered.notify_one();
            }
        }
    }
}

impl Node {
    /// Lets those begin blank that are covered, for as long as it is polled. Candidates ask again and again, so what
    /// cannot be done now is not remembered.
    pub(super) async fn keep_suspects(&self) {
        let suspects = &self.hearing.suspects;
        loop {
            suspects.covered.notified().await;
            let covered = std::mem::take(&mut suspects.lock().covered);
            for key in covered {
                let is_damaged = self.hearing.unopened().contains(&(key, Broken::Damaged(key)));
                if is_damaged && self.leader_of(place_of(key)).is_none() {
                    self.begin_blank(key);
                }
            }
        }
    }

    fn begin_blank(&self, key: GroupKey) {
        let (layout, place @ (id, partition)) = (Arc::clone(&self.known.borrow()), place_of(key));
        let Some(seated) = kept_or_placed(&layout, place, self.gateway().me(), &[key.replica]) else {
            return;
        };
        let hub = layout.hubs.iter().find(|hub| hub.id == id);
        let machine = match hub {
            Some(hub) => Machine::Partition { id: partition, of: hub.partitions },
            None if id == CATALOG => Machine::Catalog,
            None => return,
        };
        // Rows that outlast their log would be ahead of it.
        let removed = tokio::task::block_in_place(|| {
            self.keep_rows_aside(place);
            copy::remove(&*self.platform.disk, &self.tables_path(id, partition))
        });
        if let Err(error) = removed {
            return tracing::warn!(code = error.code(), %error, "the rows of a damaged replica do not go");
        }
        tracing::warn!(
            code = codes::REPLICA_BLANK.id,
            hub = id.0,
            partition = partition.0,
            replica = key.replica,
            "a damaged replica begins blank: nobody leads, and another has all that it had"
        );
        self.hearing.mended(place);
        self.metrics.partitions.halted.dec();
        self.take_seat(id, machine, &seated, hub);
    }
}
