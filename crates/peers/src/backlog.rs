//! Buffers frames that must not be dropped while a session lasts.
//!
//! Frames that find the session's queue full are kept in order until there is space, or the session ends.
//! Raft messages and snapshot chunks bypass this, because they are retransmitted anyway.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::id::NodeId;
use runtime::observe::codes;
use runtime::transport::frame::FRAME_BYTES_MAX;
use runtime::transport::frame::Kind;
use runtime::transport::links::{Lane, Links};
use tokio::sync::Notify;

/// Limits on one peer's backlog, in frames and bytes. Exceeding them closes the session, because both sides
/// can recover from a lost session but not from a single lost frame.
const KEPT_MAX: usize = 65_536;
const KEPT_BYTES_MAX: usize = 64 << 20;

/// One session's buffered frames, in order.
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

/// The backlogs of all sessions. The lock is held during a send, which only enqueues.
#[derive(Debug)]
pub(super) struct SendBacklog {
    links: Links,
    kept: Mutex<BTreeMap<NodeId, SessionBacklog>>,
    /// Whether any backlog may be non-empty.
    keeps: AtomicBool,
    /// Notified while a backlog is non-empty.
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

    /// Creates the backlog for a new session.
    pub(super) fn connected(&self, node: NodeId) {
        self.lock().insert(node, SessionBacklog::default());
    }

    /// Discards the backlog of a closed session.
    pub(super) fn lost(&self, node: NodeId) {
        self.lock().remove(&node);
    }

    /// Whether any session exists.
    pub(super) fn has_sessions(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Sends or buffers a frame. Drops it if there is no session.
    pub(super) fn send(&self, to: NodeId, kind: Kind) {
        let mut kept = self.lock();
        let Some(queue) = kept.get_mut(&to) else { return };
        queue.send(&self.links, to);
        if queue.is_empty() && self.links.send(to, Lane::Urgent, kind.clone()) {
            return;
        }
        let bytes = kind.encoded_len();
        if bytes > FRAME_BYTES_MAX {
            // It would never fit, and would block all later frames.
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

    /// Sends a frame in order without buffering it. `false` if it was dropped.
    pub(super) fn send_now(&self, to: NodeId, kind: Kind) -> bool {
        let kept = self.lock();
        kept.get(&to).is_some_and(SessionBacklog::is_empty) && self.links.send(to, Lane::Urgent, kind)
    }

    /// Sends as many buffered frames as fit. Call it shortly after each alarm.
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
    use runtime::transport::frame::{Frame, Work, WorkerGone};
    use runtime::transport::links::Transport;

    use super::*;

    /// A transport that accepts a set number of frames and records whether it was cut.
    #[derive(Debug, Default)]
    struct Narrow(Mutex<(usize, Vec<u64>)>, AtomicBool);

    impl Narrow {
        fn set_capacity(&self, frames: usize) {
            self.0.lock().expect("no panic").0 = frames;
        }

        fn taken(&self) -> Vec<u64> {
            self.0.lock().expect("no panic").1.clone()
        }
    }

    impl Transport for Narrow {
        fn cut(&self, _node: NodeId) {
            self.1.store(true, Ordering::Relaxed);
        }

        fn send(&self, _to: NodeId, _lane: Lane, frame: Frame) -> bool {
            let mut inner = self.0.lock().expect("no panic");
            let (true, Some(Kind::WorkerGone(gone))) = (inner.0 > 0, frame.kind) else { return false };
            inner.0 -= 1;
            inner.1.push(gone.worker);
            true
        }
    }

    #[test]
    fn a_session_ends_before_a_frame_is_lost() {
        let narrow = Arc::new(Narrow::default());
        let backlog = SendBacklog::new(Links::new(Arc::<Narrow>::clone(&narrow)));
        backlog.connected(NodeId(2));
        let sent = (0..).take(2 * KEPT_MAX).position(|worker| {
            backlog.send(NodeId(2), Kind::WorkerGone(WorkerGone { worker, keeps_work: false }));
            narrow.1.load(Ordering::Relaxed)
        });
        assert_eq!(sent, Some(KEPT_MAX));
    }

    #[test]
    fn frames_that_do_not_fit_are_sent_later_in_order() {
        let narrow = Arc::new(Narrow::default());
        let backlog = SendBacklog::new(Links::new(Arc::<Narrow>::clone(&narrow)));
        let gone = |worker| Kind::WorkerGone(WorkerGone { worker, keeps_work: false });
        let node = NodeId(2);
        narrow.set_capacity(1);
        backlog.send(node, gone(0));
        assert_eq!(narrow.taken(), [0; 0], "there is no session");
        backlog.connected(node);
        (1..=3).for_each(|worker| backlog.send(node, gone(worker)));
        assert_eq!(narrow.taken(), [1]);
        narrow.set_capacity(1);
        assert!(!backlog.send_now(node, gone(9)), "others wait before it");
        backlog.send(node, gone(4));
        backlog.catch_up();
        assert_eq!(narrow.taken(), [1, 2]);
        narrow.set_capacity(9);
        backlog.catch_up();
        assert_eq!(narrow.taken(), [1, 2, 3, 4]);
        assert!(backlog.send_now(node, gone(5)));
        narrow.set_capacity(0);
        let item = bytes::Bytes::from(vec![0; FRAME_BYTES_MAX]);
        backlog.send(node, Kind::Work(Work { worker: 1, item }));
        backlog.send(node, gone(6));
        narrow.set_capacity(1);
        backlog.catch_up();
        assert_eq!(narrow.taken().last(), Some(&6), "an oversized message blocks nothing");
        narrow.set_capacity(0);
        backlog.send(node, gone(7));
        backlog.lost(node);
        backlog.connected(node);
        narrow.set_capacity(9);
        backlog.catch_up();
        assert_eq!(narrow.taken(), [1, 2, 3, 4, 5, 6], "the rest went with its session");
    }
}
