//! What the catalog said last, kept on disk for a start at which nobody hears it.
//!
//! A node that starts while the catalog has no majority opens what it had, so that its hubs go on where they
//! have one. All of it may be otherwise by now. So only replicas are opened that the node log holds, and
//! nobody is told who should take part in a group: one that goes on without a replica does not listen to it.
//! A hub that was deleted meanwhile is open here, and a credential that was revoked is good, until the catalog is heard. Not here: following the catalog
//! (`reconciler`).

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::catalog::CredentialView;
use platform::{Disk, Mode};
use prost::Message as _;

use crate::node::Node;
use crate::node::layout::Layout;
use crate::observe::codes;
use crate::partition::messages::QueryResult;
use crate::peers::calls;

/// A longer file is none of these.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// A file: of the layout, or of who may come in.
#[derive(Clone, PartialEq, prost::Message)]
struct CacheFile {
    /// Answers of the catalog: its nodes, its hubs, and each hub's placements.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    answers: Vec<Bytes>,
    /// When it said so, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    heard_at: u64,
    /// Of the answers.
    #[prost(bytes = "vec", tag = "3")]
    hash: Vec<u8>,
}

fn hash(answers: &[Bytes]) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    for answer in answers {
        hasher.update(answer);
    }
    hasher.finalize().as_bytes().to_vec()
}

impl CacheFile {
    fn of(layout: &Layout) -> Self {
        let said = [
            QueryResult::Nodes(layout.charter, layout.nodes.clone()),
            QueryResult::Hubs(layout.hubs.clone()),
            QueryResult::Placements(layout.placements.clone()),
        ];
        Self::of_answers(said, layout.heard_at)
    }

    fn of_answers(said: impl IntoIterator<Item = QueryResult>, heard_at: Duration) -> Self {
        let answers: Vec<Bytes> = said.into_iter().map(|answer| calls::answer(&Ok(answer))).collect();
        let heard_at = u64::try_from(heard_at.as_millis()).unwrap_or(u64::MAX);
        Self { hash: hash(&answers), answers, heard_at }
    }

    /// `None`: it is not what was written.
    fn read(disk: &dyn Disk, path: &Path) -> std::io::Result<Option<Self>> {
        let file = disk.open(path, Mode::Read)?;
        let length = file.len()?;
        if length > FILE_BYTES_MAX {
            return Ok(None);
        }
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
        file.read_at(&mut bytes, 0)?;
        Ok(Self::decode(&bytes[..]).ok().filter(|kept| kept.hash == hash(&kept.answers)))
    }

    fn layout(self) -> Option<Layout> {
        let heard_at = Duration::from_millis(self.heard_at);
        let mut layout = Layout { heard_at, is_kept: true, ..Layout::default() };
        for answer in self.answers {
            match calls::read_answer(answer).ok()?.ok()? {
                QueryResult::Nodes(charter, nodes) => (layout.charter, layout.nodes) = (charter, nodes),
                QueryResult::Hubs(hubs) => layout.hubs = hubs,
                QueryResult::Placements(placements) => layout.add_placements(placements),
                _ => return None,
            }
        }
        Some(layout)
    }
}

/// Replaces a file of the cluster, durably. Nobody else may read it: one of them has the keys that work items are
/// signed with.
pub(super) fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    let new = path.with_extension("new");
    disk.create_dir_all(dir)?;
    if disk.exists(&new)? {
        disk.remove(&new)?;
    }
    let file = disk.open(&new, Mode::CreatePrivate)?;
    file.write_at(bytes, 0)?;
    file.sync_all()?;
    disk.rename(&new, path)?;
    disk.sync_dir(dir)
}

/// Which of what the catalog said the file has, by its hash.
#[derive(Debug, Default)]
pub(crate) struct OnDisk {
    /// `None`: nobody knows, since this process has not written it yet.
    written: Option<Vec<u8>>,
    /// What could not be written: it is tried again with every look at the catalog, and told once.
    failed: Option<Vec<u8>>,
}

impl OnDisk {
    fn keep(&mut self, disk: &dyn Disk, path: &Path, now: CacheFile) {
        if self.written.as_ref() == Some(&now.hash) {
            return;
        }
        match tokio::task::block_in_place(|| replace(disk, path, &now.encode_to_vec())) {
            Ok(()) => *self = Self { written: Some(now.hash), failed: None },
            Err(error) => {
                if self.failed.as_ref() != Some(&now.hash) {
                    tracing::warn!(code = codes::CATALOG_NOT_KEPT.id, path = %path.display(), %error, "what the catalog says is not kept");
                }
                *self = Self { written: None, failed: Some(now.hash) };
            }
        }
    }
}

impl Node {
    fn kept_path(&self) -> PathBuf {
        self.config.node.data_dir.join("cluster/catalog")
    }

    /// Keeps what the catalog says, if it is something else than what is kept.
    pub(super) fn cache_layout(&self, layout: &Layout) {
        let mut on_disk = self.hearing.on_disk.lock().unwrap_or_else(PoisonError::into_inner);
        on_disk.keep(&*self.platform.disk, &self.kept_path(), CacheFile::of(layout));
    }

    fn read_kept(&self) -> std::io::Result<Option<Layout>> {
        Ok(CacheFile::read(&*self.platform.disk, &self.kept_path())?.and_then(CacheFile::layout))
    }

    /// What the catalog said last, in this life or one before; empty where it was never heard.
    pub(super) fn last_accepted_layout(&self) -> Arc<Layout> {
        let known = Arc::clone(&self.known.borrow());
        if !known.placements.is_empty() {
            return known;
        }
        tokio::task::block_in_place(|| self.read_kept()).ok().flatten().map_or(known, Arc::new)
    }

    /// The cached layout, if there is one and the catalog has not responded since this node started.
    pub(super) fn fallback_layout(&self) -> Option<Arc<Layout>> {
        if self.is_ready() {
            return None;
        }
        let read = tokio::task::block_in_place(|| self.read_kept());
        let Some(layout) = read.inspect_err(|why| tracing::debug!(%why, "no catalog cache")).ok()? else {
            tracing::warn!(code = codes::CATALOG_NOT_KEPT.id, "the catalog cache is corrupt");
            return None;
        };
        tracing::warn!(
            code = codes::CATALOG_SILENT.id,
            heard_at = crate::observe::rfc3339::since_1970(layout.heard_at),
            "the catalog is unreachable; opening task hubs from the catalog cache"
        );
        Some(Arc::new(layout))
    }

    fn credentials_path(&self) -> PathBuf {
        self.config.node.data_dir.join("cluster/credentials")
    }

    /// Keeps who may come in, as `on_disk` has it. Of secrets that is only hashes. A node alone has its catalog.
    pub(crate) fn keep_credentials(&self, on_disk: &mut OnDisk, credentials: &[CredentialView]) {
        if self.is_one_of_several() {
            let now = CacheFile::of_answers(
                [QueryResult::Credentials(credentials.to_vec())],
                self.platform.clock.wall(),
            );
            let (disk, path) = (&*self.platform.disk, self.credentials_path());
            on_disk.keep(disk, &path, now);
            if on_disk.written.is_none() {
                // Better none than one that is known to be revoked. It has been told that this disk takes nothing.
                let remove =
                    || disk.remove(&path).and_then(|()| disk.sync_dir(path.parent().unwrap_or(&path)));
                let _stays = tokio::task::block_in_place(remove);
            }
        }
    }

    /// Who might come in when the catalog was heard last, once this node has given up waiting for it.
    pub(crate) async fn credentials_as_kept(&self) -> Option<Vec<CredentialView>> {
        drop(self.known().wait_for(|layout| layout.is_kept).await.ok()?);
        let kept =
            tokio::task::block_in_place(|| CacheFile::read(&*self.platform.disk, &self.credentials_path()));
        match calls::read_answer(kept.ok()??.answers.pop()?).ok()?.ok()? {
            QueryResult::Credentials(credentials) => Some(credentials),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimDisk;

    use super::*;

    #[test]
    fn what_could_not_be_written_is_written_with_the_next_look_at_the_catalog() {
        let (disk, path, layout) = (SimDisk::new(1), Path::new("/data/cluster/catalog"), Layout::default());
        let mut on_disk = OnDisk::default();
        disk.fail_writes(1);
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert!(!disk.exists(path).expect("a disk that answers"));
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert!(disk.exists(path).expect("a disk that answers"));
        let writes = disk.counters().writes;
        on_disk.keep(&disk, path, CacheFile::of(&layout));
        assert_eq!(disk.counters().writes, writes, "it is there already");
    }
}
