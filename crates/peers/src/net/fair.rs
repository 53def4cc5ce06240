//! Fair queueing of frames, so that light flows do not wait behind heavy ones.
//!
//! On a slow link one group's entries may queue for many seconds, which would delay heartbeats and node
//! leases. Each [`Flow`] therefore gets the same bytes per round (self-clocked fair queueing: Golestani,
//! 1994). Order is kept within a flow, and across flows while the queue is short.

use std::collections::{BTreeMap, VecDeque};

use engine::limits::PAYLOAD_BYTES_MIN;
use runtime::transport::frame::{Call, CallReply, Frame, Kind, Raft};

/// Bytes that a flow may send in one round.
const ROUND_BYTES: u64 = 64 << 10;
/// The capacity that an empty queue keeps.
const FRAMES_RETAINED: usize = 256;

/// Frames that do not overtake each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Flow {
    /// Entries of one partition.
    Entries { hub: u32, partition: u32 },
    /// The partition's other Raft messages: heartbeats, votes and responses.
    Consensus { hub: u32, partition: u32 },
    /// Commands for one partition. Each must follow the parts of its large payloads.
    Commands { hub: u32, partition: u32 },
    /// Large query results, which only their caller waits for.
    Downloads,
    /// Node leases and cluster time.
    NodeLease,
    /// Queries, replies, work, watches and leadership announcements, which rely on their relative order.
    Rest,
}

impl Flow {
    fn of(frame: &Frame) -> Self {
        match frame.kind {
            Some(Kind::Raft(Raft { hub, partition, ref bytes, .. })) if replication::may_overtake(bytes) => {
                Self::Consensus { hub, partition }
            }
            Some(Kind::Raft(Raft { hub, partition, .. })) => Self::Entries { hub, partition },
            Some(Kind::Call(Call { hub, partition, ref request, .. })) if !request.is_empty() => {
                Self::Commands { hub, partition }
            }
            Some(Kind::CallReply(CallReply { ref outcome, .. })) if outcome.len() > PAYLOAD_BYTES_MIN => {
                Self::Downloads
            }
            Some(Kind::NodeLeaseRequest(_) | Kind::NodeLeaseGrant(_)) => Self::NodeLease,
            _ => Self::Rest,
        }
    }
}

/// A queue that shares bandwidth equally between flows.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    /// Frames and their sizes, by finishing round and then by arrival. No round is empty.
    frames: BTreeMap<u64, VecDeque<(usize, Frame)>>,
    /// The buffer of the last finished round, for the next one.
    spare: VecDeque<(usize, Frame)>,
    /// Where each flow's last frame ends, in bytes from the first round on.
    ends: BTreeMap<Flow, u64>,
    /// The latest round started since the queue was last empty.
    round: u64,
    len: usize,
}

impl FairQueue {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn push(&mut self, bytes: usize, frame: Frame) {
        let end = self.ends.entry(Flow::of(&frame)).or_default();
        // An idle flow starts in the previous round, because many large frames may finish in this one.
        let begin = (*end).max(self.round.saturating_sub(1) * ROUND_BYTES);
        *end = begin + bytes as u64;
        self.len += 1;
        let round = self.frames.entry(*end / ROUND_BYTES).or_insert_with(|| std::mem::take(&mut self.spare));
        round.push_back((bytes, frame));
    }

    pub(super) fn pop(&mut self) -> Option<(usize, Frame)> {
        let mut round = self.frames.first_entry()?;
        let first = round.get_mut().pop_front()?;
        self.len -= 1;
        self.round = self.round.max(*round.key());
        if round.get().is_empty() {
            self.spare = round.remove();
            self.spare.shrink_to(FRAMES_RETAINED);
        }
        if self.frames.is_empty() {
            self.round = 0;
            self.ends.clear();
        }
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use platform::fault::SimEntropy;
    use runtime::transport::frame::{NodeLeaseRequest, Work};

    use super::*;

    const LONG: usize = 512 << 10;

    fn of(partition: u32, number: u64) -> Frame {
        Kind::Raft(Raft { partition, to: number, ..Raft::default() }).into()
    }

    #[test]
    fn heartbeats_and_leases_overtake_large_frames_of_other_flows() {
        let mut queue = FairQueue::default();
        for number in 0..4 {
            (1..=8).for_each(|partition| queue.push(LONG, of(partition, number)));
            queue.push(LONG, Kind::Work(Work::default()).into());
        }
        while queue.pop().is_some() {
            for short in [of(0, 0), Kind::NodeLeaseRequest(NodeLeaseRequest::default()).into()] {
                queue.push(40, short.clone());
                assert_eq!(queue.pop(), Some((40, short)));
            }
        }
    }

    #[test]
    fn endless_small_frames_delay_a_large_one_only_by_its_own_size() {
        let mut queue = FairQueue::default();
        queue.push(LONG, of(1, 0));
        let overtaken = (0..10_000).position(|number| {
            queue.push(1 << 10, of(0, number));
            queue.pop() == Some((LONG, of(1, 0)))
        });
        assert_eq!(overtaken, Some((LONG >> 10) - 1));
    }

    #[test]
    fn every_frame_of_a_flow_leaves_once_and_in_order() {
        let (random, mut queue) = (SimEntropy::new(1), FairQueue::default());
        let (mut pushed, mut popped) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for number in 0..20_000 {
            if number < 10_000 && random.chance(500) {
                let frame = of(random.below(5).try_into().unwrap(), number);
                queue.push(1 << random.below(21), frame.clone());
                pushed.entry(Flow::of(&frame)).or_default().push(frame);
            } else if let Some((_, frame)) = queue.pop() {
                popped.entry(Flow::of(&frame)).or_default().push(frame);
            }
        }
        assert!(pushed == popped && queue.ends.is_empty());
    }

    #[test]
    fn a_small_result_overtakes_large_ones() {
        let reply_frame = |bytes: usize| {
            Frame::from(Kind::CallReply(CallReply { call: 1, outcome: vec![0; bytes].into() }))
        };
        let mut queue = FairQueue::default();
        for bytes in [LONG, LONG, 40] {
            queue.push(bytes, reply_frame(bytes));
        }
        assert_eq!(queue.pop(), Some((40, reply_frame(40))));
    }
}
