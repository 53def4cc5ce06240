//! A group begins a new history without replicas that were given up: the seeds keep that, and say when nobody acts
//! by the old one any more.
//!
//! Kept in `DATA_DIR/cluster/histories`, durably before it is said. A seed that cannot read the file does not start:
//! it could let somebody serve whom it has to stop. Not here: what the new history begins with.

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

/// What a seed keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LineageStore {
    /// Of groups that have begun a new one.
    pub(super) lineages: Lineages,
    /// For how long it has let anybody serve at most; zero: it never has.
    pub(super) longest: Duration,
}

/// The file.
#[derive(Clone, PartialEq, prost::Message)]
struct LineageFile {
    /// See [`LineageStore::lineages`].
    #[prost(message, repeated, tag = "1")]
    begun: Vec<Begun>,
    /// See [`LineageStore::longest`], in milliseconds.
    #[prost(uint64, tag = "2")]
    longest: u64,
    /// Of both.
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

/// What a seed has kept.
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
    /// A seed is to keep that a group begins a new history; it is asked again until it says that the old one is over.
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
    /// Lets a group begin a new history, and returns when no node serves by an older one any more, nor ever will:
    /// after the longest lease at the latest, if most seeds are heard. Whatever was acknowledged until then may be
    /// in the old history alone.
    pub async fn begin_history(&self, group: Group, lineage: Lineage) {
        let leasing = &self.hearing.leasing;
        let begun = Begun::from((group, lineage));
        while !leasing.most_say_over(group, lineage) {
            for seed in leasing.seeds() {
                if seed != self.gateway().me() {
                    // It is asked again.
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

    /// Keeps what this seed was told to keep.
    pub(super) fn keep_histories(&self) {
        let leasing = &self.hearing.leasing;
        let Some(histories) = leasing.wanted() else { return };
        let kept = LineageFile::from(&histories);
        let (disk, path) = (&self.platform.disk, path(&self.config.node.data_dir));
        match tokio::task::block_in_place(|| replace(&**disk, &path, &kept.encode_to_vec())) {
            Ok(()) => leasing.keeps(histories),
            Err(error) => {
                let code = codes::CATALOG_NOT_KEPT.id;
                tracing::warn!(code, path = %path.display(), %error, "a seed cannot keep that a history is over");
            }
        }
    }
}
