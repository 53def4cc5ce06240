//! Interrupts a lease move after each possible number of partitions has its epoch. The move is then resumed or aborted,
//! or its target is lost. The hub must end with one owner and never have two.
//!
//! Uses the production state machines. `models::lease` explores all interleavings with fewer partitions.

use engine::catalog::{Lease, Reply, lease};
use engine::id::HubId;
use engine::partition::command::{Command, RaiseEpoch};
use engine::partition::view;

use crate::catalog::{Line, Machine as Catalog};
use crate::support::{LINEAGE, Machine, Memory};

const PARTITIONS: u32 = 8;

/// A hub of eight partitions that is moving from `west` to `east`, and its lease controller.
struct Hub {
    catalog: Catalog,
    partitions: Vec<Machine>,
}

impl Hub {
    fn mid_move() -> Self {
        let mut hub = Self { catalog: Catalog::default(), partitions: Vec::new() };
        for site in ["west", "east", "south"] {
            hub.submit(&format!("register {site} join={site} site={site}"));
        }
        hub.submit(&format!("create-hub orders partitions={PARTITIONS} owner=west"));
        hub.partitions.resize_with(PARTITIONS as usize, || Machine::new(Memory::Keeps));
        hub.raise(PARTITIONS as usize, (1, "west"));
        hub.submit("move-lease 1 version=1 to=east cause=hand-over op=o1");
        hub
    }

    fn submit(&mut self, line: &str) -> Reply {
        self.catalog.apply(Line::of(line).command())
    }

    fn lease(&self) -> Lease {
        self.catalog.see(|rows| lease(rows, HubId(1))).unwrap()
    }

    /// Sends the epoch and owner to the first `count` partitions.
    fn raise(&mut self, count: usize, (lease, owner): (u64, &str)) {
        for (partition, machine) in (0..).zip(&mut self.partitions).take(count) {
            machine.apply(Command::RaiseEpoch(RaiseEpoch {
                lineage: LINEAGE,
                lease,
                owner: owner.to_owned(),
                app: String::new(),
                partition,
                partitions: PARTITIONS,
            }));
        }
    }

    /// Completes the move from the lease record alone.
    fn advance_move(&mut self) {
        let moving = self.lease().moving.unwrap();
        self.raise(PARTITIONS as usize, (moving.epoch, &moving.to));
        let granted = self.submit(&format!("grant-lease 1 epoch={} to={}", moving.epoch, moving.to));
        assert!(matches!(granted, Reply::Lease(_)), "{granted:?}");
    }

    fn owners(&mut self) -> Vec<(u64, String)> {
        let owner = |machine: &mut Machine| {
            let meta = machine.submit(view::meta);
            (meta.epoch.lease.0, meta.owner)
        };
        self.partitions.iter_mut().map(owner).collect()
    }
}

#[test]
fn a_move_interrupted_after_any_number_of_partitions_ends_with_one_owner() {
    let cases = [
        ("", "east"),
        ("move-lease 1 version=2 to=west cause=given-up", "west"),
        ("move-lease 1 version=2 to=south cause=failover", "south"),
    ];
    for (raised, (then, owner)) in (0..=8).flat_map(|raised| cases.map(|case| (raised, case))) {
        let mut hub = Hub::mid_move();
        hub.raise(raised, (2, "east"));
        let expected = |at| if at < raised { (2, "east".to_owned()) } else { (1, "west".to_owned()) };
        assert_eq!(hub.owners(), (0..8).map(expected).collect::<Vec<_>>(), "each has one owner meanwhile");
        if !then.is_empty() {
            assert!(matches!(hub.submit(then), Reply::Lease(_)), "{then}");
        }
        hub.advance_move();
        // The original controller wakes up and continues where it stopped.
        hub.raise(PARTITIONS as usize, (2, "east"));
        hub.submit("grant-lease 1 epoch=2 to=east");
        let lease = hub.lease();
        assert_eq!((lease.owner.as_str(), lease.moving.is_none()), (owner, true), "{raised} raised, {then}");
        assert_eq!(hub.owners(), vec![(lease.epoch, owner.to_owned()); 8], "{raised} raised, {then}");
    }
}
