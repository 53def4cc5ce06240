//! Read-only partition queries and their results. `answers` evaluates them.

use std::ops::Range;

pub use control::replicas::ReplicationProgress;
use engine::catalog;
use engine::id::{EntityId, HubId, InstanceId};
use engine::partition::command::Parent;
use engine::partition::feed::{DeadLetter, FeedStatus, LifecycleEvent};
use engine::partition::purges::PurgeRecord;
use engine::partition::schedules::ScheduleView;
use engine::partition::singletons::Singleton;
use engine::partition::view::{
    Child, Counts, EntitiesFilter, EntitiesPage, EntityView, Finished, HistoryPage, InstanceView,
    InstancesFilter, InstancesPage, LockedEntity, Meta,
};
use engine::time::Timestamp;
use prost::Message as _;

use crate::dispatch::WorkerCoverage;
use crate::partition::maintenance::MaintenanceStatus;
use crate::partition::replica::freshness::AsOf;

/// A read. Answered from proposed state, but only once all it saw is committed.
#[derive(Debug, Clone, PartialEq)]
pub enum Query {
    /// This, of the replica that is asked, whether or not it leads.
    Here(Box<Query>),
    /// This, unless its answer has more than so many [bytes](QueryResult::bytes): then `Unavailable::TooLarge` says how many.
    Within(usize, Box<Query>),
    /// One instance.
    Instance {
        /// Which.
        instance: InstanceId,
        /// With input, output and custom status.
        with_values: bool,
    },
    /// A page of instances, ordered by id.
    Instances {
        /// Which.
        filter: InstancesFilter,
        /// Beyond this id.
        after: Option<InstanceId>,
        /// At most so many.
        limit: usize,
    },
    /// A page of an instance's history.
    History {
        /// Which.
        instance: InstanceId,
        /// Beyond this many events.
        after: u64,
        /// At most so many.
        limit: usize,
    },
    /// A page of an instance's children. From edition 4 on.
    Children {
        /// Whose.
        instance: InstanceId,
        /// Beyond that of this step.
        after: Option<Parent>,
        /// At most so many.
        limit: usize,
    },
    /// Instances that ended within a span of time, ordered by (time, id).
    Finished {
        /// From the first, before the second.
        span: Range<Timestamp>,
        /// Beyond this one.
        after: Option<(Timestamp, InstanceId)>,
        /// At most so many.
        limit: usize,
    },
    /// One entity.
    Entity {
        /// Which.
        entity: EntityId,
        /// With its state.
        with_state: bool,
    },
    /// A page of entities, ordered by id.
    Entities {
        /// Which.
        filter: EntitiesFilter,
        /// Beyond this id.
        after: Option<EntityId>,
        /// At most so many.
        limit: usize,
    },
    /// Locked entities, ordered by id, with those who wait for them.
    Locks {
        /// Beyond this id.
        after: Option<EntityId>,
        /// At most so many.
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
        /// Beyond this name.
        after: Option<String>,
        /// At most so many.
        limit: usize,
    },
    /// Schedules in order of their next ticks, without their texts.
    DueSchedules {
        /// Beyond this tick and name.
        after: Option<(Timestamp, String)>,
        /// At most so many.
        limit: usize,
    },
    /// How far the feed of lifecycle events is.
    Feed,
    /// A page of it.
    FeedEvents {
        /// Beyond this number.
        after: u64,
        /// At most so many.
        limit: usize,
    },
    /// A page of what could not be delivered.
    FeedLetters {
        /// To whom.
        subscription: String,
        /// Beyond this number.
        after: u64,
        /// At most so many.
        limit: usize,
    },
    /// Who takes part in the partition's group.
    Members,
    /// What the partition would find at another site.
    Fitness(WorkerCoverage),
    /// Who holds a singleton.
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
    /// Where the replicas of a hub's partitions are to be.
    Placements {
        /// Whose; 0: the catalog's own.
        hub: HubId,
        /// Its name, where that is known: then it need not be looked for among all.
        name: Option<String>,
    },
    /// Which site owns each of the catalog's hubs.
    Leases,
    /// Which site owns one hub. It is answered as [`Query::Leases`] is: by an older node with all of them.
    Lease {
        /// Which.
        hub: HubId,
    },
    /// The newest changes of a hub's lease.
    LeaseChanges {
        /// Whose.
        hub: HubId,
    },
    /// Deeds that wait for a second person. From edition 2 on.
    Approvals,
    /// The catalog: what is reported of health.
    Reports,
    /// Who may come in, of the catalog.
    Credentials,
    /// A page of the audit log, of the catalog.
    Deeds {
        /// Beyond this number.
        after: u64,
        /// At most so many.
        limit: usize,
    },
    /// A partition's freezes and archive progress. From edition 5 on.
    Maintenance,
    /// The catalog's default backup and restores. From edition 5 on.
    Backups,
    /// The newest purge records of a partition. From edition 5 on.
    Purges {
        /// Only of this instance or entity.
        id: Option<String>,
        /// Maximum number of records.
        limit: u32,
    },
}

impl Query {
    /// The same [within](Self::Within) so many bytes, if it is one whose answer can have any.
    pub fn within(self, bytes_max: usize) -> Self {
        match self {
            Self::Instance { .. }
            | Self::Instances { .. }
            | Self::History { .. }
            | Self::Entity { .. }
            | Self::Schedule { .. }
            | Self::Schedules { .. }
            | Self::DueSchedules { .. } => Self::Within(bytes_max, Box::new(self)),
            _ => self,
        }
    }

    /// How many [bytes](QueryResult::bytes) whoever asks has room for, if that is said.
    pub fn bytes_max(&self) -> Option<usize> {
        match self {
            Self::Here(question) => question.bytes_max(),
            Self::Within(bytes_max, _) => Some(*bytes_max),
            _ => None,
        }
    }
}

/// What a [`Query`] is answered with.
#[derive(Debug, Clone)]
pub enum QueryResult {
    /// To [`Query::Here`], and how far the rows were.
    Here(Box<QueryResult>, AsOf),
    /// To [`Query::Instance`].
    Instance(Option<Box<InstanceView>>),
    /// To [`Query::Instances`].
    Instances(InstancesPage),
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
    /// To [`Query::Members`], as of the last change that counts on the leader, after a restart too.
    Members(replication::Membership, ReplicationProgress),
    /// To [`Query::Fitness`].
    Fitness(WorkerCoverage),
    /// To [`Query::Singleton`]; `None`: nobody.
    Singleton(Option<Singleton>),
    /// To [`Query::Meta`].
    Meta(Meta),
    /// To [`Query::Hubs`].
    Hubs(Vec<catalog::HubView>),
    /// To [`Query::Nodes`]: what holds for all of them, and each in order of their numbers; removed ones are
    /// not among them.
    Nodes(catalog::ClusterSettings, Vec<catalog::NodeView>),
    /// To [`Query::Credentials`], in order of their names.
    Credentials(Vec<catalog::CredentialView>),
    /// To [`Query::Approvals`], in order of their numbers.
    Approvals(Vec<catalog::Approval>),
    /// To [`Query::Reports`].
    Reports(Vec<catalog::health::Report>),
    /// To [`Query::Deeds`].
    Deeds(catalog::AuditPage),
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
    /// To [`Query::Purges`].
    Purges(Vec<PurgeRecord>),
}

impl QueryResult {
    /// Bytes of what users have put into it: values, events, tags and failures. All else is short.
    pub fn bytes(&self) -> usize {
        let of_schedule = |schedule: &ScheduleView| schedule.spec.encoded_len();
        match self {
            Self::Here(answer, _) => answer.bytes(),
            Self::Instance(Some(instance)) => instance.text_bytes(),
            Self::Instances(page) => page.instances.iter().map(InstanceView::text_bytes).sum(),
            Self::History(Some(page)) => page.events.iter().map(|recorded| recorded.event.len()).sum(),
            Self::Entity(Some(entity)) => entity.state.as_ref().map_or(0, String::len),
            Self::Schedule(Some(schedule)) => of_schedule(schedule),
            Self::Schedules(schedules) => schedules.iter().map(of_schedule).sum(),
            _ => 0,
        }
    }
}
