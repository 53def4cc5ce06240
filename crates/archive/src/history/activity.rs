//! Observes whether a cluster still uploads to an archive.

use engine::catalog::backup::Activity;
use engine::time::Timestamp;
use futures_util::future::try_join_all;

use crate::{Archive, Error, writer};

/// A value that changes with every segment and every head. It reads no segment, so damage does not affect it.
pub async fn activity(archive: &Archive) -> Result<Activity, Error> {
    let reads: Vec<_> = (0..archive.partitions).map(|it| of_partition(archive, it)).collect();
    let (indexes, times): (Vec<u64>, Vec<Timestamp>) = try_join_all(reads).await?.into_iter().unzip();
    Ok(Activity { indexes, at: times.into_iter().max().unwrap_or_default().into() })
}

async fn of_partition(archive: &Archive, partition: u32) -> Result<(u64, Timestamp), Error> {
    let head = archive.head(partition).await?.unwrap_or_default();
    let newest = writer::newest_segment(archive, partition, head.index).await?;
    Ok((newest.max(head.index), head.through.into()))
}
