//! RotChangesNoLog: after any bit flips in a WAL, each group is recovered exactly (also by
//! salvage), quarantined, or notified of a truncated tail.
//!
//! QuarantineHasItsDamage: a group is quarantined only if the WAL can locate corruption.
//!
//! Checked on copies of the disk that a run leaves behind, and at each start in `log_alone`.

use std::path::Path;
use std::sync::Arc;

use platform::Disk as _;
use platform::fault::{SimDisk, SimEntropy};
use storage::log::{GroupLog, Recovered, Roster, Tail, Wal};
use storage::testing::model::Model;

use crate::cluster::process::{LOG, log_options};
use crate::violation::{Violation, require};

const COPIES: u64 = 6;
/// Maximum bit flips per trial.
pub(crate) const FLIPS_MAX: usize = 3;
/// Maximum distance between flips, in bytes, so that an append and its durability marker can both
/// be hit.
const NEAR: u64 = 1_500;

/// Returns how many groups were salvaged. The WAL must be closed.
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

/// Returns how many appends were recovered. `written` is the content after each append, and the
/// first `durable` were synced. Each of `flips` may truncate one append, which must be reported to
/// all groups.
pub fn on_opened(
    found: &Recovered,
    written: &[Model],
    durable: usize,
    flips: usize,
) -> Result<usize, Violation> {
    require(found.quarantined.is_empty() || !found.damage.is_empty(), "QuarantineHasItsDamage", || {
        format!("{:?}", found.quarantined)
    })?;
    let logs = || found.groups.iter().chain(&found.salvageable);
    let is_complete = found.roster == Roster::Complete;
    let is_found = |had: &Model| {
        let is_named = |group| found.groups.contains_key(group) || found.quarantined.contains_key(group);
        let whole = |log: &GroupLog| GroupLog { tail: Tail::Whole, ..log.clone() };
        logs().all(|(group, log)| had.groups.get(group) == Some(&whole(log)))
            && (!is_complete || had.groups.keys().all(is_named))
    };
    let is_reported = !is_complete || logs().all(|(_, log)| log.tail == Tail::Cut);
    let least = if is_reported { durable.saturating_sub(flips) } else { durable };
    let kept = written.iter().rposition(is_found).map(|last| last + 1);
    kept.filter(|kept| *kept >= least).ok_or_else(|| Violation {
        invariant: "RotChangesNoLog",
        detail: format!("{:?} was written, and {found:?} is found", written.last()),
    })
}

/// Returns `None` if recovery refuses the WAL.
fn open(disk: &SimDisk) -> Option<Recovered> {
    Wal::open(Arc::new(disk.clone()), Path::new(LOG), log_options()).ok().map(|(_, found)| found)
}

/// Flips one to three bits of a segment, usually the newest, and describes them.
pub(crate) fn flip(disk: &SimDisk, random: &SimEntropy) -> Option<String> {
    let mut segments = disk.list(Path::new(LOG)).ok()?;
    segments.retain(|path| path.extension().is_some_and(|kind| kind == "log"));
    let older = if random.chance(300) { random.below(segments.len() as u64) } else { 0 };
    let path = segments.iter().rev().nth(usize::try_from(older).ok()?)?;
    let used = disk.contents(path)?.iter().rposition(|byte| *byte != 0)? as u64;
    flip_before(disk, random, path, random.below(used + 1))
}

/// Flips one to three bits shortly before byte `last` of a segment, and describes them.
pub(crate) fn flip_before(disk: &SimDisk, random: &SimEntropy, path: &Path, last: u64) -> Option<String> {
    let offsets: Vec<_> =
        (0..=random.below(FLIPS_MAX as u64)).map(|_| last.saturating_sub(random.below(NEAR))).collect();
    offsets.iter().all(|at| disk.flip_bit(path, *at, 3)).then(|| format!("{} at {offsets:?}", path.display()))
}
