//! The node's counters, gauges and histograms, and the registry behind `/metrics`.
//!
//! A handle is an `Arc` of an atomic: clone it once and update it cheaply. Labels must have low cardinality,
//! so never use an instance id.
//!
//! To add one: a field and a `register` line with unit and help; `docs/reference/metrics.md`
//! follows.

mod backup;
mod certificates;
mod exposition;
mod faults;
mod hosting;
mod hub;
mod lease;
mod link;
mod reference;
mod register;
mod upgrade;
mod usage;

use std::fmt;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

pub use backup::{BackupMetrics, BackupReporter};
pub use certificates::{Certificate, CertificateMetrics};
pub use exposition::{CLASSIC_TYPE, OPEN_METRICS_TYPE};
pub use faults::FaultMetrics;
pub use hosting::HostingMetrics;
pub use hub::HubMetrics;
pub use lease::{LeaseGauges, LeaseMetrics};
pub use link::{LinkGauges, LinkMetrics};
pub use reference::reference_page;
pub use register::{Described, Register};
pub use upgrade::UpgradeMetrics;
pub use usage::UsageMetrics;

use hub::HubFamilies;

/// Path of the reference page, relative to the repository root.
pub const REFERENCE_PATH: &str = "docs/reference/metrics.md";

/// Names and values of one time series' labels.
pub type Labels = Vec<(&'static str, String)>;

type Counters = Family<Labels, Counter>;
type Gauges = Family<Labels, Gauge>;
type Histograms = Family<Labels, Histogram, fn() -> Histogram>;

/// All metrics of a node.
pub struct Metrics {
    registry: Registry,
    described: Vec<Described>,
    hubs: HubFamilies,
    /// CPU, memory and disk space.
    pub usage: UsageMetrics,
    /// WAL and table metrics.
    pub log: LogMetrics,
    /// Partitions and their leadership.
    pub partitions: PartitionMetrics,
    /// HTTP and gRPC metrics.
    pub requests: RequestMetrics,
    /// App lease metrics.
    pub leases: LeaseMetrics,
    /// The current rolling upgrade.
    pub upgrades: UpgradeMetrics,
    /// Injected faults and the results of drills.
    pub faults: FaultMetrics,
    /// Certificate expiry times.
    pub certificates: CertificateMetrics,
    /// Backups of the partitions that this node leads.
    pub backups: BackupMetrics,
    /// Links to other clusters.
    pub links: LinkMetrics,
    /// This node's service instances.
    pub hosting: HostingMetrics,
}

/// Metrics of the WAL and of all partitions' tables.
#[derive(Debug, Clone, Default)]
pub struct LogMetrics {
    /// Entries that became durable.
    pub commits: Counter,
    /// WAL syncs. One sync covers all pending appends.
    pub syncs: Counter,
    /// Time of one sync.
    pub sync_seconds: SyncHistogram,
    /// Bytes appended to the log.
    pub bytes: Counter,
    /// Frames appended to the log.
    pub frames: Counter,
    /// WAL segment files.
    pub segments: Gauge,
    /// 1 after a failed sync.
    pub poisoned: Gauge,
    /// 1 while the node has stalled.
    pub stalled: Gauge,
    /// 1 while the disk counts as slow.
    pub disk_slow: Gauge,
    /// 1 while new work is refused for want of disk space.
    pub disk_full: Gauge,
    /// Size of the in-memory logs and tables of volatile hubs.
    pub volatile_bytes: Gauge,
    /// Checkpoints of partitions' tables.
    pub checkpoints: Counter,
    /// Rows written to tables.
    pub rows: Counter,
    /// Bytes written to tables.
    pub row_bytes: Counter,
    /// Bytes of rows in memory.
    pub cached_bytes: Gauge,
    /// Bytes of changed rows that are not in the tables yet.
    pub unstored_bytes: Gauge,
    /// Unix time of the last completed scrub, in seconds.
    pub scrubbed_at: Gauge,
    /// Table files in which a scrub found corruption.
    pub corrupted: Gauge,
}

/// Metrics summed over the node's partitions.
#[derive(Debug, Clone, Default)]
pub struct PartitionMetrics {
    /// Partitions open on this node.
    pub open: Gauge,
    /// Partitions stopped for safety.
    pub halted: Gauge,
    /// 1 while this node yields leadership because its links are slow.
    pub links_slow: Gauge,
    /// Witnesses whose log has reached its size limit.
    pub witnesses_full: Gauge,
    /// Replicas with a state mismatch that no majority can resolve.
    pub state_mismatches: Gauge,
    /// Recovering replicas, which may have lost acknowledged entries.
    pub recovering: Gauge,
    /// 1 while this node detects a catalog rollback.
    pub catalog_older: Gauge,
    /// Partitions of the whole cluster in declared quorum loss.
    pub quorum_lost: Gauge,
    /// 1 while the catalog is in declared quorum loss.
    pub catalog_quorum_lost: Gauge,
    /// Client writes queued on this node until a leader is reachable.
    pub queued: Gauge,
    /// Queued writes with an unknown outcome.
    pub undecided: Gauge,
    /// Times a partition of this node got a new leader.
    pub leader_changes: Counter,
    /// Messages sent between partitions, including retries.
    pub messages_sent: Counter,
    /// Messages to other replicas.
    pub replica_messages: Counter,
    /// All traffic to other nodes.
    pub sent: PeerTraffic,
    /// Snapshot bytes received.
    pub copied_bytes: Counter,
    /// Rows read from tables.
    pub rows_read: Counter,
    /// Queries that reached this node's replicas.
    pub queries: Counter,
    /// Hubs, leases and placements that this node has read from the catalog's leader.
    pub catalog_rows: Counter,
}

/// What a node writes to its peer sessions.
#[derive(Debug, Clone, Default)]
pub struct PeerTraffic {
    /// Frames, including keepalives.
    pub frames: Counter,
    /// Bytes before encryption.
    pub bytes: Counter,
}

/// A histogram for sync and commit latencies, from 50 µs to about 13 s.
#[derive(Debug, Clone)]
pub struct SyncHistogram(pub Histogram);

impl Default for SyncHistogram {
    fn default() -> Self {
        Self(register::seconds_fine())
    }
}

impl SyncHistogram {
    /// Records one duration.
    pub fn observe(&self, time: std::time::Duration) {
        self.0.observe(time.as_secs_f64());
    }
}

/// HTTP and gRPC request metrics.
#[derive(Debug, Clone)]
pub struct RequestMetrics {
    http: Counters,
    http_seconds: Histograms,
    grpc: Counters,
}

impl RequestMetrics {
    /// Counts one HTTP response. `route` is the pattern, not the path.
    pub fn http_answered(&self, method: &str, route: &str, status: u16, time: std::time::Duration) {
        let mut labels = vec![("method", method.to_owned()), ("route", route.to_owned())];
        self.http_seconds.get_or_create(&labels).observe(time.as_secs_f64());
        labels.push(("status", status.to_string()));
        self.http.get_or_create(&labels).inc();
    }

    /// The counter of gRPC responses for a method and status code name. Cache it for frequent calls.
    pub fn grpc_handled(&self, method: &'static str, code: &'static str) -> Counter {
        self.grpc.get_or_create_owned(&vec![("method", method.to_owned()), ("code", code.to_owned())])
    }
}

impl Metrics {
    /// Registers all metrics. `version` is the binary's version and `started` is a Unix time.
    pub fn new(version: &str, started: std::time::Duration) -> Self {
        let mut register = Register::new();
        register.build(version, started);
        let usage = UsageMetrics::register(&mut register);
        let hubs = HubFamilies::register(&mut register);
        let log = LogMetrics::default();
        register.log(&log);
        let partitions = PartitionMetrics::default();
        register.partitions(&partitions);
        let requests = RequestMetrics {
            http: Counters::default(),
            http_seconds: Histograms::new_with_constructor(register::seconds_fine),
            grpc: Counters::default(),
        };
        register.requests(&requests);
        let leases = LeaseMetrics::default();
        register.leases(&leases);
        let upgrades = UpgradeMetrics::default();
        register.upgrades(&upgrades);
        let certificates = CertificateMetrics::default();
        register.certificates(&certificates);
        let faults = FaultMetrics::default();
        register.faults(&faults);
        let backups = BackupMetrics::default();
        register.backups(&backups);
        let links = LinkMetrics::default();
        register.links(&links);
        let hosting = HostingMetrics::default();
        register.hosting(&hosting);
        let (registry, described) = register.finish();
        Self {
            registry,
            described,
            hubs,
            usage,
            log,
            partitions,
            requests,
            leases,
            upgrades,
            certificates,
            links,
            faults,
            backups,
            hosting,
        }
    }

    /// The handles of one task hub.
    pub fn hub(&self, name: &str) -> HubMetrics {
        self.hubs.of(name)
    }

    /// Removes the series of a removed hub.
    pub fn forget_hub(&self, name: &str) {
        self.hubs.forget(name);
        self.backups.forget(name);
    }

    /// The full name of each metric, in the order of the reference page.
    pub fn names(&self) -> Vec<&str> {
        self.described.iter().map(|metric| metric.name.as_str()).collect()
    }

    /// Sets the number of a hub's instances of one status; the node asks its partitions' counts
    /// before each scrape.
    pub fn set_instances(&self, hub: &str, status: &str, count: u64) {
        let labels = vec![("hub", hub.to_owned()), ("status", status.to_owned())];
        self.hubs.instances.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Sets a hub's counts of held instances, and of stuck instances and entities. `None` if the hub is not open.
    pub fn set_blocked(&self, hub: &str, held: Option<u64>, instances: Option<u64>, entities: Option<u64>) {
        let labels = vec![("hub", hub.to_owned())];
        for (gauges, count) in
            [(&self.hubs.held, held), (&self.hubs.stuck, instances), (&self.hubs.stuck_entities, entities)]
        {
            match count {
                Some(count) => {
                    gauges.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
                }
                None => {
                    gauges.remove(&labels);
                }
            }
        }
    }

    /// Sets the number of a hub's locks with one kind of issue. `None` if it is unknown.
    pub fn set_lock_issues(&self, hub: &str, condition: &str, count: Option<usize>) {
        let labels = vec![("hub", hub.to_owned()), ("trouble", condition.to_owned())];
        match count {
            Some(count) => {
                self.hubs.lock_issues.get_or_create(&labels).set(i64::try_from(count).unwrap_or(i64::MAX));
            }
            None => {
                self.hubs.lock_issues.remove(&labels);
            }
        }
    }

    /// Removes an instance count series of a removed hub.
    pub fn forget_instances(&self, hub: &str, status: &str) {
        self.hubs.instances.remove(&vec![("hub", hub.to_owned()), ("status", status.to_owned())]);
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("described", &self.described.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn hub_metrics_are_labelled_with_the_hub_name() {
        let metrics = Metrics::new("0.1.0", Duration::from_secs(1_700_000_000));
        let hub = metrics.hub("orders");
        hub.started.inc();
        hub.turn_seconds.observe(0.01);
        metrics.set_instances("orders", "running", 3);
        let text = metrics.open_metrics();
        for line in [
            "outlast_instances_started_total{hub=\"orders\"} 1",
            "outlast_instances{hub=\"orders\",status=\"running\"} 3",
            "outlast_orchestration_turn_duration_seconds_count{hub=\"orders\"} 1",
            "outlast_up_since_timestamp_seconds 1700000000",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert!(text.contains("outlast_build_info{version=\"0.1.0\"} 1"), "{text}");
    }

    #[test]
    fn removed_hub_leaves_no_series() {
        let metrics = Metrics::new("0.1.0", Duration::ZERO);
        drop((metrics.hub("old"), metrics.hub("new")));
        metrics.set_blocked("old", Some(1), Some(1), Some(1));
        metrics.set_lock_issues("old", "deadlock", Some(1));
        metrics.set_instances("old", "running", 1);
        metrics.backups.count("old", 1, 1);
        metrics.forget_hub("old");
        let text = metrics.open_metrics();
        assert!(!text.contains("hub=\"old\"") && text.contains("hub=\"new\""), "{text}");
    }

    #[test]
    fn handles_of_one_hub_share_their_series() {
        let metrics = Metrics::new("0.1.0", Duration::ZERO);
        metrics.hub("a").started.inc();
        metrics.hub("a").started.inc();
        assert_eq!(metrics.hub("a").started.get(), 2);
    }
}
