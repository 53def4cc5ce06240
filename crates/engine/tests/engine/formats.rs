//! Data stored in format version 1 must stay readable.
//!
//! `../formats/v1/` holds an entry for each command and the rows of one history, in hexadecimal. The files are never
//! edited, and `NEW=1` writes only missing ones.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use engine::catalog;
use engine::partition::command::*;
use engine::partition::invariants;
use engine::rows::{Key, Needs, WorkingSet, WriteSet};
use engine::time::StoredTimestamp;
use engine::time::Timestamp;
use prost::Message as _;

use crate::scenarios::transcripts;
use crate::script::Script;
use crate::support::{Machine, Memory};
use crate::words::Words;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/v1").join(name)
}

#[expect(clippy::disallowed_methods, reason = "golden files are files of the source tree")]
fn golden(name: &str, now: &str) -> String {
    let path = path(name);
    if std::env::var_os("NEW").is_some() && !path.exists() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, now).unwrap();
    }
    std::fs::read_to_string(&path).unwrap()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        text.bytes().map(|c| u8::try_from((c as char).to_digit(16).unwrap()).unwrap()).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// Everything the transcripts propose, in order, and the rows they leave.
fn proposed() -> (Vec<Entry>, BTreeMap<Bytes, Bytes>) {
    let mut entries = Vec::new();
    let mut rows = BTreeMap::new();
    for (_, text) in transcripts() {
        let mut script = Script::new();
        for block in text.trim_end().split("\n\n") {
            let (commands, _) = block.split_once("\n----").unwrap_or((block, ""));
            for line in commands.lines().filter(|line| !line.starts_with('#')) {
                script.run(line);
                rows.extend(script.rows());
            }
        }
        entries.extend(script.into_log().into_iter().map(|(_, entry)| entry));
    }
    let installs =
        crate::transfers::LOGS.clone().into_iter().flat_map(|(_, log)| log).map(|(_, entry)| entry);
    entries.extend(installs.filter(|it| matches!(it.command, Some(Command::Install(_)))));
    (entries, rows)
}

fn command_name(command: &Command) -> &'static str {
    match command {
        Command::StartOrchestration(_) => "start_orchestration",
        Command::RaiseEvent(_) => "raise_event",
        Command::Suspend(_) => "suspend",
        Command::Resume(_) => "resume",
        Command::CancelActivity(_) => "cancel_activity",
        Command::Terminate(_) => "terminate",
        Command::Purge(_) => "purge",
        Command::Restart(_) => "restart",
        Command::Rewind(_) => "rewind",
        Command::StorePayload(_) => "store_payload",
        Command::SignalEntity(_) => "signal_entity",
        Command::DeleteEntity(_) => "delete_entity",
        Command::ReleaseLock(_) => "release_lock",
        Command::StopEntity(_) => "stop_entity",
        Command::ResumeEntity(_) => "resume_entity",
        Command::CompleteEntityBatch(_) => "complete_entity_batch",
        Command::MarkEntityStuck(_) => "mark_entity_stuck",
        Command::AdvanceEntity(_) => "advance_entity",
        Command::ImportInstance(_) => "import_instance",
        Command::Install(_) => "install",
        Command::ReportBackup(_) => "report_backup",
        Command::Maintain(_) => "maintain",
        Command::CompleteOrchestrationTurn(_) => "complete_orchestration_turn",
        Command::CompleteActivity(_) => "complete_activity",
        Command::CompleteActivities(_) => "complete_activities",
        Command::CompleteTurns(_) => "complete_turns",
        Command::ReceiveMessages(_) => "receive_messages",
        Command::AcknowledgeMessages(_) => "acknowledge_messages",
        Command::RaiseEpoch(_) => "raise_epoch",
        Command::FireTimers(_) => "fire_timers",
        Command::BackfillIndex(_) => "backfill_index",
        Command::Recheck(_) => "recheck",
        Command::Sweep(_) => "sweep",
        Command::MarkStuck(_) => "mark_stuck",
        Command::ForceTerminate(_) => "force_terminate",
        Command::ConfigureFeed(_) => "configure_feed",
        Command::AppendLeaseEvents(_) => "tell_of_lease",
        Command::Transact(_) => "transact",
        Command::HoldSingleton(_) => "hold_singleton",
        Command::AcknowledgeFeed(_) => "acknowledge_feed",
        Command::PutSchedule(_) => "put_schedule",
        Command::ChangeSchedule(_) => "change_schedule",
        Command::FireSchedule(_) => "fire_schedule",
        Command::ResendEvents(_) => "resend_events",
    }
}

/// Files are never edited, so each later addition has its own.
const ENTRIES: [&str; 17] = [
    "entries.txt",
    "entries-again.txt",
    "entries-feed.txt",
    "entries-entities.txt",
    "entries-schedules.txt",
    "entries-payloads.txt",
    "entries-leases.txt",
    "entries-singletons.txt",
    "entries-imports.txt",
    "entries-collections.txt",
    "entries-joined-turns.txt",
    "entries-maintenance.txt",
    "entries-stopped.txt",
    "entries-index.txt",
    "entries-recheck.txt",
    "entries-cancellation.txt",
    "entries-install.txt",
];
const ROWS: [&str; 15] = [
    "rows.txt",
    "rows-listed.txt",
    "rows-feed.txt",
    "rows-entities.txt",
    "rows-schedules.txt",
    "rows-payloads.txt",
    "rows-singletons.txt",
    "rows-children.txt",
    "rows-purges.txt",
    "rows-collections.txt",
    "rows-maintenance.txt",
    "rows-stopped.txt",
    "rows-index.txt",
    "rows-recheck.txt",
    "rows-tags.txt",
];

#[test]
fn entries_of_version_1_are_read_as_they_were_written() {
    let mut largest: BTreeMap<&str, Entry> = BTreeMap::new();
    for entry in proposed().0 {
        let name = command_name(entry.command.as_ref().unwrap());
        let known = largest.get(name).map_or(0, prost::Message::encoded_len);
        if entry.encoded_len() > known {
            largest.insert(name, entry);
        }
    }
    for file in ENTRIES {
        let now = largest.iter().fold(String::new(), |mut text, (name, entry)| {
            writeln!(text, "{name} {}", hex(&entry.encode_to_vec())).unwrap();
            text
        });
        for line in golden(file, &now).lines() {
            let (name, bytes) = line.split_once(' ').unwrap();
            let entry = Entry::decode(unhex(bytes).as_slice()).unwrap();
            assert_eq!(command_name(entry.command.as_ref().unwrap()), name);
            assert_eq!(hex(&entry.encode_to_vec()), bytes, "{name} is written as it was");
            assert!(largest.remove(name).is_some(), "the transcripts use {name}");
        }
    }
    assert!(largest.is_empty(), "no golden file has {:?}", largest.keys());
}

#[test]
fn rows_of_version_1_are_read_as_they_were_written() {
    let rows = proposed().1;
    let mut tables: BTreeMap<u8, (Bytes, Bytes)> = BTreeMap::new();
    for (key, value) in rows {
        let known = tables.get(&key[0]).map_or(0, |(_, value)| value.len());
        if value.len() >= known {
            tables.insert(key[0], (key, value));
        }
    }
    for file in ROWS {
        let now = tables.values().fold(String::new(), |mut text, (key, value)| {
            writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
            text
        });
        for line in golden(file, &now).lines() {
            let (key, value) = line.split_once(' ').unwrap();
            let key = Bytes::from(unhex(key));
            tables.remove(&key[0]);
            let mut rows = WorkingSet::new();
            rows.load(Key::from_bytes(key), Some(Bytes::from(unhex(value)))).unwrap();
        }
    }
    assert!(tables.is_empty(), "no golden file has a row of the tables {:x?}", tables.keys());
    assert_eq!(invariants::check(&WorkingSet::new()), None);
}

#[test]
fn the_catalogs_entries_and_rows_of_version_1_are_read_as_they_were_written() {
    let command = catalog::Command::CreateHub(catalog::CreateHub {
        name: "default".to_owned(),
        partitions: 8,
        key: Bytes::from_static(&[7; catalog::HUB_KEY_BYTES]),
        mode: catalog::Mode::Conservative.into(),
        ..catalog::CreateHub::default()
    });
    let mut now = String::new();
    write_applied(&mut now, &mut BTreeMap::new(), 1, Timestamp::new(5, 6), command);
    assert_eq!(golden("catalog.txt", &now), now);
}

/// Applies an entry to the stored rows and writes its bytes and those of the rows that it changed.
fn write_applied(
    to: &mut String,
    store: &mut BTreeMap<Key, Bytes>,
    index: u64,
    at: Timestamp,
    command: catalog::Command,
) {
    let entry = catalog::Entry { at: at.into(), command: Some(command) };
    let again = catalog::Entry::decode(entry.encode_to_vec().as_slice()).unwrap();
    assert_eq!(again, entry);
    let id = engine::id::LogId { term: 1, index };
    writeln!(to, "entry {}", hex(&entry.encode_to_vec())).unwrap();
    for (key, value) in apply_to(store, |rows| catalog::try_apply(rows, id, &entry)) {
        if let Some(value) = value {
            writeln!(to, "row {} {}", hex(key.as_bytes()), hex(&value)).unwrap();
        }
    }
}

/// Applies an entry of either state machine to stored rows, and returns the changed ones.
pub(crate) fn apply_to<T>(
    store: &mut BTreeMap<Key, Bytes>,
    try_apply: impl Fn(&mut WorkingSet) -> Result<T, Needs>,
) -> WriteSet {
    let mut rows = WorkingSet::new();
    while let Err(needs) = try_apply(&mut rows) {
        for key in needs.keys {
            let value = store.get(&key).cloned();
            rows.load(key, value).unwrap();
        }
        for range in needs.ranges {
            let run = store.range(range.from.clone()..range.to.clone()).take(range.limit);
            let found = run.map(|(key, value)| (key.clone(), value.clone())).collect();
            rows.load_range(&range, found).unwrap();
        }
    }
    let writes = rows.take_writes();
    for (key, value) in &writes {
        match value {
            Some(value) => store.insert(key.clone(), value.clone()),
            None => store.remove(key),
        };
    }
    writes
}

#[test]
fn the_catalogs_rows_of_version_1_are_read_as_they_were_written() {
    let transcripts = [
        ("catalog-nodes.txt", "nodes.txt"),
        ("catalog-lease.txt", "lease.txt"),
        ("catalog-access.txt", "access.txt"),
        ("catalog-lease-news.txt", "lease-news.txt"),
        ("catalog-lease-back.txt", "lease-back.txt"),
        ("catalog-apps.txt", "apps.txt"),
        ("catalog-places.txt", "places.txt"),
        ("catalog-lease-policy.txt", "lease-policy.txt"),
        ("catalog-editions.txt", "editions.txt"),
        ("catalog-constraints.txt", "constraints.txt"),
        ("catalog-health.txt", "health.txt"),
        ("catalog-plans.txt", "plans.txt"),
        ("catalog-approvals.txt", "approvals.txt"),
        ("catalog-drains.txt", "drains.txt"),
        ("catalog-sent-again.txt", "sent-again.txt"),
        ("catalog-replication.txt", "replication.txt"),
        ("catalog-replication-twice.txt", "replication-twice.txt"),
        ("catalog-lease-site-gone.txt", "lease-site-gone.txt"),
        ("catalog-lease-undelete.txt", "lease-undelete.txt"),
    ];
    for (file, transcript) in transcripts {
        let (mut now, mut store) = (String::new(), BTreeMap::new());
        for (index, command) in (1..).zip(crate::catalog::proposed(transcript)) {
            let at = Timestamp::new(i64::try_from(index).unwrap(), 0);
            write_applied(&mut now, &mut store, index, at, command);
        }
        assert_eq!(golden(file, &now), now);
    }
}

#[test]
fn a_purge_with_a_filter_is_read_as_it_was_written() {
    let at = |seconds| Timestamp::new(seconds, 7).into();
    let only = PurgeFilter {
        statuses: vec![1, 3],
        created_from: Some(at(1)),
        created_to: Some(at(2)),
        ended_for_seconds: 0,
    };
    let purge = Purge { instance: "a".to_owned(), recursive: true, only: Some(only), ..Purge::default() };
    let entry = Entry { at: at(3), cluster_version: 0, command: Some(Command::Purge(purge)) };
    let now = format!("{}\n", hex(&entry.encode_to_vec()));
    let written = golden("entries-purge-filter.txt", &now);
    assert_eq!(written, now);
    assert_eq!(Entry::decode(unhex(written.trim_end()).as_slice()).unwrap(), entry);
}

#[test]
fn a_purge_by_age_is_read_as_it_was_written() {
    let only = PurgeFilter { ended_for_seconds: 3_600, ..PurgeFilter::default() };
    let purge = Purge { instance: "a".to_owned(), only: Some(only), ..Purge::default() };
    let entry =
        Entry { at: Timestamp::new(3, 7).into(), cluster_version: 0, command: Some(Command::Purge(purge)) };
    let now = format!("{}\n", hex(&entry.encode_to_vec()));
    let written = golden("entries-purge-age.txt", &now);
    assert_eq!(written, now);
    assert_eq!(Entry::decode(unhex(written.trim_end()).as_slice()).unwrap(), entry);
}

#[test]
fn a_schedule_that_was_triggered_is_read_as_it_was_written() {
    const SCHEDULE: u8 = 0x48;
    let mut machine = Machine::led(Memory::Forgets);
    // Distinct times expose swapped fields.
    for (seconds, text) in [(1_001, "schedule a create"), (1_002, "trigger a"), (1_003, "pause a")] {
        machine.at = Timestamp::new(seconds, 0);
        machine.apply(crate::schedules::command(&Words::parse(text), None, StoredTimestamp::default()));
    }
    let (key, value) = machine.store.iter().find(|(key, _)| key[0] == SCHEDULE).unwrap();
    let written = golden("rows-schedules-triggered.txt", &format!("{} {}\n", hex(key), hex(value)));
    let (key, value) = written.trim_end().split_once(' ').unwrap();
    machine.store.insert(unhex(key).into(), unhex(value).into());
    let view = machine.submit(|rows| engine::partition::schedules::schedule(rows, "a")).unwrap();
    assert_eq!(view.unacknowledged, 1..2, "its start is in the outbox");
    assert_eq!(view.triggered, Some(Timestamp::new(1_002, 0)));
}
