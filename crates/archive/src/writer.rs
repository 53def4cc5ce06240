//! The steps with which a partition's leader extends an archive.
//!
//! Each step returns new [`ArchiveProgress`], which the leader must commit to the Raft log before the next step. A
//! deposed leader can therefore write at most one more segment, at an index where its successor starts too.

use std::time::Duration;

use engine::partition::maintenance::{ArchiveProgress, EntryHeader, Maintenance};
use engine::time::Timestamp;
use prost::Message;
use storage::tables::snapshot::Rows;

use crate::download::read_pages;
use crate::listing::{END, Listing};
use crate::objects::{Extent, Frontier, Head, LogEntry, Manifest, Page, Segment, Tally, advance};
use crate::{Archive, Error, Meter, frame, mutants};

/// A segment ends with the entry that brings it to this size.
pub const SEGMENT_BYTES: usize = 4 << 20;
/// Less log than this replays faster than a snapshot is taken.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 16 << 20;
/// A smaller segment counts as this much log, because reading it takes a request. That bounds the length of a chain.
const SEGMENT_WEIGHT_MIN: u64 = 16 << 10;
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

/// The entries of one segment: the first ones, ending with the one that reaches `bytes_max`.
pub fn next_segment<'a>(entries: impl IntoIterator<Item = &'a LogEntry>, bytes_max: usize) -> Vec<LogEntry> {
    let mut bytes = 0;
    let fits = |entry: &&LogEntry| {
        let has_space = bytes < bytes_max;
        bytes += entry.data.len();
        has_space
    };
    entries.into_iter().take_while(fits).cloned().collect()
}

/// Uploads committed `entries`, which start at `progress.upto + 1`. `tail` is the last segment, if known.
///
/// If the segment exists, an earlier leader or attempt wrote it, and progress continues after that object.
pub async fn append(
    archive: &Archive,
    partition: u32,
    progress: &ArchiveProgress,
    tail: Option<Extent>,
    (entries, frontier): (Vec<LogEntry>, Option<Frontier>),
) -> Result<(ArchiveProgress, Extent), Error> {
    let (store, first) = (&archive.bucket.store, progress.upto + 1);
    let path = archive.segment_path(partition, first);
    let tally =
        tail.filter(|it| it.last == progress.upto && first > progress.run).and_then(Extent::next_tally);
    let follows_gap = progress.gaps > 0 && progress.upto < progress.run;
    let previous_head = if follows_gap { archive.head(partition).await? } else { None };
    let mut segment = Segment {
        run: progress.run,
        at: progress.at,
        depends: progress.depends.clone(),
        entries,
        previous_head: previous_head.map(|head| Head { frontier: None, ..head }),
        frontier,
        tally: tally.or(Some(Tally { origin: first, count: 0, bytes: 0 })),
    };
    let sealed = frame::seal(&path, archive.bucket.cluster_version, &segment.encode_to_vec());
    let mut bytes = sealed.len() as u64;
    if !store.create(&path, sealed.clone()).await? {
        match archive.bucket.read::<Segment>(&path).await {
            Ok((found, size)) => {
                check_prefix(&path, &found.entries, &segment.entries)?;
                if !mutants::active("existing-segment-taken-for-ours") {
                    (segment, bytes) = (found, size);
                }
            }
            // Nothing builds on it yet.
            Err(Error::Corrupt { .. }) => store.put(&path, sealed).await?,
            Err(Error::Missing(_)) => {
                return Err(Error::Unavailable(format!(
                    "it reports that {path} exists, but does not return it"
                )));
            }
            Err(error) => return Err(error),
        }
    }
    let (mut next, mut at) = (progress.clone(), progress.at.into());
    for entry in &segment.entries {
        let header = EntryHeader::decode(&entry.data[..]).map_err(|why| Error::corrupt(&path, why))?;
        advance(&mut at, &mut next.depends, &header);
        next.upto += 1;
        next.log_bytes += entry.data.len() as u64;
    }
    next.log_bytes = next.log_bytes.max(progress.log_bytes + SEGMENT_WEIGHT_MIN);
    Ok((ArchiveProgress { at: at.into(), ..next }, Extent::of(first, &segment, bytes)))
}

fn check_prefix(path: &str, found: &[LogEntry], ours: &[LogEntry]) -> Result<(), Error> {
    if found.is_empty() {
        Err(Error::corrupt(path, "it has no entries"))
    } else if found.iter().zip(ours).any(|(theirs, ours)| theirs != ours) {
        Err(Error::Forked(path.to_owned()))
    } else if found.len() > ours.len() {
        Err(Error::Unavailable(format!("{path} has entries that this replica has not committed yet")))
    } else {
        Ok(())
    }
}

/// Finds the last uploaded segment. If the store has lost it, the next one would not connect.
///
/// It takes one request if `known` is that segment.
pub async fn find_tail(
    archive: &Archive,
    partition: u32,
    progress: &ArchiveProgress,
    known: Option<Extent>,
) -> Result<Extent, Error> {
    let path = |first| archive.segment_path(partition, first);
    if let Some(known) = known.filter(|it| it.last == progress.upto)
        && archive.bucket.store.exists(&path(known.first)).await?
    {
        return Ok(known);
    }
    let first =
        Listing::new(archive, partition).at_or_before(progress.upto).await?.unwrap_or(0).max(progress.run);
    let (segment, bytes) = archive.bucket.read(&path(first)).await?;
    let tail = Extent::of(first, &segment, bytes);
    if tail.last < progress.upto { Err(Error::Missing(path(tail.last + 1))) } else { Ok(tail) }
}

/// The first index of the newest segment after `upto`, or 0.
pub async fn newest_segment(archive: &Archive, partition: u32, upto: u64) -> Result<u64, Error> {
    let mut listing = Listing::new(archive, partition);
    let Some(mut newest) = listing.first_in(upto + 1, END).await? else { return Ok(0) };
    let mut step = 1;
    while let Some(later) = listing.first_in(newest + step, END).await? {
        (newest, step) = (later, 2 * step);
    }
    Ok(listing.at_or_before(END).await?.unwrap_or(newest))
}

/// Whether the archive has a [fork marker](crate::fork::mixed_from). All writers must then stop.
pub async fn is_forked(archive: &Archive) -> Result<bool, Error> {
    Ok(!archive.times("forks").await?.is_empty())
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

/// A snapshot whose pages are in the store.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// Its log index.
    pub index: u64,
    bytes: u64,
    manifest: Manifest,
}

impl Snapshot {
    /// Writes the manifest. The log must be archived up to it, or another copy's entries could take that place.
    pub async fn publish(&self, archive: &Archive, partition: u32) -> Result<(), Error> {
        let path = archive.manifest_path(partition, self.index);
        if archive.bucket.create(&path, &self.manifest).await? {
            return Ok(());
        }
        let existing = match archive.bucket.read::<Manifest>(&path).await {
            Ok((found, _)) if found != self.manifest => {
                read_pages(archive, partition, &found, &Meter::default()).await
            }
            read => read.map(drop),
        };
        match existing {
            Err(error) if error.is_damage() => archive.bucket.put(&path, &self.manifest).await,
            existing => existing,
        }
    }

    /// `progress` with this snapshot. One that a gap has overtaken does not make the new run restorable.
    pub fn record(&self, progress: &ArchiveProgress, now: Timestamp) -> ArchiveProgress {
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

/// Uploads checkpointed rows, page by page. Reading the rows blocks.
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
        let sealed = frame::seal(&path, archive.bucket.cluster_version, &body);
        bytes += body.len() as u64;
        manifest.bytes += sealed.len() as u64;
        manifest.pages.push(name);
        archive.bucket.store.put(&path, sealed).await?;
    }
    Ok(Snapshot { index: applied.index, bytes, manifest })
}
