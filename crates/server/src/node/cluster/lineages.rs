//! Ends a group's lineage: seed nodes persist the new one, and confirm when no node serves the old one any more.
//!
//! A seed node syncs `DATA_DIR/cluster/histories` before it confirms. If it cannot read that file it does not start,
//! because it could grant a lease to a node that must stop.

use std::path::{Path, PathBuf};
use std::time::Duration;

use engine::id::{HubId, Lineage, NodeId, PartitionId};
use engine::serving::{Group, Lineages};
use platform::{Disk, Mode};
use prost::Message as _;

use super::catalog_cache::replace;
use super::node_lease::Leasing;
use crate::node::Node;
use crate::observe::codes;
use crate::transport::frame::{Begun, Kind};
use crate::transport::links::Lane;

/// A seed node's durable state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LineageStore {
    /// The groups that have started a new lineage.
    pub(super) lineages: Lineages,
    /// The longest node lease ever granted; zero if none.
    pub(super) longest: Duration,
}

/// The on-disk format.
#[derive(Clone, PartialEq, prost::Message)]
struct LineageFile {
    /// See [`LineageStore::lineages`].
    #[prost(message, repeated, tag = "1")]
    begun: Vec<Begun>,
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
        Self { begun: lineages.iter().map(Begun::from).collect(), longest, mark: !lineages.mark() ^ longest }
    }
}

impl From<(Group, Lineage)> for Begun {
    fn from(((hub, partition), lineage): (Group, Lineage)) -> Self {
        Self { hub: hub.0, partition: partition.0, lineage: lineage.0 }
    }
}

impl From<Begun> for (Group, Lineage) {
    fn from(begun: Begun) -> Self {
        ((HubId(begun.hub), PartitionId(begun.partition)), Lineage(begun.lineage))
    }
}

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("cluster/histories")
}

/// Returns the default if the file does not exist, and an error if it is corrupt.
pub(crate) fn read(disk: &dyn Disk, data_dir: &Path) -> std::io::Result<LineageStore> {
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
    let lineages = kept.begun.iter().copied().map(Into::into).collect();
    let histories = LineageStore { lineages, longest: Duration::from_millis(kept.longest) };
    if LineageFile::from(&histories) == kept {
        Ok(histories)
    } else {
        Err(damaged("it is not as it was written".to_owned()))
    }
}

impl Leasing {
    /// Handles a request to persist a new lineage. The sender retries until this seed node confirms.
    pub(super) fn begins(&self, from: NodeId, begun: Begun) {
        let (group, lineage) = begun.into();
        if self.is_over(group, lineage) {
            let _sent = self.links.send(from, Lane::Urgent, Kind::Began(begun));
        } else {
            self.want(group, lineage);
        }
    }
}

impl Node {
    /// Starts a new lineage, and returns once no node can ever serve an older one again. With a quorum of seed nodes,
    /// that takes at most the longest node lease. Writes acknowledged until then may exist only in the old lineage.
    pub async fn begin_history(&self, group: Group, lineage: Lineage) {
        let leasing = &self.hearing.leasing;
        let begun = Begun::from((group, lineage));
        while !leasing.most_say_over(group, lineage) {
            for seed in leasing.seeds() {
                if seed != self.gateway().me() {
                    // The loop retries a lost message.
                    let _sent = self.gateway().links().send(seed, Lane::Urgent, Kind::Begins(begun));
                } else if leasing.is_over(group, lineage) {
                    leasing.began(seed, begun);
                } else {
                    leasing.want(group, lineage);
                }
            }
            tokio::time::sleep(leasing.settings.renew).await;
        }
    }

    /// Persists this seed node's pending state.
    pub(super) fn keep_histories(&self) {
        let leasing = &self.hearing.leasing;
        let Some(histories) = leasing.wanted() else { return };
        let kept = LineageFile::from(&histories);
        let (disk, path) = (&self.platform.disk, path(&self.config.node.data_dir));
        match tokio::task::block_in_place(|| replace(&**disk, &path, &kept.encode_to_vec())) {
            Ok(()) => leasing.keeps(histories),
            Err(error) => {
                let code = codes::CATALOG_NOT_KEPT.id;
                tracing::warn!(code, path = %path.display(), %error, "seed node cannot persist its lineages");
            }
        }
    }
}
