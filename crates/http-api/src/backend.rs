//! The node operations that handler tests replace with a fake.
//!
//! `NodeApi` is the real implementation. Writes return once they are durable. Errors are already
//! [`Problem`]s, because only the node knows whether a write may have been applied.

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
use engine::partition::search::{Attributes, Period, Search};
use engine::partition::singletons::Singleton;
use engine::partition::view::InstancesFilter;
use engine::time::Timestamp;
use node::Node;
use node::cluster::leases::preflight::Preflight;
use node::cluster::leases::status::LeaseStatus;
use node::layout::{Layout, VotersOf};
use node::queued::Queued;
use operations::backup::BackupService;
use partition::clock::timestamp;
use peers::bulk::Bulk;
use platform::Clock;

use super::convert::status_name;
use super::entities::{EntityFilter, EntityPage};
use super::problem::Problem;

/// The future returned by a backend call.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send + 'a>>;

/// Selects instances of a hub.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// Matches any of these. Empty matches all.
    pub statuses: Vec<StatusFilter>,
    /// Instance ID prefix.
    pub prefix: String,
    /// Inclusive lower bound of the creation time.
    pub created_from: Option<Timestamp>,
    /// Exclusive upper bound of the creation time.
    pub created_before: Option<Timestamp>,
    /// Whether to include inputs, outputs and custom statuses.
    pub values: bool,
    /// The remaining conditions.
    pub attributes: Attributes,
}

/// Omits unset attributes. Cursors hash this text and must stay valid on older nodes.
impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("Filter");
        text.field("statuses", &self.statuses).field("prefix", &self.prefix);
        text.field("created_from", &self.created_from).field("created_before", &self.created_before);
        text.field("values", &self.values);
        if self.attributes != Attributes::default() {
            text.field("attributes", &self.attributes);
        }
        text.finish()
    }
}

/// One value of the `status` filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StatusFilter {
    /// Instances with this status.
    Of(Status),
    /// Instances that no worker can run. They keep their previous status.
    Stuck,
}

/// Prints the bare status. Cursors hash this text and must stay valid on older nodes.
impl fmt::Debug for StatusFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Of(status) => fmt::Debug::fmt(status, f),
            Self::Stuck => f.write_str("Stuck"),
        }
    }
}

impl StatusFilter {
    /// The query value for [`Self::Stuck`].
    pub const STUCK: &str = "stuck";

    /// Parses a query value.
    pub fn parse(word: &str) -> Option<Self> {
        if api::is_keyword(word, Self::STUCK) { Some(Self::Stuck) } else { word.parse().ok().map(Self::Of) }
    }
}

impl Filter {
    /// The statuses to scan. Empty means all.
    pub fn shown(&self) -> Vec<Status> {
        let shown = self.statuses.iter().flat_map(|wanted| match wanted {
            StatusFilter::Of(status) => vec![*status],
            StatusFilter::Stuck => vec![Status::Pending, Status::Running],
        });
        shown.collect()
    }

    /// The filter sent to partitions.
    pub(super) fn of_partitions(&self) -> InstancesFilter {
        InstancesFilter {
            statuses: self.shown().into_iter().map(status_name).collect(),
            created_from: self.created_from,
            created_to: self.created_before,
            prefix: self.prefix.clone(),
        }
    }

    /// The search for these instances. With an action, only for those to which it applies.
    pub(super) fn search(&self, action: Option<api::BulkAction>) -> Search {
        let is_wanted = |name, is_stuck| {
            let status = super::convert::status(name);
            self.includes(status, is_stuck) && action.is_none_or(|action| action.applies_to(status, is_stuck))
        };
        Search {
            prefix: self.prefix.clone(),
            created: Period::new(self.created_from, self.created_before),
            attributes: self.attributes.clone(),
            ..Search::by_status(is_wanted)
        }
    }

    /// Whether an instance matches the status filter.
    pub fn includes(&self, status: Status, is_stuck: bool) -> bool {
        let is = |wanted: &StatusFilter| match wanted {
            StatusFilter::Of(wanted) => *wanted == status,
            StatusFilter::Stuck => is_stuck,
        };
        self.statuses.is_empty() || self.statuses.iter().any(is)
    }
}

/// A page of instances.
#[derive(Debug, Default)]
pub struct Page {
    /// Sorted by partition and ID.
    pub instances: Vec<Instance>,
    /// Position of the next page, or `None` on the last.
    pub next: Option<String>,
}

/// A node, as the HTTP API sees it.
pub trait Backend: Send + Sync + 'static {
    /// The running node. New operations use this instead of adding methods to this trait.
    fn node(&self) -> Result<&Arc<Node>, Problem>;
    /// The backup service of that node.
    fn backup(&self) -> Result<&Arc<BackupService>, Problem>;

    /// Whether queries work.
    fn is_ready(&self) -> bool;
    /// Whether the node holds its node lease and is still a member.
    fn serves(&self) -> bool;
    /// Whether the WAL has failed and there are no peers to forward to.
    fn has_halted(&self) -> bool;
    /// Monotonic time.
    fn monotonic(&self) -> Duration {
        self.clock().monotonic()
    }
    /// The node's clock.
    fn clock(&self) -> Arc<dyn Clock>;
    /// Wall-clock time.
    fn wall(&self) -> Timestamp {
        timestamp(self.clock().wall())
    }
    /// 32 random hex digits: a new execution's or request's id.
    fn fresh_id(&self) -> String;
    /// Generates an instance id for a start without one.
    fn fresh_instance_id(&self) -> String {
        runtime::hex::time_ordered(self.fresh_id(), self.clock().wall())
    }
    /// Writes that wait for a leader of their partition.
    fn queued(&self) -> Result<&Arc<Queued>, Problem>;
    /// The node's state.
    fn status(&self) -> Answer<'_, NodeStatus>;
    /// All hubs by name, deleted ones too.
    fn hubs(&self) -> Answer<'_, Vec<Hub>>;
    /// A hub from the cached catalog, with instance counts.
    fn cached_hub(&self, name: String) -> Answer<'_, Option<Hub>> {
        Box::pin(async move { Ok(self.hubs().await?.into_iter().find(|hub| hub.name == name)) })
    }
    /// Creates a hub, with defaults from the node's settings. `by` is the actor for the audit log.
    fn create_hub(&self, new: NewHub, by: String) -> Answer<'_, Hub>;
    /// Builds the command that would create the hub in this layout.
    fn new_hub(&self, new: NewHub, layout: Layout) -> Answer<'_, catalog::CreateHub>;
    /// Applies a plan atomically.
    fn apply_plan(&self, plan: catalog::ApplyPlan) -> Answer<'_, catalog::Reply>;
    /// Soft-deletes a hub.
    fn delete_hub(&self, name: String, by: String) -> Answer<'_, Hub>;
    /// Reverses a soft delete.
    fn undelete_hub(&self, name: String, by: String) -> Answer<'_, Hub>;
    /// Permanently removes a deleted hub.
    fn remove_hub(&self, name: String, by: String) -> Answer<'_, ()>;
    /// Reads all credentials.
    fn credentials(&self) -> Answer<'_, Vec<CredentialView>>;
    /// Proposes a catalog command. A credential change takes effect on this node immediately.
    fn change_access(&self, command: catalog::Command) -> Answer<'_, catalog::Reply>;

    /// The cluster's nodes, hubs and placements.
    fn layout(&self) -> Answer<'_, Layout>;
    /// The layout, with the voters of the selected partitions whose leaders respond in time.
    fn layout_with(&self, voters: VotersOf) -> Answer<'_, Layout>;
    /// Like `layout_with`, but falls back to the cached layout and then also returns its time.
    fn layout_or_cached(&self, voters: VotersOf) -> Answer<'_, (Layout, Option<Duration>)>;
    /// Reads health reports, with a short timeout.
    fn reports(&self) -> Answer<'_, Vec<Report>>;
    /// Checks entity locks, omitting hubs that do not respond in time.
    fn locks(&self) -> Answer<'_, Vec<(HubId, LockSummary)>>;
    /// The cached lease of each open hub.
    fn cached_leases(&self) -> Result<Vec<Lease>, Problem>;
    /// This node's ID and its health findings about itself.
    fn findings(&self) -> Result<(NodeId, Vec<Finding>), Problem>;
    /// The cached layout. `None` in a single-node deployment.
    fn layout_heard_last(&self) -> Option<Layout> {
        None
    }
    /// Waits up to a few seconds for a leader other than the given node.
    fn await_other_leader(&self, _group: (HubId, PartitionId), _than: NodeId) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }
    /// Transfers leadership and pins it for a while. Returns `false` on timeout.
    fn move_leader(&self, group: (HubId, PartitionId), to: NodeId) -> Answer<'_, bool>;
    /// Proposes a node or health command that peers need not learn of immediately.
    fn change_layout(&self, command: catalog::Command) -> Answer<'_, catalog::Reply>;
    /// Reads a hub's lease with the layout and node liveness.
    fn sight_of_lease(&self, hub: String) -> Answer<'_, LeaseStatus>;
    /// Asks the partitions how ready a target site and app are.
    fn prospect(&self, hub: String, to: (String, String)) -> Answer<'_, Preflight>;
    /// The first site that has workers of the app, or else the first site.
    fn first_with_workers(&self, hub: String, sites: Vec<String>, app: String) -> Answer<'_, Option<String>>;
    /// Reads a hub's lease, then its latest changes.
    fn lease_and_changes(&self, hub: HubId) -> Answer<'_, (Lease, Vec<LeaseChange>)>;
    /// Proposes a lease command.
    fn change_lease(&self, command: catalog::Command) -> Answer<'_, Lease>;
    /// Proposes a command to the instance's partition.
    fn ask(&self, hub: String, id: InstanceId, command: Command) -> Answer<'_, Reply>;
    /// An instance, values included.
    fn instance(&self, hub: String, id: InstanceId) -> Answer<'_, Option<Instance>>;
    /// Builds a start command with exactly this instance's name, version, input and tags.
    fn start_like(&self, hub: String, id: InstanceId) -> Answer<'_, Option<StartOrchestration>>;
    /// The instance once it has finished, or as it is after `timeout`.
    fn wait(&self, hub: String, id: InstanceId, timeout: Duration) -> Answer<'_, Option<Instance>>;
    /// Lists instances after a position from an earlier page.
    fn instances(&self, hub: String, filter: Filter, after: Option<String>, limit: usize)
    -> Answer<'_, Page>;
    /// Reads a singleton. Its name selects a partition as an instance ID does.
    fn singleton(&self, hub: String, id: InstanceId) -> Answer<'_, Option<Singleton>>;
    /// Returns a page of schedules and the next position.
    fn schedules(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<Schedule>, Option<String>)>;
    /// A schedule, or `None`.
    fn schedule(&self, hub: String, name: String) -> Answer<'_, Option<Schedule>>;
    /// Creates or updates a schedule and computes its first tick.
    fn put_schedule(&self, hub: String, command: PutSchedule) -> Answer<'_, ()>;
    /// Pauses, resumes, triggers or deletes a schedule.
    fn change_schedule(&self, hub: String, command: ChangeSchedule) -> Answer<'_, ()>;
    /// An entity with its state.
    fn entity(&self, hub: String, id: EntityId) -> Answer<'_, Option<Entity>>;
    /// Lists entities after a position from an earlier page.
    fn entities(
        &self,
        hub: String,
        filter: EntityFilter,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, EntityPage>;
    /// Returns a page of lifecycle events and the position after it.
    fn events(
        &self,
        hub: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<serde_json::Value>, String)>;
    /// The progress of each subscription, summed over all partitions.
    fn subscriptions(&self, hub: String) -> Answer<'_, Vec<SubscriptionStatus>>;
    /// Returns a page of dead letters and the next position.
    fn letters(
        &self,
        hub: String,
        subscription: String,
        after: Option<String>,
        limit: usize,
    ) -> Answer<'_, (Vec<DeadLetter>, Option<String>)>;
    /// Schedules dead letters for delivery. Returns whether any was newly scheduled.
    fn resend(&self, hub: String, resend: Resend) -> Answer<'_, bool>;
    /// The limiter for requests that fan out. Instance and entity lists already use it.
    fn bulk(&self, hub: String) -> Answer<'_, Bulk>;
    /// Reads history after the `next` position of an earlier page.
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
    fn stuck_filter_matches_only_stuck_instances_of_any_status() {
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
