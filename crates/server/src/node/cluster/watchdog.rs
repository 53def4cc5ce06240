//! Notices that this node has stalled, or that its disk or its links are slow, and lets others lead meanwhile.
//!
//! A disk that hangs gives no error, and its node goes on answering others: nobody would miss it. So whoever may wait
//! for the disk has a pulse, and this task, which never does, looks at them. Not here: what a replica does about it
//! (`partition::replica::leadership`), and other nodes (`peer_handler`).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use tokio::time::MissedTickBehavior;

use crate::node::Node;
use crate::observe::codes;
use crate::observe::pulse::LOOKS;
use crate::partition::address::Address;
use crate::partition::messages::Event;

/// Watches the node until `stop`. To be run as a task of its own.
pub async fn run(node: Arc<Node>, stop: impl Future<Output = ()>) {
    let runners = node.runners.iter().map(|runner| ("a runner", runner.pulse()));
    let pulses =
        [("the log", node.log.pulse()), ("following the catalog", &node.hearing.following)].into_iter();
    let mut watched: Vec<_> = pulses.chain(runners).map(|(who, pulse)| (who, pulse.watched())).collect();
    let mut looks = tokio::time::interval(node.config.storage.stall_after / LOOKS);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stop = pin!(stop);
    loop {
        tokio::select! {
            biased;
            () = &mut stop => return,
            _ = looks.tick() => {}
        }
        let stalled = watched.iter_mut().filter_map(|(who, pulse)| pulse.look().then_some(*who));
        node.tell_stalled(&stalled.collect::<Vec<_>>());
        if node.tables_lag() {
            node.log.limp().shows();
        }
        node.tell_slow(&codes::SYNC_SLOW, &node.metrics.log.disk_slow, node.log.limp().look());
        node.tell_slow(
            &codes::LINKS_SLOW,
            &node.metrics.partitions.links_slow,
            node.hearing.leasing.look_at_links(),
        );
    }
}

impl Node {
    /// Runs the one task that follows the catalog. It renews the node's lease too, and at times waits for the disk.
    pub async fn watch_following(&self, following: impl Future<Output = ()>) {
        let mut following = pin!(following);
        poll_fn(|context| self.hearing.following.step(|| following.as_mut().poll(context))).await;
    }

    fn tell_slow(&self, what: &codes::Code, shown: &Gauge, is_slow: bool) {
        let was_slow = shown.set(is_slow.into()) != 0;
        match (was_slow, is_slow) {
            (false, true) => tracing::warn!(code = what.id, "{}, time after time", what.title),
            (true, false) => tracing::info!(over = what.id, "what was slow has not been for a while"),
            (false, false) | (true, true) => return,
        }
        self.tell_heard();
    }

    fn tell_stalled(&self, who: &[&str]) {
        let is_stalled = !who.is_empty();
        let was_stalled = self.metrics.log.stalled.set(is_stalled.into()) != 0;
        if is_stalled || was_stalled {
            // With each look, since a replica may have been opened meanwhile; the end is said once.
            let send = if is_stalled { Address::send_unless_flooded } else { Address::send };
            self.seats.all().iter().for_each(|(_, address)| send(address, Event::Stalled(is_stalled)));
            self.tell_heard();
        }
        // Last, since these lines may go to the same disk.
        match (was_stalled, is_stalled) {
            (false, true) => {
                tracing::error!(code = codes::STALLED.id, who = who.join(", "), "the node has stalled")
            }
            (true, false) => tracing::info!("the node goes on after it had stalled"),
            (false, false) | (true, true) => {}
        }
    }
}
