//! Connects the production resize procedure to two worlds and a catalog.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use archive::erasure::Erasures;
use archive::{Archive, Bucket};
use bytes::Bytes;
use engine::catalog::backup::Transfer;
use engine::catalog::{self, HubView};
use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::partition::command::Command;
use engine::partition::effect::{Refusal, Reply};
use engine::partition::transfer::{self, Body, Record, Scope, Selection, Source as _, Stop, Summary};
use engine::rows::{Key, Range};
use engine::serving::Group;
use partition::messages::Unavailable;
use partition::query;
use procedures::transfer::{SourceHub, TransferHost, failed};
use procedures::{Host, OperationError, Work};

use super::LINEAGE;
use crate::backup::catalog::{Catalog, FOUNDERS};
use crate::backup::tasks::Run;
use crate::cluster::process::{HUB, staged_path};
use crate::cluster::queue::MS;

/// The simulated elections are short, so timers run this many times faster.
const TIMER_SPEED: u32 = 10;
const PAGE_RECORDS: usize = 16;

type Rows = BTreeMap<Key, Bytes>;

#[derive(Clone, Copy)]
pub(super) struct Coordinator<'a> {
    pub(super) old: &'a Run,
    pub(super) new: &'a Run,
    pub(super) catalog: &'a Catalog<'a>,
    /// Whether the clients have moved to the new hub.
    pub(super) has_clients: &'a Cell<bool>,
}

impl Coordinator<'_> {
    fn hub(&self, id: HubId) -> &Run {
        if id == HUB { self.old } else { self.new }
    }
}

impl Host for Coordinator<'_> {
    fn id(&self) -> NodeId {
        NodeId(FOUNDERS[0])
    }

    async fn hubs(&self) -> Result<Vec<HubView>, Unavailable> {
        Ok(self.catalog.hubs())
    }

    async fn change_catalog(&self, command: catalog::Command) -> Result<catalog::Reply, Unavailable> {
        self.catalog.send(command).await
    }

    fn bucket(&self, _url: &str) -> Result<Bucket, OperationError> {
        Ok(self.old.archive.bucket.clone())
    }

    fn staged_path(&self, (_, partition): Group, _lineage: Lineage) -> PathBuf {
        staged_path(partition)
    }

    async fn write_staged<T: Send + 'static>(
        &self,
        _group: Group,
        _source: Option<Archive>,
        work: Work<T>,
    ) -> Result<T, OperationError> {
        work.run().await
    }

    async fn erasures(&self, _: &str, _: Option<&Bucket>) -> Result<Erasures, OperationError> {
        Ok(Erasures::default())
    }

    async fn sleep(&self, duration: Duration) {
        self.old.sleep(duration / TIMER_SPEED).await;
    }
}

impl TransferHost for Coordinator<'_> {
    async fn submit(
        &self,
        hub: HubId,
        partition: PartitionId,
        command: Command,
    ) -> Result<Reply, Unavailable> {
        match self.hub(hub).submit(partition, command).await? {
            // A gateway uploads the payloads again.
            Reply::Refused(Refusal::PayloadMissing) => Err(Unavailable::Unknown),
            reply => Ok(reply),
        }
    }

    async fn count_instances(&self, hub: HubId, partition: PartitionId) -> Result<u64, Unavailable> {
        Ok(self.hub(hub).query(partition, query::Counts).await?.by_status.values().sum())
    }

    /// The simulated hubs have neither a lease in the catalog nor a backup.
    async fn start(&self, _job: &Transfer) -> Result<(), OperationError> {
        if !self.has_clients.replace(true) {
            super::move_clients(&mut self.old.world(), &mut self.new.world());
        }
        self.old.pause(30 * MS).await;
        Ok(())
    }
}

/// The old hub's two latest captures.
pub(super) struct Source<'a> {
    run: &'a Run,
    captures: RefCell<[Vec<Rows>; 2]>,
}

impl<'a> Source<'a> {
    pub(super) fn new(run: &'a Run) -> Self {
        Self { run, captures: RefCell::default() }
    }

    /// Copies a leader's capture at once, because the simulated process may die at any step.
    async fn capture_one(&self, partition: PartitionId) -> Option<Rows> {
        let index = self.run.query(partition, query::Meta).await.ok()?.applied.index;
        let world = self.run.world();
        let replica = world.nodes[world.leader(partition)?].process.as_ref()?.replicas.get(&partition)?;
        let [from, to] = [&[][..], &[u8::MAX; 64]].map(|key| Key::from_bytes(Bytes::from_static(key)));
        let rows = replica.core.capture(index).ok()??.scan(&Range { from, to, limit: usize::MAX }).ok()?;
        Some(rows.into_iter().collect())
    }

    fn summaries(&self) -> Result<Vec<Summary>, OperationError> {
        self.captures.borrow()[1]
            .iter()
            .map(|it| transfer::summary(it).map_err(|Stop(why)| failed(why)))
            .collect()
    }
}

impl SourceHub for Source<'_> {
    async fn capture(&self) -> Result<Vec<Summary>, OperationError> {
        let mut all = Vec::new();
        for partition in self.run.partitions() {
            all.push(self.capture_one(partition).await.ok_or_else(|| failed("a partition has no leader"))?);
        }
        self.captures.replace_with(|[_, current]| [std::mem::take(current), all]);
        self.summaries()
    }

    async fn read(
        &self,
        partition: PartitionId,
        scope: Scope,
        page: u32,
    ) -> Result<Option<Vec<Record>>, OperationError> {
        self.run.pause(3 * MS).await;
        let selection = Selection::of(scope, LINEAGE, (partition, &self.summaries()?));
        let ([base, current], at, mut records) = (&*self.captures.borrow(), partition.0 as usize, Vec::new());
        let base = base.get(at).map(|it| it as &dyn transfer::Source);
        let mut keep = |record| {
            records.push(record);
            Ok(())
        };
        transfer::read(&current[at], base, &Selection { is_resize: true, ..selection }, &mut keep)
            .map_err(|Stop(why)| failed(why))?;
        let is_message = |it: &Record| matches!(it.body, Some(Body::Message(_)));
        self.run.reach_if("resized with messages in flight", records.iter().any(is_message));
        self.run.reach_if("resize copied a removal", records.iter().any(|it| it.is_removed));
        Ok(records.chunks(PAGE_RECORDS).nth(page as usize).map(<[_]>::to_vec))
    }

    /// Takes a while, in which the hub changes.
    async fn wind_up(&self) -> Result<(), OperationError> {
        self.run.pause(60 * MS).await;
        Ok(())
    }
}
