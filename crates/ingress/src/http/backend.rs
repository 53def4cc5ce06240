//! What the HTTP API needs of a node: a narrow door, so that the API can be tested without one.
//!
//! `node` is the real one. Answers come once they are durable; an error is a [`Problem`] already,
//! because only the node knows whether something may have happened.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use api::{
    DeadLetter, Entity, History, Hub, Instance, LockSummary, NewHub, NodeStatus, Resend, Schedule, Status,
    SubscriptionStatus,
};
use engine::catalog::health::{Finding, Report};
use engine::catalog::{self, CredentialView, Lease, LeaseChange};
use engine::id::{EntityId, HubId, InstanceId, NodeId, PartitionId};
use engine::partition::command::{Command, StartOrchestration};
use engine::partition::effect::Reply;
use engine::partition::schedules::command::{ChangeSchedule, PutSchedule};
use engine::partition::singletons::Singleton;
use engine::partition::view::InstancesFilter;
use engine::time::Timestamp;
use platform::Clock;
use server::node::Node;
use server::node::cluster::leases::preflight::Preflight;
use server::node::cluster::leases::status::LeaseStatus;
use server::node::layout::{Layout, VotersOf};
use server::node::queued::Queued;
use server::partition::clock::timestamp;
use server::peers::bulk::Bulk;

use super::convert::status_name;
use super::entities::{EntityFilter, EntityPage};
use super::problem::Problem;

/// An answer to come.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send + 'a>>;

/// Which instances of a hub are asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Any of these; empty: all.
    pub statuses: Vec<StatusFilter>,
    /// Beginning of the id.
    pub prefix: String,
    /// Created then or later.
    pub created_from: Option<Timestamp>,
    /// Created before.
    pub created_before: Option<Timestamp>,
    /// Whether inputs, outputs and custom statuses are wanted.
    pub values: bool,
}

/// What a list of instances may be asked for by the word of a status.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StatusFilter {
    /// Those that are shown with it.
    Of(Status),
    /// Those that no worker can take; they are shown as what they were before.
    Stuck,
}

/// As a status alone: cursors are bound to the filter's text, and older nodes read them too.
impl fmt::Debug for StatusFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Of(status) => fmt::Debug::fmt(status, f),
            Self::Stuck => f.write_str("Stuck"),
        }
    }
}

impl StatusFilter {
    /// The word for [`Self::Stuck`].
    pub const STUCK: &str = "stuck";

    /// Reads the word.
    pub fn parse(word: &str) -> Option<Self> {
        if word == Self::STUCK { Some(Self::Stuck) } else { word.parse().ok().map(Self::Of) }
    }
}

impl Filter {
    /// The statuses that are looked through; empty: all.
    pub fn shown(&self) -> Vec<Status> {
        let shown = self.statuses.iter().flat_map(|wanted| match wanted {
            StatusFilter::Of(status) => vec![*status],
            StatusFilter::Stuck => vec![Status::Pending, Status::Running],
        });
        shown.collect()
    }

    /// What the partitions are asked for.
    pub(super) fn of_partitions(&self) -> InstancesFilter {
        InstancesFilter {
            statuses: self.shown().into_iter().map(status_name).collect(),
            created_from: self.created_from,
            created_to: self.created_before,
            prefix: self.prefix.clone(),
        }
    }

    /// Whether an instance of this status is meant.
    pub fn includes(&self, status: Status, is_stuck: bool) -> bool {
        let is = |wanted: &StatusFilter| match wanted {
            StatusFilter::Of(wanted) => *wanted == status,
            StatusFilter::Stuck => is_stuck,
        };
        self.statuses.is_empty() || self.statuses.iter().any(is)
    }
}

/// A page of instances and where the next one begins.
#[derive(Debug, Default)]
pub struct Page {
    /// The instances.
    pub instances: Vec<Instance>,
    /// What to ask for the next page with; `None` on the last one.
    pub next: Option<String>,
}

/// A node, as the HTTP API sees it.
pub trait Backend: Send + Sync + 'static {
    /// The running node. New operations use this instead of adding methods to this trait.
    fn node(&self) -> Result<&Arc<Node>, Problem>;

    /// Whether queries work.
    fn is_ready(&self) -> bool;
    /// Whether the node may act for its partitions.
    fn serves(&self) -> bool;
    /// Whether its log has failed, and there are no other nodes to pass calls on to.
    fn has_halted(&self) -> bool;
    /// Time since some fixed point, never going back.
    fn monotonic(&self) -> Duration {
        self.clock().monotonic()
    }
    /// What says so.
    fn clock(&self) -> Arc<dyn Clock>;
    /// The time of day.
    fn wall(&self) -> Timestamp {
        timestamp(self.clock().wall())
    }
    /// 32 random hex digits: a new execution's or instance's id.
    fn fresh_id(&self) -> String;
    /// Writes that wait for a leader of their partition.
    fn queued(&self) -> Result<&Arc<Queued>, Problem>;
    /// The node's state.
    fn status(&self) -> Answer<'_, NodeStatus>;
    /// All hubs by name, deleted ones too.
    fn hubs(&self) -> Answer<'_, Vec<Hub>>;
    /// A hub as the catalog said when it was heard last, with its instances counted.
    fn cached_hub(&self, name: String) -> Answer<'_, Option<Hub>> {
        Box::pin(async move { Ok(self.hubs().await?.into_iter().find(|hub| hub.name == name)) })
    }
    /// Creates a hub; the node's settings say what `new` leaves open. `by`: who says so.
    fn create_hub(&self, new: NewHub, by: String) -> Answer<'_, Hub>;
    /// What would create such a hub in a cluster that is laid out so.
    fn new_hub(&self, new: NewHub, layout: Layout) -> Answer<'_, catalog::CreateHub>;
    /// Carries a plan out, or says why not.
    fn apply_plan(&self, plan: catalog::ApplyPlan) -> Answer<'_, catalog::Reply>;
    /// Deletes a hub so that it can be brought back. `by`: who says so, here and below.
    fn delete_hub(&self, name: String, by: String) -> Answer<'_, Hub>;
    /// Brings a deleted hub back.
    fn undelete_hub(&self, name: String, by: String) -> Answer<'_, Hub>;
    /// Removes a deleted hub for good.
    fn remove_hub(&self, name: String, by: String) -> Answer<'_, ()>;
    /// Everybody who may come in.
    fn credentials(&self) -> Answer<'_, Vec<CredentialView>>;
    /// Changes who may come in, at once on this node; or writes a deed down.
    fn change_access(&self, command: catalog::Command) -> Answer<'_, catalog::Reply>;

    /// The cluster's nodes, hubs and placements.
    fn layout(&self) -> Answer<'_, Layout>;
    /// The same, with the replicas that vote in some partitions, where their leaders answer soon.
    fn layout_with(&self, voters: VotersOf) -> Answer<'_, Layout>;
    /// The same, or what was heard last where the catalog does not answer soon; then also when that was.
    fn layout_or_cached(&self, voters: VotersOf) -> Answer<'_, (Layout, Option<Duration>)>;
    /// What is reported of health, if the catalog says so soon.
    fn reports(&self) -> Answer<'_, Vec<Report>>;
    /// What is wrong with the locks of each hub that says so in time.
    fn locks(&self) -> Answer<'_, Vec<(HubId, LockSummary)>>;
    /// The lease of each open hub, as the catalog told it last.
    fn cached_leases(&self) -> Result<Vec<Lease>, Problem>;
    /// Which node this is, and what is wrong with it.
    fn findings(&self) -> Result<(NodeId, Vec<Finding>), Problem>;
    /// What the catalog said last, where the node keeps that: one that is alone has no need to.
    fn layout_heard_last(&self) -> Option<Layout> {
        None
    }
    /// Waits a few seconds at most until another node than this one leads a partition.
    fn await_other_leader(&self, _group: (HubId, PartitionId), _than: NodeId) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }
    /// Has a node lead a partition for a while; `false`: it does not come to that soon.
    fn move_leader(&self, group: (HubId, PartitionId), to: NodeId) -> Answer<'_, bool>;
    /// Changes what the catalog says of a node, or of health; no other node has to hear of it at once.
    fn change_layout(&self, command: catalog::Command) -> Answer<'_, catalog::Reply>;
    /// Which site owns a hub, and what there is to know before it moves.
    fn sight_of_lease(&self, hub: String) -> Answer<'_, LeaseStatus>;
    /// What a hub would find at another site.
    fn prospect(&self, hub: String, to: (String, String)) -> Answer<'_, Preflight>;
    /// The first of these sites at which a hub has workers of an app, else the first of all.
    fn first_with_workers(&self, hub: String, sites: Vec<String>, app: String) -> Answer<'_, Option<String>>;
    /// A hub's lease, and then the newest changes of it.
    fn lease_and_changes(&self, hub: HubId) -> Answer<'_, (Lease, Vec<LeaseChange>)>;
    /// Changes what the catalog says of a lease.
    fn change_lease(&self, command: catalog::Command) -> Answer<'_, Lease>;
    /// Carries out a command for an instance.
    fn ask(&self, hub: String, id: InstanceId, command: Command) -> Answer<'_, Reply>;
    /// An instance, values included.
    fn instance(&self, hub: String, id: InstanceId) -> Answer<'_, Option<Instance>>;
    /// The start of another instance with the name, version, input and tags of this one, to the byte.
    fn start_like(&self, hub: String, id: InstanceId) -> Answer<'_, Option<StartOrchestration>>;
    /// The instance once it has finished, or as it is after `timeout`.
    fn wait(&self, hub: String, id: InstanceId, timeout: Duration) -> Answer<'_, Option<Instance>>;
    /// A page of instances after a place that an earlier page named.
    fn instances(&self, hub: String, filter: Filter, after: Option<String>, limit: usize)
    -> Answer<'_, Page>;
    /// Who holds a singleton; its name is where an instance of that id is.
    fn singleton(&self, hub: String, id: InstanceId) -> Answer<'_, Option<Singleton>>;
    /// A page of a hub's schedules beyond a place, and where the next begins.
    fn schedules(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<Schedule>, Option<String>)>;
    /// A schedule, or `None`.
    fn schedule(&self, hub: String, name: String) -> Answer<'_, Option<Schedule>>;
    /// Creates or changes a schedule, whose first tick is found here.
    fn put_schedule(&self, hub: String, command: PutSchedule) -> Answer<'_, ()>;
    /// Does something to a schedule.
    fn change_schedule(&self, hub: String, command: ChangeSchedule) -> Answer<'_, ()>;
    /// An entity with its state.
    fn entity(&self, hub: String, id: EntityId) -> Answer<'_, Option<Entity>>;
    /// A page of entities after a place that an earlier page named.
    fn entities(
        &self,
        hub: String,
        filter: EntityFilter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, EntityPage>;
    /// A page of a hub's lifecycle events beyond a place, and the place behind it.
    fn events(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<serde_json::Value>, String)>;
    /// Who is told about a hub's lifecycle events.
    fn subscriptions(&self, hub: String) -> Answer<'_, Vec<SubscriptionStatus>>;
    /// A page of events that could not be delivered, and where the next begins.
    fn letters(
        &self,
        hub: String,
        subscription: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<DeadLetter>, Option<String>)>;
    /// Sends events again; whether there was any to send.
    fn resend(&self, hub: String, resend: Resend) -> Answer<'_, bool>;
    /// Where a request waits that asks many things. Lists of instances and entities do so by themselves.
    fn bulk(&self, hub: String) -> Answer<'_, Bulk>;
    /// A page of an instance's history after a place that an earlier page named in its `next`.
    fn history(
        &self,
        hub: String,
        id: InstanceId,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, Option<History>>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_for_stuck_instances_gets_those_alone_whatever_they_are_shown_as() {
        let filter = |words: &[&str]| {
            let statuses = words.iter().map(|word| StatusFilter::parse(word).expect("a word")).collect();
            Filter { statuses, ..Filter::default() }
        };
        let stuck = filter(&["stuck"]);
        assert_eq!(stuck.shown(), [Status::Pending, Status::Running]);
        assert!(stuck.includes(Status::Running, true) && !stuck.includes(Status::Running, false));
        let either = filter(&["stuck", "failed"]);
        assert!(either.includes(Status::Failed, false) && !either.includes(Status::Pending, false));
        assert!(filter(&[]).includes(Status::Pending, false) && filter(&[]).shown().is_empty());
        assert_eq!(StatusFilter::parse("sticky"), None);
    }
}
