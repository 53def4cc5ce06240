//! The send queues of one session.
//!
//! Enqueueing never blocks; a full lane rejects the frame. Urgent frames go first, interleaved with single
//! bulk frames, so they wait for at most one snapshot chunk. Bulk frames progress even under constant urgent
//! traffic, because a stalled snapshot would be aborted and leave its group a replica short. `fair` orders
//! frames within a lane.

use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use bytes::BytesMut;
use prost::Message as _;
use runtime::transport::frame::FRAME_BYTES_MAX;
use runtime::transport::frame::Frame;
use runtime::transport::links::Lane;
use tokio::sync::Notify;

use super::fair::FairQueue;
use super::wire::put;

/// A lane's limits. An empty lane accepts one frame even if it exceeds them.
#[derive(Debug, Clone, Copy)]
struct Capacity {
    bytes: usize,
    frames: usize,
}

/// Fits two of the largest entries. A leader that far ahead of a follower must slow down anyway.
const URGENT: Capacity = Capacity { bytes: 64 << 20, frames: 32_768 };
/// The sender waits for chunks to be acknowledged before it sends more.
const BULK: Capacity = Capacity { bytes: 16 << 20, frames: 1_024 };
/// Bytes that are written at once.
const BATCH_BYTES: usize = 256 << 10;
/// Maximum full writes of urgent frames before one bulk frame is sent.
const OVERTAKEN_MAX: u32 = 4;

/// A session's shutdown phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Frames are sent and received.
    Open,
    /// New frames are rejected. The session ends after writing the queued ones.
    Draining,
    /// It ends at once.
    Cut,
}

#[derive(Debug)]
struct Queue {
    frames: FairQueue,
    bytes: usize,
    capacity: Capacity,
}

impl Queue {
    fn new(capacity: Capacity) -> Self {
        Self { frames: FairQueue::default(), bytes: 0, capacity }
    }

    fn push(&mut self, bytes: usize, frame: Frame) -> bool {
        let fits = self.bytes + bytes <= self.capacity.bytes && self.frames.len() < self.capacity.frames;
        if fits || self.frames.is_empty() {
            self.bytes += bytes;
            self.frames.push(bytes, frame);
            return true;
        }
        false
    }

    fn pop(&mut self) -> Option<(usize, Frame)> {
        let (bytes, frame) = self.frames.pop()?;
        self.bytes -= bytes;
        Some((bytes, frame))
    }
}

#[derive(Debug)]
struct Inner {
    urgent: Queue,
    bulk: Queue,
    /// Writes that had no space for the next bulk frame.
    overtaken: u32,
    phase: Phase,
    /// The idle writer. Every frame wakes it, as `partition::inline_tasks` requires.
    writer: Option<Waker>,
}

impl Inner {
    /// `Open` also while a drain has more than one batch to go.
    fn fill(&mut self, into: &mut BytesMut) -> Phase {
        while into.len() < BATCH_BYTES
            && let Some((bytes, frame)) = self.urgent.pop()
        {
            put(&frame, bytes, into);
        }
        self.overtaken += u32::from(!self.bulk.frames.is_empty());
        if (into.len() < BATCH_BYTES || self.overtaken >= OVERTAKEN_MAX)
            && let Some((bytes, frame)) = self.bulk.pop()
        {
            put(&frame, bytes, into);
            self.overtaken = 0;
        }
        let is_done = self.urgent.frames.is_empty() && self.bulk.frames.is_empty();
        match self.phase {
            Phase::Draining if !is_done => Phase::Open,
            phase @ (Phase::Open | Phase::Draining | Phase::Cut) => phase,
        }
    }
}

fn wake_writer(inner: MutexGuard<'_, Inner>) {
    let writer = inner.writer.clone();
    drop(inner);
    writer.into_iter().for_each(Waker::wake);
}

/// A session's bounded urgent and bulk queues.
#[derive(Debug)]
pub(super) struct Lanes {
    inner: Mutex<Inner>,
    cut: Notify,
}

impl Lanes {
    pub(super) fn new() -> Self {
        let inner = Inner {
            urgent: Queue::new(URGENT),
            bulk: Queue::new(BULK),
            overtaken: 0,
            phase: Phase::Open,
            writer: None,
        };
        Self { inner: Mutex::new(inner), cut: Notify::new() }
    }

    /// Queues a frame without blocking. `false` if it was dropped.
    pub(super) fn push(&self, lane: Lane, frame: Frame) -> bool {
        let bytes = frame.encoded_len();
        if bytes > FRAME_BYTES_MAX {
            return false;
        }
        let mut inner = self.lock();
        if inner.phase != Phase::Open {
            return false;
        }
        let taken = match lane {
            Lane::Urgent => inner.urgent.push(bytes, frame),
            Lane::Bulk => inner.bulk.push(bytes, frame),
        };
        wake_writer(inner);
        taken
    }

    pub(super) fn is_empty(&self) -> bool {
        let inner = self.lock();
        inner.urgent.frames.is_empty() && inner.bulk.frames.is_empty()
    }

    /// Goes to a later phase; an earlier one changes nothing.
    pub(super) fn advance(&self, phase: Phase) {
        let mut inner = self.lock();
        inner.phase = inner.phase.max(phase);
        wake_writer(inner);
        if phase == Phase::Cut {
            self.cut.notify_one();
        }
    }

    /// Waits until the session is cut. Supports only one waiting task.
    pub(super) async fn cut(&self) {
        self.cut.notified().await;
    }

    /// Waits for frames and appends the next batch. Returns `Draining` if that batch is the last.
    pub(super) async fn next(&self, into: &mut BytesMut) -> Phase {
        poll_fn(|context| {
            let mut inner = self.lock();
            let phase = inner.fill(into);
            let is_idle = phase == Phase::Open && into.is_empty();
            inner.writer = is_idle.then(|| context.waker().clone());
            if is_idle { Poll::Pending } else { Poll::Ready(phase) }
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use runtime::transport::frame::{CatalogMoved, Kind};

    use super::*;
    use crate::net::testing::rows;
    use crate::net::wire::Incoming;

    fn moved(index: u64) -> Frame {
        Kind::CatalogMoved(CatalogMoved { index }).into()
    }

    #[test]
    fn a_thread_that_woke_the_writer_and_then_hangs_does_not_keep_others_from_waking_it() {
        struct Wakes(Mutex<u32>);
        impl std::task::Wake for Wakes {
            fn wake(self: std::sync::Arc<Self>) {
                *self.0.lock().unwrap() += 1;
            }
        }
        let (lanes, wakes, mut batch) = (Lanes::new(), std::sync::Arc::new(Wakes(0.into())), BytesMut::new());
        let (waker, next) = (Waker::from(wakes.clone()), std::pin::pin!(lanes.next(&mut batch)));
        assert!(next.poll(&mut std::task::Context::from_waker(&waker)).is_pending());
        assert!(lanes.push(Lane::Urgent, Frame::default()) && lanes.push(Lane::Bulk, Frame::default()));
        assert_eq!(*wakes.0.lock().unwrap(), 2);
    }

    #[test]
    fn a_full_lane_rejects_frames_without_affecting_the_other() {
        let lanes = Lanes::new();
        let part = || rows(1, 1 << 20);
        let taken = (0..100).take_while(|_| lanes.push(Lane::Bulk, part())).count();
        assert!((14..=16).contains(&taken), "{taken}");
        assert!(lanes.push(Lane::Urgent, moved(1)));
        let many = (0..100_000).take_while(|at| lanes.push(Lane::Urgent, moved(*at))).count();
        assert_eq!(many, URGENT.frames - 1);
    }

    #[test]
    fn a_frame_larger_than_its_lane_is_queued_alone_unless_it_exceeds_the_frame_limit() {
        let lanes = Lanes::new();
        assert!(lanes.push(Lane::Bulk, rows(1, BULK.bytes + 1)));
        assert!(!lanes.push(Lane::Bulk, moved(1)));
        assert!(!lanes.push(Lane::Urgent, rows(1, FRAME_BYTES_MAX)));
    }

    #[test]
    fn bulk_frames_progress_when_urgent_frames_fill_every_write() {
        let lanes = Lanes::new();
        for at in 0..3 {
            assert!(lanes.push(Lane::Bulk, rows(at, 1)));
        }
        for at in 0..2 * OVERTAKEN_MAX {
            assert!(lanes.push(Lane::Urgent, rows(at, BATCH_BYTES)));
            assert_eq!(lanes.lock().fill(&mut BytesMut::new()), Phase::Open);
        }
        assert_eq!(lanes.lock().bulk.frames.len(), 1);
    }

    #[tokio::test]
    async fn urgent_frames_overtake_bulk_and_a_drain_writes_all() {
        let lanes = Lanes::new();
        for at in 0..3 {
            assert!(lanes.push(Lane::Bulk, rows(at, BATCH_BYTES)));
        }
        assert!(lanes.push(Lane::Urgent, moved(7)));
        lanes.advance(Phase::Draining);
        assert!(!lanes.push(Lane::Urgent, moved(8)), "no new ones");
        let mut batches = Vec::new();
        let mut phase = Phase::Open;
        while phase == Phase::Open {
            let mut batch = BytesMut::new();
            phase = lanes.next(&mut batch).await;
            batches.push(batch);
        }
        let first = {
            let mut incoming = Incoming::new(FRAME_BYTES_MAX);
            incoming.fill(&mut &batches[0][..]).await.unwrap();
            Frame::decode(incoming.take().unwrap().unwrap()).unwrap()
        };
        assert_eq!((first, batches.len()), (moved(7), 3), "one part of the bulk for each write");
        lanes.advance(Phase::Open);
        assert_eq!(lanes.next(&mut BytesMut::new()).await, Phase::Draining, "a drain does not end");
        lanes.advance(Phase::Cut);
        assert_eq!(lanes.next(&mut BytesMut::new()).await, Phase::Cut);
    }
}
