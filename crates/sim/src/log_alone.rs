//! Simulates the WAL without Raft, which covers far more restarts, segments and corruption in the
//! same time.
//!
//! Groups alternate between busy and idle. Bits flip while the WAL is open or closed, both anywhere
//! and in its last appends. As in a cluster, damaged groups are salvaged or destroyed and the WAL
//! continues. `checkers::corruption` checks each start.

use std::path::Path;
use std::sync::Arc;

use platform::fault::{Restart, SimDisk, SimEntropy};
use storage::log::{Roster, Wal};
use storage::testing::model::{Model, Workload};
use storage::{Error, Record};

use crate::checkers::corruption;
use crate::cluster::process::{LOG, log_options};
use crate::marks::Marks;
use crate::violation::Violation;

const GROUPS: u64 = 5;
const INCARNATIONS: u64 = 32;

/// Runs the WAL-only simulation for one seed.
pub(crate) fn play(seed: u64, marks: &mut Marks) -> Result<(), Violation> {
    let random = SimEntropy::new(seed ^ 0x616c_6f6e_6500);
    let mut alone = WalSimulation::new(&random);
    for _ in 0..INCARNATIONS {
        match alone.start()? {
            Some((log, damaged)) => alone.live(log, &damaged, marks)?,
            None => alone = WalSimulation::new(&random),
        }
    }
    alone.start().map(drop)
}

/// A disk and the history of appends to its WAL.
struct WalSimulation<'a> {
    random: &'a SimEntropy,
    disk: SimDisk,
    workload: Workload,
    /// The log's initial contents, then its contents after each surviving append.
    written: Vec<Model>,
    /// How many of these were durable.
    durable: usize,
    /// Where bits have flipped since the last start.
    flipped: Vec<String>,
    /// Whether any bit has ever flipped, in which case the log may refuse to open.
    is_corrupted: bool,
}

impl<'a> WalSimulation<'a> {
    fn new(random: &'a SimEntropy) -> Self {
        let seed = random.below(u64::MAX);
        Self {
            random,
            disk: SimDisk::new(seed),
            workload: Workload::new(seed, GROUPS, if random.chance(600) { 1_000 } else { 100 }),
            written: vec![Model::default()],
            durable: 1,
            flipped: Vec::new(),
            is_corrupted: false,
        }
    }

    /// Opens the log, and returns it with the records that destroy its quarantined groups. `None` if the node must be
    /// replaced.
    fn start(&mut self) -> Result<Option<(Wal, Vec<Record>)>, Violation> {
        let (mut log, mut found) = match Wal::open(Arc::new(self.disk.clone()), Path::new(LOG), log_options())
        {
            Ok(opened) => opened,
            Err(_) if self.is_corrupted => return Ok(None),
            Err(error) => return Err(Violation { invariant: "NodeOpens", detail: error.to_string() }),
        };
        let flipped = std::mem::take(&mut self.flipped);
        let kept =
            corruption::on_opened(&found, &self.written, self.durable, flipped.len() * corruption::FLIPS_MAX);
        self.durable =
            kept.map_err(|it| Violation { detail: format!("{flipped:?}: {}", it.detail), ..it })?;
        self.written.truncate(self.durable);
        if found.roster != Roster::Complete {
            return Ok(None);
        }
        log.salvage(&mut found).map_err(|error| halted(&error))?;
        Ok(Some((log, found.quarantined.into_keys().map(|group| Record::Destroyed { group }).collect())))
    }

    fn live(&mut self, mut log: Wal, damaged: &[Record], marks: &mut Marks) -> Result<(), Violation> {
        marks.reach_times("log went on after a quarantine", damaged.len() as u64);
        let worked = self.append(&mut log, damaged).and_then(|()| self.work(&mut log, marks));
        let ended = worked.and_then(|()| self.end(log));
        if let Some(error) = ended.err().filter(|_| !self.disk.is_halted()) {
            return Err(halted(&error));
        }
        self.disk.restart(if self.random.chance(700) { Restart::PowerCut } else { Restart::ProcessKilled });
        while self.random.chance(500) {
            self.inject_corruption();
        }
        Ok(())
    }

    fn work(&mut self, log: &mut Wal, marks: &mut Marks) -> Result<(), Error> {
        // Short process lifetimes exercise recovery; long ones recycle corrupt segments.
        let batches = if self.random.chance(250) { 200 } else { 40 };
        let mut busy = self.random.below(1 << GROUPS);
        for _ in 0..10 + self.random.below(batches) {
            if self.random.chance(30) {
                busy = self.random.below(1 << GROUPS);
            }
            let batch = self.next_batch(busy);
            self.append(log, &batch)?;
            if self.random.chance(8) {
                marks.reach("log rotted while it was written");
                self.inject_corruption();
            }
        }
        if log.usage().unreadable.is_some() {
            marks.reach("rot kept a segment from being recycled");
        }
        Ok(())
    }

    /// Stops cleanly, while idle, between two appends, or during one.
    fn end(&mut self, mut log: Wal) -> Result<(), Error> {
        match self.random.below(6) {
            0 => log.close(),
            1 => log.note_durable(),
            2 => Ok(()),
            _ => {
                self.disk.crash_at_io(self.disk.counters().ios + self.random.below(8));
                loop {
                    let batch = self.next_batch(u64::MAX);
                    self.append(&mut log, &batch)?;
                }
            }
        }
    }

    /// Records for the groups whose bit is set in `busy`. Occasionally a group compacts its whole log, as after a
    /// checkpoint.
    fn next_batch(&mut self, busy: u64) -> Vec<Record> {
        self.workload.model = self.written.last().cloned().unwrap_or_default();
        let mut batch = self.workload.next_batch();
        let logs = self.workload.model.groups.iter().filter(|_| self.random.chance(30));
        batch.extend(logs.map(|(group, log)| Record::Compacted { group: *group, upto: log.last() }));
        batch.retain(|record| busy & (1 << record.group().partition) != 0);
        batch
    }

    fn append(&mut self, log: &mut Wal, records: &[Record]) -> Result<(), Error> {
        if records.is_empty() {
            return Ok(());
        }
        let mut model = self.written.last().cloned().unwrap_or_default();
        model.apply(records);
        self.written.push(model);
        log.append(records)?;
        log.sync()?;
        self.durable = self.written.len();
        Ok(())
    }

    fn inject_corruption(&mut self) {
        let last = storage::testing::corruption::unmarked_append(&self.disk, Path::new(LOG));
        let flipped = match last.filter(|_| self.random.chance(700)) {
            Some((path, place)) => {
                corruption::flip_before(&self.disk, self.random, &path, place.end as u64 - 1)
            }
            None => corruption::flip(&self.disk, self.random),
        };
        self.flipped.extend(flipped);
        self.is_corrupted = true;
    }
}

fn halted(error: &Error) -> Violation {
    Violation { invariant: "NothingHalts", detail: error.to_string() }
}
