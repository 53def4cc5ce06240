//! Extends a real archive to the length that a week gives it, without waiting for a week.
//!
//! The old segments hold Raft's empty entries, so the server's last snapshot is valid again after each of them. The
//! segments after the newest snapshot start instances.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use archive::frame;
use archive::objects::{Head, LogEntry, Manifest, Page, Segment, Tally};
use engine::cluster_version::CLUSTER_VERSION;
use engine::id::InstanceId;
use engine::partition::command::{Command, Entry, StartOrchestration};
use engine::time::Timestamp;
use prost::Message;
use prost::bytes::Bytes;

use super::Options;

pub(super) type Objects = BTreeMap<String, Bytes>;

/// The log time that a segment spans. It is short, so that the archive ends in the past.
const SEGMENT_TIME: Duration = Duration::from_micros(1);
/// Above every index that the server has used, so that the new run of segments depends on nothing else.
const RUN: u64 = 1 << 32;

/// Reads every file under `root`.
pub(super) fn read(root: &Path) -> Result<Objects> {
    let (mut objects, mut paths) = (Objects::new(), vec![root.to_owned()]);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(path)?.flatten().map(|it| it.path()));
        } else {
            objects.insert(path.strip_prefix(root)?.display().to_string(), std::fs::read(&path)?.into());
        }
    }
    Ok(objects)
}

fn seal(path: String, object: &impl Message) -> (String, Bytes) {
    let bytes = frame::seal(&path, CLUSTER_VERSION, &object.encode_to_vec());
    (path, bytes)
}

/// The time of the segment in the middle of an archive that was extended from `start` on.
pub(super) fn middle(options: &Options, start: Timestamp) -> Timestamp {
    start.plus(SEGMENT_TIME * (options.segments / 2))
}

/// Extends the partition in `folder`. Returns the new objects that its newest restore point needs.
pub(super) fn extend(
    objects: &mut Objects,
    (folder, partition): (&str, u32),
    start: Timestamp,
    options: &Options,
) -> Result<Objects> {
    let mut manifests = objects.range(format!("{folder}/snapshots/")..format!("{folder}/snapshots0"));
    let (path, bytes) = manifests.next_back().context("the partition has a snapshot")?;
    let manifest: Manifest = frame::open(path, bytes)?;
    let is_local =
        |id: &String| InstanceId::parse(id).is_ok_and(|it| it.partition(options.partitions).0 == partition);
    let mut ids = (0..u64::MAX).map(|number| format!("late-{number}")).filter(is_local);
    let (mut newest, mut tally, mut next, mut at) =
        (Objects::new(), Tally { origin: RUN, count: 0, bytes: 0 }, RUN, start);
    for left in (0..=options.segments).rev() {
        let mut entries = vec![LogEntry { term: manifest.term, data: Bytes::new() }; options.starts as usize];
        for ((index, entry), instance) in
            (next..).zip(entries.iter_mut().filter(|_| left < options.recent)).zip(&mut ids)
        {
            let (execution, name) = (format!("{index:032x}"), "late".to_owned());
            let start = StartOrchestration { instance, execution, name, ..StartOrchestration::default() };
            let command = Some(Command::StartOrchestration(start));
            entry.data =
                Entry { at: at.plus(SEGMENT_TIME).into(), cluster_version: CLUSTER_VERSION, command }
                    .encode_to_vec()
                    .into();
        }
        let depends = vec![0; options.partitions as usize];
        let segment =
            Segment { run: RUN, at: at.into(), depends, entries, tally: Some(tally), ..Segment::default() };
        let mut added = vec![seal(format!("{folder}/log/{next:020}"), &segment)];
        tally = Tally { count: tally.count + 1, bytes: tally.bytes + added[0].1.len() as u64, ..tally };
        (next, at) = (next + u64::from(options.starts), at.plus(SEGMENT_TIME));
        if left == options.segments || (left > 0 && left % options.recent == 0) {
            added.extend(copy_snapshot(objects, folder, manifest.clone(), next - 1, left == options.recent)?);
        }
        if left <= options.recent { newest.extend(added) } else { objects.extend(added) }
    }
    newest.extend([seal(
        format!("{folder}/head"),
        &Head { index: next - 1, through: at.into(), frontier: None },
    )]);
    objects.extend(newest.clone());
    Ok(newest)
}

/// Pages that are only listed share the memory of the originals, and so have the hash of another path.
fn copy_snapshot(
    objects: &Objects,
    folder: &str,
    mut manifest: Manifest,
    index: u64,
    is_read: bool,
) -> Result<Objects> {
    let mut copy = Objects::new();
    for name in &mut manifest.pages {
        let original = format!("{folder}/pages/{name}");
        name.replace_range(..20, &format!("{index:020}"));
        let (path, bytes) = (format!("{folder}/pages/{name}"), &objects[&original]);
        copy.extend([if is_read {
            seal(path, &frame::open::<Page>(&original, bytes)?)
        } else {
            (path, bytes.clone())
        }]);
    }
    copy.extend([seal(format!("{folder}/snapshots/{index:020}"), &manifest)]);
    Ok(copy)
}
