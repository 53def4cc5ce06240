//! Name, unit and help of each metric, in one place and in the order of the reference page.
//!
//! Names are frozen with the first release: dashboards and alerts are built on them.

use std::time::Duration;

use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Metric, Registry, Unit};

use super::{CertificateMetrics, HubFamilies, LeaseMetrics, LogMetrics, PartitionMetrics, RequestMetrics};

/// From 50 µs to about 13 s in factors of 2: syncs, commits, requests.
pub(super) fn seconds_fine() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 19))
}

/// From 1 ms to about 4.7 hours in factors of 4: durations of user code.
pub(super) fn seconds_coarse() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 4.0, 13))
}

/// A metric as the reference page lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Described {
    /// The full name as `/metrics` writes it.
    pub name: String,
    /// `counter`, `gauge`, `histogram` or `info`.
    pub kind: &'static str,
    /// Names of its labels.
    pub labels: &'static str,
    /// One sentence.
    pub help: &'static str,
}

/// Registers metrics and records their descriptions.
#[derive(Debug)]
pub struct Register {
    registry: Registry,
    described: Vec<Described>,
}

impl Register {
    pub(super) fn new() -> Self {
        Self { registry: Registry::with_prefix("outlast"), described: Vec::new() }
    }

    pub(super) fn finish(self) -> (Registry, Vec<Described>) {
        (self.registry, self.described)
    }

    /// Registers a metric without a unit.
    fn add(&mut self, name: &str, labels: &'static str, help: &'static str, metric: impl Metric) {
        self.put(name, None, (labels, help), metric);
    }

    /// Registers a metric in seconds.
    pub(super) fn seconds(
        &mut self,
        name: &str,
        labels: &'static str,
        help: &'static str,
        metric: impl Metric,
    ) {
        self.put(name, Some(Unit::Seconds), (labels, help), metric);
    }

    /// Registers a metric in bytes.
    pub(super) fn bytes(
        &mut self,
        name: &str,
        labels: &'static str,
        help: &'static str,
        metric: impl Metric,
    ) {
        self.put(name, Some(Unit::Bytes), (labels, help), metric);
    }

    fn put(
        &mut self,
        name: &str,
        unit: Option<Unit>,
        (labels, help): (&'static str, &'static str),
        metric: impl Metric,
    ) {
        let kind = match EncodeMetric::metric_type(&metric) {
            MetricType::Counter => "counter",
            MetricType::Gauge => "gauge",
            MetricType::Histogram => "histogram",
            MetricType::Info => "info",
            MetricType::Unknown => "unknown",
        };
        let unit_suffix = unit.as_ref().map_or_else(String::new, |unit| format!("_{}", unit.as_str()));
        let kind_suffix = match kind {
            "counter" => "_total",
            "info" => "_info",
            _ => "",
        };
        let full = format!("outlast_{name}{unit_suffix}{kind_suffix}");
        self.described.push(Described { name: full, kind, labels, help });
        match unit {
            Some(unit) => self.registry.register_with_unit(name, help, unit, metric),
            None => self.registry.register(name, help, metric),
        }
    }

    pub(super) fn build(&mut self, version: &str, started: Duration) {
        let info = Info::new(vec![("version".to_owned(), version.to_owned())]);
        self.add("build", "version", "Version of the running binary", info);
        let started = i64::try_from(started.as_secs()).unwrap_or(i64::MAX);
        self.seconds(
            "up_since_timestamp",
            "",
            "Unix time at which the node started",
            ConstGauge::new(started),
        );
    }

    pub(super) fn hubs(&mut self, hubs: &HubFamilies) {
        self.add("instances", "hub, status", "Instances by status", hubs.instances.clone());
        self.add(
            "instances_held",
            "hub",
            "Instances that are held because their code does not match their history",
            hubs.held.clone(),
        );
        self.add(
            "instances_stuck",
            "hub",
            "Instances whose next turn cannot be delivered to any worker",
            hubs.stuck.clone(),
        );
        self.add(
            "entities_stuck",
            "hub",
            "Entities whose operations cannot be delivered to any worker",
            hubs.stuck_entities.clone(),
        );
        self.add(
            "entity_locks_troubled",
            "hub, trouble",
            "Entity locks that cannot be released: `orphaned` or `deadlock`",
            hubs.lock_issues.clone(),
        );
        self.add("instances_started", "hub", "Instances created", hubs.started.clone());
        self.add(
            "instances_completed",
            "hub, status",
            "Instances finished, by final status",
            hubs.ended.clone(),
        );
        self.add("instances_purged", "hub", "Instances purged", hubs.purged.clone());
        self.add("instances_expired", "hub", "Instances purged by retention", hubs.expired.clone());
        self.add("events_raised", "hub", "External events accepted", hubs.events.clone());
        self.add(
            "lifecycle_events",
            "hub, result",
            "Webhook events, by delivery result",
            hubs.deliveries.clone(),
        );
        self.add("lifecycle_posts_failed", "hub", "Webhook requests that failed", hubs.posts_failed.clone());
        self.schedules(hubs);
        self.execution(hubs);
        self.work(hubs);
    }

    fn schedules(&mut self, hubs: &HubFamilies) {
        let (dropped, blocked) = (hubs.ticks_dropped.clone(), hubs.ticks_blocked.clone());
        self.add("schedule_ticks_dropped", "hub", "Schedule ticks that started no run", dropped);
        self.add("schedule_ticks_blocked", "hub", "Due ticks that wait for the previous run", blocked);
    }

    fn execution(&mut self, hubs: &HubFamilies) {
        self.add(
            "orchestration_turns",
            "hub",
            "Orchestration turns accepted from workers",
            hubs.turns.clone(),
        );
        self.seconds(
            "orchestration_turn_duration",
            "hub",
            "Time from dispatching a turn to the worker's response",
            hubs.turn_seconds.clone(),
        );
        self.add(
            "activity_executions",
            "hub, result",
            "Activity results received from workers",
            hubs.activities.clone(),
        );
        self.seconds(
            "activity_duration",
            "hub",
            "Time from dispatching an activity to the worker's response",
            hubs.activity_seconds.clone(),
        );
        self.seconds(
            "activity_schedule_to_start",
            "hub",
            "Time from scheduling an activity to dispatching it",
            hubs.activity_wait_seconds.clone(),
        );
        self.entities(hubs);
        self.collections(hubs);
        self.seconds(
            "timer_lateness",
            "hub",
            "How long after its due time a timer fired",
            hubs.timer_lateness_seconds.clone(),
        );
    }

    fn work(&mut self, hubs: &HubFamilies) {
        self.add("work_items_pending", "hub, kind", "Work items waiting for a worker", hubs.waiting.clone());
        self.add(
            "work_items_without_worker",
            "hub, kind",
            "Work items whose name and version no connected worker handles",
            hubs.without_worker.clone(),
        );
        self.add(
            "activities_awaiting_backup",
            "hub",
            "After-backup activities whose step is not restorable yet",
            hubs.awaiting_backup.clone(),
        );
        self.add("work_items_in_flight", "hub, kind", "Work items held by workers", hubs.in_flight.clone());
        self.add(
            "work_items_redelivered",
            "hub",
            "Work items redelivered after their worker disconnected",
            hubs.redelivered.clone(),
        );
        self.add(
            "work_items_stale",
            "hub",
            "Responses ignored because the work item was no longer assigned to the worker",
            hubs.stale.clone(),
        );
        self.bytes(
            "work_items_sent",
            "hub",
            "Bytes of work items and streamed histories sent to workers",
            hubs.work_bytes.clone(),
        );
        self.bytes(
            "work_items_history_sent",
            "hub",
            "Bytes of history sent to workers without re-encoding",
            hubs.history_bytes.clone(),
        );
        self.add(
            "work_items_new_events",
            "hub",
            "New history events delivered in turns",
            hubs.events_handed_out.clone(),
        );
        self.add("workers_connected", "hub", "Open worker streams", hubs.workers.clone());
        self.add(
            "workers_refused",
            "hub",
            "Workers rejected because another app owns the task hub",
            hubs.workers_refused.clone(),
        );
    }

    fn collections(&mut self, hubs: &HubFamilies) {
        let help = "Transactions on dictionaries and queues: committed, conflicted or fenced";
        self.add("transactions", "hub, result", help, hubs.transactions.clone());
        let help = "Checks and writes in committed transactions";
        self.add("transaction_operations", "hub", help, hubs.transaction_operations.clone());
    }

    fn entities(&mut self, hubs: &HubFamilies) {
        self.add(
            "entity_operations",
            "hub",
            "Entity operations executed, including failures",
            hubs.operations.clone(),
        );
        self.add("entity_batches", "hub", "Entity batches accepted from workers", hubs.batches.clone());
        self.seconds(
            "entity_batch_duration",
            "hub",
            "Time from dispatching an entity batch to the worker's response",
            hubs.batch_seconds.clone(),
        );
    }

    pub(super) fn log(&mut self, log: &LogMetrics) {
        self.add("commits", "", "Raft log entries made durable", log.commits.clone());
        self.add("log_syncs", "", "WAL syncs; each covers all pending writes", log.syncs.clone());
        self.seconds("log_sync_duration", "", "Duration of a WAL sync", log.sync_seconds.0.clone());
        self.bytes("log_written", "", "Bytes appended to the WAL", log.bytes.clone());
        self.add("log_frames", "", "Frames appended to the WAL", log.frames.clone());
        self.add("log_segments", "", "WAL segment files", log.segments.clone());
        self.add(
            "log_poisoned",
            "",
            "1 after a failed sync: the node must be restarted",
            log.poisoned.clone(),
        );
        self.add(
            "disk_full",
            "",
            "1 while new work is rejected because the disk is full",
            log.disk_full.clone(),
        );
        self.add("stalled", "", "1 while the node is stalled, usually by a hung disk", log.stalled.clone());
        self.add("disk_slow", "", "1 while the disk is persistently slow", log.disk_slow.clone());
        self.add("checkpoints", "", "Partition checkpoints written", log.checkpoints.clone());
        self.add("table_rows_written", "", "Rows written to tables", log.rows.clone());
        self.bytes("table_written", "", "Bytes written to table files", log.row_bytes.clone());
        self.bytes("volatile", "", "Memory reserved by volatile task hubs", log.volatile_bytes.clone());
        self.bytes("rows_cached", "", "Bytes of rows cached in memory", log.cached_bytes.clone());
        self.bytes(
            "rows_unstored",
            "",
            "Bytes of modified rows awaiting a checkpoint",
            log.unstored_bytes.clone(),
        );
        let scrubbed = "Unix time of the last completed scrub; 0 if there has been none since startup";
        self.seconds("tables_scrubbed_timestamp", "", scrubbed, log.scrubbed_at.clone());
        self.add(
            "tables_rotted",
            "",
            "Table files in which a scrub found corrupt rows",
            log.corrupted.clone(),
        );
    }

    pub(super) fn partitions(&mut self, partitions: &PartitionMetrics) {
        self.add("partitions_open", "", "Partitions open on this node", partitions.open.clone());
        self.add("partitions_halted", "", "Partitions halted to protect data", partitions.halted.clone());
        self.add(
            "links_slow",
            "",
            "1 while links to most seed nodes are slow",
            partitions.links_slow.clone(),
        );
        let full = "Witness replicas that have reached their Raft log limit";
        self.add("partitions_witness_full", "", full, partitions.witnesses_full.clone());
        let mismatched = "Replicas with a state mismatch that no majority can resolve";
        self.add("partitions_disputed", "", mismatched, partitions.state_mismatches.clone());
        let recovering = "Recovering replicas, which may have lost acknowledged log entries";
        self.add("partitions_in_doubt", "", recovering, partitions.recovering.clone());
        let older = "1 while this node detects a catalog rollback";
        self.add("catalog_older", "", older, partitions.catalog_older.clone());
        let lost = "Partitions of all task hubs that have lost their quorum, as this node sees them";
        self.add("partitions_quorum_lost", "", lost, partitions.quorum_lost.clone());
        let lost = "1 while the catalog has lost its quorum, as this node sees it";
        self.add("catalog_quorum_lost", "", lost, partitions.catalog_quorum_lost.clone());
        let queued = "Client writes queued on this node until their partitions have leaders";
        self.add("writes_queued", "", queued, partitions.queued.clone());
        let undecided = "Queued writes with an unknown outcome, which an operator must resend or drop";
        self.add("writes_undecided", "", undecided, partitions.undecided.clone());
        self.add(
            "leader_changes",
            "",
            "Raft leader changes seen by this node's partitions",
            partitions.leader_changes.clone(),
        );
        self.add(
            "messages_sent",
            "",
            "Messages sent between partitions, including retries",
            partitions.messages_sent.clone(),
        );
        self.add(
            "replica_messages_sent",
            "",
            "Raft messages sent to other nodes: appends, responses and heartbeats",
            partitions.replica_messages.clone(),
        );
        let frames = "Frames sent to other nodes: Raft messages, calls, work items, snapshots and keepalives";
        self.add("peer_frames_sent", "", frames, partitions.sent.frames.clone());
        let bytes = "Bytes sent to other nodes, before encryption";
        self.bytes("peer_sent", "", bytes, partitions.sent.bytes.clone());
        self.bytes(
            "replica_copied",
            "",
            "Snapshot bytes received for new or lagging replicas",
            partitions.copied_bytes.clone(),
        );
        self.add(
            "table_rows_read",
            "",
            "Rows read from table files after a cache miss",
            partitions.rows_read.clone(),
        );
        self.add(
            "replica_queries",
            "",
            "Queries that reached this node's replicas",
            partitions.queries.clone(),
        );
        self.add(
            "catalog_rows_read",
            "",
            "Task hubs, leases and placements that this node has read from the catalog",
            partitions.catalog_rows.clone(),
        );
    }

    pub(super) fn hosting(&mut self, hosting: &super::HostingMetrics) {
        self.add(
            "service_ready",
            "service",
            "1 while this node's instance of a hosted service is ready, otherwise 0",
            hosting.ready.clone(),
        );
        self.add(
            "service_failures",
            "service",
            "Times that an instance could not start, exited or was restarted after failed probes",
            hosting.failures.clone(),
        );
        self.bytes(
            "service_output",
            "service",
            "Standard output and standard error of an instance",
            hosting.output.clone(),
        );
        self.bytes("service_memory", "service", "Memory that an instance uses", hosting.memory.clone());
        self.add(
            "service_oom_kills",
            "service",
            "Times that an instance was killed for exceeding its memory limit",
            hosting.oom_kills.clone(),
        );
        self.add(
            "service_instances_desired",
            "service",
            "Instances that should run in the cluster. Only the catalog leader reports it",
            hosting.instances_desired.clone(),
        );
        self.add(
            "service_instances_ready",
            "service",
            "Instances that are ready in the cluster. Only the catalog leader reports it",
            hosting.instances_ready.clone(),
        );
    }

    pub(super) fn backups(&mut self, backups: &super::BackupMetrics) {
        self.seconds(
            "backup_rpo",
            "hub",
            "Age of the oldest acknowledged write that is not restorable yet",
            backups.rpo.clone(),
        );
        self.add(
            "backup_problem",
            "hub, code",
            "1 while a backup has the problem with this error code",
            backups.problems.clone(),
        );
        self.bytes("backup_log", "hub", "Log entries uploaded, before compression", backups.uploaded.clone());
        self.add(
            "backup_gaps",
            "hub",
            "Times that a partition dropped log entries before they were uploaded",
            backups.gaps.clone(),
        );
    }

    pub(super) fn upgrades(&mut self, upgrades: &super::UpgradeMetrics) {
        let help = "1 for the state of the current or last rolling upgrade, such as `upgrading`, `paused` or `rolled_back`";
        self.add("upgrade_state", "state", help, upgrades.state.clone());
        let help = "Nodes that this upgrade has assigned the `new` or the `previous` version";
        self.add("upgrade_nodes", "version", help, upgrades.nodes.clone());
    }

    pub(super) fn links(&mut self, links: &super::LinkMetrics) {
        self.add(
            "link_owner",
            "hub",
            "1 if this cluster owns the linked hub, 0 on its standby",
            links.owner.clone(),
        );
        self.seconds(
            "link_lag",
            "hub",
            "Age of the standby's copy, which is what a failover may lose",
            links.lag.clone(),
        );
        self.add(
            "link_degraded",
            "hub",
            "1 while `outlast link status` shows a problem",
            links.degraded.clone(),
        );
        self.add(
            "link_transfers",
            "hub, kind",
            "Switchovers and failovers to this cluster",
            links.transfers.clone(),
        );
    }

    pub(super) fn faults(&mut self, faults: &super::FaultMetrics) {
        self.add("faults_injected", "kind", "Faults injected on this node", faults.injected.clone());
        self.add("faults_active", "kind", "Faults in effect on this node", faults.active.clone());
        self.add(
            "drill_failed",
            "kind",
            "1 if the last drill of this kind failed",
            faults.drill_failed.clone(),
        );
        self.seconds(
            "drill_due_timestamp",
            "kind",
            "Unix time of the last passed drill plus `drills.interval`",
            faults.drill_due.clone(),
        );
        self.seconds(
            "drill_rto",
            "kind",
            "RTO of the last passed drill, rounded up",
            faults.drill_rto.clone(),
        );
        self.seconds(
            "drill_rpo",
            "kind",
            "RPO of the last passed drill, rounded up",
            faults.drill_rpo.clone(),
        );
    }

    pub(super) fn certificates(&mut self, certificates: &CertificateMetrics) {
        self.seconds(
            "certificate_ends_timestamp",
            "certificate",
            "Unix time at which a certificate expires: `node` (peer connections), `authority` (cluster CA) or `clients`",
            certificates.ends.clone(),
        );
    }

    pub(super) fn leases(&mut self, leases: &LeaseMetrics) {
        self.add(
            "hub_owner",
            "hub, site",
            "1 for the site that owns the task hub, 0 for the others. Reported only by the leader of the hub's first partition, so the cluster-wide sum is 1",
            leases.owner.clone(),
        );
        self.add(
            "lease_epoch",
            "hub",
            "Epoch of the task hub's app lease, as seen by this node",
            leases.epoch.clone(),
        );
        self.seconds(
            "lease_unowned",
            "hub",
            "How long the owner site has been down without a failover, as seen by this node; 0 if the hub has a live owner",
            leases.unowned.clone(),
        );
        self.seconds(
            "lease_moving",
            "hub",
            "Duration of the handover or failover in progress, as seen by this node; 0 if there is none",
            leases.moving.clone(),
        );
        self.add(
            "lease_partitions_behind",
            "hub",
            "Partitions led by this node that have not applied the current lease epoch",
            leases.behind.clone(),
        );
        self.add(
            "partitions_without_leader",
            "hub",
            "Partitions with no leader known to this node",
            leases.leaderless.clone(),
        );
        self.add(
            "lease_messages",
            "",
            "App lease requests sent to the catalog and partitions. Independent of the number of workers and work items",
            leases.messages.clone(),
        );
        self.add(
            "work_at_site",
            "hub, site, app, kind",
            "Pending and running work items available to the site's workers; 0 at standby sites. Sum over all nodes to drive an autoscaler",
            leases.work.clone(),
        );
        self.add(
            "nodes_silent",
            "",
            "Cluster nodes that have no connection to this node",
            leases.silent.clone(),
        );
    }

    pub(super) fn requests(&mut self, requests: &RequestMetrics) {
        self.add("http_requests", "method, route, status", "HTTP requests handled", requests.http.clone());
        self.seconds(
            "http_request_duration",
            "method, route",
            "HTTP request latency, including long polls",
            requests.http_seconds.clone(),
        );
        self.add(
            "grpc_server_handled",
            "method, code",
            "Completed gRPC calls and streams",
            requests.grpc.clone(),
        );
    }
}
