//! Runs one cluster under seeded random faults, so that their effects accumulate.
//!
//! Each round has its own orders and one target node, and checks every order. `OUTLAST_SMOKE_SEED` selects other
//! faults, but their timing depends on the machine. `OUTLAST_SMOKE_ROUNDS` makes the run longer.
//! The parent module tests each fault separately.

#![expect(clippy::print_stdout, reason = "a test that fails shows the rounds that led there")]

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Instant;

use super::wires::Wires;
use super::{cluster, degraded_network, fail_a_sync};
use crate::cluster::{Cluster, ORDERS, Shop, orders};

const ROUNDS: usize = 7;

#[derive(Debug, Clone, Copy)]
enum Fault {
    Killed,
    Stopped,
    Stall,
    SyncFails,
    /// The node's outgoing packets are dropped.
    Mute,
    /// The node's incoming packets are dropped.
    Deaf,
    /// The node is partitioned from one other.
    Apart,
}

const FAULTS: [Fault; 7] =
    [Fault::Killed, Fault::Stopped, Fault::Stall, Fault::SyncFails, Fault::Mute, Fault::Deaf, Fault::Apart];

#[derive(Debug)]
struct Round {
    number: usize,
    fault: Fault,
    victim: usize,
    /// The target's clock offset during the fault, in seconds.
    clock: i64,
    /// The nodes of the worker and the client.
    shop: (usize, usize),
    /// Acknowledged orders before the fault starts, and finished orders before it ends.
    span: (usize, usize),
}

impl Round {
    fn draw(seed: &str, number: usize) -> Self {
        let below = |bound: usize, what: &str| {
            let mut hasher = DefaultHasher::new();
            (seed, number, what).hash(&mut hasher);
            usize::try_from(hasher.finish() % bound as u64).expect("it is below the bound")
        };
        let victim = below(3, "victim");
        let other = |what| (victim + 1 + below(2, what)) % 3;
        Self {
            number,
            fault: FAULTS[below(FAULTS.len(), "fault")],
            victim,
            clock: [0, 0, 300, -300][below(4, "clock")],
            shop: (other("worker"), other("client")),
            span: (1 + below(ORDERS / 2, "begins"), 1 + below(ORDERS / 2, "ends")),
        }
    }

    fn play(&self, wires: &Wires, cluster: &mut Cluster) {
        let worker = orders(cluster, "worker", self.shop.0);
        let mut shop = Shop::open_with(cluster, worker, self.shop.1, &format!("round-{}", self.number));
        shop.client.wait_for_lines(self.span.0, "acknowledged");
        wires.set_clock(self.victim, self.clock);
        self.around(wires, cluster, || shop.client.wait_for_lines(self.span.1, "finished"));
        wires.set_clock(self.victim, 0);
        println!("calls that were made again: {}", shop.judge());
        cluster.has_leaders();
    }

    /// Injects the fault for the duration of `meanwhile`.
    fn around(&self, wires: &Wires, cluster: &mut Cluster, meanwhile: impl FnOnce()) {
        let (victim, next, last) = (self.victim, (self.victim + 1) % 3, (self.victim + 2) % 3);
        let cut = |links: [(usize, usize); 2], is_cut| links.map(|(from, to)| wires.cut(from, to, is_cut));
        let links = match self.fault {
            Fault::Mute => [(victim, next), (victim, last)],
            Fault::Deaf => [(next, victim), (last, victim)],
            Fault::Apart => [(victim, next), (next, victim)],
            Fault::Stall => {
                cluster.nodes[victim].signal("STOP");
                meanwhile();
                return cluster.nodes[victim].signal("CONT");
            }
            Fault::Killed | Fault::Stopped => {
                if let Fault::Killed = self.fault {
                    cluster.kill(victim)
                } else {
                    cluster.stop(victim)
                }
                meanwhile();
                return cluster.start_again(victim);
            }
            Fault::SyncFails => {
                let fails = fail_a_sync(cluster, victim);
                meanwhile();
                drop(fails);
                cluster.kill(victim);
                return cluster.start_again(victim);
            }
        };
        cut(links, true);
        meanwhile();
        cut(links, false);
    }
}

pub(super) fn run() {
    let seed = std::env::var("OUTLAST_SMOKE_SEED").unwrap_or_default();
    let (began, (wires, mut cluster)) = (Instant::now(), cluster(degraded_network()));
    let rounds =
        std::env::var("OUTLAST_SMOKE_ROUNDS").map_or(ROUNDS, |it| it.parse().expect("it is a number"));
    for number in 0..rounds {
        let round = Round::draw(&seed, number);
        println!("after {:.0?}: {round:?}", began.elapsed());
        round.play(&wires, &mut cluster);
    }
}
