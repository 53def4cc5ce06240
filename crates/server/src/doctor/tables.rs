//! Verifies each table file, and checks that it covers the compacted part of the log.
//!
//! A start rebuilds a missing file, which is correct only while the log is complete.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use platform::disk::Disk;
use replication::Group;
use storage::tables::{Options, snapshot};
use storage::{GroupLog, Recovered, Roster};

use super::{Finding, finding_of};
use crate::node::tables_file;
use crate::observe::codes;

/// The entries of one partition that the log still has.
#[derive(Debug, Clone, Copy)]
struct Entries {
    /// Those up to this one are gone, because the table file has what they changed.
    after: u64,
    last: u64,
}

impl Entries {
    const NONE: Self = Self { after: 0, last: 0 };
    /// The log is damaged, as is told elsewhere.
    const UNKNOWN: Self = Self { after: 0, last: u64::MAX };

    /// Whether the log is sound, and has let none of them go.
    fn are_all(self) -> bool {
        self.after == 0 && (1..u64::MAX).contains(&self.last)
    }

    fn of(log: &GroupLog) -> Self {
        let after = Group::compacted(log).index.max(log.compacted);
        Self { after, last: log.last().max(after) }
    }
}

/// What the log has left for each table file.
#[derive(Debug)]
pub(super) struct Left {
    files: BTreeMap<PathBuf, Entries>,
    /// For those of which the log says nothing.
    others: Entries,
}

impl Left {
    /// For the files in the directory `tables`.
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

    /// The log cannot be read.
    pub(super) fn unknown() -> Self {
        Self { files: BTreeMap::new(), others: Entries::UNKNOWN }
    }
}

/// Reads every table file that is in a directory, or should be.
pub(super) fn examine(glass: &Arc<dyn Disk>, dir: &Path, left: Left) -> Vec<Finding> {
    match files(glass, dir, left) {
        Ok(files) => files.iter().flat_map(|(file, left)| examine_one(glass, file, *left)).collect(),
        Err(error) => vec![Finding {
            place: dir.display().to_string(),
            detail: error.to_string(),
            code: Some(&codes::DATA_DIR_UNUSABLE),
        }],
    }
}

/// Reads a table file that no log belongs to, if it is there.
pub(super) fn examine_alone(glass: &Arc<dyn Disk>, path: &Path) -> Vec<Finding> {
    if glass.exists(path).unwrap_or(true) { examine_one(glass, path, Entries::UNKNOWN) } else { Vec::new() }
}

fn files(glass: &Arc<dyn Disk>, dir: &Path, left: Left) -> io::Result<BTreeMap<PathBuf, Entries>> {
    let there = if glass.exists(dir)? { glass.list(dir)? } else { Vec::new() };
    let there = there.into_iter().filter(|file| file.extension().is_some_and(|kind| kind == "redb"));
    let mut files: BTreeMap<PathBuf, Entries> = there.map(|file| (file, left.others)).collect();
    let known = left.files.into_iter();
    let matters = known.filter(|(file, entries)| entries.after > 0 || files.contains_key(file));
    let matters: Vec<(PathBuf, Entries)> = matters.collect();
    files.extend(matters);
    Ok(files)
}

fn examine_one(glass: &Arc<dyn Disk>, path: &Path, left: Entries) -> Vec<Finding> {
    let place = path.display().to_string();
    let is_there = glass.exists(path).unwrap_or(true);
    // As a start does: another replica's rows may be about to take the file's place.
    let every_page = Options { verify_bytes_max: u64::MAX, ..Options::default() };
    let opened = snapshot::open(Arc::clone(glass), path, left.after, every_page);
    let mut findings = match opened.and_then(|tables| Ok((tables.applied()?.index, tables.scrub()?))) {
        Ok((applied, report)) if report.damage.is_empty() => {
            let apart = missing(is_there, applied, left);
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

/// What neither the log has nor a table file with the changes of all entries up to `applied`.
fn missing(is_there: bool, applied: u64, Entries { after, last }: Entries) -> Option<String> {
    if applied < after && !is_there {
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

    /// A log that has entries 13 to 20 of a partition, and its table file at some entry.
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
    fn a_table_file_that_lacks_what_the_log_has_let_go_is_told() {
        for (applied, said) in
            [(None, "is missing"), (Some(11), "ends at entry 11"), (Some(21), "log ends at")]
        {
            let findings = found(applied);
            assert!(findings.len() == 1 && findings[0].is_damage(), "{findings:?}");
            assert!(findings[0].detail.contains(said), "{findings:?}");
        }
        for applied in [12, 20] {
            let findings = found(Some(applied));
            assert!(findings.len() == 1 && !findings[0].is_damage(), "{findings:?}");
        }
    }

    #[test]
    fn only_a_damaged_file_whose_log_has_everything_may_be_moved_away() {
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
