//! RotChangesNoLog: whatever bits of a node log flip, each group is found with exactly what it had, also where it is
//! salvaged; or it is in quarantine, or told that a tail was cut off.
//!
//! Tried on copies of a disk, with the log that a run has left there. Not here: what a node does next (`scenario`).

use std::path::Path;
use std::sync::Arc;

use platform::Disk as _;
use platform::fault::{SimDisk, SimEntropy};
use storage::log::{NodeLog, Recovered, Roster, Tail};

use crate::cluster::process::{LOG, log_options};
use crate::violation::{Violation, require};

const COPIES: u64 = 6;
/// Flips of one copy are within so many bytes of each other: what an append says of the one before may be lost too.
const NEAR: u64 = 1_500;

/// How many groups were salvaged. The log is idle, and nobody has it open.
pub fn try_on(disk: &SimDisk, seed: u64) -> Result<u64, Violation> {
    let Some(whole) = open(&disk.fork(seed)) else { return Ok(0) };
    let (random, mut salvaged) = (SimEntropy::new(seed ^ 0x726f_7400), 0);
    for _ in 0..COPIES {
        let copy = disk.fork(seed);
        let Some(flipped) = flip(&copy, &random) else { continue };
        let Some(found) = open(&copy).filter(|found| found.roster == Roster::Complete) else { continue };
        for (group, had) in &whole.groups {
            let log = found.groups.get(group).or_else(|| found.salvageable.get(group));
            let holds = match log {
                Some(log) => log == had || log.tail == Tail::Cut,
                None => found.quarantined.contains_key(group),
            };
            require(holds, "RotChangesNoLog", || format!("{flipped}: {group} had {had:?}, and has {log:?}"))?;
        }
        salvaged += found.salvageable.len() as u64;
    }
    Ok(salvaged)
}

/// `None`: it is refused.
fn open(disk: &SimDisk) -> Option<Recovered> {
    NodeLog::open(Arc::new(disk.clone()), Path::new(LOG), log_options()).ok().map(|(_, found)| found)
}

/// One to three bits of a segment, mostly of the newest; says which.
fn flip(disk: &SimDisk, random: &SimEntropy) -> Option<String> {
    let mut segments = disk.list(Path::new(LOG)).ok()?;
    segments.retain(|path| path.extension().is_some_and(|kind| kind == "log"));
    let older = if random.chance(300) { random.below(segments.len() as u64) } else { 0 };
    let path = segments.iter().rev().nth(usize::try_from(older).ok()?)?;
    let used = disk.contents(path)?.iter().rposition(|byte| *byte != 0)? as u64;
    let last = random.below(used + 1);
    let offsets: Vec<_> = (0..=random.below(3)).map(|_| last.saturating_sub(random.below(NEAR))).collect();
    offsets.iter().all(|at| disk.flip_bit(path, *at, 3)).then(|| format!("{} at {offsets:?}", path.display()))
}
