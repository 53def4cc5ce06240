//! An edition's entries must always produce the same rows, because replicas of two versions apply the same log.
//!
//! `../formats/editions/` has a record per cluster version: the entries of all its transcripts, each with the resulting row
//! digest. Records are never edited; `RECORD=1` writes the current edition's if it is missing. Replies and effects are
//! not compared, since replicas need not agree on them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use bytes::Bytes;
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::LogId;
use engine::rows::{Key, row_digest};
use prost::Message as _;

use crate::formats::{apply_to, hex, unhex};
use crate::script::Script;
use crate::{catalog, scenarios, transfers};

/// Earlier editions were development builds.
const RECORDED_SINCE: u32 = 3;

#[test]
#[expect(clippy::disallowed_methods, reason = "records are files of the source tree")]
fn entries_of_each_edition_produce_their_recorded_rows() {
    for cluster_version in RECORDED_SINCE..=CLUSTER_VERSION {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("tests/formats/editions/{cluster_version}.txt"));
        if cluster_version == CLUSTER_VERSION && std::env::var_os("RECORD").is_some() && !path.exists() {
            std::fs::write(&path, record()).unwrap();
        }
        if path.exists() {
            std::fs::read_to_string(path)
                .unwrap()
                .split_terminator("\n\n")
                .for_each(|it| replay(cluster_version, it));
        } else {
            assert!(
                cluster_version == CLUSTER_VERSION,
                "edition {cluster_version} has no record. On its last commit, before EDITION is raised, run \
                 `RECORD=1 cargo test -p outlast-engine editions::` and commit {}",
                path.display()
            );
        }
    }
}

/// A command without a transcript would be missing from the next record.
#[test]
fn every_command_occurs_in_a_transcript() {
    use engine::catalog::Command::Audited;
    let of_catalog = |entry: &[u8]| match engine::catalog::Entry::decode(entry).ok()?.command? {
        Audited(audited) => audited.command.as_ref().map(variant),
        command => Some(variant(&command)),
    };
    let of_partition =
        |entry: &[u8]| engine::partition::command::Entry::decode(entry).ok()?.command.as_ref().map(variant);
    // An empty message under each tag decodes to the command that has this tag.
    let mut missing = BTreeSet::new();
    for tag in 1..1_000 {
        let mut entry = Vec::new();
        prost::encoding::message::encode(tag, &(), &mut entry);
        missing.extend(of_catalog(&entry).into_iter().chain(of_partition(&entry)));
    }
    assert!(missing.contains("CreateHub") && missing.contains("Maintain"), "{missing:?}");
    for (name, log) in logs() {
        for (_, entry) in log {
            let command =
                if name.starts_with("catalog/") { of_catalog(&entry) } else { of_partition(&entry) };
            missing.remove(&command.unwrap_or_default());
        }
    }
    // It is valid only as a step of a plan.
    missing.remove("SetClusterSettings");
    assert!(missing.is_empty(), "add these commands to a transcript in tests/scenarios: {missing:?}");
}

fn variant(command: &impl std::fmt::Debug) -> String {
    format!("{command:?}").split('(').next().unwrap().to_owned()
}

/// The name and the log entries of each transcript.
pub(crate) fn logs() -> Vec<(String, Vec<(LogId, Bytes)>)> {
    let mut logs = Vec::new();
    for (file, text) in scenarios::transcripts() {
        let mut script = Script::new();
        scenarios::play(&mut script, &text);
        let log = script.into_log().into_iter().map(|(id, entry)| (id, entry.encode_to_vec().into()));
        logs.push((file.file_name().unwrap().display().to_string(), log.collect()));
    }
    for (name, log) in transfers::LOGS.clone() {
        logs.push((name, log.into_iter().map(|(id, entry)| (id, entry.encode_to_vec().into())).collect()));
    }
    for name in catalog::TRANSCRIPTS {
        let mut machine = catalog::Machine::default();
        catalog::play(&mut machine, &catalog::transcript(name));
        logs.push((format!("catalog/{name}"), machine.log));
    }
    logs
}

/// For each transcript its name, and a line for each entry: its position, its bytes and the digest.
fn record() -> String {
    let mut record = String::new();
    for (name, log) in logs() {
        writeln!(record, "{name}").unwrap();
        let mut store = BTreeMap::new();
        for (id, entry) in log {
            let digest = digest_after(&name, &mut store, id, &entry);
            writeln!(record, "{} {} {} {digest}", id.term, id.index, hex(&entry)).unwrap();
        }
        record.push('\n');
    }
    record
}

fn replay(version: u32, recorded: &str) {
    let (name, lines) = recorded.split_once('\n').unwrap();
    let mut store = BTreeMap::new();
    for line in lines.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let id = LogId { term: words[0].parse().unwrap(), index: words[1].parse().unwrap() };
        assert!(
            digest_after(name, &mut store, id, &unhex(words[2])) == words[3],
            "entry {} of {name} comes to other rows than in edition {version}, so replicas of two versions would \
             differ. Leave the record as it is. A change of what `apply` does needs a new edition: do the new thing \
             only for entries that carry something which is proposed only after the raise (docs/internals/cluster-version.md)",
            id.index
        );
    }
}

/// Applies an entry of this transcript. The digest covers all rows, including the meta row.
fn digest_after(name: &str, store: &mut BTreeMap<Key, Bytes>, id: LogId, entry: &[u8]) -> String {
    if name.starts_with("catalog/") {
        let entry = engine::catalog::Entry::decode(entry).unwrap();
        apply_to(store, |rows| engine::catalog::try_apply(rows, id, &entry));
    } else {
        let entry = engine::partition::command::Entry::decode(entry).unwrap();
        apply_to(store, |rows| engine::partition::try_apply(rows, id, &entry));
    }
    format!("{:016x}", store.iter().map(|(key, value)| row_digest(key, value)).fold(0, u64::wrapping_add))
}
