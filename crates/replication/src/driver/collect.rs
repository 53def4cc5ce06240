//! Converts a raft-rs `Ready` into records, messages and events.
//!
//! | Part of a `Ready`   | Emitted                                                            |
//! |---------------------|--------------------------------------------------------------------|
//! | entries, hard state | at once, as records; the commit index is also written before a     |
//! |                     | membership change and when the change takes effect                 |
//! | a leader's messages | at once                                                            |
//! | other messages      | once all earlier entries, votes and terms are durable              |
//! | committed entries   | once all earlier votes and terms are durable (raft-rs returns only |
//! |                     | entries that are durable themselves)                               |
//! | `Established`       | after the leader's own empty entry, in the same order              |

use bytes::Bytes;
use raft::Ready;
use raft::eraftpb::{Entry, HardState, Message, MessageType};
use storage::Record;

use super::Driver;
use crate::format::{EntryBytes, StateBytes, kind_of};
use crate::mutants;
use crate::types::{CommittedEntry, EntryKind, Event, LogId, Outgoing, Output, ReplicaId};
use crate::wire::{self, Extra};

use prost::Message as _;

/// Maximum messages waiting for a sync. A full disk may block for days while each heartbeat adds a response. Dropping
/// old ones is safe: a later response supersedes them, and any message may be lost.
const HELD_MESSAGES_MAX: usize = 256;

impl Driver {
    /// Takes one `Ready` and returns its number.
    pub(super) fn collect(&mut self, output: &mut Output, number: u64) -> u64 {
        let mut ready = self.node.ready();
        let ready_number = ready.number();
        self.collect_records(&mut ready, output, number);
        let reach = Extra {
            all_matched: self.all_matched_now(),
            in_full: self.announce_in_full(),
            ..Extra::default()
        };
        let mut messages = divided(ready.take_messages(), self.config.limits.message_bytes_max);
        for message in &mut messages {
            self.place_entries(message);
            self.name_commit(message);
            self.pacing.sent(message, &self.config);
        }
        output.messages.extend(self.outgoing(&messages, reach));
        self.hold_messages(&mut ready, reach);
        for read in ready.take_read_states() {
            self.read_is_ready(&read);
        }
        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        if self.hold_committed(committed) {
            self.persist_membership_change(output, number);
        }
        self.acknowledge_early(ready_number);
        ready_number
    }

    /// Writes entries before the state record, so that it never refers to entries lost in a torn tail.
    fn collect_records(&mut self, ready: &mut Ready, output: &mut Output, number: u64) {
        if !ready.snapshot().is_empty() {
            self.collect_snapshot(ready.snapshot(), output, number);
        }
        let entries = ready.take_entries();
        if let Some(first) = entries.first().map(|first| first.index) {
            let commit = ready.hs().map_or(self.node.store().hard.commit, |hard| hard.commit);
            for part in entries.chunk_by(|_, next| kind_of(next) != EntryKind::Configuration) {
                self.record_entries(part, commit, output);
            }
            self.node.mut_store().append(&entries);
            self.replaced_from(first);
        }
        if let Some(hard) = ready.hs() {
            let before = &self.node.store().hard;
            if (before.term, before.vote) != (hard.term, hard.vote) {
                self.vote = number;
                output.proof = self.proof();
            }
            self.node.mut_store().hard = hard.clone();
            output.records.push(self.state_record());
        }
        if ready.must_sync() {
            output.urgent = true;
            self.urgent = number;
        }
    }

    pub(super) fn state_record(&self) -> Record {
        let store = self.node.store();
        let mut state = StateBytes::of(&store.hard, store.base(), store.compacted(), self.unverified);
        if mutants::active("vote-forgotten") {
            state.vote = 0;
        }
        Record::State { group: self.config.group, state: state.encoded() }
    }

    /// Writes the commit index before a membership change. It covers the previous change, which must take effect before
    /// the next is proposed. A restarted replica is therefore at most one change behind its own log, and its membership
    /// shares a half with every other replica's.
    fn record_entries(&self, entries: &[Entry], commit: u64, output: &mut Output) {
        let Some(first) = entries.first() else { return };
        let group = self.config.group;
        let changes = kind_of(first) == EntryKind::Configuration;
        if changes && !mutants::active("change-written-before-the-commit-of-the-last") {
            let store = self.node.store();
            let hard = HardState { commit: commit.min(first.index - 1), ..store.hard.clone() };
            let state = StateBytes::of(&hard, store.base(), store.compacted(), self.unverified).encoded();
            output.records.push(Record::State { group, state });
        }
        let bytes = entries.iter().map(|entry| EntryBytes::of(entry).encode_to_vec().into()).collect();
        output.records.push(Record::Entries { group, first: first.index, entries: bytes });
    }

    /// Makes an append's previous index and term match its entries. raft-rs may batch entries into an empty append that
    /// referred to another log position.
    fn place_entries(&self, message: &mut Message) {
        let Some(before) = message.entries.first().map(|first| first.index - 1) else { return };
        if message.index != before && !mutants::active("entries-joined-elsewhere") {
            message.index = before;
            // No entry has term 0, so an unknown term makes the follower report its log position.
            message.log_term = self.node.raft.raft_log.term(before).unwrap_or(0);
        }
    }

    /// Adds the commit term to a heartbeat, because raft-rs commits by index alone. A replica whose disk lost synced
    /// writes may hold a since-replaced entry at that index.
    fn name_commit(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            message.commit_term = self.node.raft.raft_log.term(message.commit).unwrap_or(0);
        }
    }

    fn outgoing(&self, messages: &[Message], reach: Extra) -> Vec<Outgoing> {
        let group = self.config.group;
        let recovering = self.is_recovering();
        let outgoing = |message: &Message| {
            let extra = match message.get_msg_type() {
                MessageType::MsgAppend => reach,
                MessageType::MsgHeartbeat => Extra { is_in_idle_mode: self.may_go_idle(), ..reach },
                MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => {
                    Extra { recovering, ..Extra::default() }
                }
                MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => Extra {
                    marked_durable: self.marked_durable,
                    is_in_idle_mode: self.is_in_idle_mode(),
                    full: self.is_full(),
                    ..Extra::default()
                },
                _ => Extra::default(),
            };
            let bytes = wire::encode(group, message, extra)?;
            Some(Outgoing { to: ReplicaId(message.to), bytes })
        };
        messages.iter().filter_map(outgoing).collect()
    }

    fn hold_messages(&mut self, ready: &mut Ready, reach: Extra) {
        let sent_early = mutants::active("persisted-messages-sent-before-persisting");
        let after = if sent_early { 0 } else { self.urgent };
        let mut messages = ready.take_persisted_messages();
        // Drop appends queued while it was leader: the log may have changed, so their position is unknown.
        messages.retain(|message| message.entries.is_empty());
        for message in self.outgoing(&messages, reach) {
            self.held_messages.hold(after, message);
        }
        if after > self.durable {
            self.held_messages.keep_newest(HELD_MESSAGES_MAX);
        }
    }

    /// Returns whether the entries include a membership change.
    fn hold_committed(&mut self, entries: Vec<Entry>) -> bool {
        let Some(last) = entries.last().map(|entry| entry.index) else { return false };
        self.node.advance_apply_to(last);
        let given_early = mutants::active("committed-before-hard-state-durable");
        let after = if given_early { 0 } else { self.vote };
        let changes = self.apply_changes(&entries);
        let has_changed = !changes.is_empty();
        if self.is_lone_voter() {
            // No peer will request them, and anything not yet in the tables is in the WAL.
            self.node.mut_store().forget(last);
        }
        let committed = entries.into_iter().map(committed_entry).collect();
        self.held_events.hold(after, Event::Committed(committed));
        changes.into_iter().for_each(|change| self.held_events.hold(after, change));
        if let Some(own) = self.own_empty.take_if(|own| own.index <= last)
            && self.established.is_none()
            && !self.is_witness()
        {
            self.held_events.hold(after, Event::Established { term: own.term });
        }
        self.step_down_if_not_voter();
        has_changed
    }

    /// Syncs the commit index at once, so that a membership change in effect survives a restart. Until then, no replica
    /// may be reported as removable.
    fn persist_membership_change(&mut self, output: &mut Output, number: u64) {
        if mutants::active("left-before-the-change-is-kept") {
            self.settled = self.members().clone();
            return;
        }
        output.records.push(self.state_record());
        output.urgent = true;
        self.settling = Some(number);
    }

    /// Seeded bugs that treat a write as durable before it is synced.
    fn acknowledge_early(&mut self, ready_number: u64) {
        if mutants::active("persist-reported-early") {
            self.node.on_persist_ready(ready_number);
        }
        if mutants::active("own-ack-before-fsync") && self.is_leader() {
            let last = self.node.store().last();
            self.node.raft.on_persist_entries(last.index, last.term);
        }
    }
}

fn committed_entry(entry: Entry) -> CommittedEntry {
    let id = LogId { term: entry.term, index: entry.index };
    let kind = kind_of(&entry);
    let data = if kind == EntryKind::Command { entry.data } else { Bytes::new() };
    CommittedEntry { id, kind, data }
}

/// Splits messages so that each has one entry or at most `bytes_max` of data. raft-rs batches all entries for a member
/// regardless of its own limit, which during catch-up can exceed what a session carries at once.
fn divided(messages: Vec<Message>, bytes_max: u64) -> Vec<Message> {
    let mut parts = Vec::with_capacity(messages.len());
    for mut message in messages {
        let mut bytes = 0;
        for entry in message.take_entries() {
            let size = entry.data.len() as u64;
            if bytes > 0 && bytes + size > bytes_max {
                let entries = message.take_entries();
                parts.push(Message { entries, ..message.clone() });
                bytes = 0;
            }
            bytes += size;
            message.entries.push(entry);
        }
        parts.push(message);
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_respect_the_size_limit_unless_they_have_one_entry() {
        let entry = |size: usize| Entry { data: vec![0; size].into(), ..Entry::default() };
        let long = Message { entries: [4, 6, 1, 30, 2].map(entry).to_vec().into(), ..Message::default() };
        let sizes = |message: Message| message.entries.iter().map(|entry| entry.data.len()).collect();
        let parts: Vec<Vec<usize>> =
            divided(vec![Message::default(), long], 10).into_iter().map(sizes).collect();
        assert_eq!(parts, [vec![], vec![4, 6], vec![1], vec![30], vec![2]]);
    }
}
