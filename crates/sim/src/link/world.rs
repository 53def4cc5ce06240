//! The state of two linked clusters, and the invariants over it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use archive::link::{Record, Transfer};
use partition::link_gate::LinkGate;

use crate::cluster::queue::Micros;
use crate::marks::Marks;
use crate::trace::Trace;
use crate::violation::{Violation, require};

pub(super) const PARTITIONS: usize = 2;

/// A partition's committed state. Entries are write numbers, or `None` for barriers.
#[derive(Clone, Default)]
pub(super) struct Partition {
    pub(super) log: Vec<Option<u64>>,
    pub(super) archived: usize,
    pub(super) freezes: BTreeSet<String>,
}

/// One lineage of the hub. Its index in [`World::hubs`] is also its archive id.
pub(super) struct Hub {
    pub(super) lineage: u64,
    pub(super) partitions: Vec<Partition>,
    pub(super) gate: Arc<LinkGate>,
    /// When its first snapshot is complete.
    pub(super) restorable_at: Micros,
}

/// A cluster's catalog and faults.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) hub: Option<usize>,
    /// Rises with every change of role, as the reserved hub id does.
    pub(super) role: u64,
    pub(super) record: Record,
    pub(super) crashes: u64,
    pub(super) down_until: Micros,
    pub(super) cut_off_until: Micros,
}

pub(super) struct World {
    pub(super) now: Micros,
    pub(super) clusters: [Cluster; 2],
    pub(super) hubs: Vec<Hub>,
    /// The lineage that acknowledged each write, by write number.
    pub(super) acknowledged: Vec<u64>,
    /// Every record that a cluster has acted on.
    pub(super) observed: Vec<Record>,
    pub(super) marks: Marks,
    pub(super) trace: Trace,
}

impl World {
    /// A client writes to a cluster, which acknowledges unless its gate is closed or the partition is frozen.
    pub(super) fn write(&mut self, cluster: usize, partition: usize) -> Result<(), Violation> {
        let Cluster { hub, down_until, .. } = self.clusters[cluster];
        let Some(hub) = hub.filter(|_| down_until <= self.now).map(|hub| &mut self.hubs[hub]) else {
            return Ok(());
        };
        if !hub.gate.is_open() || !hub.partitions[partition].freezes.is_empty() {
            return Ok(());
        }
        hub.partitions[partition].log.push(Some(self.acknowledged.len() as u64));
        let (lineage, last) = (hub.lineage, self.acknowledged.last().copied().unwrap_or(0));
        self.acknowledged.push(lineage);
        require(lineage >= last, "OneClusterAcknowledges", || {
            format!("lineage {lineage} acknowledged after {last}")
        })
    }

    /// The final receipt of each transfer. Fails if the clusters acted on different records of one number.
    pub(super) fn transfers(&self) -> Result<Vec<Transfer>, Violation> {
        let mut records: BTreeMap<u64, &Record> = BTreeMap::new();
        for record in &self.observed {
            let first = *records.entry(record.number).or_insert(record);
            require(first == record, "OneClusterAcknowledges", || format!("{first:?} became {record:?}"))?;
        }
        let by_id: BTreeMap<_, _> =
            records.values().flat_map(|it| &it.transfers).map(|it| (it.id, it)).collect();
        Ok(by_id.into_values().cloned().collect())
    }

    /// Every acknowledged write is in the final hub, is listed as lost, or belongs to a receipt that is marked inexact.
    pub(super) fn check_loss(
        &self,
        hub: usize,
        transfers: &[Transfer],
        listed: &BTreeSet<u64>,
    ) -> Result<(), Violation> {
        let kept: BTreeSet<u64> =
            self.hubs[hub].partitions.iter().flat_map(|it| &it.log).flatten().copied().collect();
        for (write, lineage) in (0..).zip(&self.acknowledged) {
            let transfer = transfers.iter().find(|it| it.from_lineage == *lineage);
            let is_covered = transfer
                .is_some_and(|it| it.is_failover() && (listed.contains(&write) || !it.note.is_empty()));
            require(kept.contains(&write) || is_covered, "ReceiptCoversTheLoss", || {
                format!("write {write} of lineage {lineage} is lost; its receipt is {transfer:?}")
            })?;
        }
        Ok(())
    }
}
