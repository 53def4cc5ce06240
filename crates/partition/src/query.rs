//! Every read of a partition or the catalog, with its result type. `answers` evaluates them.
//!
//! A row of the table declares a struct for callers, and the variants of [`Query`] and [`QueryResult`] that carry it
//! to the replica and back. In paged queries, `after` is exclusive and `limit` is the maximum page size.

use std::ops::Range;

pub use control::replicas::ReplicationProgress;
use engine::catalog;
use engine::id::{EntityId, HubId, InstanceId};
use engine::partition::command::{OperationResult, Parent, RequestId, Rewind};
use engine::partition::entities::signals::{SignalsPage, SignalsScan};
use engine::partition::feed::{DeadLetter, FeedStatus, LifecycleEvent};
use engine::partition::maintenance::{self, ParkedId, ParkedMessage};
use engine::partition::purges::PurgeRecord;
use engine::partition::reset_descendants::Received;
use engine::partition::rewind_preview::Preview;
use engine::partition::schedules::ScheduleView;
use engine::partition::search::{self, Matches};
use engine::partition::view::{
    self, Child, EntitiesFilter, EntitiesPage, EntityView, HistoryPage, InstanceView, InstancesFilter,
    InstancesPage, LockedEntity,
};
use engine::partition::{collections, relations, singletons};
use engine::time::Timestamp;
use prost::Message as _;

use crate::activity_probe::ActivityProbe;
use crate::dispatch::WorkerCoverage;
use crate::maintenance::MaintenanceStatus;
use crate::messages::Unavailable;
use crate::replica::freshness::AsOf;

/// A query whose result type is known to the caller.
pub trait TypedQuery: Into<Query> {
    type Output;

    /// Unwraps the replica's reply to this query.
    fn output(reply: Result<QueryResult, Unavailable>) -> Result<Self::Output, Unavailable>;
}

macro_rules! queries {
    (
        $($(#[$doc:meta])* $name:ident $({ $($fields:tt)* })? $(($value:ty))? -> $output:ty;)*
        @shared_results
        $($(#[$alias_doc:meta])* $alias:ident { $($alias_fields:tt)* } -> $like:ident;)*
    ) => {
        /// Any read. It sees proposed state, and is answered once all that it saw is committed.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Query {
            /// Runs the query on the local replica, leader or not.
            Here(Box<Query>),
            /// Limits the result's [bytes](QueryResult::bytes). Above that, `Unavailable::TooLarge` reports the size.
            Within(usize, Box<Query>),
            $($name $({ $($fields)* })? $(($value))?,)*
            $($alias { $($alias_fields)* },)*
        }

        /// The result of the [`Query`] with the same name.
        #[derive(Debug, Clone)]
        pub enum QueryResult {
            /// With the position of the rows that were read.
            Here(Box<QueryResult>, AsOf),
            $($name($output),)*
        }

        $(
            query_struct!($(#[$doc])* $name $({ $($fields)* })? $(($value))?);

            impl TypedQuery for $name {
                type Output = $output;

                fn output(reply: Result<QueryResult, Unavailable>) -> Result<$output, Unavailable> {
                    let QueryResult::$name(output) = reply? else { return Err(Unavailable::unexpected_reply()) };
                    Ok(output)
                }
            }
        )*
        $(
            query_struct!($(#[$alias_doc])* $alias { $($alias_fields)* });

            impl TypedQuery for $alias {
                type Output = <$like as TypedQuery>::Output;

                fn output(reply: Result<QueryResult, Unavailable>) -> Result<Self::Output, Unavailable> {
                    $like::output(reply)
                }
            }
        )*
    };
}

/// Declares a struct with the shape of a [`Query`] variant, and its conversion to that variant.
macro_rules! query_struct {
    ($(#[$doc:meta])* $name:ident) => {
        query_struct!(@declare $(#[$doc])* $name [;] []);
    };
    ($(#[$doc:meta])* $name:ident($value:ty)) => {
        query_struct!(@declare $(#[$doc])* $name [(pub $value);] [(value)]);
    };
    ($(#[$doc:meta])* $name:ident { $($field:ident: $type:ty),* }) => {
        query_struct!(@declare $(#[$doc])* $name [{ $(pub $field: $type),* }] [{ $($field),* }]);
    };
    (@declare $(#[$doc:meta])* $name:ident [$($body:tt)*] [$($bindings:tt)?]) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name $($body)*

        impl From<$name> for Query {
            fn from($name $($bindings)?: $name) -> Self {
                Self::$name $($bindings)?
            }
        }
    };
}

queries! {
    /// One instance. Its values are the input, output and custom status.
    Instance { instance: InstanceId, with_values: bool } -> Option<Box<InstanceView>>;
    /// A page of instances, ordered by id.
    Instances { filter: InstancesFilter, after: Option<InstanceId>, limit: usize } -> InstancesPage;
    /// One bounded step of a search. Without a limit it only counts.
    Search { search: Box<search::Search>, after: Option<InstanceId>, limit: Option<usize> } -> Matches;
    /// A page of an instance's history that skips `after` events. `None` if the instance does not exist.
    History { instance: InstanceId, after: u64, limit: usize } -> Option<HistoryPage>;
    /// A page of an instance's children, ordered by the step that created them.
    Children { instance: InstanceId, after: Option<Parent>, limit: usize } -> Vec<Child>;
    /// A page of the instances that ended within `span`, ordered by end time and id.
    Finished { span: Range<Timestamp>, after: Option<(Timestamp, InstanceId)>, limit: usize } -> Vec<view::Finished>;
    /// One entity.
    Entity { entity: EntityId, with_state: bool } -> Option<Box<EntityView>>;
    /// The result of a client's entity call, if it has one.
    CallResult(RequestId) -> Option<OperationResult>;
    /// A page of entities, ordered by id.
    Entities { filter: EntitiesFilter, after: Option<EntityId>, limit: usize } -> EntitiesPage;
    /// A page of locked entities and their waiters, ordered by id.
    Locks { after: Option<EntityId>, limit: usize } -> Vec<LockedEntity>;
    /// What a rewind or reset would do.
    RewindPreview(Box<Rewind>) -> Preview;
    /// The external events of a child that a reset would discard.
    ReceivedEvents(Box<Child>) -> Box<Received>;
    /// A page of an entity's scheduled signals.
    Signals(SignalsScan) -> SignalsPage;
    /// Instances by status.
    Counts -> view::Counts;
    /// One schedule.
    Schedule { name: String } -> Option<Box<ScheduleView>>;
    /// A page of schedules, ordered by name.
    Schedules { after: Option<String>, limit: usize } -> Vec<ScheduleView>;
    /// The position and subscriptions of the lifecycle event feed.
    Feed -> FeedStatus;
    /// A page of lifecycle events, ordered by number.
    FeedEvents { after: u64, limit: usize } -> Vec<LifecycleEvent>;
    /// A page of a subscription's dead letters, ordered by number.
    FeedLetters { subscription: String, after: u64, limit: usize } -> Vec<DeadLetter>;
    /// Whether workers at another site could run the partition's work.
    Fitness(WorkerCoverage) -> WorkerCoverage;
    /// The open activities of an instance. It may record a heartbeat.
    Activities(Box<ActivityProbe>) -> Box<ActivityProbe>;
    /// Dictionaries and queues.
    Collections(Box<collections::Read>) -> Box<collections::ReadResult>;
    /// A singleton's holder. `None` if it is free.
    Singleton { name: String } -> Option<singletons::Singleton>;
    /// Freezes and archive progress.
    Maintenance -> Box<MaintenanceStatus>;
    /// A page of parent, child, lock and call relations, at a cursor.
    Relations(bytes::Bytes) -> relations::FactsPage;
    /// The cursors of the message channels.
    Cursors -> Vec<maintenance::Cursors>;
    /// A page of the parked messages after this one.
    Parked(ParkedId) -> Vec<ParkedMessage>;
    /// The newest purge records, optionally of one instance or entity.
    Purges { id: Option<String>, limit: u32 } -> Vec<PurgeRecord>;

    // Queries of any Raft group.

    /// The membership, as of the last change that would survive a restart of the leader.
    Members -> (replication::Membership, ReplicationProgress);
    /// The epoch, applied position and state digest.
    Meta -> view::Meta;

    // Queries of the catalog.

    /// All hubs, including deleted ones, ordered by name.
    Hubs -> Vec<catalog::HubView>;
    /// The cluster settings, and the current nodes ordered by id.
    Nodes -> (catalog::ClusterSettings, Vec<catalog::NodeView>);
    /// The desired placement of each partition, in order. Hub 0 is the catalog. The name avoids a scan.
    Placements { hub: HubId, name: Option<String> } -> Vec<catalog::PlacementView>;
    /// The app leases of all hubs, including deleted ones, ordered by hub name.
    Leases -> Vec<catalog::Lease>;
    /// The latest changes of a hub's lease, oldest first.
    LeaseChanges { hub: HubId } -> Vec<catalog::LeaseChange>;
    /// Operations awaiting two-person approval, ordered by number.
    Approvals -> Vec<catalog::Approval>;
    /// Health reports.
    Reports -> Vec<catalog::health::Report>;
    /// All credentials, ordered by name.
    Credentials -> Vec<catalog::CredentialView>;
    /// A page of the audit log, ordered by number.
    AuditEvents { after: u64, limit: usize } -> catalog::AuditPage;
    /// The default backup and the restores.
    Backups -> Box<catalog::backup::Backups>;
    /// Rolling upgrades.
    Upgrades -> Vec<catalog::upgrade::Upgrade>;
    /// Recoveries from quorum loss.
    Recoveries -> Vec<catalog::recovery::RecoveryJob>;
    /// Hosted services.
    Services -> Vec<catalog::services::Service>;
    /// Faults and drills, with the report of the drill that has this id.
    Drills(u64) -> catalog::drills::Drills;

    @shared_results

    /// A page of schedules without their texts, ordered by next tick and name.
    DueSchedules { after: Option<(Timestamp, String)>, limit: usize } -> Schedules;
    /// One hub's app lease. An older node returns all leases.
    Lease { hub: HubId } -> Leases;
    /// The hub of this name, deleted or not. An older node returns all hubs.
    Hub { name: String } -> Hubs;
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
            | Self::CallResult(_)
            | Self::Schedule { .. }
            | Self::Schedules { .. }
            | Self::DueSchedules { .. } => Self::Within(bytes_max, Box::new(self)),
            _ => self,
        }
    }

    /// The caller's limit on the result's [bytes](QueryResult::bytes), if any.
    pub fn bytes_max(&self) -> Option<usize> {
        match self {
            Self::Here(query) => query.bytes_max(),
            Self::Within(bytes_max, _) => Some(*bytes_max),
            _ => None,
        }
    }
}

impl QueryResult {
    /// Bytes of user data: values, events, tags and failures. The other fields are small.
    pub fn bytes(&self) -> usize {
        let of_schedule = |schedule: &ScheduleView| schedule.spec.encoded_len();
        match self {
            Self::Here(result, _) => result.bytes(),
            Self::Instance(Some(instance)) => instance.text_bytes(),
            Self::Instances(page) | Self::Search(Matches { page, .. }) => {
                page.instances.iter().map(InstanceView::text_bytes).sum()
            }
            Self::History(Some(page)) => page.events.iter().map(|recorded| recorded.event.len()).sum(),
            Self::Entity(Some(entity)) => entity.state.as_ref().map_or(0, String::len),
            Self::CallResult(Some(result)) => result.encoded_len(),
            Self::Collections(result) => result.encoded_len(),
            Self::Schedule(Some(schedule)) => of_schedule(schedule),
            Self::Schedules(schedules) => schedules.iter().map(of_schedule).sum(),
            _ => 0,
        }
    }
}
