//! Crashes the WAL at every I/O of a workload, by power cut and by killing the process.
//!
//! Synced appends must survive, unsynced ones may survive only as a prefix of complete appends, and no group may be
//! quarantined.

use std::path::Path;
use std::sync::Arc;

use platform::Disk;
use platform::fault::{Restart, SimDisk};
use storage::log::{Options, Wal};
use storage::testing::model::{Model, Workload};

const DIR: &str = "/data/log";

/// Uses an unguessable first ordinal, as the server does.
fn options() -> Options {
    Options { first_ordinal: 0x1234_5678_9abc, ..Options::small() }
}

/// The synced state, and every state that an unsynced suffix may leave.
struct Expectation {
    possible: Vec<Model>,
}

/// Runs the workload until it ends or the disk halts.
fn run(disk: &SimDisk, workload: &mut Workload, batches: usize) -> Expectation {
    let mut possible = vec![workload.model.clone()];
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let Ok((mut log, found)) = Wal::open(shared, Path::new(DIR), options()) else {
        return Expectation { possible };
    };
    assert_eq!(found.groups, workload.model.groups, "what is found is what is expected");
    for number in 0..batches {
        let batch = workload.next_batch();
        let accepted = log.append(&batch);
        possible.push(workload.model.clone());
        if accepted.is_err() {
            break;
        }
        if number % 3 == 2 {
            if log.sync().is_err() {
                break;
            }
            possible.clear();
            possible.push(workload.model.clone());
        }
        if number % 7 == 6 && log.note_durable().is_err() {
            break;
        }
    }
    if log.close().is_ok() {
        possible = vec![workload.model.clone()];
    }
    Expectation { possible }
}

/// Reopens and checks the log, and returns its contents as the baseline for the next run.
fn verify(disk: &SimDisk, expected: &Expectation, label: &str) -> Model {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let (log, found) = match Wal::open(shared, Path::new(DIR), options()) {
        Ok(opened) => opened,
        Err(error) => panic!("{label}: the log opens after a crash, not {error}"),
    };
    assert!(
        found.quarantined.is_empty() && found.damage.is_empty(),
        "{label}: a crash is no corruption: {found:?}"
    );
    let model = Model::of(found.groups);
    assert!(expected.possible.contains(&model), "{label}: what was synced is there, and nothing torn");
    drop(log);
    model
}

fn crash_at_every_io(seed: u64, groups: u64, entry_bytes_max: u64, batches: usize) {
    let baseline = SimDisk::new(seed);
    let last = {
        run(&baseline, &mut Workload::new(seed, groups, entry_bytes_max), batches);
        baseline.counters().ios
    };
    for io in 0..last {
        for how in [Restart::PowerCut, Restart::ProcessKilled] {
            let label = format!("seed {seed}, {how:?} at I/O {io} of {last}");
            let disk = SimDisk::new(seed ^ io << 8);
            disk.crash_at_io(io);
            let expected = run(&disk, &mut Workload::new(seed, groups, entry_bytes_max), batches);
            disk.restart(how);
            let found = verify(&disk, &expected, &label);
            // Recovered data is durable, so a second power cut loses nothing.
            disk.restart(Restart::PowerCut);
            let again = verify(&disk, &Expectation { possible: vec![found.clone()] }, &label);
            assert_eq!(again, found, "{label}");
        }
    }
}

#[test]
fn a_crash_at_any_io_keeps_what_was_synced() {
    crash_at_every_io(1, 2, 60, 24);
}

#[test]
pub(crate) fn a_crash_at_any_io_while_recycling_keeps_what_was_synced() {
    crash_at_every_io(2, 3, 1500, 70);
}

#[test]
fn a_crash_at_any_io_of_large_appends_keeps_what_was_synced() {
    crash_at_every_io(3, 2, 9000, 16);
}

#[test]
pub(crate) fn a_crash_at_any_io_of_many_seeds_keeps_what_was_synced() {
    for seed in 10..14 {
        crash_at_every_io(seed, 5, 300, 40);
    }
}

#[test]
fn closing_the_log_syncs_a_pending_durability_marker() {
    for seed in 0..30 {
        let disk = SimDisk::new(seed);
        let mut workload = Workload::new(seed, 2, 60);
        // With seven batches, the marker is the last write before closing.
        let expected = run(&disk, &mut workload, 7);
        disk.restart(Restart::PowerCut);
        verify(&disk, &expected, &format!("seed {seed}"));
    }
}
