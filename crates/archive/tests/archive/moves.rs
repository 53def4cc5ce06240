//! Reading the log of an archive that a move has started.

use std::path::Path;
use std::slice;

use archive::stage::salvage::{LOG_END, LogScan, Outcome, is_continuation};
use archive::{Archive, Meter};
use engine::partition::command::Command;
use engine::partition::maintenance::{ArchiveProgress, BackupConfig, Maintain, Operation};

use crate::support::{Leader, disk, hub, wait};

/// Continues in an empty store without the pending entries, and uploads one start there. Returns the former archive.
fn move_backup(leader: &mut Leader) -> Archive {
    let (store, [other]) = hub();
    store.objects().retain(|path, _| !path.starts_with("data/"));
    (leader.progress, leader.tail) = (ArchiveProgress::default(), None);
    let config = BackupConfig { generation: 2, ..BackupConfig::default() };
    let configure =
        Maintain { digest: Some(leader.state().1), operation: Some(Operation::Configure(config)) };
    let former = std::mem::replace(&mut leader.archive, other.archive);
    leader.start_run(30).commit(30, Command::Maintain(configure)).work(30).upload();
    former
}

/// The outcomes of an archive's starts, and its gaps.
fn scan(archive: &Archive, earlier: &[Archive]) -> (Vec<Outcome>, Vec<String>) {
    let (disk, meter, mut outcomes) = (disk(), Meter::default(), Vec::new());
    let file = (&disk, Path::new("/staged/table.redb"));
    let mut scan = wait(LogScan::open((archive, 0), (0, LOG_END), file, &meter)).unwrap();
    wait(scan.start(earlier)).unwrap();
    while let Some((id, entry)) = wait(scan.next_entry()).unwrap() {
        let outcome = scan.apply(id, &entry).unwrap();
        outcomes.extend(matches!(entry.command, Some(Command::StartOrchestration(_))).then_some(outcome));
    }
    (outcomes, scan.gaps)
}

#[test]
fn an_archive_is_continued_only_if_it_has_its_last_entries() {
    for is_uploaded in [true, false] {
        let (_, [mut leader]) = hub();
        leader.work(20);
        if is_uploaded {
            leader.upload();
        }
        let former = move_backup(&mut leader);
        assert_eq!(wait(is_continuation(&former, &leader.archive)).unwrap(), is_uploaded);
    }
}

#[test]
fn the_former_archive_or_the_first_snapshot_shows_the_outcome_of_a_request() {
    let (_, [mut leader]) = hub();
    let former = move_backup(leader.work(20).upload());
    assert_eq!(scan(&leader.archive, &[]), (vec![Outcome::Unknown], vec![]));
    assert_eq!(scan(&leader.archive, slice::from_ref(&former)), (vec![Outcome::Applied], vec![]));
    leader.snapshot().work(40).upload();
    assert_eq!(scan(&leader.archive, &[]), (vec![Outcome::Accepted, Outcome::Applied], vec![]));
}

#[test]
fn a_former_archive_that_another_copy_has_ended_is_a_gap() {
    let ((_, [mut leader]), (_, [mut copy])) = (hub(), hub());
    move_backup(leader.work(20));
    let former = &copy.work(21).upload().archive;
    assert!(wait(is_continuation(former, &leader.archive)).unwrap());
    let (_, gaps) = scan(&leader.archive, slice::from_ref(former));
    assert!(matches!(&gaps[..], [gap] if gap.contains("does not continue its earlier")), "{gaps:?}");
}

#[test]
fn a_scan_from_before_the_move_reports_the_gap_and_reads_on_without_a_snapshot() {
    let (_, [mut leader]) = hub();
    move_backup(leader.work(20));
    let (disk, meter, mut starts) = (disk(), Meter::default(), 0);
    let file = (&disk, Path::new("/staged/table.redb"));
    let mut scan = wait(LogScan::open((&leader.archive, 0), (1, LOG_END), file, &meter)).unwrap();
    wait(scan.start(&[])).unwrap();
    while let Some((id, entry)) = wait(scan.next_entry()).unwrap() {
        assert_eq!(scan.apply(id, &entry).unwrap(), Outcome::Unknown);
        starts += usize::from(matches!(entry.command, Some(Command::StartOrchestration(_))));
    }
    assert_eq!((starts, scan.gaps.len()), (1, 1), "{:?}", scan.gaps);
}
