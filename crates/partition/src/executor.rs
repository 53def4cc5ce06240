//! Executes a partition's effects: work offers, messages to other partitions and waiter
//! notifications.
//!
//! Losing one is harmless: the engine re-derives it from state, and unacknowledged messages are
//! resent.

use std::sync::Arc;
use std::time::Duration;

use engine::catalog::Lease;
use engine::catalog::backup::Origin;
use engine::id::{Epoch, NodeId, PartitionId, Text};
use engine::partition::command::{AcknowledgeMessages, Command, ReceiveMessages};
use engine::partition::effect::Growth;
use engine::partition::feed::command::ConfigureFeed;
use engine::partition::{StatusName, view};
use engine::time::Timestamp;
use prometheus_client::metrics::gauge::Gauge;
use runtime::observe::codes;
use runtime::observe::metrics::{HubMetrics, Metrics};
use tokio::sync::{Notify, watch};

use super::ScheduleMoves;
use super::address::Address;
use super::core::{Halt, Partition};
use super::mailbox::Mailbox;
use super::messages::{Event, LogOutput, ReleasedEffect, Request, StoreOutput};
use super::replica::{MembersWanted, ReplicaHandle};
use super::watch::Watchers;
use crate::activity_probe::ActivityProbe;
use crate::dispatch::{Dispatch, Grant, Offer, OrderingTags, OtherAppWorkers, Tenancy, Work, WorkerCoverage};
use crate::jobs::{OutgoingSnapshot, SnapshotJob, StoreJob};
use crate::log_writer::{self, Demand, SharedLog};
use crate::maintenance::Signals;

/// The route to a partition's leader, as far as a replica needs it.
pub trait PartitionRoute: Send + Sync + std::fmt::Debug {
    /// The leader's node, if that is another node.
    fn is_at(&self) -> Option<NodeId>;
    /// Sends a request without waiting for a reply. It may be lost.
    fn send_one_way(&self, request: Request);
    /// Records that the local replica has halted.
    fn halted_here(&self, why: &Halt);
}

/// Notified when a replica gains or loses active leadership.
pub trait LeadershipListener: Send + std::fmt::Debug {
    /// The replica now leads in `epoch`.
    fn begins(&self, epoch: Epoch);
    /// The replica no longer leads.
    fn ended(&self);
}

/// What the partitions of a task hub share; the catalog has none.
#[derive(Debug)]
pub struct HubLinks {
    /// Assigns work items to workers.
    pub dispatch: Dispatch,
    /// Routes to the hub's partitions.
    pub routes: Vec<Box<dyn PartitionRoute>>,
    /// Callers waiting for instance changes.
    pub watchers: Watchers,
    /// The hub's metrics.
    pub metrics: HubMetrics,
    /// The feed configuration from this node's settings, if any.
    pub feed: Option<ConfigureFeed>,
    /// Wakes webhook senders, by partition. The value increases when dead letters may need
    /// redelivery.
    pub feeds: Vec<watch::Sender<u64>>,
    /// Notifies schedule tickers, by partition.
    pub schedules: Vec<ScheduleMoves>,
    /// The last lease record received from the catalog.
    pub lease: watch::Sender<Option<Lease>>,
    /// Rejected workers of non-owner apps.
    pub other_app_workers: OtherAppWorkers,
    /// The workers that are or were connected to this node.
    pub presence: crate::dispatch::Presence,
    /// Status changes that the hub's trend has not recorded yet.
    pub transitions: crate::transitions::Transitions,
    /// The backup that the hub was restored from, if any.
    pub origin: Option<Origin>,
    /// Whether this cluster owns the hub.
    pub gate: Arc<super::link_gate::LinkGate>,
    /// What each local replica has committed about freezes and backup, by partition.
    pub signals: Vec<watch::Sender<Signals>>,
}

impl HubLinks {
    fn route(&self, partition: PartitionId) -> Option<&dyn PartitionRoute> {
        self.routes.get(usize::try_from(partition.0).ok()?).map(Box::as_ref)
    }

    pub fn schedule_moves(&self, partition: PartitionId) -> Option<&ScheduleMoves> {
        self.schedules.get(usize::try_from(partition.0).ok()?)
    }
}

fn wake(watched: &[watch::Sender<u64>], partition: PartitionId, counts: u64) {
    let of_partition = usize::try_from(partition.0).ok().and_then(|index| watched.get(index));
    if let Some(watched) = of_partition {
        watched.send_modify(|count| *count += counts);
    }
}

/// Connects a core's outputs to the WAL, dispatcher, waiters and other replicas.
#[derive(Debug)]
pub struct EffectExecutor {
    /// Which partition of the hub this is.
    pub partition: PartitionId,
    /// The replica's identity and its links to the group.
    pub replica_handle: Arc<ReplicaHandle>,
    /// The snapshot thread.
    pub snapshots: Mailbox<SnapshotJob>,
    /// This replica's address.
    pub address: Address,
    /// The hub's shared parts.
    pub hub: Option<Arc<HubLinks>>,
    /// The WAL.
    pub log: SharedLog,
    /// The checkpoint thread.
    pub stores: Mailbox<StoreJob>,
    /// Nonzero while the disk of its tables is short of space.
    pub disk_short: Gauge,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Non-urgent records, deferred until the next urgent one.
    pub riding: Vec<storage::Record>,
    /// Whether `riding` needs a durability marker.
    pub riding_needs_marker: bool,
    /// The last output among `riding`, and the last one given to the log.
    pub riding_number: u64,
    /// See `riding_number`.
    pub written: u64,
    /// Notified of leadership changes.
    pub lead: Box<dyn LeadershipListener>,
    /// Wakes the reconciler, which sends replicas their desired membership.
    pub follow: Arc<Notify>,
}

impl EffectExecutor {
    /// Buffers WAL records. Returns whether any of them is urgent.
    pub(super) fn gather(&mut self, outputs: impl Iterator<Item = LogOutput>) -> bool {
        let mut urgent = false;
        for output in outputs {
            urgent |= output.urgent;
            self.riding_needs_marker |= output.proof == replication::SyncLevel::MarkedDurable;
            self.riding_number = output.number;
            self.riding.extend(output.records);
        }
        urgent
    }

    /// Queues the buffered records, if any; see [`SharedLog::submit`].
    pub(super) fn submit(&mut self, demand: Demand, delay_max: Duration) {
        if self.riding_number <= self.written {
            return;
        }
        self.written = self.riding_number;
        let records = std::mem::take(&mut self.riding);
        let (owner, number) = (self.address.clone(), self.riding_number);
        let mark_durable = std::mem::take(&mut self.riding_needs_marker);
        self.log.submit(
            log_writer::Job::Append { owner, number, records, needs_marker: mark_durable },
            demand,
            delay_max,
        );
    }

    /// Reports which of this partition's work the workers at another site can run.
    pub(super) fn judge(&self, coverage: &mut WorkerCoverage) {
        if let Some(hub) = &self.hub {
            hub.dispatch.judge(self.partition, coverage);
        }
    }

    pub(super) fn probe(&self, partition: &mut Partition, probe: &mut ActivityProbe) {
        if let Some(Err(halt)) = self.hub.as_ref().map(|hub| probe.run(partition, &hub.dispatch)) {
            self.address.send(Event::from(&halt));
        }
    }

    pub(super) fn store(&self, partition: &Partition, store: StoreOutput) {
        self.stores.send(StoreJob::Store {
            owner: self.address.clone(),
            tables: partition.tables(),
            batch: store.batch,
            upto: store.upto,
        });
    }

    /// Sends snapshots to replicas that the log cannot catch up.
    pub(super) fn send_snapshots(&self, partition: &mut Partition, behind: impl Iterator<Item = u64>) {
        for to in behind {
            if !self.replica_handle.begin_snapshot_transfer(to) {
                continue;
            }
            let rows = partition.rows_for(to);
            let members = |rows: &storage::tables::snapshot::Rows| {
                partition.group().members_at(rows.applied().index).cloned()
            };
            match rows.map(|rows| (members(&rows), rows)) {
                Ok((Some(members), rows)) => {
                    let send = OutgoingSnapshot {
                        replica_handle: Arc::clone(&self.replica_handle),
                        to,
                        rows,
                        members,
                    };
                    self.snapshots.send(SnapshotJob::Send(Box::new(send)));
                }
                // The tables are older than the log, which the core detects on its own.
                Ok((None, _)) => self.replica_handle.end_snapshot_transfer(to),
                Err(why) => {
                    let (replica_handle, members) =
                        (Arc::clone(&self.replica_handle), partition.group().members().clone());
                    self.snapshots.send(SnapshotJob::Failed {
                        replica_handle,
                        to,
                        members,
                        why: Box::new(why),
                    });
                }
            }
        }
    }

    /// Installs a received snapshot if the log has accepted it.
    pub(super) fn replace(&self, partition: &Partition, replaced: Option<u64>) {
        let Some(index) = replaced else {
            // A halted replica's log may need the snapshot at the next start.
            if !partition.is_replaced() && partition.halted.is_none() {
                self.replica_handle.discard_staged_snapshot();
            }
            return;
        };
        self.stores.send(StoreJob::Opened(Arc::downgrade(&partition.tables()), self.disk_short.clone()));
        self.replica_handle.holds(&partition.tables());
        if let Err(error) =
            storage::tables::snapshot::adopt(self.replica_handle.disk.as_ref(), &self.replica_handle.path)
        {
            return self.address.send(Event::Failed { why: error.to_string() });
        }
        let partition = self.partition.0;
        tracing::info!(partition, index, "installed a snapshot from another replica");
        self.replica_handle.end_snapshot_staging();
    }

    pub(super) fn perform(&self, partition: &mut Partition, perform: ReleasedEffect, now: Timestamp) {
        match (perform, self.hub.as_deref()) {
            (ReleasedEffect::Leading(epoch), hub) => {
                self.metrics.partitions.leader_changes.inc();
                // A new leader has discarded the desired membership.
                self.replica_handle.record_desired_members(&MembersWanted::default());
                self.lead.begins(epoch);
                self.follow.notify_one();
                if let Some(hub) = hub {
                    hub.watchers.changed_all();
                    wake(&hub.feeds, self.partition, 1);
                    hub.schedule_moves(self.partition).into_iter().for_each(ScheduleMoves::of_any);
                }
            }
            (ReleasedEffect::LeadingEnded, hub) => self.leading_ended(hub),
            (ReleasedEffect::OwnedBy(owner), Some(hub)) => hub.dispatch.owned_by(self.partition, owner),
            // The catalog has no work, no peers and no watchers.
            (_, None) => {}
            (ReleasedEffect::OfferTurn { instance, name, version }, Some(hub)) => {
                self.offer(hub, partition, self.offer_of(Work::Turn { instance }, name, version), now);
            }
            (ReleasedEffect::OfferActivity { activity, name, version, is_cancelled }, Some(hub)) => {
                let is_inherited =
                    is_cancelled && partition.leads().is_none_or(|it| it.term != activity.term);
                let offer = self.offer_of(Work::Activity { key: activity }, name, version);
                match is_cancelled {
                    true => hub.dispatch.offer_cancelled(offer, is_inherited),
                    false => self.offer(hub, partition, offer, now),
                }
            }
            (ReleasedEffect::OfferBatch(entity), Some(hub)) => {
                let name = entity.name().into();
                self.offer(hub, partition, self.offer_of(Work::Batch { entity }, name, Text::new()), now);
            }
            (ReleasedEffect::BatchEnded(entity, ended), Some(hub)) => {
                hub.dispatch.batch_ended(&entity, ended)
            }
            (ReleasedEffect::TurnEnded(instance, ended), Some(hub)) => {
                hub.dispatch.turn_ended(self.partition, &instance, ended)
            }
            (ReleasedEffect::ActivityEnded(activity, ended), Some(hub)) => {
                hub.dispatch.activity_ended(&activity, ended)
            }
            (ReleasedEffect::Provide { to, part }, Some(hub)) => self.send_one_way(hub, to, part.into()),
            (ReleasedEffect::Deliver { to, messages }, Some(hub)) => self.deliver(hub, to, messages),
            (ReleasedEffect::Acknowledge { to, upto }, Some(hub)) => {
                let (from, from_lineage) = (self.partition.0, partition.lineage().0);
                let from_index = partition.dependency_index();
                let acknowledged = AcknowledgeMessages { from, from_lineage, upto, from_index };
                self.send_one_way(hub, to, Command::AcknowledgeMessages(acknowledged));
            }
            (ReleasedEffect::InstanceChanged(instance, status), Some(hub)) => {
                count_ended(&hub.metrics, status);
                hub.transitions.count(status);
                hub.watchers.changed(&instance, status);
            }
            (ReleasedEffect::TerminationForced(instance), Some(_)) => {
                self.warn(&codes::TERMINATION_FORCED, &instance)
            }
            (ReleasedEffect::InstanceHeld(id, reason), Some(_)) => self.warn_held(id.as_str(), &reason),
            (ReleasedEffect::StartDropped(id), Some(_)) => self.warn(&codes::START_DROPPED, id.as_str()),
            (ReleasedEffect::FeedGrew(by), Some(hub)) => {
                wake(&hub.feeds, self.partition, (by == Growth::Letters).into())
            }
            (ReleasedEffect::ScheduleMoved(name, next), Some(hub)) => {
                if let Some(moves) = hub.schedule_moves(self.partition) {
                    moves.of_one(name, next);
                }
            }
            (ReleasedEffect::TimersFired { late }, Some(hub)) => {
                hub.metrics.timer_lateness_seconds.observe(late.as_secs_f64());
            }
        }
    }

    /// Must run before a leadership is announced, so that no background task starts on a frozen partition.
    pub(super) fn publish_signals(&self, partition: &mut Partition) {
        if let Some(signals) = partition.take_signals()
            && let Some(hub) = &self.hub
            && let Some(sender) = hub.signals.get(self.partition.0 as usize)
            && sender.send_if_modified(|known| std::mem::replace(known, signals) != signals)
        {
            hub.dispatch.require_limits(self.partition, signals.limits_version);
        }
    }

    fn leading_ended(&self, hub: Option<&HubLinks>) {
        self.lead.ended();
        if let Some(hub) = hub {
            hub.dispatch.reset(self.partition);
            // Otherwise this happens when the next leader is known.
            if hub.route(self.partition).is_some_and(|route| route.is_at().is_some()) {
                hub.dispatch.led_elsewhere(self.partition);
            }
            let count = u32::try_from(hub.routes.len()).unwrap_or(u32::MAX);
            hub.watchers.not_led(|instance| instance.partition(count) == self.partition);
        }
    }

    fn offer_of(&self, work: Work, name: Text, version: Text) -> Offer {
        Offer { partition: self.partition, work, name, version, tenancy: None }
    }

    fn offer(&self, hub: &HubLinks, partition: &mut Partition, mut offer: Offer, now: Timestamp) {
        if let Some(tags) = hub.dispatch.ordering_tags() {
            match read_tenancy(partition, &offer.work, &tags) {
                Ok(tenancy) => offer.tenancy = tenancy,
                Err(halt) => return self.address.send(Event::from(&halt)),
            }
        }
        if let Some(grant) = hub.dispatch.offer(offer) {
            let work = grant.work();
            self.hand_out(partition, &work, grant, now);
        }
    }

    /// Builds a work item for a free worker, unless the work no longer exists. An item that no worker can accept is
    /// marked as stuck.
    pub(super) fn hand_out(&self, partition: &mut Partition, work: &Work, grant: Grant, now: Timestamp) {
        if !partition.may_hand_out(work) {
            // The item is requeued until the partition reports the loss of leadership.
            return drop(grant);
        }
        let Some(grant) = grant.when_read() else { return };
        match partition.build_within(work, now, grant.turn_budget()) {
            Ok(Some(item)) => {
                if let Some(stuck) = grant.deliver(item) {
                    let request = Request::Partition(stuck);
                    self.address.send(Event::asked(request, None));
                }
            }
            Ok(None) => grant.nothing(),
            Err(halt) => {
                grant.nothing();
                self.address.send(Event::from(&halt));
            }
        }
    }

    fn deliver(&self, hub: &HubLinks, to: PartitionId, messages: ReceiveMessages) {
        let count = u64::try_from(messages.messages.len()).unwrap_or(u64::MAX);
        self.metrics.partitions.messages_sent.inc_by(count);
        self.send_one_way(hub, to, Command::ReceiveMessages(messages));
    }

    /// Sends to the partition's leader. Lost messages are resent.
    fn send_one_way(&self, hub: &HubLinks, to: PartitionId, command: Command) {
        if let Some(route) = hub.route(to) {
            route.send_one_way(Request::Partition(command));
        }
    }

    fn warn(&self, of: &codes::Code, instance: &str) {
        let (code, hub, partition) = (of.id, self.replica_handle.hub.0, self.partition.0);
        tracing::warn!(code, hub, partition, instance, "{}", of.title);
    }

    fn warn_held(&self, instance: &str, reason: &str) {
        let (code, hub) = (&codes::INSTANCE_HELD, self.replica_handle.hub.0);
        let reason = crate::exception_text::without_message(reason);
        tracing::warn!(code = code.id, hub, instance, reason, "{}", code.title);
    }

    /// The gauge of local replicas with this condition.
    pub(super) fn replicas_with(&self, condition: ReplicaCondition) -> &Gauge {
        match condition {
            ReplicaCondition::WitnessFull => &self.metrics.partitions.witnesses_full,
            ReplicaCondition::StateMismatch => &self.metrics.partitions.state_mismatches,
            ReplicaCondition::Recovering => &self.metrics.partitions.recovering,
        }
    }

    /// Reports that a condition has started or cleared.
    pub(super) fn report_condition(&self, condition: ReplicaCondition, is_active: bool) {
        let (hub, partition) = (self.replica_handle.hub.0, self.partition.0);
        let code = match condition {
            ReplicaCondition::WitnessFull => &codes::WITNESS_FULL,
            ReplicaCondition::StateMismatch => &codes::ROWS_DISPUTED,
            ReplicaCondition::Recovering => &codes::REPLICA_IN_DOUBT,
        };
        self.replicas_with(condition).inc_by(if is_active { 1 } else { -1 });
        if !is_active {
            tracing::info!(over = code.id, hub, partition, "replica recovered");
        } else if code.weight == codes::Weight::Error {
            tracing::error!(code = code.id, hub, partition, "{}", code.title);
        } else {
            tracing::warn!(code = code.id, hub, partition, "{}", code.title);
        }
    }

    pub(super) fn halted(&self, why: &Halt) {
        if why.is_damage() {
            self.replica_handle.damaged();
        }
        tracing::error!(
            code = codes::PARTITION_HALTED.id,
            partition = self.partition.0,
            %why,
            "a partition has halted"
        );
        if let Some(route) = self.hub.as_ref().and_then(|hub| hub.routes.get(self.partition.0 as usize)) {
            route.halted_here(why);
        }
        self.replica_handle.halted();
        self.metrics.partitions.halted.inc();
    }
}

/// A fault condition of a replica that has not halted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaCondition {
    WitnessFull,
    StateMismatch,
    Recovering,
}

impl ReplicaCondition {
    pub(super) const ALL: [Self; 3] = [Self::WitnessFull, Self::StateMismatch, Self::Recovering];

    pub(super) fn stands(self, partition: &Partition) -> bool {
        let group = partition.group();
        match self {
            Self::WitnessFull => group.is_full(),
            Self::StateMismatch => partition.has_state_mismatch(),
            Self::Recovering => group.is_recovering() && !group.is_lone_voter(),
        }
    }
}

fn read_tenancy(
    partition: &mut Partition,
    work: &Work,
    tags: &OrderingTags,
) -> Result<Option<Box<Tenancy>>, Halt> {
    let (instance, activity) = match work {
        Work::Turn { instance } => (instance.clone(), None),
        Work::Activity { key } => (key.instance_id(), Some(key)),
        Work::Batch { .. } => return Ok(None),
    };
    let names = [tags.tenant.as_str(), tags.priority.as_str()];
    let [tenant, priority] = partition.see(|rows| view::tag_values(rows, &instance, activity, names))?;
    Ok(Some(Box::new(Tenancy::new(tenant, priority.as_deref()))))
}

fn count_ended(metrics: &HubMetrics, status: Option<StatusName>) {
    match status {
        Some(StatusName::Completed) => metrics.completed.inc(),
        Some(StatusName::Failed) => metrics.failed.inc(),
        Some(StatusName::Terminated) => metrics.terminated.inc(),
        Some(StatusName::Pending | StatusName::Running | StatusName::Suspended) | None => return,
    };
}
