//! Rebuilds table files from a cut: load the snapshot, then replay the log with all effects discarded.
//!
//! Memory use is bounded by a few objects and one batch of rows, whatever the hub's size. These functions block on the
//! disk between their awaits.

mod entries;
pub mod recovery;
pub mod salvage;
pub mod standby;
mod table;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use engine::catalog::backup::{CutPoint, Founding, Transferred};
use engine::id::PartitionId;
use engine::partition::maintenance::{self, AdoptLineage, Channel, Operation};
use engine::partition::view;
use engine::rows::{Key, row_digest};
use futures_util::{StreamExt, stream};
use platform::Disk;
use storage::tables::{Applied, snapshot};

pub use entries::Entries;
pub use table::StagedTable;

use crate::objects::{Manifest, Page};
use crate::{Archive, Error, mutants};

/// Objects that are downloaded concurrently.
const PREFETCH: usize = 4;

/// Progress that another thread can read.
#[derive(Debug, Default)]
pub struct Meter {
    bytes: AtomicU64,
    total: AtomicU64,
}

impl Meter {
    /// Bytes so far, and in all.
    pub fn read(&self) -> Transferred {
        Transferred { bytes: self.bytes.load(Ordering::Relaxed), total: self.total.load(Ordering::Relaxed) }
    }

    /// Adds to the total.
    pub fn expect(&self, bytes: u64) {
        self.total.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds to the bytes so far.
    pub fn advance(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The objects that one partition's cut point needs.
#[derive(Debug)]
pub struct Source<'a> {
    archive: &'a Archive,
    partition: u32,
    point: CutPoint,
    manifest: Manifest,
    entries: Entries<'a>,
    meter: &'a Meter,
}

impl<'a> Source<'a> {
    /// Finds the objects and adds their size to the meter's total.
    pub async fn open(
        archive: &'a Archive,
        partition: u32,
        point: CutPoint,
        meter: &'a Meter,
    ) -> Result<Self, Error> {
        let manifest: Manifest =
            archive.bucket.read(&archive.manifest_path(partition, point.snapshot)).await?.0;
        meter.total.fetch_add(manifest.bytes, Ordering::Relaxed);
        let entries = Entries::open(archive, partition, (point.snapshot, point.index), meter).await?;
        Ok(Self { archive, partition, point, manifest, entries, meter })
    }

    /// Builds a durable table file at `path`, replacing any other, and checks it against the leader's digests.
    pub async fn stage(mut self, disk: &Arc<dyn Disk>, path: &Path) -> Result<StagedTable, Error> {
        let digest = self.load_snapshot(disk, path).await?;
        let mut table = StagedTable::open(disk, path)?;
        let meta = table.view(view::meta)?;
        if (meta.digest, meta.partition, meta.partitions)
            != (digest, Some(PartitionId(self.partition)), self.archive.partitions)
        {
            let path = self.archive.manifest_path(self.partition, self.point.snapshot);
            return Err(Error::Inconsistent(format!("the rows of {path} do not match their state digest")));
        }
        while let Some((id, entry)) = self.entries.next_entry().await? {
            table.replay(id, entry.as_ref())?;
        }
        table.checkpoint()?;
        Ok(table)
    }

    /// Returns the state digest of the loaded rows.
    async fn load_snapshot(&self, disk: &Arc<dyn Disk>, path: &Path) -> Result<u64, Error> {
        let Self { archive, partition, manifest, .. } = self;
        let mut file = snapshot::SnapshotWriter::begin(Arc::clone(disk), path, table::options())?;
        let paths: Vec<String> =
            manifest.pages.iter().map(|name| archive.page_path(*partition, name)).collect();
        let reads: Vec<_> = paths.iter().map(|path| archive.bucket.read::<Page>(path)).collect();
        let (mut pages, mut digest) = (stream::iter(reads).buffered(PREFETCH), 0_u64);
        let mismatch =
            |why: String| Error::corrupt(&archive.manifest_path(*partition, self.point.snapshot), why);
        let mut last_key = None;
        while let Some((page, bytes)) = pages.next().await.transpose()? {
            if !last_key.iter().chain(&page.keys).is_sorted_by(|one, next| one < next) {
                return Err(mismatch("the rows of its pages are out of order".to_owned()));
            }
            last_key = page.keys.last().cloned().or(last_key);
            let rows: Vec<_> = page.keys.into_iter().zip(page.values).collect();
            for (key, value) in rows.iter().filter(|(key, _)| maintenance::is_in_digest(key)) {
                digest = digest.wrapping_add(row_digest(&Key::from_bytes(key.clone()), value));
            }
            file.put(rows)?;
            self.meter.advance(bytes);
        }
        let applied = Applied { index: self.point.snapshot, term: manifest.term, ..Applied::default() };
        match file.finish(applied, snapshot::Totals { rows: manifest.rows, digest: manifest.checksum }) {
            Err(storage::Error::CorruptTable { why, .. }) => return Err(mismatch(why)),
            finished => drop(finished?),
        }
        snapshot::adopt(&**disk, path)?;
        Ok(digest)
    }
}

/// Stages every partition of a cut, one after the other, and checks that their message channels agree.
///
/// `inspect` sees each table before it is closed. Passing the same path for all partitions needs disk space for only two.
pub async fn stage_hub(
    (archive, cut): (&Archive, &[CutPoint]),
    (disk, paths): (&Arc<dyn Disk>, &[PathBuf]),
    meter: &Meter,
    mut inspect: impl AsyncFnMut(PartitionId, &mut StagedTable) -> Result<(), Error>,
) -> Result<(), Error> {
    if cut.len() != archive.partitions as usize || paths.len() != cut.len() {
        return Err(Error::Inconsistent(format!("the cut does not have {} partitions", archive.partitions)));
    }
    let (mut sources, mut channels) = (Vec::new(), Vec::new());
    for (partition, point) in (0..).zip(cut) {
        sources.push(Source::open(archive, partition, *point, meter).await?);
    }
    for (source, path) in sources.into_iter().zip(paths) {
        let partition = PartitionId(source.partition);
        let mut table = source.stage(disk, path).await?;
        let cursors = (0..archive.partitions)
            .map(|peer| table.view(|rows| maintenance::channel(rows, PartitionId(peer))));
        channels.push(cursors.collect::<Result<Vec<_>, _>>()?);
        inspect(partition, &mut table).await?;
    }
    check_channels(&channels)
}

/// A message that is acknowledged and not received is lost. One that is received and not sent makes the receiver drop a
/// future message as a duplicate.
fn check_channels(channels: &[Vec<Channel>]) -> Result<(), Error> {
    for (from, outboxes) in channels.iter().enumerate() {
        for (to, Channel { sent, acknowledged, .. }) in outboxes.iter().enumerate() {
            let received = channels[to][from].received;
            if !(*acknowledged..=*sent).contains(&received) {
                return Err(Error::Inconsistent(format!(
                    "partition {from} sent {sent} messages to partition {to} and has {acknowledged} acknowledged, \
                     but {received} were received"
                )));
            }
        }
    }
    Ok(())
}

/// Stages a cut as the first state of a new lineage. The tables are durable and frozen when this returns.
///
/// `adopted.lease` is raised above every partition's epoch, and `adopted.app` becomes the app pinned at the cut.
pub async fn found_hub(
    source: (&Archive, &[CutPoint]),
    (disk, paths): (&Arc<dyn Disk>, &[PathBuf]),
    meter: &Meter,
    mut adopted: AdoptLineage,
) -> Result<Founding, Error> {
    stage_hub(source, (disk, paths), meter, async |_, table| {
        let meta = table.view(view::meta)?;
        if meta.epoch.lease.0 >= adopted.lease {
            let step = u64::from(!mutants::active("founding-lease-not-raised"));
            (adopted.lease, adopted.app) = (meta.epoch.lease.0.saturating_add(step), meta.app);
        }
        Ok(())
    })
    .await?;
    let digests = paths
        .iter()
        .map(|path| StagedTable::open(disk, path)?.adopt(Operation::Adopt(adopted.clone()), 0))
        .collect::<Result<_, _>>()?;
    Ok(Founding { adopted, digests })
}
