//! Verifies each table file, and checks that it covers the compacted part of the log.
//!
//! A start rebuilds a missing file, which is correct only while the log is complete.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::disk::Disk;
use replication::Group;
use runtime::observe::codes;
use storage::tables::{Options, snapshot};
use storage::{GroupLog, Recovered, Roster};

use super::{Finding, finding_of};
use crate::tables_file;

/// The range of a partition's entries that the WAL retains.
#[derive(Debug, Clone, Copy)]
struct Entries {
    /// The last compacted index. The table file must cover it.
    after: u64,
    last: u64,
}

impl Entries {
    const NONE: Self = Self { after: 0, last: 0 };
    /// For a corrupt log, which is reported separately.
    const UNKNOWN: Self = Self { after: 0, last: u64::MAX };

    /// Whether the log is intact and was never compacted.
    fn are_all(self) -> bool {
        self.after == 0 && (1..u64::MAX).contains(&self.last)
    }

    fn of(log: &GroupLog) -> Self {
        let after = Group::compacted(log).index.max(log.compacted);
        Self { after, last: log.last().max(after) }
    }
}

/// The retained log range for each table file.
#[derive(Debug)]
pub(super) struct RetainedRanges {
    files: BTreeMap<PathBuf, Entries>,
    /// The range for files that have no group in the WAL.
    others: Entries,
}

impl RetainedRanges {
    /// Derives the ranges for the files in the directory `tables`.
    pub(super) fn of(log: &Recovered, tables: &Path) -> Self {
        let damaged = log.quarantined.keys().map(|group| (*group, Entries::UNKNOWN));
        let sound = log.groups.iter().chain(&log.salvageable).map(|(group, log)| (*group, Entries::of(log)));
        let files = damaged.chain(sound).map(|(group, left)| (tables.join(tables_file(group)), left));
        let others = match log.roster {
            Roster::Complete => Entries::NONE,
            Roster::GroupsMayBeMissing => Entries::UNKNOWN,
        };
        Self { files: files.collect(), others }
    }

    /// For an unreadable WAL.
    pub(super) fn unknown() -> Self {
        Self { files: BTreeMap::new(), others: Entries::UNKNOWN }
    }
}

/// Verifies every table file that exists or is expected in a directory.
pub(super) fn examine(overlay: &Arc<dyn Disk>, dir: &Path, left: RetainedRanges) -> Vec<Finding> {
    match files(overlay, dir, left) {
        Ok(files) => files.iter().flat_map(|(file, left)| examine_one(overlay, file, *left)).collect(),
        Err(error) => vec![Finding {
            place: dir.display().to_string(),
            detail: error.to_string(),
            code: Some(&codes::DATA_DIR_UNUSABLE),
        }],
    }
}

/// Verifies a table file that has no log, if it exists.
pub(super) fn examine_alone(overlay: &Arc<dyn Disk>, path: &Path) -> Vec<Finding> {
    if overlay.exists(path).unwrap_or(true) {
        examine_one(overlay, path, Entries::UNKNOWN)
    } else {
        Vec::new()
    }
}

fn files(
    overlay: &Arc<dyn Disk>,
    dir: &Path,
    left: RetainedRanges,
) -> io::Result<BTreeMap<PathBuf, Entries>> {
    let there = if overlay.exists(dir)? { overlay.list(dir)? } else { Vec::new() };
    let there = there.into_iter().filter(|file| file.extension().is_some_and(|kind| kind == "redb"));
    let mut files: BTreeMap<PathBuf, Entries> = there.map(|file| (file, left.others)).collect();
    let known = left.files.into_iter();
    let matters = known.filter(|(file, entries)| entries.after > 0 || files.contains_key(file));
    let matters: Vec<(PathBuf, Entries)> = matters.collect();
    files.extend(matters);
    Ok(files)
}

fn examine_one(overlay: &Arc<dyn Disk>, path: &Path, left: Entries) -> Vec<Finding> {
    let place = path.display().to_string();
    let exists = overlay.exists(path).unwrap_or(true);
    // Open it as startup does: a snapshot may be about to replace the file.
    let every_page = Options { verify_bytes_max: u64::MAX, ..Options::default() };
    let opened = snapshot::open(Arc::clone(overlay), path, left.after, every_page);
    let mut findings = match opened.and_then(|tables| Ok((tables.applied()?.index, tables.scrub()?))) {
        Ok((applied, report)) if report.damage.is_empty() => {
            let apart = missing(exists, applied, left);
            let code = apart.is_some().then_some(&codes::TABLES_APART);
            let intact = || format!("{} rows, {} bytes, all intact", report.items, report.bytes);
            vec![Finding { place, detail: apart.unwrap_or_else(intact), code }]
        }
        Ok((_, report)) => {
            let damaged = report.damage.into_iter();
            damaged
                .map(|detail| Finding { place: place.clone(), detail, code: Some(&codes::TABLES_CORRUPT) })
                .collect()
        }
        Err(error) => vec![finding_of(&error, path)],
    };
    let damaged = findings.last_mut().filter(|finding| finding.code == Some(&codes::TABLES_CORRUPT));
    if let Some(damaged) = damaged.filter(|_| left.are_all()) {
        damaged.detail += "; the WAL holds all its data: move the file away, and the next start rebuilds it";
    }
    findings
}

/// Describes the entries that are in neither the log nor a table file at index `applied`.
fn missing(exists: bool, applied: u64, Entries { after, last }: Entries) -> Option<String> {
    if applied < after && !exists {
        Some(format!("the file is missing, and the log begins after entry {after}"))
    } else if applied < after {
        Some(format!("the file ends at entry {applied}, but the log begins after entry {after}"))
    } else if applied > last {
        Some(format!("the file has applied entry {applied}, but the log ends at entry {last}"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use platform::fault::SimDisk;
    use storage::tables::{Applied, Batch, Durability, Tables};
    use storage::{GroupKey, Record, Wal};

    use super::*;
    use crate::doctor::examine_on;

    const GROUP: GroupKey = GroupKey { partition: 1 << 32, lineage: 1, replica: 1 };
    const FILE: &str = "/data/tables/hub-1-partition-0.redb";

    /// The findings for a log with entries 13 to 20 and a table file at `applied`.
    fn found(applied: Option<u64>) -> Vec<Finding> {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let log = Path::new("/data/log");
        let (mut log, _) = Wal::open(Arc::clone(&disk), log, storage::log::Options::small()).unwrap();
        let entries = vec![Bytes::from_static(b"entry"); 20];
        let entries = Record::Entries { group: GROUP, first: 1, entries };
        let compacted = Record::Compacted { group: GROUP, upto: 12 };
        log.append(&[Record::Opened { group: GROUP }, entries, compacted]).unwrap();
        log.close().unwrap();
        if let Some(index) = applied {
            let tables = Tables::open(Arc::clone(&disk), Path::new(FILE), Options::default()).unwrap();
            let applied = Applied { index, ..Applied::default() };
            tables.store(Batch { writes: Vec::new(), applied }, Durability::Checkpoint).unwrap();
        }
        let mut findings = examine_on(&disk, Path::new("/data"));
        findings.retain(|finding| finding.place == FILE);
        findings
    }

    #[test]
    fn table_file_behind_the_compaction_point_is_reported() {
        for (applied, expected) in
            [(None, "is missing"), (Some(11), "ends at entry 11"), (Some(21), "log ends at")]
        {
            let findings = found(applied);
            assert!(findings.len() == 1 && findings[0].is_damage(), "{findings:?}");
            assert!(findings[0].detail.contains(expected), "{findings:?}");
        }
        for applied in [12, 20] {
            let findings = found(Some(applied));
            assert!(findings.len() == 1 && !findings[0].is_damage(), "{findings:?}");
        }
    }

    #[test]
    fn corrupt_table_file_may_be_moved_away_only_if_its_log_is_complete() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        drop(Tables::open(Arc::clone(&disk), Path::new(FILE), Options::default()).unwrap());
        disk.open(Path::new(FILE), platform::Mode::ReadWrite).unwrap().set_len(0).unwrap();
        let lefts = [
            Entries { after: 0, last: 20 },
            Entries { after: 12, last: 20 },
            Entries::UNKNOWN,
            Entries::NONE,
        ];
        let may =
            lefts.map(|left| examine_one(&disk, Path::new(FILE), left)[0].detail.contains("move the file"));
        assert_eq!(may, [true, false, false, false]);
    }
}
