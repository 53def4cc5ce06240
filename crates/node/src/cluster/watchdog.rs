//! Detects that this node has stalled or has a slow disk or slow links, and gives up leadership meanwhile.
//!
//! A hanging disk returns no error and its node still responds to peers, so failure detection misses it. Every task
//! or thread that may block on the disk therefore has a pulse, which this task checks without touching the disk.
//! `partition::replica::leadership` has the replicas' reaction.

use std::sync::Arc;

use partition::address::Address;
use partition::messages::Event;
use prometheus_client::metrics::gauge::Gauge;
use runtime::observe::codes;
use runtime::observe::pulse::STALL_POLLS;
use runtime::tasks::Supervisor;
use tokio::time::MissedTickBehavior;

use crate::Node;

/// Starts the watchdog.
pub fn spawn(node: &Arc<Node>, tasks: &Supervisor) {
    tasks.spawn("watchdog", node, |node, _| run(node));
}

async fn run(node: Arc<Node>) {
    let runners = node.runners.iter().map(|runner| ("a runner", runner.pulse()));
    let pulses = [
        ("the log", node.log.pulse()),
        ("the reconciler", &node.peer_handler.following),
        ("node lease renewal", &node.peer_handler.leasing.pulse),
    ]
    .into_iter();
    let mut watched: Vec<_> = pulses.chain(runners).map(|(who, pulse)| (who, pulse.watched())).collect();
    let mut ticker = tokio::time::interval(node.config.storage.stall_after / STALL_POLLS);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticker.tick().await;
        let stalled = watched.iter_mut().filter_map(|(who, pulse)| pulse.sample().then_some(*who));
        node.report_stalled(&stalled.collect::<Vec<_>>());
        if node.tables_lag() {
            node.log.limp().shows();
        }
        node.report_slow(&codes::SYNC_SLOW, &node.metrics.log.disk_slow, node.log.limp().sample());
        node.report_slow(
            &codes::LINKS_SLOW,
            &node.metrics.partitions.links_slow,
            node.peer_handler.leasing.check_links(),
        );
    }
}

impl Node {
    fn report_slow(&self, what: &codes::Code, shown: &Gauge, is_slow: bool) {
        let was_slow = shown.set(is_slow.into()) != 0;
        match (was_slow, is_slow) {
            (false, true) => tracing::warn!(code = what.id, "{} (repeatedly)", what.title),
            (true, false) => tracing::info!(over = what.id, "node is no longer slow"),
            (false, false) | (true, true) => return,
        }
        self.report_connectivity();
    }

    fn report_stalled(&self, who: &[&str]) {
        let is_stalled = !who.is_empty();
        let was_stalled = self.metrics.log.stalled.set(is_stalled.into()) != 0;
        if is_stalled || was_stalled {
            // Repeat a stall at every check, for newly opened replicas. Its end is sent once.
            let send = if is_stalled { Address::send_unless_flooded } else { Address::send };
            self.registry.all().iter().for_each(|(_, address)| send(address, Event::Stalled(is_stalled)));
            self.report_connectivity();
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
