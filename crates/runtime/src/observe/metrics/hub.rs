//! Per-hub metric families and handles.
//!
//! Names and help texts are in `register`. The instance gauge has no handle: it is set from the partitions'
//! counts before each scrape.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;

use super::register::{self, Register};
use super::{Counters, Gauges, Histograms};

/// Metric handles of one task hub. Get them once with [`Metrics::hub`] and reuse them.
#[derive(Debug, Clone)]
pub struct HubMetrics {
    /// Instances created.
    pub started: Counter,
    /// Instances ended as completed.
    pub completed: Counter,
    /// Instances ended as failed.
    pub failed: Counter,
    /// Instances ended as terminated.
    pub terminated: Counter,
    /// Instances removed.
    pub purged: Counter,
    /// Instances purged by retention, also counted in `purged`.
    pub expired: Counter,
    /// External events accepted.
    pub events_raised: Counter,
    /// Turns accepted from workers.
    pub turns: Counter,
    /// Time from dispatching a turn to receiving its result.
    pub turn_seconds: Histogram,
    /// Activities that a worker answered with a result.
    pub activities_completed: Counter,
    /// Activities that a worker answered with a failure.
    pub activities_failed: Counter,
    /// Time from dispatching an activity to receiving its result.
    pub activity_seconds: Histogram,
    /// Entity operations executed, including failed ones.
    pub operations: Counter,
    /// Transactions that committed.
    pub transactions_committed: Counter,
    /// Transactions refused because a version had changed.
    pub transactions_conflicted: Counter,
    /// Transactions refused because their process was no longer active.
    pub transactions_fenced: Counter,
    /// Checks and writes in committed transactions.
    pub transaction_operations: Counter,
    /// Entity batches accepted from workers.
    pub batches: Counter,
    /// Time from dispatching an entity batch to receiving its result.
    pub batch_seconds: Histogram,
    /// Time from scheduling an activity to dispatching it.
    pub activity_wait_seconds: Histogram,
    /// How long after its due time a timer was fired.
    pub timer_lateness_seconds: Histogram,
    /// Turns that wait for a worker.
    pub turns_waiting: Gauge,
    /// Activities that wait for a worker.
    pub activities_waiting: Gauge,
    /// Pending activities whose step is not restorable yet.
    pub activities_awaiting_backup: Gauge,
    /// Pending turns with no matching worker.
    pub turns_without_worker: Gauge,
    /// Pending activities with no matching worker.
    pub activities_without_worker: Gauge,
    /// Pending entity batches with no matching worker.
    pub batches_without_worker: Gauge,
    /// Entity batches that wait for a worker.
    pub batches_waiting: Gauge,
    /// Turns assigned to workers.
    pub turns_in_flight: Gauge,
    /// Activities assigned to workers.
    pub activities_in_flight: Gauge,
    /// Entity batches assigned to workers.
    pub batches_in_flight: Gauge,
    /// Work items redelivered after their worker disconnected.
    pub redelivered: Counter,
    /// Bytes of work items and streamed histories.
    pub work_bytes: Counter,
    /// The part of `work_bytes` that is history sent without re-encoding.
    pub history_bytes: Counter,
    /// New events in turns.
    pub events_handed_out: Counter,
    /// Responses ignored because the work item was no longer assigned to the worker.
    pub stale_answers: Counter,
    /// Open worker streams.
    pub workers: Gauge,
    /// Workers rejected because another app owns the hub.
    pub workers_refused: Counter,
    /// Lifecycle events that a receiver accepted.
    pub events_delivered: Counter,
    /// Lifecycle events that a receiver refused.
    pub events_refused: Counter,
    /// Lifecycle events discarded before delivery.
    pub events_missed: Counter,
    /// Webhook requests that failed and are retried.
    pub posts_failed: Counter,
    /// Schedule ticks that started no run.
    pub ticks_dropped: Counter,
    /// Due ticks that wait for their schedule's previous run.
    pub ticks_blocked: Gauge,
}

/// One family per metric, labelled by hub.
#[derive(Debug, Clone)]
pub(super) struct HubFamilies {
    pub(super) instances: Gauges,
    pub(super) stuck: Gauges,
    pub(super) held: Gauges,
    pub(super) stuck_entities: Gauges,
    pub(super) lock_issues: Gauges,
    pub(super) started: Counters,
    pub(super) ended: Counters,
    pub(super) purged: Counters,
    pub(super) expired: Counters,
    pub(super) events: Counters,
    pub(super) turns: Counters,
    pub(super) turn_seconds: Histograms,
    pub(super) activities: Counters,
    pub(super) activity_seconds: Histograms,
    pub(super) activity_wait_seconds: Histograms,
    pub(super) operations: Counters,
    pub(super) transactions: Counters,
    pub(super) transaction_operations: Counters,
    pub(super) batches: Counters,
    pub(super) batch_seconds: Histograms,
    pub(super) timer_lateness_seconds: Histograms,
    pub(super) waiting: Gauges,
    pub(super) without_worker: Gauges,
    pub(super) awaiting_backup: Gauges,
    pub(super) in_flight: Gauges,
    pub(super) redelivered: Counters,
    pub(super) work_bytes: Counters,
    pub(super) history_bytes: Counters,
    pub(super) events_handed_out: Counters,
    pub(super) stale: Counters,
    pub(super) workers: Gauges,
    pub(super) workers_refused: Counters,
    pub(super) deliveries: Counters,
    pub(super) posts_failed: Counters,
    pub(super) ticks_dropped: Counters,
    pub(super) ticks_blocked: Gauges,
}

impl HubFamilies {
    pub(super) fn register(register: &mut Register) -> Self {
        let seconds = || Histograms::new_with_constructor(register::seconds_coarse);
        let families = Self {
            instances: Gauges::default(),
            stuck: Gauges::default(),
            held: Gauges::default(),
            stuck_entities: Gauges::default(),
            lock_issues: Gauges::default(),
            started: Counters::default(),
            ended: Counters::default(),
            purged: Counters::default(),
            expired: Counters::default(),
            events: Counters::default(),
            turns: Counters::default(),
            turn_seconds: seconds(),
            activities: Counters::default(),
            activity_seconds: seconds(),
            activity_wait_seconds: seconds(),
            operations: Counters::default(),
            transactions: Counters::default(),
            transaction_operations: Counters::default(),
            batches: Counters::default(),
            batch_seconds: seconds(),
            timer_lateness_seconds: seconds(),
            waiting: Gauges::default(),
            without_worker: Gauges::default(),
            awaiting_backup: Gauges::default(),
            in_flight: Gauges::default(),
            redelivered: Counters::default(),
            work_bytes: Counters::default(),
            history_bytes: Counters::default(),
            events_handed_out: Counters::default(),
            stale: Counters::default(),
            workers: Gauges::default(),
            workers_refused: Counters::default(),
            deliveries: Counters::default(),
            posts_failed: Counters::default(),
            ticks_dropped: Counters::default(),
            ticks_blocked: Gauges::default(),
        };
        register.hubs(&families);
        families
    }

    pub(super) fn of(&self, hub: &str) -> HubMetrics {
        let plain = vec![("hub", hub.to_owned())];
        let and = |name: &'static str, value: &str| {
            let mut labels = plain.clone();
            labels.push((name, value.to_owned()));
            labels
        };
        HubMetrics {
            started: self.started.get_or_create_owned(&plain),
            completed: self.ended.get_or_create_owned(&and("status", "completed")),
            failed: self.ended.get_or_create_owned(&and("status", "failed")),
            terminated: self.ended.get_or_create_owned(&and("status", "terminated")),
            purged: self.purged.get_or_create_owned(&plain),
            expired: self.expired.get_or_create_owned(&plain),
            events_raised: self.events.get_or_create_owned(&plain),
            turns: self.turns.get_or_create_owned(&plain),
            turn_seconds: self.turn_seconds.get_or_create_owned(&plain),
            activities_completed: self.activities.get_or_create_owned(&and("result", "completed")),
            activities_failed: self.activities.get_or_create_owned(&and("result", "failed")),
            activity_seconds: self.activity_seconds.get_or_create_owned(&plain),
            activity_wait_seconds: self.activity_wait_seconds.get_or_create_owned(&plain),
            operations: self.operations.get_or_create_owned(&plain),
            transactions_committed: self.transactions.get_or_create_owned(&and("result", "committed")),
            transactions_conflicted: self.transactions.get_or_create_owned(&and("result", "conflicted")),
            transactions_fenced: self.transactions.get_or_create_owned(&and("result", "fenced")),
            transaction_operations: self.transaction_operations.get_or_create_owned(&plain),
            batches: self.batches.get_or_create_owned(&plain),
            batch_seconds: self.batch_seconds.get_or_create_owned(&plain),
            timer_lateness_seconds: self.timer_lateness_seconds.get_or_create_owned(&plain),
            turns_waiting: self.waiting.get_or_create_owned(&and("kind", "turn")),
            activities_waiting: self.waiting.get_or_create_owned(&and("kind", "activity")),
            activities_awaiting_backup: self.awaiting_backup.get_or_create_owned(&plain),
            turns_without_worker: self.without_worker.get_or_create_owned(&and("kind", "turn")),
            activities_without_worker: self.without_worker.get_or_create_owned(&and("kind", "activity")),
            batches_without_worker: self.without_worker.get_or_create_owned(&and("kind", "entity")),
            batches_waiting: self.waiting.get_or_create_owned(&and("kind", "entity")),
            turns_in_flight: self.in_flight.get_or_create_owned(&and("kind", "turn")),
            activities_in_flight: self.in_flight.get_or_create_owned(&and("kind", "activity")),
            batches_in_flight: self.in_flight.get_or_create_owned(&and("kind", "entity")),
            redelivered: self.redelivered.get_or_create_owned(&plain),
            work_bytes: self.work_bytes.get_or_create_owned(&plain),
            history_bytes: self.history_bytes.get_or_create_owned(&plain),
            events_handed_out: self.events_handed_out.get_or_create_owned(&plain),
            stale_answers: self.stale.get_or_create_owned(&plain),
            workers: self.workers.get_or_create_owned(&plain),
            workers_refused: self.workers_refused.get_or_create_owned(&plain),
            events_delivered: self.deliveries.get_or_create_owned(&and("result", "taken")),
            events_refused: self.deliveries.get_or_create_owned(&and("result", "refused")),
            events_missed: self.deliveries.get_or_create_owned(&and("result", "missed")),
            posts_failed: self.posts_failed.get_or_create_owned(&plain),
            ticks_dropped: self.ticks_dropped.get_or_create_owned(&plain),
            ticks_blocked: self.ticks_blocked.get_or_create_owned(&plain),
        }
    }

    /// Removes a hub's series. Remaining handles are no longer exported.
    pub(super) fn forget(&self, hub: &str) {
        let counters = [
            &self.started,
            &self.ended,
            &self.purged,
            &self.expired,
            &self.events,
            &self.turns,
            &self.activities,
            &self.operations,
            &self.transactions,
            &self.transaction_operations,
            &self.batches,
            &self.redelivered,
            &self.work_bytes,
            &self.history_bytes,
            &self.events_handed_out,
            &self.stale,
            &self.workers_refused,
            &self.deliveries,
            &self.posts_failed,
            &self.ticks_dropped,
        ];
        let gauges = [
            &self.waiting,
            &self.without_worker,
            &self.awaiting_backup,
            &self.in_flight,
            &self.workers,
            &self.stuck,
            &self.held,
            &self.stuck_entities,
            &self.lock_issues,
            &self.ticks_blocked,
            &self.instances,
        ];
        let histograms = [
            &self.turn_seconds,
            &self.activity_seconds,
            &self.activity_wait_seconds,
            &self.batch_seconds,
            &self.timer_lateness_seconds,
        ];
        let of =
            |name, values: &[&'static str]| values.iter().map(|value| (name, *value)).collect::<Vec<_>>();
        let more = [
            of("status", &["pending", "running", "suspended", "completed", "failed", "terminated"]),
            of(
                "result",
                &["completed", "failed", "taken", "refused", "missed", "committed", "conflicted", "fenced"],
            ),
            of("kind", &["turn", "activity", "entity"]),
            of("trouble", &["orphaned", "deadlock"]),
        ];
        for label in std::iter::once(None).chain(more.into_iter().flatten().map(Some)) {
            let mut labels = vec![("hub", hub.to_owned())];
            labels.extend(label.map(|(name, value)| (name, value.to_owned())));
            for family in counters {
                family.remove(&labels);
            }
            for family in gauges {
                family.remove(&labels);
            }
            for family in histograms {
                family.remove(&labels);
            }
        }
    }
}
