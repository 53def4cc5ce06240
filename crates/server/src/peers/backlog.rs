//! Frames that must not get lost while a session lasts.
//!
//! What finds the session's queue full is kept, in order, and sent when there is room; it goes with
//! the session. Not here: rows and messages between replicas, which are sent again anyway.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::NodeId;
use tokio::sync::Notify;

use crate::observe::codes;
use crate::transport::frame::FRAME_BYTES_MAX;
use crate::transport::frame::Kind;
use crate::transport::links::{Lane, Links};

/// Frames kept for one node, and their bytes. The session with a node that is so far behind is ended: both make up
/// for all that was lost with a session, and for nothing else.
const KEPT_MAX: usize = 65_536;
const KEPT_BYTES_MAX: usize = 64 << 20;

/// Frames of one session that found no room, in order.
#[derive(Debug, Default)]
struct SessionBacklog {
    frames: VecDeque<Kind>,
    bytes: usize,
}

impl SessionBacklog {
    fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    fn push(&mut self, kind: Kind, bytes: usize) -> bool {
        let fits = self.frames.len() < KEPT_MAX && self.bytes + bytes <= KEPT_BYTES_MAX;
        if fits {
            self.bytes += bytes;
            self.frames.push_back(kind);
        }
        fits
    }

    fn send(&mut self, links: &Links, to: NodeId) {
        while let Some(kind) = self.frames.front() {
            let bytes = kind.encoded_len();
            if !links.send(to, Lane::Urgent, kind.clone()) {
                break;
            }
            self.bytes -= bytes;
            self.frames.pop_front();
        }
    }
}

/// See the file's header. The lock is held while a frame is sent: a carrier only queues.
#[derive(Debug)]
pub(super) struct SendBacklog {
    links: Links,
    kept: Mutex<BTreeMap<NodeId, SessionBacklog>>,
    /// Something may be kept.
    keeps: AtomicBool,
    /// Told while something is.
    pub(super) alarm: Arc<Notify>,
}

impl SendBacklog {
    pub(super) fn new(links: Links) -> Self {
        Self { links, kept: Mutex::default(), keeps: AtomicBool::new(false), alarm: Arc::default() }
    }

    pub(super) fn links(&self) -> &Links {
        &self.links
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, SessionBacklog>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A session begins: from now on frames for this node are kept.
    pub(super) fn connected(&self, node: NodeId) {
        self.lock().insert(node, SessionBacklog::default());
    }

    /// The session has ended, and with it what was kept.
    pub(super) fn lost(&self, node: NodeId) {
        self.lock().remove(&node);
    }

    /// Whether there is a session with anybody.
    pub(super) fn has_sessions(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Sends a frame, now or later. Without a session it is gone.
    pub(super) fn send(&self, to: NodeId, kind: Kind) {
        let mut kept = self.lock();
        let Some(queue) = kept.get_mut(&to) else { return };
        queue.send(&self.links, to);
        if queue.is_empty() && self.links.send(to, Lane::Urgent, kind.clone()) {
            return;
        }
        let bytes = kind.encoded_len();
        if bytes > FRAME_BYTES_MAX {
            // It would never find room, nor what comes after it.
            tracing::error!(code = codes::INTERNAL.id, %to, bytes, "frame exceeds the size limit");
            return;
        }
        if !queue.push(kind, bytes) {
            tracing::warn!(code = codes::OVERLOADED.id, %to, "a peer's send backlog is full; closing its session");
            kept.remove(&to);
            return self.links.cut(to);
        }
        self.keeps.store(true, Ordering::Relaxed);
        self.alarm.notify_one();
    }

    /// Sends a frame now, behind all others; `false`: it is gone.
    pub(super) fn send_now(&self, to: NodeId, kind: Kind) -> bool {
        let kept = self.lock();
        kept.get(&to).is_some_and(SessionBacklog::is_empty) && self.links.send(to, Lane::Urgent, kind)
    }

    /// Sends what was kept, as far as there is room. To be called a while after each alarm.
    pub(super) fn catch_up(&self) {
        if !self.keeps.load(Ordering::Relaxed) {
            return;
        }
        let mut kept = self.lock();
        for (node, queue) in kept.iter_mut() {
            queue.send(&self.links, *node);
        }
        let keeps = kept.values().any(|queue| !queue.is_empty());
        self.keeps.store(keeps, Ordering::Relaxed);
        if keeps {
            self.alarm.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::frame::{Frame, Work, WorkerGone};
    use crate::transport::links::Carrier;

    /// Takes so many frames more; and whether it was cut.
    #[derive(Debug, Default)]
    struct Narrow(Mutex<(usize, Vec<u64>)>, AtomicBool);

    impl Narrow {
        fn room(&self, frames: usize) {
            self.0.lock().expect("no panic").0 = frames;
        }

        fn taken(&self) -> Vec<u64> {
            self.0.lock().expect("no panic").1.clone()
        }
    }

    impl Carrier for Narrow {
        fn cut(&self, _node: NodeId) {
            self.1.store(true, Ordering::Relaxed);
        }

        fn send(&self, _to: NodeId, _lane: Lane, frame: Frame) -> bool {
            let mut inside = self.0.lock().expect("no panic");
            let (true, Some(Kind::WorkerGone(gone))) = (inside.0 > 0, frame.kind) else { return false };
            inside.0 -= 1;
            inside.1.push(gone.worker);
            true
        }
    }

    #[test]
    fn a_session_ends_before_a_frame_is_lost() {
        let narrow = Arc::new(Narrow::default());
        let post = SendBacklog::new(Links::new(Arc::<Narrow>::clone(&narrow)));
        post.connected(NodeId(2));
        let sent = (0..).take(2 * KEPT_MAX).position(|worker| {
            post.send(NodeId(2), Kind::WorkerGone(WorkerGone { worker }));
            narrow.1.load(Ordering::Relaxed)
        });
        assert_eq!(sent, Some(KEPT_MAX));
    }

    #[test]
    fn what_finds_no_room_is_sent_later_and_in_order() {
        let narrow = Arc::new(Narrow::default());
        let post = SendBacklog::new(Links::new(Arc::<Narrow>::clone(&narrow)));
        let gone = |worker| Kind::WorkerGone(WorkerGone { worker });
        let node = NodeId(2);
        narrow.room(1);
        post.send(node, gone(0));
        assert_eq!(narrow.taken(), [0; 0], "there is no session");
        post.connected(node);
        (1..=3).for_each(|worker| post.send(node, gone(worker)));
        assert_eq!(narrow.taken(), [1]);
        narrow.room(1);
        assert!(!post.send_now(node, gone(9)), "others wait before it");
        post.send(node, gone(4));
        post.catch_up();
        assert_eq!(narrow.taken(), [1, 2]);
        narrow.room(9);
        post.catch_up();
        assert_eq!(narrow.taken(), [1, 2, 3, 4]);
        assert!(post.send_now(node, gone(5)));
        narrow.room(0);
        let item = bytes::Bytes::from(vec![0; FRAME_BYTES_MAX]);
        post.send(node, Kind::Work(Work { worker: 1, item }));
        post.send(node, gone(6));
        narrow.room(1);
        post.catch_up();
        assert_eq!(narrow.taken().last(), Some(&6), "what fits into no frame keeps nothing up");
        narrow.room(0);
        post.send(node, gone(7));
        post.lost(node);
        post.connected(node);
        narrow.room(9);
        post.catch_up();
        assert_eq!(narrow.taken(), [1, 2, 3, 4, 5, 6], "the rest went with its session");
    }
}
