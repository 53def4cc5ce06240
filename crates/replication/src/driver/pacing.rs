//! Gives large appends time to arrive before they are retransmitted.
//!
//! raft-rs resends entries, or sends more, on every heartbeat response. On a slow link heartbeats overtake
//! entries, so each retransmission would add to the congestion.

use std::collections::BTreeMap;

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use super::Driver;
use crate::types::Config;

/// Per member, the remaining ticks for which its last append counts as in flight.
#[derive(Debug, Default)]
pub(super) struct Pacing(BTreeMap<u64, u32>);

impl Pacing {
    pub(super) fn sent(&mut self, message: &Message, config: &Config) {
        let bytes: u64 = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        if bytes > config.limits.message_bytes_max / 2 {
            self.0.insert(message.to, 2 * config.election_ticks);
        }
    }

    /// Whether the member's last append still counts as in flight.
    pub(super) fn is_awaited(&self, member: u64) -> bool {
        self.0.contains_key(&member)
    }

    pub(super) fn tick(&mut self) {
        self.0.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
    }
}

impl Driver {
    /// Passes a message to raft-rs. A heartbeat response always counts for the quorum and for reads.
    pub(super) fn step_paced(&mut self, message: Message) -> raft::Result<()> {
        let from = message.from;
        let is_early = message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == self.node.raft.term
            && self.pacing.is_awaited(from);
        let waits =
            self.node.raft.mut_prs().get_mut(from).filter(|progress| is_early && progress.is_paused());
        // The only state in which raft-rs sends nothing, whatever it receives.
        let was = waits.map(|it| (std::mem::replace(&mut it.state, ProgressState::Snapshot), it.paused));
        let stepped = self.node.step(message);
        if let Some(was) = was
            && let Some(progress) = self.node.raft.mut_prs().get_mut(from)
        {
            (progress.state, progress.paused) = was;
        }
        stepped
    }
}
