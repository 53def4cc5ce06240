//! Archive format 1, and the log entries and rows of backup and restore, must stay readable.
//!
//! The files in `../formats/v1/` hold a name and hexadecimal bytes per line. They are never edited; `NEW=1` writes only
//! those that are missing.

use std::path::Path;
use std::time::Duration;

use archive::objects::{CatalogHub, CatalogSnapshot, Claim};
use archive::retention;
use bytes::Bytes;
use engine::catalog::backup::{
    BACKUP_SINCE, CutPoint, Founding, Origin, RestoreJob, RestoreStep, SetBackup, Transferred, UpdateRestore,
};
use engine::catalog::{self, CreateHub, RaiseClusterVersion};
use engine::id::LogId;
use engine::partition::command::{AcknowledgeMessages, Command, Entry, RaiseEpoch, ReceiveMessages};
use engine::partition::maintenance::{
    AdoptLineage, ArchiveProgress, BackupConfig, Barrier, Maintain, Operation,
};
use engine::rows::WorkingSet;
use prost::Message;

use crate::support::{MemoryStore, Objects, in_memory, mark_forked, sample, time, wait};

#[expect(clippy::disallowed_methods, reason = "golden files are in the source tree")]
fn golden(name: &str, current: &Objects) -> Objects {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/v1").join(name);
    if std::env::var_os("NEW").is_some() && !path.exists() {
        let lines: Vec<_> =
            current.iter().map(|(name, bytes)| format!("{name} {}\n", hex::encode(bytes))).collect();
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, lines.concat()).unwrap();
    }
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().map(|line| line.split_once(' ').unwrap());
    lines.map(|(name, bytes)| (name.to_owned(), hex::decode(bytes).unwrap().into())).collect()
}

fn origin() -> Origin {
    let cut = vec![CutPoint { snapshot: 3, index: 5 }];
    Origin {
        lineage: 2,
        url: "s3://b".into(),
        archive: "a".into(),
        cut,
        supersedes: true,
        ..Origin::default()
    }
}

fn set_backup(hub: &str) -> SetBackup {
    SetBackup { hub: hub.into(), url: "s3://b".into(), keep_days: 7, nonce: "nonce".into() }
}

fn adopted() -> AdoptLineage {
    AdoptLineage { lineage: 2, lease: 3, owner: "west".into(), app: "shop".into() }
}

#[test]
fn an_archive_of_format_1_restores() {
    let (written, [mut first, mut second]) = sample();
    first.snapshot().work(60).start_run(70).work(70).upload().snapshot().work(75).upload().heartbeat(90);
    second.heartbeat(90);
    let claim = Claim { by: "copy".into(), at: time(95).into() };
    let snapshot = CatalogSnapshot {
        cluster: "c".into(),
        at: time(10).into(),
        audit_number: 4,
        audit_hash: "hash".into(),
        hubs: vec![CatalogHub {
            name: "orders".into(),
            url: "s3://b".into(),
            archive: "a".into(),
            origin: Some(origin()),
        }],
        credentials: vec![catalog::CreateCredential { name: "worker".into(), ..Default::default() }],
        default_backup: Some(set_backup("")),
        settings: catalog::SetClusterSettings { lock: 1, needs_approval: true },
        services: Vec::new(),
    };
    let prune = |archive| wait(retention::prune(archive, Duration::ZERO, time(99))).unwrap();
    wait(written.bucket().put_catalog(&snapshot)).unwrap();
    wait(first.archive.supersede(&claim)).unwrap();
    wait(first.archive.record_verification(time(46), Ok(time(45)))).unwrap();
    wait(first.archive.record_verification(time(47), Err("failed".into()))).unwrap();
    wait(retention::pin(&first.archive, "reader", time(48))).unwrap();
    mark_forked(&first.archive, time(80));
    prune(&first.archive);

    let store = MemoryStore::with(golden("archive.txt", &written.objects()));
    let (archive, descriptor) = wait(store.bucket().open("a")).unwrap();
    assert_eq!(descriptor, wait(written.bucket().open("a")).unwrap().1);
    assert_eq!(store.ranges().unwrap(), [(45, 50), (70, 79)]);
    assert_eq!(store.restore(Some(50)).unwrap(), [(10, first.digests[&10]), second.state()]);
    assert_eq!(store.restore(None).unwrap(), [first.state(), second.state()]);
    assert_eq!(wait(store.bucket().catalogs(None)).unwrap(), [snapshot]);
    assert_eq!(wait(archive.superseded()).unwrap(), Some(claim));
    assert_eq!(wait(archive.verification()), wait(first.archive.verification()));
    assert_eq!(prune(&archive), 0, "the pin holds");
}

/// Compares each encoded entry, and the rows that it writes, with a golden file.
fn check_log<E: Message>(
    name: &str,
    entries: impl IntoIterator<Item = E>,
    apply: fn(&mut WorkingSet, LogId, &E),
) {
    let (mut rows, mut lines) = (WorkingSet::new(), Objects::new());
    for (index, entry) in (1..).zip(entries) {
        apply(&mut rows, LogId { term: 1, index }, &entry);
        lines.insert(format!("{index:02}/entry"), entry.encode_to_vec().into());
        for (key, value) in rows.take_writes() {
            lines
                .insert(format!("{index:02}/row/{}", hex::encode(key.as_bytes())), value.unwrap_or_default());
        }
    }
    assert_eq!(lines, golden(name, &lines));
}

#[test]
fn maintenance_entries_and_their_rows_keep_their_bytes() {
    let progress = ArchiveProgress {
        version: 4,
        upto: 3,
        run: 2,
        at: time(5).into(),
        depends: vec![6, 7],
        snapshot: 8,
        snapshot_at: time(9).into(),
        snapshot_bytes: 10,
        log_bytes: 11,
        gaps: 12,
        exposed_since: Some(time(13).into()),
        error: "failed".into(),
        is_forked: true,
        failed_barrier: 14,
        skews: Vec::new(),
    };
    let commands = [
        Command::RaiseEpoch(RaiseEpoch { lineage: 1, lease: 1, partitions: 2, ..RaiseEpoch::default() }),
        Command::ReceiveMessages(ReceiveMessages {
            from: 1,
            from_lineage: 1,
            to_lineage: 1,
            from_index: 6,
            first: 1,
            messages: Vec::new(),
        }),
        Command::AcknowledgeMessages(AcknowledgeMessages {
            from: 1,
            from_lineage: 1,
            upto: 0,
            from_index: 7,
        }),
        Operation::Configure(BackupConfig {
            generation: 1,
            url: "s3://b".into(),
            archive: "a".into(),
            keep_days: 7,
            ..BackupConfig::default()
        })
        .into(),
        Operation::Progress(progress).into(),
        Command::Maintain(Maintain {
            digest: Some(15),
            operation: Some(Operation::Barrier(Barrier { snapshot: true })),
        }),
        Operation::Freeze("manual".into()).into(),
        Operation::Thaw("manual".into()).into(),
        Operation::Adopt(adopted()).into(),
    ];
    let entries = commands.map(|command| Entry {
        at: time(20).into(),
        cluster_version: BACKUP_SINCE,
        command: Some(command),
    });
    check_log("partition.txt", entries, |rows, id, entry| {
        in_memory(rows, |rows| engine::partition::try_apply(rows, id, entry));
    });
}

#[test]
fn catalog_entries_and_their_rows_keep_their_bytes() {
    use catalog::Command;
    let key = Bytes::from_static(&[7; catalog::HUB_KEY_BYTES]);
    let hub = CreateHub { name: "orders".into(), partitions: 1, key, ..CreateHub::default() };
    let begin = Command::BeginRestore(Box::new(RestoreJob {
        hub: hub.clone(),
        origin: origin(),
        at: time(15).into(),
        requested: "latest".into(),
        replaces: 1,
        backup: Some(set_backup("")),
        node: 1,
        by: "operator".into(),
        ..RestoreJob::default()
    }));
    let update = |id, attempt, step| UpdateRestore { id, attempt, step: Some(step) }.into();
    let commands = [
        Command::RaiseClusterVersion(RaiseClusterVersion { to: BACKUP_SINCE, nodes: Vec::new() }),
        Command::CreateHub(hub),
        Command::SetBackup(set_backup("orders")),
        Command::SetBackup(set_backup("")),
        begin.clone(),
        update(2, 0, RestoreStep::Abort("cancelled".into())),
        update(2, 0, RestoreStep::Close(())),
        begin,
        update(3, 0, RestoreStep::Assign(1)),
        update(3, 1, RestoreStep::Progress(Transferred { bytes: 4, total: 5 })),
        update(3, 1, RestoreStep::Commit(Founding { adopted: adopted(), digests: vec![6] })),
    ];
    let entries = commands.map(|command| catalog::Entry { at: time(20).into(), command: Some(command) });
    check_log("catalog.txt", entries, |rows, id, entry| {
        let effects = in_memory(rows, |rows| catalog::try_apply(rows, id, entry));
        assert!(
            !matches!(effects.last(), Some(catalog::Effect::Reply(catalog::Reply::Refused(_)))),
            "{id}: {effects:?}"
        );
    });
}
