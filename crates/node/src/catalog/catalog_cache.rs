//! Caches the layout and the credentials on disk, for a start while the catalog has no quorum.
//!
//! The node then reopens its hubs, which work wherever their partitions have a quorum. The cache may be stale, so the
//! node opens only replicas that are in its WAL and changes no membership; a group ignores a replica that it has
//! removed. Until the catalog responds, a hub deleted meanwhile stays open and a revoked credential stays valid.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::CredentialView;
use engine::catalog::services::Service;
use partition::messages::QueryResult;
use peers::calls;
use platform::{Disk, Mode};
use prost::Message as _;
use runtime::observe::codes;

use crate::catalog::CatalogClient;
use crate::catalog::layout::Layout;
use crate::system::files::replace;

/// The layout cache, relative to the data directory.
pub const LAYOUT_FILE: &str = "cluster/catalog";
/// The credentials cache, likewise.
pub const CREDENTIALS_FILE: &str = "cluster/credentials";
/// The cache of hosted services, likewise.
const SERVICES_FILE: &str = "cluster/services";
/// A larger file is treated as corrupt.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The format of both the layout cache and the credentials cache.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CacheFile {
    /// Encoded catalog query results: nodes, hubs and placements, or credentials.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    answers: Vec<Bytes>,
    /// When the catalog was read, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    heard_at: u64,
    /// BLAKE3 of `answers`.
    #[prost(bytes = "vec", tag = "3")]
    pub hash: Vec<u8>,
}

fn hash(answers: &[Bytes]) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    for answer in answers {
        hasher.update(answer);
    }
    hasher.finalize().as_bytes().to_vec()
}

impl CacheFile {
    pub fn of(layout: &Layout) -> Self {
        let results = [
            QueryResult::Nodes((layout.cluster_settings, layout.nodes.clone())),
            QueryResult::Hubs(layout.hubs.clone()),
            QueryResult::Placements(layout.placements.clone()),
        ];
        Self::of_answers(results, layout.heard_at)
    }

    pub fn of_answers(results: impl IntoIterator<Item = QueryResult>, received_at: Duration) -> Self {
        let answers: Vec<Bytes> = results.into_iter().map(|answer| calls::answer(&Ok(answer))).collect();
        let received_at = u64::try_from(received_at.as_millis()).unwrap_or(u64::MAX);
        Self { hash: hash(&answers), answers, heard_at: received_at }
    }

    /// `None` if the file is corrupt.
    fn read(disk: &dyn Disk, path: &Path) -> std::io::Result<Option<Self>> {
        let file = disk.open(path, Mode::Read)?;
        let length = file.len()?;
        if length > FILE_BYTES_MAX {
            return Ok(None);
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        file.read_at(&mut bytes, 0)?;
        Ok(Self::verified(&bytes))
    }

    pub fn verified(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok().filter(|kept| kept.hash == hash(&kept.answers))
    }

    /// The cached credentials, and when they were read.
    pub fn credentials(mut self) -> Option<(Duration, Vec<CredentialView>)> {
        match calls::read_answer(self.answers.pop()?).ok()?.ok()? {
            QueryResult::Credentials(credentials) => {
                Some((Duration::from_millis(self.heard_at), credentials))
            }
            _ => None,
        }
    }

    pub fn layout(self) -> Option<Layout> {
        let received_at = Duration::from_millis(self.heard_at);
        let mut layout = Layout { heard_at: received_at, is_kept: true, ..Layout::default() };
        for answer in self.answers {
            match calls::read_answer(answer).ok()?.ok()? {
                QueryResult::Nodes((cluster_settings, nodes)) => {
                    (layout.cluster_settings, layout.nodes) = (cluster_settings, nodes)
                }
                QueryResult::Hubs(hubs) => layout.hubs = hubs,
                QueryResult::Placements(placements) => layout.add_placements(placements),
                _ => return None,
            }
        }
        Some(layout)
    }
}

/// Reads the layout cache of a node that has not started. `None` if it is missing or unreadable.
pub fn cached_layout(disk: &dyn Disk, data_dir: &Path) -> Option<Layout> {
    CacheFile::read(disk, &data_dir.join(LAYOUT_FILE)).ok()??.layout()
}

/// Tracks a cache file's contents by hash, to skip redundant writes.
#[derive(Debug, Default)]
pub struct CacheFileState {
    /// `None` until this process has written the file.
    written: Option<Vec<u8>>,
    /// Contents that could not be written. Every round retries them, but the failure is logged once.
    failed: Option<Vec<u8>>,
}

impl CacheFileState {
    /// Whether the last write succeeded.
    pub(crate) fn is_current(&self) -> bool {
        self.written.is_some()
    }

    fn keep(&mut self, disk: &dyn Disk, path: &Path, now: CacheFile) {
        if self.written.as_ref() == Some(&now.hash) {
            return;
        }
        match tokio::task::block_in_place(|| replace(disk, path, &now.encode_to_vec())) {
            Ok(()) => *self = Self { written: Some(now.hash), failed: None },
            Err(error) => {
                if self.failed.as_ref() != Some(&now.hash) {
                    tracing::warn!(code = codes::CATALOG_NOT_CACHED.id, path = %path.display(), %error, "cannot write the catalog cache");
                }
                *self = Self { written: None, failed: Some(now.hash) };
            }
        }
    }
}

impl CatalogClient {
    fn cache_path(&self) -> PathBuf {
        self.data_dir.join(LAYOUT_FILE)
    }

    /// Writes the layout to disk if it has changed.
    pub(crate) fn cache_layout(&self, layout: &Layout) {
        let mut on_disk = self.layout_file.lock().unwrap_or_else(PoisonError::into_inner);
        on_disk.keep(&*self.disk, &self.cache_path(), CacheFile::of(layout));
    }

    fn read_cached(&self) -> std::io::Result<Option<Layout>> {
        Ok(CacheFile::read(&*self.disk, &self.cache_path())?.and_then(CacheFile::layout))
    }

    /// The cached layout, if there is one, for a node that the catalog has not answered yet. A node that has
    /// not recorded the minimum cluster version must wait for the catalog.
    pub(crate) fn fallback_layout(&self) -> Option<Arc<Layout>> {
        if self.gateway.cluster_version().get() < engine::cluster_version::CLUSTER_VERSION_MIN {
            return None;
        }
        let read = tokio::task::block_in_place(|| self.read_cached());
        let Some(layout) = read.inspect_err(|why| tracing::debug!(%why, "no catalog cache")).ok()? else {
            tracing::warn!(code = codes::CATALOG_NOT_CACHED.id, "the catalog cache is corrupt");
            return None;
        };
        tracing::warn!(
            code = codes::CATALOG_SILENT.id,
            heard_at = runtime::observe::rfc3339::since_1970(layout.heard_at),
            "the catalog is unreachable; opening task hubs from the catalog cache"
        );
        Some(Arc::new(layout))
    }

    /// Caches the hosted services. A single-node deployment needs no cache.
    pub fn cache_services(&self, on_disk: &mut CacheFileState, services: &[Service]) {
        if self.gateway.is_clustered() {
            let file = CacheFile::of_answers([QueryResult::Services(services.to_vec())], self.clock.wall());
            on_disk.keep(&*self.disk, &self.data_dir.join(SERVICES_FILE), file);
        }
    }

    /// Empty if the cache is missing or corrupt.
    pub fn cached_services(&self) -> Vec<Service> {
        let path = self.data_dir.join(SERVICES_FILE);
        let file = tokio::task::block_in_place(|| CacheFile::read(&*self.disk, &path));
        match file.ok().flatten().and_then(|mut file| file.answers.pop()).map(calls::read_answer) {
            Some(Ok(Ok(QueryResult::Services(services)))) => services,
            _ => Vec::new(),
        }
    }

    fn credentials_path(&self) -> PathBuf {
        self.data_dir.join(CREDENTIALS_FILE)
    }

    /// Caches the credentials, which contain only hashes of secrets. A single-node deployment needs no cache.
    pub(crate) fn cache_credentials(&self, on_disk: &mut CacheFileState, credentials: &[CredentialView]) {
        if self.gateway.is_clustered() {
            let now =
                CacheFile::of_answers([QueryResult::Credentials(credentials.to_vec())], self.clock.wall());
            let (disk, path) = (&*self.disk, self.credentials_path());
            on_disk.keep(disk, &path, now);
            if on_disk.written.is_none() {
                // No cache is safer than one with a revoked credential. The disk failure is already logged.
                let remove =
                    || disk.remove(&path).and_then(|()| disk.sync_dir(path.parent().unwrap_or(&path)));
                let _stays = tokio::task::block_in_place(remove);
            }
        }
    }

    /// Waits until the node falls back to its cached layout, then returns the cached credentials.
    pub(crate) async fn cached_credentials(&self) -> Option<Vec<CredentialView>> {
        self.watch().wait_for(|layout| layout.is_kept).await;
        let kept = tokio::task::block_in_place(|| CacheFile::read(&*self.disk, &self.credentials_path()));
        Some(kept.ok()??.credentials()?.1)
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimDisk;

    use super::*;

    #[test]
    fn failed_cache_write_is_retried_after_the_next_catalog_read() {
        let (disk, path, layout) = (SimDisk::new(1), Path::new("/data/cluster/catalog"), Layout::default());
        let mut on_disk = CacheFileState::default();
        disk.fail_writes(1);
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert!(!disk.exists(path).expect("a working disk"));
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert!(disk.exists(path).expect("a working disk"));
        let writes = disk.counters().writes;
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert_eq!(disk.counters().writes, writes, "it is there already");
    }
}
