//! Rebuilds table files from a cut: load the snapshot, then replay the log with all effects discarded.
//!
//! Memory use is bounded by the read-ahead of two partitions and one batch of rows, whatever the hub's size. These
//! functions block on the disk between their awaits.

mod entries;
pub mod recovery;
mod route;
pub mod salvage;
pub mod standby;
mod table;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::catalog::backup::{CutPoint, Founding};
use engine::id::PartitionId;
use engine::partition::erasure::ErasedIds;
use engine::partition::maintenance::{self, AdoptLineage, Channel, Operation};
use engine::partition::view;
use engine::rows::{Key, row_digest};
use futures_util::future::try_join;
use platform::Disk;
use storage::tables::{Applied, snapshot};

pub use entries::Entries;
pub use route::Route;
pub use table::StagedTable;

use crate::concurrency::for_partitions;
use crate::download::Download;
use crate::erasure::Erasures;
use crate::objects::{Manifest, Page};
use crate::{Archive, Error, Meter, mutants};

/// The objects that one partition's cut point needs.
#[derive(Debug)]
pub struct Source<'a> {
    archive: &'a Archive,
    partition: u32,
    point: CutPoint,
    manifest: Manifest,
    pages: Download,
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
        match Self::open_exactly(archive, partition, point, meter).await {
            Err(error) => Self::open_older(archive, partition, point, meter, error).await,
            opened => opened,
        }
    }

    async fn open_exactly(
        archive: &'a Archive,
        partition: u32,
        point: CutPoint,
        meter: &'a Meter,
    ) -> Result<Self, Error> {
        let path = archive.manifest_path(partition, point.snapshot);
        let entries = Entries::open(archive, partition, (point.snapshot, point.index), meter);
        let ((manifest, _), entries) = try_join(archive.bucket.read::<Manifest>(&path), entries).await?;
        meter.expect(manifest.bytes);
        let pages = Download::pages(archive, partition, &manifest.pages);
        Ok(Self { archive, partition, point, manifest, pages, entries, meter })
    }

    /// Opens the same position from an older snapshot if `cause` is damage and there is one. Otherwise returns `cause`.
    async fn open_older(
        archive: &'a Archive,
        partition: u32,
        point: CutPoint,
        meter: &'a Meter,
        cause: Error,
    ) -> Result<Self, Error> {
        if cause.is_damage() {
            archive.findings.note(&cause);
            let mut snapshots =
                archive.bucket.list_indexes(&archive.partition_path(partition, "snapshots")).await?;
            snapshots.retain(|index, _| *index < point.snapshot);
            while let Some((snapshot, _)) = snapshots.pop_last() {
                match Self::open_exactly(archive, partition, CutPoint { snapshot, ..point }, meter).await {
                    Err(error) if error.is_damage() => {}
                    opened => return opened,
                }
            }
        }
        Err(cause)
    }

    /// Starts to download, so that the first objects arrive while another partition is staged.
    pub async fn read_ahead(&mut self) {
        self.pages.start().await;
        self.entries.download.widen();
        self.entries.download.start().await;
    }

    /// Builds a durable table file at `path`, replacing any other, and checks it against the leader's digests.
    ///
    /// If the snapshot is damaged, it starts from an older one. If that fails too, the error names the first damage.
    pub async fn stage(mut self, disk: &Arc<dyn Disk>, path: &Path) -> Result<StagedTable, Error> {
        let mut damage = None;
        let outcome = loop {
            self.read_ahead().await;
            let loaded = self.load_snapshot(disk, path).await;
            match loaded.map_err(|error| self.locate(error, self.point.snapshot)) {
                Ok(table) => break self.replay(table).await,
                Err(error) if error.is_damage() => {
                    let cause = damage.get_or_insert(error).clone();
                    self = Box::pin(Self::open_older(
                        self.archive,
                        self.partition,
                        self.point,
                        self.meter,
                        cause,
                    ))
                    .await?;
                }
                Err(error) => return Err(error),
            }
        };
        outcome.map_err(|error| damage.filter(|_| error.object().is_some()).unwrap_or(error))
    }

    /// Gives a wrong state the first index that it may affect, and notes any damage.
    fn locate(&self, mut error: Error, from: u64) -> Error {
        if let Error::Inconsistent(why) = error {
            error = self.archive.diverged(self.partition, from, why);
        }
        self.archive.findings.note(&error);
        error
    }

    async fn replay(&mut self, mut table: StagedTable) -> Result<StagedTable, Error> {
        while let Some((id, entry)) = self.entries.next_entry().await? {
            table.replay(id, entry.as_ref()).map_err(|error| self.locate(error, table.confirmed() + 1))?;
        }
        table.checkpoint()?;
        Ok(table)
    }

    async fn load_snapshot(&mut self, disk: &Arc<dyn Disk>, path: &Path) -> Result<StagedTable, Error> {
        let Self { archive, partition, manifest, pages, point, meter, entries: _ } = self;
        let mut file = snapshot::SnapshotWriter::begin(Arc::clone(disk), path, table::options())?;
        let mut digest = 0_u64;
        let name = archive.manifest_path(*partition, point.snapshot);
        let mismatch = |why: String| Error::Inconsistent(format!("{name}: {why}"));
        let mut last_key = None;
        while let Some((page, bytes)) = pages.next::<Page>().await.transpose()? {
            if !last_key.iter().chain(&page.keys).is_sorted_by(|one, next| one < next) {
                return Err(mismatch("the rows of its pages are out of order".to_owned()));
            }
            last_key = page.keys.last().cloned().or(last_key);
            let rows: Vec<_> = page.keys.into_iter().zip(page.values).collect();
            for (key, value) in rows.iter().filter(|(key, _)| maintenance::is_in_digest(key)) {
                digest = digest.wrapping_add(row_digest(&Key::from_bytes(key.clone()), value));
            }
            file.put(rows)?;
            meter.advance(bytes);
        }
        let applied = Applied { index: point.snapshot, term: manifest.term, ..Applied::default() };
        match file.finish(applied, snapshot::Totals { rows: manifest.rows, digest: manifest.checksum }) {
            Err(storage::Error::CorruptTable { why, .. }) => return Err(mismatch(why)),
            finished => drop(finished?),
        }
        snapshot::adopt(&**disk, path)?;
        let mut table = StagedTable::open(disk, path)?;
        let meta = table.view(view::meta)?;
        if (meta.digest, meta.partition, meta.partitions)
            != (digest, Some(PartitionId(*partition)), archive.partitions)
        {
            return Err(mismatch("its rows do not match their state digest".to_owned()));
        }
        Ok(table)
    }
}

/// The partitions of a cut, in order. Each downloads while the one before it is staged.
#[derive(Debug)]
pub struct Sources<'a>(VecDeque<Source<'a>>);

impl<'a> Sources<'a> {
    /// Opens all partitions before any is staged, so that the meter knows its total early.
    pub async fn open(archive: &'a Archive, cut: &[CutPoint], meter: &'a Meter) -> Result<Self, Error> {
        let opening = for_partitions(
            (0..).zip(cut).map(|(partition, it)| Source::open(archive, partition, *it, meter)),
        );
        Ok(Self(opening.await?.into()))
    }

    /// The partition to stage now.
    pub async fn next_source(&mut self) -> Option<(PartitionId, Source<'a>)> {
        for source in self.0.iter_mut().take(2) {
            source.read_ahead().await;
        }
        self.0.pop_front().map(|it| (PartitionId(it.partition), it))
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
    let (mut sources, mut channels) = (Sources::open(archive, cut, meter).await?, Vec::new());
    while let Some((partition, source)) = sources.next_source().await {
        let path = &paths[partition.0 as usize];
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
    erasures: &Erasures,
) -> Result<Founding, Error> {
    let mut erased = Vec::new();
    stage_hub(source, (disk, paths), meter, async |_, table| {
        let meta = table.view(view::meta)?;
        erased.push(erasures.after(meta.at));
        if meta.epoch.lease.0 >= adopted.lease {
            let step = u64::from(!mutants::active("founding-lease-not-raised"));
            (adopted.lease, adopted.app) = (meta.epoch.lease.0.saturating_add(step), meta.app);
        }
        Ok(())
    })
    .await?;
    add_descendants((disk, paths), &mut erased)?;
    let digests = paths
        .iter()
        .zip(erased)
        .map(|(path, ids)| StagedTable::open(disk, path)?.adopt(Operation::Adopt(adopted.clone()), 0, ids))
        .collect::<Result<_, _>>()?;
    Ok(Founding { adopted, digests })
}

/// Adds to each table's erased ids the sub-orchestrations that were purged before their ancestor was erased.
fn add_descendants(
    (disk, paths): (&Arc<dyn Disk>, &[PathBuf]),
    erased: &mut [Option<ErasedIds>],
) -> Result<(), Error> {
    loop {
        let mut children = Vec::new();
        for (path, ids) in paths.iter().zip(&*erased).filter_map(|(path, ids)| Some((path, ids.as_ref()?))) {
            children.extend(StagedTable::open(disk, path)?.children_of(ids)?);
        }
        if children.is_empty() {
            return Ok(());
        }
        erased.iter_mut().flatten().for_each(|ids| *ids = ids.with(&children));
    }
}
