//! Runs a few seeds of each simulation, and checks that runs are deterministic.
//!
//! A release runs thousands (`cargo sim --seeds 2000`) and the seeded bugs (`cargo sim --mutants`). A failure prints
//! the command that reproduces it.

use std::process::Command;

use sim::{Options, Shape, run};

fn check(seeds: std::ops::Range<u64>, shape: Shape) {
    for seed in seeds {
        if let Err(failure) = run(Options { seed, shape, keep_trace: false }) {
            panic!("{}: run it again: cargo sim --seed {seed} {shape} --trace", failure.violation);
        }
    }
}

#[test]
fn one_voter_holds_all_invariants_on_every_seed() {
    check(0..40, Shape::Voters(1));
}

#[test]
fn three_voters_hold_all_invariants_on_every_seed() {
    check(0..20, Shape::Voters(3));
}

#[test]
fn clusters_converge_on_their_catalog_on_every_seed() {
    check(0..4, Shape::Cluster);
}

#[test]
fn backups_and_recoveries_pass_their_checkers() {
    for shape in [Shape::Backup, Shape::Recovery] {
        check(0..4, shape);
    }
}

#[test]
fn failovers_upgrades_and_links_pass_their_checkers() {
    for shape in [Shape::Flapping, Shape::Upgrade, Shape::Rollout, Shape::Clocks, Shape::Link] {
        check(0..10, shape);
    }
}

/// A seed's full trace, from a separate process.
fn trace(seed: u64, shape: Shape) -> Vec<u8> {
    let program = env!("CARGO_BIN_EXE_sim");
    let arguments = format!("--trace --seed {seed} {shape}");
    Command::new(program).args(arguments.split(' ')).output().expect("the simulation runs").stdout
}

#[test]
fn same_seed_in_two_processes_gives_the_same_trace_byte_for_byte() {
    for seed in 0..10 {
        // These runs are slower, and a few seeds are enough.
        let longer = [Shape::Cluster, Shape::Backup, Shape::Recovery].into_iter().filter(|_| seed < 3);
        for shape in [Shape::Voters(1), Shape::Voters(3)].into_iter().chain(longer) {
            let first = trace(seed, shape);
            assert!(first.len() > 1000, "seed {seed} does something");
            assert!(first == trace(seed, shape), "seed {seed} {shape} is not repeatable");
        }
    }
}
