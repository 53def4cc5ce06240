//! Decides whether the times in the owner's heartbeats and entries can be compared with this node's clock.
//!
//! A time in the future shows that they cannot. One in the past shows nothing, because it may have been read late. The
//! finding is therefore in the WAL, and lasts until a heartbeat is seen to arrive on time.

use std::time::Duration;

use engine::partition::maintenance::EntryHeader;
use engine::time::Timestamp;
use prost::Message;

use super::tail::Tail;
use super::wal::Chunk;
use super::{Standby, Upstream};
use crate::Error;
use crate::link::Heartbeat;
use crate::skews::TOLERANCE;

impl Standby {
    /// Whether the owner's times were ahead of this node's clock when it last could tell.
    pub fn is_owner_ahead(&self) -> bool {
        self.seen_ahead.is_some()
    }

    /// Checks a time that the owner has written before `now`. Call it before anything depends on that time.
    pub(super) fn check_time(&mut self, written: Timestamp, now: Timestamp) -> Result<(), Error> {
        if written.since(now) > TOLERANCE {
            self.seen_ahead = Some(now);
        }
        self.store_finding()
    }

    pub(super) fn check_chunks(&mut self, chunks: &[Chunk], now: Timestamp) -> Result<(), Error> {
        chunks.iter().try_for_each(|chunk| {
            let last = chunk.entries.iter().rev().find_map(|it| EntryHeader::decode(&it.data[..]).ok()?.at);
            self.check_time(last.unwrap_or_default().into(), now)
        })
    }

    pub(super) fn check_heartbeat(&mut self, heartbeat: &Heartbeat, now: Timestamp) -> Result<(), Error> {
        self.seen_ahead = heartbeat.is_skewed.then_some(now).or(self.seen_ahead);
        self.check_time(heartbeat.at.into(), now)
    }

    /// Advances the time through which each table is complete, by a heartbeat that was read before `now`.
    pub(super) fn confirm(&mut self, upstream: &Upstream, now: Timestamp) -> Result<(), Error> {
        let Upstream { heartbeat, arrived_after, .. } = upstream;
        let at = Timestamp::from(heartbeat.at);
        let is_on_time = at.since(*arrived_after) <= TOLERANCE && !heartbeat.indexes.is_empty();
        // Older entries that the tables lack may still have wrong times.
        let is_current = !self.tails.is_empty()
            && self.tails.iter().all(|it| at.since(it.confirmed_by(heartbeat)) <= TOLERANCE);
        self.seen_ahead.take_if(|seen| *seen < *arrived_after && is_on_time && is_current);
        let is_ahead = self.is_owner_ahead();
        let corrected = heartbeat.earlier_by(if is_ahead || at > now {
            at.since(*arrived_after)
        } else {
            Duration::ZERO
        });
        self.tails.iter_mut().for_each(|tail| tail.confirm(&corrected, is_ahead));
        self.store_finding()
    }

    /// Every new WAL ends with this chunk.
    pub(super) fn finding(&self) -> Chunk {
        Chunk { is_ahead: Some(self.is_owner_ahead()), ..Chunk::default() }
    }

    fn store_finding(&mut self) -> Result<(), Error> {
        if self.wal.is_ahead == self.is_owner_ahead() || self.set.is_none() {
            return Ok(());
        }
        self.wal.append(&Vec::from_iter(self.tails.iter().map(Tail::empty_chunk).chain([self.finding()])))
    }
}
