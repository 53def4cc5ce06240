//! Detects that this node has stalled or has a slow disk or slow links, and gives up leadership meanwhile.
//!
//! A hanging disk returns no error and its node still responds to peers, so failure detection misses it. Every task
//! or thread that may block on the disk therefore has a progress counter, which this task checks without touching the disk.
//! `partition::replica::leadership` has the replicas' reaction.

use std::sync::Arc;

use partition::address::Address;
use partition::messages::Event;
use partition::registry::ReplicaRegistry;
use prometheus_client::metrics::gauge::Gauge;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::observe::watchdog::{ProgressCounter, STALL_POLLS};
use runtime::tasks::Supervisor;
use tokio::time::MissedTickBehavior;

use crate::liveness::reporter::StatusReporter;
use crate::node_lease::NodeLease;
use crate::node_storage::NodeStorage;
use crate::runners::Runners;

/// The task that samples the progress of the others.
#[derive(Debug)]
pub(crate) struct Watchdog {
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: ReplicaRegistry,
    pub(crate) reconciler_progress: Arc<ProgressCounter>,
    pub(crate) node_lease: Arc<NodeLease>,
    pub(crate) status_reporter: Arc<StatusReporter>,
    pub(crate) runners: Arc<Runners>,
    pub(crate) storage: Arc<NodeStorage>,
}

/// Starts the watchdog.
pub(crate) fn spawn(watchdog: &Arc<Watchdog>, tasks: &Supervisor) {
    tasks.spawn("watchdog", watchdog, |watchdog, _| run(watchdog));
}

async fn run(watchdog: Arc<Watchdog>) {
    let runners = watchdog.runners.handles.iter().map(|runner| ("a runner", runner.progress_counter()));
    let progress_counters = [
        ("the log", watchdog.storage.log.progress_counter()),
        ("the reconciler", &*watchdog.reconciler_progress),
        ("node lease renewal", &watchdog.node_lease.progress_counter),
    ]
    .into_iter();
    let mut watched: Vec<_> = progress_counters
        .chain(runners)
        .map(|(who, progress_counter)| (who, progress_counter.watchdog()))
        .collect();
    let mut ticker = tokio::time::interval(watchdog.config.storage.stall_after / STALL_POLLS);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticker.tick().await;
        let stalled = watched
            .iter_mut()
            .filter_map(|(who, progress_counter)| progress_counter.sample().then_some(*who));
        watchdog.report_stalled(&stalled.collect::<Vec<_>>());
        if watchdog.storage.tables_lag() {
            watchdog.storage.log.limp().shows();
        }
        watchdog.report_slow(
            &codes::SYNC_SLOW,
            &watchdog.metrics.log.disk_slow,
            watchdog.storage.log.limp().sample(),
        );
        watchdog.report_slow(
            &codes::LINKS_SLOW,
            &watchdog.metrics.partitions.links_slow,
            watchdog.node_lease.check_links(),
        );
    }
}

impl Watchdog {
    fn report_slow(&self, what: &codes::Code, shown: &Gauge, is_slow: bool) {
        let was_slow = shown.set(is_slow.into()) != 0;
        match (was_slow, is_slow) {
            (false, true) => tracing::warn!(code = what.id, "{} (repeatedly)", what.title),
            (true, false) => tracing::info!(over = what.id, "node is no longer slow"),
            (false, false) | (true, true) => return,
        }
        self.status_reporter.report();
    }

    fn report_stalled(&self, who: &[&str]) {
        let is_stalled = !who.is_empty();
        let was_stalled = self.metrics.log.stalled.set(is_stalled.into()) != 0;
        if is_stalled || was_stalled {
            // Repeat a stall at every check, for newly opened replicas. Its end is sent once.
            let send = if is_stalled { Address::send_unless_flooded } else { Address::send };
            self.registry.all().iter().for_each(|(_, address)| send(address, Event::Stalled(is_stalled)));
            self.status_reporter.report();
        }
        // Log last, because the log may be on the same disk.
        match (was_stalled, is_stalled) {
            (false, true) => {
                tracing::error!(code = codes::STALLED.id, who = who.join(", "), "the node has stalled")
            }
            (true, false) => tracing::info!("node recovered from a stall"),
            (false, false) | (true, true) => {}
        }
    }
}
