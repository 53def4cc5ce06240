//! Verifies a data directory offline, by reading the whole WAL and every table.
//!
//! It runs the normal startup code on a copy-on-write disk (`overlay_disk`), so it finds what a start would
//! find and changes nothing. Only [`salvage`] and [`end_doubt`] write.

mod overlay_disk;
mod recovery;
mod tables;

use std::path::Path;
use std::sync::Arc;

use engine::cluster_version::CLUSTER_VERSION;
use peers::identity::files::Files;
use platform::disk::Disk;
use runtime::observe::codes::{self, Code};
use storage::{Error, Recovered, Roster, Wal};

pub use self::overlay_disk::OverlayDisk;
pub use self::recovery::{end_doubt, end_doubt_in};
use crate::node_lease::lineages;

/// One result of the verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The file or directory, and the position in it where one is known.
    pub place: String,
    /// The description for the operator.
    pub detail: String,
    /// The error code; `None` if there is no problem.
    pub code: Option<&'static Code>,
}

impl Finding {
    /// Whether it is more than a notice.
    pub fn is_damage(&self) -> bool {
        self.code.is_some_and(|code| code.weight == codes::Weight::Error)
    }
}

/// Verifies a data directory on the local file system.
pub fn examine(data: &Path) -> Vec<Finding> {
    let disk: Arc<dyn Disk> = Arc::new(platform::real::RealDisk);
    examine_on(&disk, data)
}

/// Verifies a data directory on `disk`.
pub fn examine_on(disk: &Arc<dyn Disk>, data: &Path) -> Vec<Finding> {
    let (log, dir) = (data.join("log"), data.join("tables"));
    let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::new(Arc::clone(disk)));
    if let Err(error) = crate::check_log_is_there(&**disk, data) {
        return vec![finding_of(&error, &log)];
    }
    if !disk.exists(&log).unwrap_or(false) {
        let detail = "no WAL found: no server has ever started in this directory".to_owned();
        let code = Some(&codes::DATA_DIR_UNUSABLE);
        return vec![Finding { place: data.display().to_string(), detail, code }];
    }
    let (mut findings, left) = match open_log(Arc::clone(&overlay), &log) {
        Ok((_, recovered)) => {
            let mut findings = findings_of(&recovered, &log);
            // Only cluster members have peers to recover from. A standalone node must trust its own log.
            if matches!(Files::new(Arc::clone(&overlay), data).read(), Ok(Some(_))) {
                findings.extend(recovery::findings(&recovered));
            }
            (findings, tables::RetainedRanges::of(&recovered, &dir))
        }
        Err(error) => (vec![finding_of(&error, &log)], tables::RetainedRanges::unknown()),
    };
    findings.extend(tables::examine(&overlay, &dir, left));
    findings.extend(tables::examine_alone(&overlay, &data.join(crate::queued::FILE)));
    findings.extend(lineages::read(&*overlay, data).err().map(|error| Finding {
        place: lineages::path(data).display().to_string(),
        detail: error.to_string(),
        code: Some(crate::code_of_system(&error)),
    }));
    findings.extend(of_identity(overlay, data));
    findings
}

/// Rejects a WAL of a later cluster version, which this binary must neither verify nor append to.
fn open_log(disk: Arc<dyn Disk>, dir: &Path) -> Result<(Wal, Recovered), Error> {
    storage::log::check_cluster_version(&*disk, dir, CLUSTER_VERSION)?;
    Wal::open(disk, dir, storage::log::Options::default())
}

/// Finds a problem with the identity files that would keep a cluster node from authenticating.
fn of_identity(disk: Arc<dyn Disk>, data: &Path) -> Option<Finding> {
    let files = Files::new(disk, data);
    let usable =
        |kept| files.check_data(&kept).and(files.identity(&kept)).and(files.authority(&kept)).map(drop);
    let refusal = files.read().and_then(|kept| kept.map_or(Ok(()), usable)).err()?;
    Some(Finding { place: data.display().to_string(), detail: refusal.text, code: Some(refusal.code) })
}

/// Recovers the groups whose WAL corruption affects only obsolete records. Opens the WAL as startup does, and appends
/// to it. Returns `false`, with no file changed, if there are no such groups.
pub fn salvage(data: &Path) -> Result<bool, Error> {
    let disk: Arc<dyn Disk> = Arc::new(platform::real::RealDisk);
    let open = |disk| open_log(disk, &data.join("log"));
    if !open(Arc::new(OverlayDisk::new(Arc::clone(&disk))))
        .is_ok_and(|(_, found)| !found.salvageable.is_empty())
    {
        return Ok(false);
    }
    let (mut log, mut found) = open(disk)?;
    log.salvage(&mut found)?;
    log.close()?;
    if found.salvageable.is_empty() {
        Ok(true)
    } else {
        Err(Error::Full { path: data.join("log"), bytes: storage::log::Options::default().segment_bytes })
    }
}

fn findings_of(recovered: &Recovered, dir: &Path) -> Vec<Finding> {
    let is_harmless = recovered.quarantined.is_empty() && recovered.roster == Roster::Complete;
    let mut findings: Vec<Finding> = recovered
        .damage
        .iter()
        .map(|damage| Finding {
            place: format!("{} position {}", damage.file.display(), damage.offset),
            detail: damage.why.clone(),
            code: Some(if is_harmless { &codes::DAMAGE_HARMLESS } else { &codes::LOG_CORRUPT }),
        })
        .collect();
    findings.extend(recovered.quarantined.iter().map(|(group, damage)| {
        let lost = format!("lost records from {} position {} on", damage.file.display(), damage.offset);
        let detail = match recovered.salvageable.contains_key(group) {
            true => format!("{lost}, all of them obsolete: run with `--salvage` to recover it"),
            false => lost,
        };
        Finding { place: format!("group {group}"), detail, code: Some(&codes::LOG_CORRUPT) }
    }));
    if recovered.roster == Roster::GroupsMayBeMissing {
        findings.push(Finding {
            place: dir.display().to_string(),
            detail: "a corrupt region may have held the only records of an unlisted group".to_owned(),
            code: Some(&codes::LOG_CORRUPT),
        });
    }
    let tail = &recovered.tail;
    if tail.torn_bytes > 0 {
        findings.push(Finding {
            place: format!("{} position {}", tail.file.display(), tail.offset),
            detail: format!(
                "{} bytes of a possibly incomplete write; the next start truncates them",
                tail.torn_bytes
            ),
            code: Some(&codes::TAIL_TORN),
        });
    }
    let end = if recovered.was_clean { "closed cleanly" } else { "not closed cleanly, which is harmless" };
    let groups = recovered.groups.len();
    findings.push(Finding {
        place: dir.display().to_string(),
        detail: format!("{groups} usable groups, {} frames, {end}", tail.sequence),
        code: None,
    });
    findings
}

fn finding_of(error: &Error, path: &Path) -> Finding {
    let place = match error {
        Error::CorruptLog { file, offset, .. } => format!("{} position {offset}", file.display()),
        Error::CorruptTable { file, .. } => file.display().to_string(),
        Error::Poisoned { .. }
        | Error::Full { .. }
        | Error::Format { .. }
        | Error::Missing { .. }
        | Error::InUse { .. }
        | Error::Quarantined { .. }
        | Error::Refused { .. }
        | Error::Io { .. } => path.display().to_string(),
    };
    let code = codes::find(error.code()).unwrap_or(&codes::DATA_DIR_UNUSABLE);
    Finding { place, detail: error.to_string(), code: Some(code) }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use platform::fault::SimDisk;
    use storage::{GroupKey, Record};

    use super::*;

    const GROUP: GroupKey = GroupKey { partition: 1, lineage: 1, replica: 1 };

    /// Creates a cleanly closed WAL with a few entries.
    fn data(disk: &Arc<dyn Disk>) -> std::path::PathBuf {
        let data = std::path::PathBuf::from("/data");
        let options = storage::log::Options::small();
        let (mut log, _) = Wal::open(Arc::clone(disk), &data.join("log"), options).expect("a new log");
        log.append(&[Record::Opened { group: GROUP }]).expect("room");
        for first in 1..=20 {
            let entries = vec![Bytes::from(vec![7; 100])];
            log.append(&[Record::Entries { group: GROUP, first, entries }]).expect("room");
            log.sync().expect("a sync");
        }
        log.close().expect("a sync");
        data
    }

    #[test]
    fn intact_directory_has_no_actionable_findings() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let findings = examine_on(&disk, &data(&disk));
        assert!(findings.iter().all(|finding| finding.code.is_none()), "{findings:?}");
        assert!(findings[0].detail.contains("1 usable groups"), "{findings:?}");
    }

    #[test]
    fn bit_flip_is_reported_with_file_and_offset_and_nothing_is_changed() {
        let sim = SimDisk::new(1);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let data = data(&disk);
        let segments = disk.list(&data.join("log")).expect("a directory");
        let segment = segments.iter().max_by_key(|path| {
            sim.contents(path).map_or(0, |bytes| bytes.iter().filter(|byte| **byte != 0).count())
        });
        let segment = segment.expect("a log has a segment");
        assert!(sim.flip_bit(segment, 1000, 3));
        let before = sim.contents(segment);
        let findings = examine_on(&disk, &data);
        let damage: Vec<&Finding> = findings.iter().filter(|finding| finding.is_damage()).collect();
        assert!(!damage.is_empty(), "{findings:?}");
        assert!(damage[0].place.contains("position"), "{findings:?}");
        assert_eq!(sim.contents(segment), before);
    }

    #[test]
    fn unreadable_certificate_is_reported() {
        let sim = SimDisk::new(1);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let (data, entropy) = (data(&disk), platform::fault::SimEntropy::new(1));
        let (files, now) =
            (Files::new(Arc::clone(&disk), &data), std::time::Duration::from_secs(1_700_000_000));
        peers::identity::bootstrap::found(&files, "a", "127.0.0.1:1", now, &entropy).expect("a cluster");
        assert!(!examine_on(&disk, &data).iter().any(Finding::is_damage));
        assert!(sim.flip_bit(&data.join("cluster/node.pem"), 0, 1));
        assert!(examine_on(&disk, &data).iter().any(Finding::is_damage));
    }

    #[test]
    fn unreadable_write_queue_and_lineage_file_are_reported() {
        for file in ["queued.redb", "cluster/histories"] {
            let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
            let data = data(&disk);
            disk.create_dir_all(&data.join("cluster")).expect("room");
            let file = disk.open(&data.join(file), platform::Mode::CreateNew).expect("room");
            file.write_at(&[0xff; 512], 0).expect("room");
            assert!(examine_on(&disk, &data).iter().any(Finding::is_damage), "{file:?}");
        }
    }

    #[test]
    fn later_cluster_version_is_reported_as_at_startup() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let data = data(&disk);
        for (cluster_version, code) in
            [(CLUSTER_VERSION, None), (CLUSTER_VERSION + 1, Some(&codes::FORMAT_UNKNOWN))]
        {
            storage::log::persist_cluster_version(&*disk, &data.join("log"), cluster_version).expect("room");
            assert_eq!(examine_on(&disk, &data)[0].code, code);
        }
    }

    #[test]
    fn missing_wal_is_reported() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let findings = examine_on(&disk, Path::new("/nothing"));
        assert!(findings[0].is_damage());
    }

    #[test]
    fn tables_without_a_wal_are_not_treated_as_a_new_directory() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let file = Path::new("/data/tables/hub-0-partition-0.redb");
        drop(storage::Tables::open(Arc::clone(&disk), file, Default::default()).expect("a file"));
        assert_eq!(examine_on(&disk, Path::new("/data"))[0].code, Some(&codes::FILE_MISSING));
    }
}
