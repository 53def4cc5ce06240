//! The Raft read index protocol.
//!
//! The leader responds once a quorum has confirmed its leadership after the request arrived. The index
//! therefore covers everything committed before the request, however late the response is.

use raft::ReadState;
use raft::eraftpb::{Entry, Message, MessageType};

use super::Driver;
use crate::error::Refusal;
use crate::types::{Event, Outgoing, ReplicaId, Role};
use crate::wire::{self, Urgency};

/// Size of one number in a read context. A local read has one number and a forwarded read three.
const NUMBER_BYTES: usize = 8;

impl Driver {
    pub(super) fn read_index(&mut self, id: u64, urgency: Urgency) -> Result<(), Refusal> {
        if self.role() == Role::Established {
            self.request_read_index(id.to_be_bytes().to_vec(), urgency);
            return Ok(());
        }
        let leader = self.leader().filter(|leader| *leader != self.replica());
        let to = leader.ok_or(Refusal::NotEstablished)?;
        self.own_words
            .push(Outgoing { to, bytes: wire::encode_ask_read(self.config.group, to, id, urgency) });
        Ok(())
    }

    /// Handles a read index request forwarded by another replica.
    pub(super) fn asked_read(&mut self, from: ReplicaId, read: u64, urgency: Urgency) -> Result<(), Refusal> {
        if !self.members().contains(from) {
            return Err(Refusal::UnknownSender);
        }
        if self.role() != Role::Established {
            return Err(Refusal::NotEstablished);
        }
        // The request may be duplicated. Confirming the first copy must not confirm reads that arrived between the two.
        self.reads_asked += 1;
        self.request_read_index([from.0, read, self.reads_asked].map(u64::to_be_bytes).concat(), urgency);
        Ok(())
    }

    /// Queues a read. One round of heartbeats confirms all reads since the last round. It goes out with the next output
    /// or, if no caller is waiting, as the next regular heartbeat.
    fn request_read_index(&mut self, numbers: Vec<u8>, urgency: Urgency) {
        let raft = &mut self.node.raft;
        if raft.prs().is_singleton() {
            return self.node.read_index(numbers);
        }
        if urgency == Urgency::Now {
            self.reads_wait = urgency;
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgReadIndex);
        message.set_entries(vec![Entry { data: numbers.into(), ..Entry::default() }].into());
        let (committed, own) = (raft.raft_log.committed, raft.id);
        raft.read_only.add_request(committed, message, own);
    }

    /// Handles a leader's read index response.
    pub(super) fn on_read_index_response(
        &mut self,
        from: ReplicaId,
        id: u64,
        index: u64,
    ) -> Result<(), Refusal> {
        if !self.members().contains(from) {
            return Err(Refusal::UnknownSender);
        }
        self.events.push(Event::ReadReady { id, index });
        Ok(())
    }

    /// Completes a read, after a quorum has confirmed this leader since the request.
    pub(super) fn read_is_ready(&mut self, read: &ReadState) {
        let (numbers, _) = read.request_ctx.as_chunks::<NUMBER_BYTES>();
        match numbers {
            [id] => self.events.push(Event::ReadReady { id: u64::from_be_bytes(*id), index: read.index }),
            [from, id, _] => {
                let (to, id) = (ReplicaId(u64::from_be_bytes(*from)), u64::from_be_bytes(*id));
                let bytes = wire::encode_read_ready(self.config.group, to, id, read.index);
                self.own_words.push(Outgoing { to, bytes });
            }
            _ => debug_assert!(false, "reads have one number or three"),
        }
    }
}
