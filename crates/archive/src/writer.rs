//! The steps with which a partition's leader extends an archive.
//!
//! Each step returns new [`ArchiveProgress`], which the leader must commit to the Raft log before the next step. A
//! deposed leader can therefore write at most one more segment, at an index where its successor starts too.

use std::time::Duration;

use engine::partition::maintenance::{ArchiveProgress, EntryHeader, Maintenance};
use engine::time::Timestamp;
use prost::Message;
use storage::tables::snapshot::Rows;

use crate::layout::parse_index;
use crate::objects::{Head, LogEntry, Manifest, Page, Segment};
use crate::{Archive, Error, frame, mutants};

/// A segment ends with the entry that brings it to this size.
pub const SEGMENT_BYTES: usize = 4 << 20;
/// Row bytes in a snapshot page.
pub const PAGE_BYTES: usize = 4 << 20;
/// Less log than this replays faster than a snapshot is taken.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 16 << 20;
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Whether a leader whose retained entries start at `first` must [start a run](start_run) before it uploads.
pub fn needs_run(progress: &ArchiveProgress, first: u64) -> bool {
    progress.run == 0 || first > progress.upto + 1
}

/// Starts the first run of segments, or the next one after a gap.
///
/// `at` is the time of the first retained command. `depends` holds every partition's last committed command, read
/// after `first - 1` was committed: it stands in for the dependencies of the entries that the archive lacks.
pub fn start_run(
    progress: &ArchiveProgress,
    first: u64,
    at: Timestamp,
    depends: Vec<u64>,
) -> ArchiveProgress {
    let is_gap = progress.run > 0;
    ArchiveProgress {
        upto: first - 1,
        run: first,
        at: at.max(progress.at.into()).into(),
        depends,
        gaps: progress.gaps + u64::from(is_gap),
        exposed_since: progress.exposed_since.or(Some(if is_gap { progress.at } else { at.into() })),
        ..progress.clone()
    }
}

/// Advances a log time and a dependency vector over one entry.
pub(crate) fn advance(at: &mut Timestamp, depends: &mut [u64], header: &EntryHeader) {
    *at = header.at.map_or(*at, |time| (*at).max(time.into()));
    if let Some((partition, index)) = header.dependency()
        && let Some(highest) = depends.get_mut(partition.0 as usize)
    {
        *highest = index.max(*highest);
    }
}

/// Uploads committed `entries`, which start at `progress.upto + 1`.
///
/// If the segment exists, an earlier leader or attempt wrote it, and progress continues after that object.
pub async fn append(
    archive: &Archive,
    partition: u32,
    progress: &ArchiveProgress,
    entries: Vec<LogEntry>,
) -> Result<ArchiveProgress, Error> {
    let path = archive.segment_path(partition, progress.upto + 1);
    let follows_gap = progress.gaps > 0 && progress.upto < progress.run;
    let previous_head = if follows_gap { archive.head(partition).await? } else { None };
    let mut segment = Segment {
        run: progress.run,
        at: progress.at,
        depends: progress.depends.clone(),
        entries,
        previous_head,
    };
    if !archive.bucket.create(&path, &segment).await? {
        let found = archive.bucket.read::<Segment>(&path).await?.0.entries;
        if found.is_empty() {
            return Err(Error::corrupt(&path, "it has no entries"));
        }
        if found.iter().zip(&segment.entries).any(|(theirs, ours)| theirs != ours) {
            return Err(Error::Forked(path));
        }
        if found.len() > segment.entries.len() {
            return Err(Error::Unavailable(format!(
                "{path} has entries that this replica has not committed yet"
            )));
        }
        if !mutants::active("existing-segment-taken-for-ours") {
            segment.entries = found;
        }
    }
    let (mut next, mut at) = (progress.clone(), progress.at.into());
    for entry in &segment.entries {
        let header = EntryHeader::decode(&entry.data[..]).map_err(|why| Error::corrupt(&path, why))?;
        advance(&mut at, &mut next.depends, &header);
        next.upto += 1;
        next.log_bytes += entry.data.len() as u64;
    }
    Ok(ArchiveProgress { at: at.into(), ..next })
}

/// The first and last index of a segment that a leader has written or read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tail {
    /// Names the segment.
    pub first: u64,
    /// Inclusive.
    pub last: u64,
}

/// Finds the segment with entry `upto`. `None` means that the store has lost it, so the next segment would not connect.
///
/// It takes one request if `known` is that segment.
pub async fn find_tail(
    archive: &Archive,
    partition: u32,
    upto: u64,
    known: Option<Tail>,
) -> Result<Option<Tail>, Error> {
    let store = &archive.bucket.store;
    if let Some(known) = known.filter(|it| it.last == upto) {
        return Ok(store.exists(&archive.segment_path(partition, known.first)).await?.then_some(known));
    }
    // Most segments are short, so the listing rarely has to reach far back.
    for after in [1 << 10, 1 << 20, upto].map(|entries| upto.saturating_sub(entries)) {
        let listed = store.list(&archive.partition_path(partition, "log"), &format!("{after:020}")).await?;
        let firsts = listed.iter().filter_map(|object| parse_index(&object.name));
        let Some(first) = firsts.filter(|first| *first <= upto).max() else { continue };
        let entries = match archive.bucket.read::<Segment>(&archive.segment_path(partition, first)).await {
            Err(error) if error.is_damage() => return Ok(None),
            segment => segment?.0.entries.len() as u64,
        };
        return Ok(Some(Tail { first, last: first + entries - 1 }).filter(|it| it.last >= upto));
    }
    Ok(None)
}

/// The first index of the newest segment after `upto`, or 0.
///
/// If that is beyond the progress that a later quorum read reports, another cluster wrote it. A cluster that was started
/// from an old disk image finds this out even if retention has deleted the segment that it would collide with.
pub async fn newest_segment(archive: &Archive, partition: u32, upto: u64) -> Result<u64, Error> {
    let folder = archive.partition_path(partition, "log");
    let listed = archive.bucket.store.list(&folder, &format!("{upto:020}")).await?;
    Ok(listed.iter().filter_map(|object| parse_index(&object.name)).max().unwrap_or(0))
}

/// Records that two clusters may have written to the archive since `at`. Restore points end before that time.
pub async fn mark_forked(archive: &Archive, at: Timestamp) -> Result<(), Error> {
    archive.add_time("forks", at).await
}

/// Whether any writer has [found a fork](mark_forked). All writers must then stop.
pub async fn is_forked(archive: &Archive) -> Result<bool, Error> {
    Ok(!archive.bucket.list(&archive.path("forks")).await?.is_empty())
}

/// Extends an idle partition's restore points to the time of a quorum read.
pub async fn put_head(archive: &Archive, partition: u32, head: Head) -> Result<(), Error> {
    archive.bucket.put(&archive.partition_path(partition, "head"), &head).await
}

/// The lowest index that the next snapshot must have, if one is due.
pub fn snapshot_due(state: &Maintenance, now: Timestamp) -> Option<u64> {
    let progress = &state.progress;
    let needed = progress.run.max(state.snapshot_wanted);
    let is_outgrown = progress.log_bytes > progress.snapshot_bytes.max(SNAPSHOT_LOG_BYTES_MIN);
    let is_old = progress.log_bytes > 0 && now.since(progress.snapshot_at.into()) >= SNAPSHOT_AGE_MAX;
    (progress.run > 0 && (progress.snapshot < needed || is_outgrown || is_old))
        .then(|| needed.max(progress.upto))
}

/// A snapshot that is complete in the store.
#[derive(Debug, Clone, Copy)]
pub struct Snapshot {
    /// Its log index.
    pub index: u64,
    bytes: u64,
}

impl Snapshot {
    /// `progress` with this snapshot. One that a gap has overtaken does not make the new run restorable.
    pub fn record(self, progress: &ArchiveProgress, now: Timestamp) -> ArchiveProgress {
        ArchiveProgress {
            snapshot: self.index,
            snapshot_at: now.into(),
            snapshot_bytes: self.bytes,
            log_bytes: 0,
            exposed_since: progress.exposed_since.filter(|_| self.index < progress.run),
            ..progress.clone()
        }
    }
}

/// Uploads checkpointed rows, page by page, and then their manifest. Reading the rows blocks.
pub async fn snapshot(
    archive: &Archive,
    partition: u32,
    mut rows: Rows,
    page_bytes: usize,
) -> Result<Snapshot, Error> {
    let (applied, totals) = (rows.applied(), rows.totals());
    let mut manifest =
        Manifest { term: applied.term, rows: totals.rows, checksum: totals.digest, ..Manifest::default() };
    let mut bytes = 0;
    loop {
        let (keys, values): (Vec<_>, Vec<_>) = rows.page(page_bytes)?.into_iter().unzip();
        if keys.is_empty() {
            break;
        }
        let body = Page { keys, values }.encode_to_vec();
        // Named by content, so that two uploads of one index cannot damage each other.
        let name = format!("{:020}-{:.32}", applied.index, blake3::hash(&body).to_hex().as_str());
        let path = archive.page_path(partition, &name);
        let sealed = frame::seal(&path, archive.bucket.edition, &body);
        bytes += body.len() as u64;
        manifest.bytes += sealed.len() as u64;
        manifest.pages.push(name);
        archive.bucket.store.put(&path, sealed).await?;
    }
    archive.bucket.create(&archive.manifest_path(partition, applied.index), &manifest).await?;
    Ok(Snapshot { index: applied.index, bytes })
}
