//! Read-only partition queries and their results. `answers` evaluates them.

use std::ops::Range;

pub use control::replicas::ReplicationProgress;
use engine::catalog;
use engine::id::{EntityId, HubId, InstanceId};
use engine::partition::collections;
use engine::partition::command::Parent;
use engine::partition::feed::{DeadLetter, FeedStatus, LifecycleEvent};
use engine::partition::maintenance::{Cursors, ParkedId, ParkedMessage};
use engine::partition::purges::PurgeRecord;
use engine::partition::schedules::ScheduleView;
use engine::partition::search::{Matches, Search};
use engine::partition::singletons::Singleton;
use engine::partition::view::{
    Child, Counts, EntitiesFilter, EntitiesPage, EntityView, Finished, HistoryPage, InstanceView,
    InstancesFilter, InstancesPage, LockedEntity, Meta,
};
use engine::time::Timestamp;
use prost::Message as _;

use crate::dispatch::WorkerCoverage;
use crate::maintenance::MaintenanceStatus;
use crate::replica::freshness::AsOf;

/// A read. Answered from proposed state, but only once all it saw is committed.
#[derive(Debug, Clone, PartialEq)]
pub enum Query {
    /// Runs the query on the local replica, leader or not.
    Here(Box<Query>),
    /// Limits the result's [bytes](QueryResult::bytes). Above the limit, `Unavailable::TooLarge`
    /// reports the size.
    Within(usize, Box<Query>),
    /// One instance.
    Instance {
        /// The instance to read.
        instance: InstanceId,
        /// With input, output and custom status.
        with_values: bool,
    },
    /// A page of instances, ordered by id.
    Instances {
        /// Selects the instances.
        filter: InstancesFilter,
        /// Start after this id.
        after: Option<InstanceId>,
        /// Maximum page size.
        limit: usize,
    },
    /// The matches of a bounded scan, ordered by id. From edition 5 on.
    Search {
        /// Selects the instances.
        search: Box<Search>,
        /// Start after this id.
        after: Option<InstanceId>,
        /// Maximum page size, or `None` to count only.
        limit: Option<usize>,
    },
    /// A page of an instance's history.
    History {
        /// The instance to read.
        instance: InstanceId,
        /// Number of events to skip.
        after: u64,
        /// Maximum page size.
        limit: usize,
    },
    /// A page of an instance's children. From edition 4 on.
    Children {
        /// The parent instance.
        instance: InstanceId,
        /// Start after the child of this step.
        after: Option<Parent>,
        /// Maximum page size.
        limit: usize,
    },
    /// Instances that ended within a span of time, ordered by (time, id).
    Finished {
        /// A half-open range of end times.
        span: Range<Timestamp>,
        /// Start after this end time and id.
        after: Option<(Timestamp, InstanceId)>,
        /// Maximum page size.
        limit: usize,
    },
    /// One entity.
    Entity {
        /// The entity to read.
        entity: EntityId,
        /// With its state.
        with_state: bool,
    },
    /// A page of entities, ordered by id.
    Entities {
        /// Selects the entities.
        filter: EntitiesFilter,
        /// Start after this id.
        after: Option<EntityId>,
        /// Maximum page size.
        limit: usize,
    },
    /// Locked entities and their waiters, ordered by id.
    Locks {
        /// Start after this id.
        after: Option<EntityId>,
        /// Maximum page size.
        limit: usize,
    },
    /// Instances by status.
    Counts,
    /// One schedule.
    Schedule {
        /// Its name.
        name: String,
    },
    /// A page of schedules, ordered by name.
    Schedules {
        /// Start after this name.
        after: Option<String>,
        /// Maximum page size.
        limit: usize,
    },
    /// Schedules in order of their next ticks, without their texts.
    DueSchedules {
        /// Start after this tick and name.
        after: Option<(Timestamp, String)>,
        /// Maximum page size.
        limit: usize,
    },
    /// The status of the lifecycle event feed.
    Feed,
    /// A page of lifecycle events.
    FeedEvents {
        /// Start after this number.
        after: u64,
        /// Maximum page size.
        limit: usize,
    },
    /// A page of dead letters.
    FeedLetters {
        /// The subscription's name.
        subscription: String,
        /// Start after this number.
        after: u64,
        /// Maximum page size.
        limit: usize,
    },
    /// The Raft group's membership.
    Members,
    /// Whether workers at another site could run the partition's work.
    Fitness(WorkerCoverage),
    /// A partition's dictionaries and queues. From edition 5 on.
    Collections(Box<collections::Read>),
    /// A singleton's holder.
    Singleton {
        /// Its name.
        name: String,
    },
    /// Epoch, digest and the like.
    Meta,
    /// The catalog's hubs.
    Hubs,
    /// The nodes of the cluster.
    Nodes,
    /// The desired replica placement of a hub's partitions.
    Placements {
        /// The hub's id; 0 for the catalog.
        hub: HubId,
        /// The hub's name, if known, which avoids a scan.
        name: Option<String>,
    },
    /// Which site owns each of the catalog's hubs.
    Leases,
    /// Which site owns one hub. The result is that of [`Query::Leases`]; an older node returns all leases.
    Lease {
        /// The task hub's id.
        hub: HubId,
    },
    /// The newest changes of a hub's lease.
    LeaseChanges {
        /// The task hub's id.
        hub: HubId,
    },
    /// Operations awaiting two-person approval. Needs edition 2.
    Approvals,
    /// The catalog's health reports.
    Reports,
    /// The catalog's credentials.
    Credentials,
    /// A page of the catalog's audit log.
    AuditEvents {
        /// Start after this number.
        after: u64,
        /// Maximum page size.
        limit: usize,
    },
    /// A partition's freezes and archive progress. From edition 5 on.
    Maintenance,
    /// The catalog's default backup and restores. From edition 5 on.
    Backups,
    /// The catalog's rolling upgrades. From edition 5 on.
    Upgrades,
    /// The catalog's recoveries. From edition 5 on.
    Recoveries,
    /// The catalog's hosted services. From edition 5 on.
    Services,
    /// The catalog's faults and drills, with the report of the drill that has this id. From edition 5 on.
    Drills(u64),
    /// A page of a partition's parent, child, lock and call relations, at a cursor. From edition 5 on.
    Relations(bytes::Bytes),
    /// A partition's message cursors. From edition 5 on.
    Cursors,
    /// A page of a partition's parked messages after this one. From edition 5 on.
    Parked(ParkedId),
    /// The newest purge records of a partition. From edition 5 on.
    Purges {
        /// Only of this instance or entity.
        id: Option<String>,
        /// Maximum number of records.
        limit: u32,
    },
}

impl Query {
    /// Wraps the query in [`Self::Within`] if its result can contain user data.
    pub fn within(self, bytes_max: usize) -> Self {
        match self {
            Self::Instance { .. }
            | Self::Instances { .. }
            | Self::Search { .. }
            | Self::History { .. }
            | Self::Collections(_)
            | Self::Entity { .. }
            | Self::Schedule { .. }
            | Self::Schedules { .. }
            | Self::DueSchedules { .. } => Self::Within(bytes_max, Box::new(self)),
            _ => self,
        }
    }

    /// The caller's limit on the result's [bytes](QueryResult::bytes), if any.
    pub fn bytes_max(&self) -> Option<usize> {
        match self {
            Self::Here(question) => question.bytes_max(),
            Self::Within(bytes_max, _) => Some(*bytes_max),
            _ => None,
        }
    }
}

/// The result of a [`Query`].
#[derive(Debug, Clone)]
pub enum QueryResult {
    /// To [`Query::Here`], with the position of the rows read.
    Here(Box<QueryResult>, AsOf),
    /// To [`Query::Instance`].
    Instance(Option<Box<InstanceView>>),
    /// To [`Query::Instances`].
    Instances(InstancesPage),
    /// To [`Query::Search`].
    Search(Matches),
    /// To [`Query::History`]; `None`: no such instance.
    History(Option<HistoryPage>),
    /// To [`Query::Children`].
    Children(Vec<Child>),
    /// To [`Query::Finished`].
    Finished(Vec<Finished>),
    /// To [`Query::Entity`].
    Entity(Option<Box<EntityView>>),
    /// To [`Query::Entities`].
    Entities(EntitiesPage),
    /// To [`Query::Locks`].
    Locks(Vec<LockedEntity>),
    /// To [`Query::Counts`].
    Counts(Counts),
    /// To [`Query::Schedule`].
    Schedule(Option<Box<ScheduleView>>),
    /// To [`Query::Schedules`] and [`Query::DueSchedules`].
    Schedules(Vec<ScheduleView>),
    /// To [`Query::Feed`].
    Feed(FeedStatus),
    /// To [`Query::FeedEvents`].
    FeedEvents(Vec<LifecycleEvent>),
    /// To [`Query::FeedLetters`].
    FeedLetters(Vec<DeadLetter>),
    /// To [`Query::Members`], as of the last change that would survive a restart of the leader.
    Members(replication::Membership, ReplicationProgress),
    /// To [`Query::Fitness`].
    Fitness(WorkerCoverage),
    /// To [`Query::Collections`].
    Collections(Box<collections::ReadResult>),
    /// To [`Query::Singleton`]; `None` if it is free.
    Singleton(Option<Singleton>),
    /// To [`Query::Meta`].
    Meta(Meta),
    /// To [`Query::Hubs`].
    Hubs(Vec<catalog::HubView>),
    /// To [`Query::Nodes`]: the cluster settings, and the current nodes in id order.
    Nodes(catalog::ClusterSettings, Vec<catalog::NodeView>),
    /// To [`Query::Credentials`], in order of their names.
    Credentials(Vec<catalog::CredentialView>),
    /// To [`Query::Approvals`], in order of their numbers.
    Approvals(Vec<catalog::Approval>),
    /// To [`Query::Reports`].
    Reports(Vec<catalog::health::Report>),
    /// To [`Query::AuditEvents`].
    AuditEvents(catalog::AuditPage),
    /// To [`Query::Placements`], one for each partition in order; none where there is no such hub.
    Placements(Vec<catalog::PlacementView>),
    /// To [`Query::Leases`], deleted hubs included, in order of the hubs' names.
    Leases(Vec<catalog::Lease>),
    /// To [`Query::LeaseChanges`], the oldest first.
    LeaseChanges(Vec<catalog::LeaseChange>),
    /// To [`Query::Maintenance`].
    Maintenance(Box<MaintenanceStatus>),
    /// To [`Query::Backups`].
    Backups(Box<catalog::backup::Backups>),
    /// To [`Query::Drills`].
    Drills(catalog::drills::Drills),
    /// To [`Query::Services`].
    Services(Vec<catalog::services::Service>),
    /// To [`Query::Upgrades`].
    Upgrades(Vec<catalog::upgrade::Upgrade>),
    /// To [`Query::Recoveries`].
    Recoveries(Vec<catalog::recovery::RecoveryJob>),
    /// To [`Query::Relations`].
    Relations(engine::partition::relations::FactsPage),
    /// To [`Query::Cursors`].
    Cursors(Vec<Cursors>),
    /// To [`Query::Parked`].
    Parked(Vec<ParkedMessage>),
    /// To [`Query::Purges`].
    Purges(Vec<PurgeRecord>),
}

impl QueryResult {
    /// Bytes of user data: values, events, tags and failures. The other fields are small.
    pub fn bytes(&self) -> usize {
        let of_schedule = |schedule: &ScheduleView| schedule.spec.encoded_len();
        match self {
            Self::Here(answer, _) => answer.bytes(),
            Self::Instance(Some(instance)) => instance.text_bytes(),
            Self::Instances(page) | Self::Search(Matches { page, .. }) => {
                page.instances.iter().map(InstanceView::text_bytes).sum()
            }
            Self::History(Some(page)) => page.events.iter().map(|recorded| recorded.event.len()).sum(),
            Self::Entity(Some(entity)) => entity.state.as_ref().map_or(0, String::len),
            Self::Collections(result) => result.encoded_len(),
            Self::Schedule(Some(schedule)) => of_schedule(schedule),
            Self::Schedules(schedules) => schedules.iter().map(of_schedule).sum(),
            _ => 0,
        }
    }
}
