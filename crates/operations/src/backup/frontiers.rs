//! Exchanges the [marks](archive::frontier) of uploads between the nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::objects::{Frontier, Mark};
use archive::{Archive, frame};
use engine::catalog::backup::BACKUP_SINCE;
use engine::id::NodeId;
use engine::time::Timestamp;
use futures_util::future::{join, join_all};
use node::Node;
use node::system::files::replace;
use peers::node_calls::{NodeCall, Service};
use prost::Message;
use tokio::sync::Notify;

const CALL: NodeCall<Exchange, Frontier> = NodeCall::protobuf(Service::ArchiveFrontier);
/// How long a hung node delays an upload. One node that answers all leaders is enough.
const NODE_WAIT: Duration = Duration::from_secs(1);
/// An archive that is in use gets a head every minute.
const UNUSED_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// The same for an archive that the cached catalog does not list. It covers a late cache, and an archive's last uploads.
const UNLISTED_MAX: Duration = Duration::from_secs(10 * 60);
/// In the data directory.
const FILE: &str = "cluster/backup-marks";
const SAVE_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, PartialEq, Message)]
struct Exchange {
    #[prost(string, tag = "1")]
    archive: String,
    #[prost(message, required, tag = "2")]
    frontier: Frontier,
    /// Whether the node saves its marks before it answers.
    #[prost(bool, tag = "3")]
    saves: bool,
}

#[derive(Clone, PartialEq, Message)]
struct SavedFrontiers {
    #[prost(btree_map = "string, message", tag = "1")]
    frontiers: BTreeMap<String, Frontier>,
}

/// A node's frontiers, by archive id.
#[derive(Debug)]
pub(super) struct Frontiers {
    node: Arc<Node>,
    /// When this process started.
    started: Timestamp,
    /// With the monotonic time of the last use.
    live: Mutex<BTreeMap<String, (Frontier, Duration)>>,
    /// Those of the previous process.
    saved: BTreeMap<String, Frontier>,
    changed: Notify,
    /// Held from reading the marks until their file is written.
    saving: Arc<tokio::sync::Mutex<()>>,
}

impl Frontiers {
    /// A missing or damaged file counts as empty, which confirms nothing.
    pub(super) fn load(node: &Arc<Node>) -> Self {
        let read = || -> Option<SavedFrontiers> {
            let path = node.config().node.data_dir.join(FILE);
            let bytes = node.platform().disk.open(&path, platform::Mode::Read).ok()?.read_all().ok()?;
            frame::open(FILE, &bytes).ok()
        };
        Self {
            node: Arc::clone(node),
            started: node.time().time_of_day(),
            live: Mutex::default(),
            saved: read().unwrap_or_default().frontiers,
            changed: Notify::new(),
            saving: Arc::default(),
        }
    }

    fn update_frontier(&self, archive: &str, partitions: u32, update: &dyn Fn(&mut Frontier)) -> Frontier {
        let now = self.node.platform().clock.monotonic();
        let mut all = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        if !all.contains_key(archive) {
            let layout = self.node.catalog().cached();
            let listed = BTreeSet::from_iter(layout.hubs.iter().map(|it| &it.backup.archive));
            all.retain(|id, (_, used)| {
                now < *used + if listed.contains(id) { UNUSED_MAX } else { UNLISTED_MAX }
            });
        }
        let (frontier, used) =
            all.entry(archive.to_owned()).or_insert_with(|| (Frontier::new(partitions, self.started), now));
        *used = now;
        update(frontier);
        self.changed.notify_one();
        frontier.clone()
    }

    /// Adds a mark to this node's frontier, and returns that.
    pub(super) fn note_mark(&self, archive: &Archive, partition: u32, mark: &Mark) -> Frontier {
        self.update_frontier(&archive.id, archive.partitions, &|it| it.marks[partition as usize].absorb(mark))
    }

    /// The replies of the connected nodes, except `skipped`.
    async fn send_marks(&self, request: &Exchange, skipped: &[NodeId]) -> BTreeMap<NodeId, Frontier> {
        let (gateway, mut peers) = (self.node.gateway(), Vec::from_iter(self.node.detector().connected()));
        peers.retain(|it| !skipped.contains(it));
        let calls: Vec<_> = peers.iter().map(|it| CALL.call(gateway, *it, request, NODE_WAIT)).collect();
        let replies = join_all(calls).await;
        peers.into_iter().zip(replies).filter_map(|(node, reply)| Some((node, reply?))).collect()
    }

    /// Sends a mark to all nodes. Returns it together with the marks that they have, and the nodes that answered.
    pub(super) async fn exchange_marks(
        &self,
        archive: &Archive,
        partition: u32,
        mark: &Mark,
    ) -> (Frontier, Vec<NodeId>) {
        let frontier = self.note_mark(archive, partition, mark);
        let request = Exchange { archive: archive.id.clone(), frontier, saves: false };
        let replies = self.send_marks(&request, &[]).await;
        let frontier = self.update_frontier(&archive.id, archive.partitions, &|own| {
            replies.values().for_each(|it| own.absorb(it));
            // Older attempts in a reply must not displace this one.
            own.marks[partition as usize].absorb(mark);
        });
        (frontier, replies.into_keys().collect())
    }

    /// Adds frontiers of this copy to those of all connected nodes. Returns the nodes that have them now.
    pub(super) async fn share_marks(
        &self,
        archive: &str,
        partitions: u32,
        frontiers: &[Frontier],
    ) -> Vec<NodeId> {
        let frontier =
            self.update_frontier(archive, partitions, &|own| frontiers.iter().for_each(|it| own.absorb(it)));
        let request = Exchange { archive: archive.to_owned(), frontier, saves: false };
        self.send_marks(&request, &[]).await.into_keys().chain([self.node.gateway().me()]).collect()
    }

    /// The nodes that have missed an exchange, and answer now.
    pub(super) async fn new_contacts(&self, answered: &[NodeId]) -> Vec<NodeId> {
        self.send_marks(&Exchange::default(), answered).await.into_keys().collect()
    }

    /// Takes the mark of a partition that has no leader from the previous process.
    pub(super) fn recall_mark(&self, archive: &Archive, partition: usize) {
        let Some(saved) = self.saved.get(&archive.id) else { return };
        let mut recalled = Frontier::new(archive.partitions, saved.origin.into());
        recalled.marks[partition] = saved.marks.get(partition).cloned().unwrap_or_default();
        self.update_frontier(&archive.id, archive.partitions, &|it| it.absorb(&recalled));
    }

    async fn write_marks(&self) {
        let layout = self.node.catalog().cached();
        if layout.nodes.len() < 2 {
            return;
        }
        let saving = Arc::clone(&self.saving).lock_owned().await;
        let mut frontiers = self.saved.clone();
        for (archive, (live, _)) in &*self.live.lock().unwrap_or_else(PoisonError::into_inner) {
            let frontier = frontiers.entry(archive.clone()).or_insert_with(|| live.clone());
            frontier.absorb(live);
            frontier.origin = live.origin;
        }
        frontiers.retain(|archive, _| layout.hubs.iter().any(|it| it.backup.archive == *archive));
        let bytes = frame::seal(FILE, BACKUP_SINCE, &SavedFrontiers { frontiers }.encode_to_vec());
        let (disk, path) =
            (Arc::clone(&self.node.platform().disk), self.node.config().node.data_dir.join(FILE));
        let write = move || {
            let _saving = saving;
            replace(&*disk, &path, &bytes)
        };
        if let Ok(Err(why)) = tokio::task::spawn_blocking(write).await {
            tracing::debug!(%why, "the backup marks are not saved");
        }
    }

    /// Saves the marks after each change. No upload waits for that. Never returns.
    pub(super) async fn save_marks(&self) {
        loop {
            self.changed.notified().await;
            self.write_marks().await;
            tokio::time::sleep(SAVE_PAUSE).await;
        }
    }

    /// Has the connected nodes save their marks now. A survivor with older ones would hide the newest restore point.
    pub(super) async fn save_marks_everywhere(&self) {
        let request = Exchange { saves: true, ..Exchange::default() };
        let own = tokio::time::timeout(NODE_WAIT, self.write_marks());
        drop(join(own, self.send_marks(&request, &[])).await);
    }

    /// Answers other nodes. Never returns.
    pub(super) async fn serve_marks(&self) {
        let answer = |Exchange { archive, frontier, saves }: Exchange| async move {
            let partitions = u32::try_from(frontier.marks.len()).ok()?;
            if saves {
                self.write_marks().await;
            }
            Some(self.update_frontier(&archive, partitions, &|it| it.absorb(&frontier)))
        };
        CALL.serve(self.node.gateway(), answer).await;
    }
}
