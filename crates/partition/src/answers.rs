//! Evaluates queries and builds work items, both from proposed state.
//!
//! A query result is held until everything it read is committed. A turn may be dispatched
//! immediately, because it has no external effect. An activity is offered only once its cause is as
//! durable as the hub requires.

use engine::partition::collections;
use engine::partition::relations;
use engine::partition::{entities::signals, reset_descendants, rewind_preview};
use std::sync::Arc;

use bytes::Bytes;
use engine::catalog;
use engine::id::{EntityId, HubId, InstanceId, Lineage};
use engine::partition::maintenance::{cursors, parked_messages};
use engine::partition::{feed, schedules, singletons, view};
use engine::rows::{Key, Needs, Range, WorkingSet};
use engine::time::Timestamp;
use replication::ReplicaId;
use storage::tables::Tables;

use super::core::{Halt, Partition};
use super::loading;
use super::machine::Machine;
use super::messages::{Query, QueryResult, ReplicationProgress};
use crate::dispatch::{Item, SizeCheck, Work, WorkerCoverage};

/// Page size for listing nodes, which covers the largest possible cluster.
const NODES_MAX: usize = catalog::NODES_MAX as usize;

impl Partition {
    /// The tables that store this partition's rows.
    pub fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.tables)
    }

    /// The lineage of this partition's log.
    pub fn lineage(&self) -> Lineage {
        self.lineage
    }

    /// Builds a work item from current state; `None` if the work no longer exists. The caller must report corruption as
    /// [`super::messages::Event::Damaged`], so that the partition halts within a step, which notifies pending callers.
    pub fn build(&mut self, work: &Work, now: Timestamp) -> Result<Option<Item>, Halt> {
        self.build_within(work, now, view::TurnBudget::inline(self.tuning.work_item_bytes))
    }

    /// Like [`Self::build`], but within one worker's size limit.
    pub(super) fn build_within(
        &mut self,
        work: &Work,
        now: Timestamp,
        budget: view::TurnBudget,
    ) -> Result<Option<Item>, Halt> {
        let Some(epoch) = self.leads().filter(|_| !self.is_frozen()) else { return Ok(None) };
        match work {
            Work::Turn { instance } => {
                let at = self.last_stamp().max(now);
                let turn = self.see(|rows| view::turn_within(rows, instance, epoch, at, budget))?;
                Ok(turn.map(|turn| Item::Turn(turn, epoch)))
            }
            Work::Activity { key } => {
                let task = self.see(|rows| view::activity(rows, key))?;
                Ok(task.map(|task| Item::Activity(task, epoch)))
            }
            Work::Batch { entity } => {
                let batch = self.see(|rows| view::batch(rows, entity, epoch))?;
                let built_at = self.batch_position();
                Ok(batch.map(|batch| Item::batch(view::Batch { built_at, ..batch }, epoch)))
            }
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm per query")]
    pub(super) fn answer(&mut self, question: &Query) -> Result<QueryResult, Halt> {
        Ok(match question {
            Query::Here(question) => QueryResult::Here(Box::new(self.answer(question)?), self.as_of()?),
            Query::Within(_, question) => self.answer(question)?,
            Query::Instance { instance, with_values } => QueryResult::Instance(
                self.see(|rows| view::instance(rows, instance, *with_values))?.map(Box::new),
            ),
            Query::Instances { filter, after, limit } => QueryResult::Instances(
                self.see(|rows| view::instances(rows, filter, after.as_ref(), *limit))?,
            ),
            Query::Search { search, after, limit } => {
                let query = engine::partition::search::Query { search, after: after.as_ref(), limit: *limit };
                QueryResult::Search(self.search(query)?)
            }
            Query::History { instance, after, limit } => {
                QueryResult::History(self.see(|rows| view::history(rows, instance, *after, *limit))?)
            }
            Query::Children { instance, after, limit } => QueryResult::Children(
                self.see(|rows| view::children(rows, instance, after.as_ref(), *limit))?,
            ),
            Query::Finished { span, after, limit } => {
                let after = after.as_ref().map(|(at, instance)| (*at, instance));
                QueryResult::Finished(
                    self.see(|rows| view::finished(rows, span.start, span.end, after, *limit))?,
                )
            }
            Query::Entity { entity, with_state } => {
                QueryResult::Entity(self.see(|rows| view::entity(rows, entity, *with_state))?.map(Box::new))
            }
            Query::Entities { filter, after, limit } => {
                QueryResult::Entities(self.see(|rows| view::entities(rows, filter, after.as_ref(), *limit))?)
            }
            Query::Locks { after, limit } => {
                QueryResult::Locks(self.see(|rows| view::locks(rows, after.as_ref(), *limit))?)
            }
            Query::RewindPreview(command) => {
                QueryResult::RewindPreview(self.see(|rows| rewind_preview::preview(rows, command))?)
            }
            Query::ReceivedEvents(child) => QueryResult::ReceivedEvents(Box::new(
                self.see(|rows| reset_descendants::received(rows, child))?,
            )),
            Query::Signals(scan) => QueryResult::Signals(self.see(|rows| signals::scheduled(rows, scan))?),
            Query::Counts => QueryResult::Counts(self.see(view::counts)?),
            Query::Schedule { name } => QueryResult::Schedule(self.schedule(name)?.map(Box::new)),
            Query::Schedules { after, limit } => {
                QueryResult::Schedules(self.see(|rows| schedules::schedules(rows, after.as_deref(), *limit))?)
            }
            Query::DueSchedules { after, limit } => {
                let after = after.as_ref().map(|(tick, name)| (*tick, name.as_str()));
                QueryResult::Schedules(self.see(|rows| schedules::due(rows, after, *limit))?)
            }
            Query::Feed => QueryResult::Feed(self.see(feed::standing)?),
            Query::FeedEvents { after, limit } => {
                QueryResult::FeedEvents(self.see(|rows| feed::events(rows, *after, *limit))?)
            }
            Query::FeedLetters { subscription, after, limit } => QueryResult::FeedLetters(
                self.see(|rows| feed::dead_letters(rows, subscription, *after, *limit))?,
            ),
            Query::Members => self.members(),
            Query::Collections(read) => {
                let now = self.time.at(self.node_time);
                QueryResult::Collections(Box::new(self.see(|rows| collections::read(rows, read, now))?))
            }
            Query::CallResult(id) => QueryResult::CallResult(self.see(|rows| view::call_result(rows, id))?),
            Query::Singleton { name } => QueryResult::Singleton(self.singleton(name)?),
            Query::Fitness(query) => QueryResult::Fitness(self.worker_coverage(query)?),
            Query::Activities(probe) => QueryResult::Activities(probe.clone()),
            Query::Meta => QueryResult::Meta(self.reported_meta()?),
            // All of them: a node removes the data of a hub that is not listed.
            Query::Hubs => QueryResult::Hubs(self.see(|rows| catalog::list(rows, None, usize::MAX))?),
            Query::Hub { name } => {
                QueryResult::Hubs(Vec::from_iter(self.see(|rows| catalog::hub(rows, name))?))
            }
            Query::Nodes => {
                let nodes = self.see(|rows| catalog::nodes(rows, None, NODES_MAX))?;
                QueryResult::Nodes((self.see(catalog::cluster_settings)?, nodes))
            }
            Query::Reports => QueryResult::Reports(self.see(catalog::health::reports)?),
            Query::Maintenance => QueryResult::Maintenance(Box::new(self.maintenance_status())),
            Query::Purges { id, limit } => self.purges(id.as_deref(), *limit)?,
            Query::Upgrades => QueryResult::Upgrades(self.see(catalog::upgrade::upgrades)?),
            Query::Backups => QueryResult::Backups(Box::new(self.see(catalog::backup::backups)?)),
            Query::Drills(report) => {
                QueryResult::Drills(self.see(|rows| catalog::drills::drills(rows, *report))?)
            }
            Query::Services => QueryResult::Services(self.see(catalog::services::services)?),
            Query::Recoveries => QueryResult::Recoveries(self.see(catalog::recovery::recoveries)?),
            Query::Cursors => QueryResult::Cursors(self.see(cursors)?),
            Query::Relations(cursor) => {
                QueryResult::Relations(self.see(|rows| relations::facts(rows, cursor))?)
            }
            Query::Parked(after) => QueryResult::Parked(self.see(|rows| parked_messages(rows, *after))?),
            Query::Approvals => QueryResult::Approvals(self.see(catalog::approvals)?),
            Query::Credentials => QueryResult::Credentials(self.see(catalog::credentials)?),
            Query::AuditEvents { after, limit } => {
                QueryResult::AuditEvents(self.see(|rows| catalog::audit_events(rows, *after, *limit))?)
            }
            Query::Placements { hub, name } => {
                QueryResult::Placements(self.placements(*hub, name.as_deref())?)
            }
            Query::Leases => QueryResult::Leases(self.see(catalog::leases)?),
            Query::Lease { hub } => QueryResult::Leases(self.lease_of_hub(*hub)?.into_iter().collect()),
            Query::LeaseChanges { hub } => {
                QueryResult::LeaseChanges(self.see(|rows| catalog::changes_of_lease(rows, *hub))?)
            }
        })
    }

    fn schedule(&mut self, name: &str) -> Result<Option<schedules::ScheduleView>, Halt> {
        let as_of = Some(self.time.at(self.node_time));
        let view = self.see(|rows| schedules::schedule(rows, name))?;
        Ok(view.map(|view| schedules::ScheduleView { as_of, ..view }))
    }

    fn purges(&mut self, id: Option<&str>, limit: u32) -> Result<QueryResult, Halt> {
        self.see(|rows| engine::partition::purges::list(rows, id, limit as usize)).map(QueryResult::Purges)
    }

    fn singleton(&mut self, name: &str) -> Result<Option<singletons::Singleton>, Halt> {
        let now = self.time.at(self.node_time);
        self.see(|rows| singletons::singleton(rows, name, now))
    }

    /// The catalog records its applied position in a separate row.
    fn reported_meta(&mut self) -> Result<view::Meta, Halt> {
        let meta = self.see(view::meta)?;
        match self.machine {
            Machine::Catalog => {
                let (applied, digest) = self.see(catalog::applied)?;
                Ok(view::Meta { applied, digest, ..meta })
            }
            Machine::Partition { .. } => Ok(self.with_digest(meta)),
        }
    }

    fn placements(&mut self, hub: HubId, name: Option<&str>) -> Result<Vec<catalog::PlacementView>, Halt> {
        self.see(|rows| match name {
            Some(name) => catalog::placements_by_name(rows, hub, name),
            None => catalog::placements(rows, hub),
        })
    }

    fn lease_of_hub(&mut self, hub: HubId) -> Result<Option<catalog::Lease>, Halt> {
        self.see(|rows| catalog::lease(rows, hub))
    }

    fn worker_coverage(&mut self, query: &WorkerCoverage) -> Result<WorkerCoverage, Halt> {
        let there = query.replicas.iter().filter_map(|id| self.group.behind(ReplicaId(*id)));
        let behind = there.min();
        let limit = usize::try_from(query.open_max).unwrap_or(0);
        let counted = (limit > 0).then(|| self.see(|rows| view::open_work(rows, limit)));
        let committed = Some(self.committed().into());
        let size = query.size.as_ref().map(|check| self.measure(check)).transpose()?;
        Ok(WorkerCoverage { behind, open: counted.transpose()?, committed, size, ..query.clone() })
    }

    fn measure(&mut self, check: &SizeCheck) -> Result<SizeCheck, Halt> {
        let stored = match (EntityId::parse(&check.target), InstanceId::parse(&check.target)) {
            (Ok(entity), _) => {
                let entity = self.see(|rows| view::entity(rows, &entity, false))?;
                Some(entity.and_then(|entity| entity.state_bytes).map_or(0, |bytes| bytes as usize))
            }
            // The history does not count for a worker that streams it.
            (Err(_), Ok(instance)) => {
                let enough = if check.streaming_limit == check.limit { 0 } else { check.limit };
                let enough = usize::try_from(enough).unwrap_or(usize::MAX);
                self.see(|rows| view::turn_bytes(rows, &instance, enough))?
            }
            (Err(_), Err(_)) => None,
        };
        let history = match InstanceId::parse(&check.target) {
            Ok(instance) => self.see(|rows| view::history_bytes(rows, &instance))?,
            Err(_) => None,
        };
        Ok(SizeCheck { stored: stored.map(|bytes| bytes as u64), history, ..check.clone() })
    }

    /// The partition's metadata, including uncommitted entries.
    pub fn meta(&mut self) -> Result<view::Meta, Halt> {
        self.load_meta().map(|meta| self.with_digest(meta))
    }

    fn with_digest(&mut self, meta: view::Meta) -> view::Meta {
        view::Meta { digest: self.overlay.digest().unwrap_or(meta.digest), ..meta }
    }

    /// Every row, including uncommitted changes, for invariant checks.
    pub fn whole(&self) -> Result<WorkingSet, Halt> {
        let (from, to) = (Bytes::new(), Bytes::from_static(&[u8::MAX; 64]));
        let range = Range { from: Key::from_bytes(from), to: Key::from_bytes(to), limit: usize::MAX };
        let mut rows = WorkingSet::new();
        let newer = self.overlay.upto(u64::MAX);
        let newer = newer.iter().map(|(key, value)| (key, value.as_ref()));
        rows.load_range(
            &range,
            loading::merge(&range, newer, |from, to, limit| self.tables.scan(from, to, limit), &mut 0)?,
        )?;
        Ok(rows)
    }

    fn members(&self) -> QueryResult {
        let members = self.group.settled_members().clone();
        // Entries that the leader itself has not synced do not count as lag.
        let others = || members.members().into_iter().filter(|member| *member != self.group.replica());
        let lags = others().filter_map(|member| Some((member.0, self.group.behind(member)?)));
        let lags = lags.chain([(self.group.replica().0, 0)]).collect();
        let unreachable = others()
            .filter(|member| !self.group.is_recently_active(*member))
            .map(|member| member.0)
            .collect();
        QueryResult::Members((
            members,
            ReplicationProgress { lags, unresponsive: unreachable, position: self.position() },
        ))
    }

    /// Like [`Self::meta`], but cheaper: the digest may be stale.
    pub(super) fn load_meta(&mut self) -> Result<view::Meta, Halt> {
        let meta = self.see(view::meta)?;
        match self.machine {
            Machine::Catalog => Ok(view::Meta { at: self.see(catalog::time)?, ..meta }),
            Machine::Partition { .. } => Ok(meta),
        }
    }

    /// Loads the few rows that status, health and metrics ask a leader for, while its table file is open anyway.
    /// Otherwise they would reopen the file of an idle partition.
    pub(super) fn load_counts(&mut self) -> Result<(), Halt> {
        if self.leader.is_some() && self.machine != Machine::Catalog {
            self.see(view::counts)?;
        }
        Ok(())
    }

    /// The number of rows read from the tables since the last call.
    pub fn take_rows_read(&mut self) -> u64 {
        std::mem::take(&mut self.rows_read)
    }

    pub(super) fn load_now(&mut self, needs: &Needs) -> Result<(), Halt> {
        self.rows_read += loading::load(needs, &mut self.overlay, &self.tables, &mut self.rows)?;
        Ok(())
    }

    /// Evaluates a view, loading rows until none is missing.
    pub(super) fn see<T>(&mut self, view: impl Fn(&WorkingSet) -> Result<T, Needs>) -> Result<T, Halt> {
        self.rows.forget_many_ranges();
        loop {
            match view(&self.rows) {
                Ok(seen) => return Ok(seen),
                Err(needs) => self.load_now(&needs)?,
            }
        }
    }
}
