//! Persists fences, and confirms one when no grant of this node lets another serve the ended lineage.
//!
//! A seed node syncs `DATA_DIR/cluster/histories` before it confirms. If it cannot read that file it does not start,
//! because it could grant a lease to a node that must stop.

use std::path::{Path, PathBuf};
use std::time::Duration;

use engine::id::NodeId;
use engine::serving::Lineages;
use platform::{Disk, Mode};
use prost::Message as _;
use runtime::observe::codes;
use runtime::transport::frame::{Kind, NewLineage};
use runtime::transport::links::Lane;

use crate::node_lease::NodeLease;
use crate::system::files::replace;

/// A seed node's durable state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LineageStore {
    /// The groups that have started a new lineage.
    pub lineages: Lineages,
    /// The longest node lease ever granted; zero if none.
    pub(crate) longest: Duration,
}

/// The on-disk format.
#[derive(Clone, PartialEq, prost::Message)]
struct LineageFile {
    /// See [`LineageStore::lineages`].
    #[prost(message, repeated, tag = "1")]
    lineages: Vec<NewLineage>,
    /// See [`LineageStore::longest`], in milliseconds.
    #[prost(uint64, tag = "2")]
    longest: u64,
    /// A checksum of the other fields.
    #[prost(fixed64, tag = "3")]
    mark: u64,
}

impl From<&LineageStore> for LineageFile {
    fn from(histories: &LineageStore) -> Self {
        let LineageStore { lineages, longest } = histories;
        let longest = u64::try_from(longest.as_millis()).unwrap_or(u64::MAX);
        Self {
            lineages: lineages.iter().map(NewLineage::from).collect(),
            longest,
            mark: !lineages.mark() ^ longest,
        }
    }
}

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("cluster/histories")
}

/// Returns the default if the file does not exist, and an error if it is corrupt.
pub fn read(disk: &dyn Disk, data_dir: &Path) -> std::io::Result<LineageStore> {
    let path = path(data_dir);
    if !disk.exists(&path)? {
        return Ok(LineageStore::default());
    }
    let file = disk.open(&path, Mode::Read)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX)];
    file.read_at(&mut bytes, 0)?;
    let damaged = |why: String| {
        std::io::Error::new(std::io::ErrorKind::InvalidData, format!("{} is damaged: {why}", path.display()))
    };
    let kept = LineageFile::decode(&bytes[..]).map_err(|error| damaged(error.to_string()))?;
    let lineages = kept.lineages.iter().copied().map(Into::into).collect();
    let histories = LineageStore { lineages, longest: Duration::from_millis(kept.longest) };
    if LineageFile::from(&histories) == kept {
        Ok(histories)
    } else {
        Err(damaged("it is not as it was written".to_owned()))
    }
}

impl NodeLease {
    /// Handles a request to persist a new lineage. The sender retries until this seed node confirms.
    pub(crate) fn on_fence_request(&self, from: NodeId, fence: NewLineage) {
        if self.enforce(fence.into()) {
            let _sent = self.links.send(from, Lane::Urgent, Kind::Began(fence));
        }
    }

    /// Whether `grantor` has confirmed all these fences. Asks it for the others; call again to retry.
    pub(crate) fn confirm(&self, grantor: NodeId, lineages: &Lineages) -> bool {
        let mut is_confirmed = true;
        for fence in lineages.iter() {
            if grantor == self.me {
                is_confirmed &= self.enforce(fence);
            } else if !self.has_confirmed(grantor, fence) {
                let _sent = self.links.send(grantor, Lane::Urgent, Kind::Begins(fence.into()));
                is_confirmed = false;
            }
        }
        is_confirmed
    }

    /// Persists this node's pending state.
    pub(crate) fn persist(&self, disk: &dyn Disk, data_dir: &Path) {
        let Some(histories) = self.wanted() else { return };
        let kept = LineageFile::from(&histories);
        let path = path(data_dir);
        match tokio::task::block_in_place(|| replace(disk, &path, &kept.encode_to_vec())) {
            Ok(()) => self.mark_persisted(histories),
            Err(error) => {
                let code = codes::CATALOG_NOT_CACHED.id;
                tracing::warn!(code, path = %path.display(), %error, "seed node cannot persist its lineages");
            }
        }
    }
}
