//! Reports this node's sessions and faults to its peers, and rejects duplicate processes.

use std::sync::{Arc, Mutex, PoisonError};

use control::Layout;
use engine::cluster_version::CLUSTER_VERSION;
use peers::gateway::Gateway;
use platform::Clock;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::metrics::Metrics;
use runtime::transport::frame::{self, Kind};

use crate::liveness::{FailureDetector, note};
use crate::queued::Queued;

/// Sends the reports from which the peers' failure detectors work.
#[derive(Debug)]
pub(crate) struct StatusReporter {
    pub(crate) config: Arc<Config>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) queued: Arc<Queued>,
    pub(crate) detector: Arc<FailureDetector>,
    /// Serialises reports, so that peers receive the newest last.
    pub(crate) report_lock: Mutex<()>,
}

impl StatusReporter {
    /// Records failures as they happen. Otherwise, while the catalog is down, a failure timeout would start only when
    /// an operator asks for the status.
    pub(crate) async fn run(&self, layout: impl Fn() -> Arc<Layout>) {
        loop {
            let moved = self.detector.connectivity_changed.notified();
            if self.detector.lock().incarnations.has_pending_conflict() {
                // Check again when woken or on timeout.
                drop(tokio::time::timeout(self.config.peers.failure_timeout, moved).await);
            } else {
                moved.await;
            }
            self.report();
            self.reject_duplicates();
            self.detector.absent(&layout().nodes);
        }
    }

    fn reject_duplicates(&self) {
        let (me, now) = (self.gateway.me(), self.clock.monotonic());
        let duplicates =
            self.detector.lock().incarnations.observe(me, now, 2 * self.config.peers.failure_timeout);
        let Some(duplicates) = duplicates else { return };
        for peer in &duplicates {
            let (code, node) = (codes::PEER_TWICE.id, peer.node.0);
            tracing::error!(code, node, "rejecting a peer: another process uses the same node identity");
        }
        self.gateway.links().refuse(duplicates);
    }

    /// Reports this node's sessions, queued writes and faults to its peers, if they have changed.
    pub(crate) fn report(&self) {
        let _in_order = self.report_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (queued, log) = (self.queued.waiting(), &self.metrics.log);
        let has_failed = self.gateway.is_clustered() && (log.poisoned.get() != 0 || log.stalled.get() != 0);
        let (me, is_slow) = (self.gateway.me(), log.disk_slow.get() != 0);
        let has_slow_links = self.metrics.partitions.links_slow.get() != 0;
        let connected = {
            let mut state = self.detector.lock();
            state.has_changed |= note(&mut state.failed, me, has_failed);
            state.has_changed |= note(&mut state.slow, me, is_slow);
            state.has_changed |= note(&mut state.slow_links, me, has_slow_links);
            let is_more = std::mem::replace(&mut state.reported_queued, queued) != queued;
            if !std::mem::take(&mut state.has_changed) && !is_more {
                return;
            }
            state.incarnations.own.clone()
        };
        let (nodes, incarnations) =
            connected.iter().map(|(node, incarnation)| (node.0, *incarnation)).unzip();
        let report = frame::PeerStatus {
            nodes,
            cluster_version: CLUSTER_VERSION,
            queued,
            incarnations,
            has_failed,
            is_slow,
            has_slow_links,
        };
        for node in connected.into_keys() {
            self.gateway.send(node, Kind::PeerStatus(report.clone()));
        }
    }
}
