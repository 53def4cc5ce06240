//! Reads a sequence of objects ahead of its consumer, within a memory budget.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use prost::Message;

use crate::objects::{Manifest, PAGE_BYTES, Page};
use crate::{Archive, Bucket, Error, Meter, Store, frame};

/// Objects that are in flight or wait for the consumer.
const OBJECTS_MAX: usize = 256;
/// The same for staging. It covers the log between two snapshots of a small partition, which then arrives while the
/// previous partition is built.
const STAGED_OBJECTS_MAX: usize = 1_280;
/// Their size as stored, give or take one object. Each is decompressed only when it is consumed.
const BYTES_MAX: u64 = 8 << 20;

type Read = MaybeDone<BoxFuture<'static, Result<Option<Bytes>, Error>>>;

pub(crate) struct Download {
    store: Arc<dyn Store>,
    /// The path and the expected size of each object that is not consumed yet.
    objects: VecDeque<(String, u64)>,
    /// The reads of the first of those, and their expected size.
    reads: VecDeque<Read>,
    bytes: u64,
    objects_max: usize,
}

impl std::fmt::Debug for Download {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Download").field("next", &self.objects.front()).finish_non_exhaustive()
    }
}

impl Download {
    pub(crate) fn new(bucket: &Bucket, objects: VecDeque<(String, u64)>) -> Self {
        Self {
            store: Arc::clone(&bucket.store),
            objects,
            reads: VecDeque::new(),
            bytes: 0,
            objects_max: OBJECTS_MAX,
        }
    }

    /// Segments by first index and size.
    pub(crate) fn segments(archive: &Archive, partition: u32, segments: &[(u64, u64)]) -> Self {
        let objects = segments.iter().map(|(first, bytes)| (archive.segment_path(partition, *first), *bytes));
        Self::new(&archive.bucket, objects.collect())
    }

    /// Snapshot pages by name. A manifest has only their total size, so each counts as barely compressed.
    pub(crate) fn pages(archive: &Archive, partition: u32, names: &[String]) -> Self {
        let bytes = PAGE_BYTES as u64 / 2;
        Self::new(
            &archive.bucket,
            names.iter().map(|name| (archive.page_path(partition, name), bytes)).collect(),
        )
    }

    /// Reads further ahead, for a consumer that blocks on the disk.
    pub(crate) fn widen(&mut self) {
        self.objects_max = STAGED_OBJECTS_MAX;
    }

    /// Starts as many reads as the budget allows, without waiting for them.
    pub(crate) async fn start(&mut self) {
        poll_fn(|context| {
            while self.reads.len() < self.objects_max
                && self.bytes < BYTES_MAX
                && let Some((path, bytes)) = self.objects.get(self.reads.len()).cloned()
            {
                let store = Arc::clone(&self.store);
                let mut read = maybe_done(async move { store.get(&path).await }.boxed());
                let _started = read.poll_unpin(context);
                self.reads.push_back(read);
                self.bytes += bytes;
            }
            Poll::Ready(())
        })
        .await;
    }

    /// The next object and its size. After an error it continues with the one after.
    pub(crate) async fn next<M: Message + Default>(&mut self) -> Option<Result<(M, u64), Error>> {
        self.start().await;
        let read = self.reads.front_mut()?;
        (&mut *read).await;
        let (found, (path, expected)) = (Pin::new(read).take_output()?, self.objects.pop_front()?);
        self.reads.pop_front();
        self.bytes -= expected;
        Some(found.and_then(|found| match found {
            Some(bytes) => Ok((frame::open(&path, &bytes)?, bytes.len() as u64)),
            None => Err(Error::Missing(path)),
        }))
    }
}

/// Reads the pages of a manifest and checks their hashes.
pub(crate) async fn read_pages(
    archive: &Archive,
    partition: u32,
    manifest: &Manifest,
    meter: &Meter,
) -> Result<(), Error> {
    meter.expect(manifest.bytes);
    let mut pages = Download::pages(archive, partition, &manifest.pages);
    while let Some(page) = pages.next::<Page>().await {
        meter.advance(page.inspect_err(|error| archive.findings.note(error))?.1);
    }
    Ok(())
}
