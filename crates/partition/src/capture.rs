//! A partition's committed rows at one position, for an export or a resize, and the pause that aligns several.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use engine::partition::transfer::{Source, Stop};
use engine::rows::{Key, Range};
use engine::time::Timestamp;
use storage::tables::snapshot::Rows;

use crate::core::{Halt, Partition};
use crate::loading;
use crate::messages::{Outputs, Request, Ticket};

/// Any thread can read it. While it exists, the table file keeps the pages that later checkpoints replace.
#[derive(Debug)]
pub struct Capture {
    stored: Rows,
    /// The committed changes that the table file may lack.
    newer: BTreeMap<Key, Option<Bytes>>,
    replica: Weak<()>,
}

impl Capture {
    /// Whether its replica has closed. That cannot open again until this is dropped.
    pub fn is_orphaned(&self) -> bool {
        self.replica.strong_count() == 0
    }
}

impl Source for Capture {
    fn get(&self, key: &Key) -> Result<Option<Bytes>, Stop> {
        self.newer
            .get(key)
            .cloned()
            .map_or_else(|| self.stored.get(key.as_bytes()).map_err(Stop::because), Ok)
    }

    fn scan(&self, range: &Range) -> Result<Vec<(Key, Bytes)>, Stop> {
        let newer = self.newer.range(&range.from..).take_while(|(key, _)| **key < range.to);
        let newer = newer.map(|(key, value)| (key, value.as_ref()));
        loading::merge(range, newer, |from, to, limit| self.stored.scan(from, to, limit), &mut 0)
            .map_err(Stop::because)
    }
}

/// The commands that wait for the end of a pause. Their callers notice only the delay.
#[derive(Debug, Default)]
pub(super) struct Paused {
    pub(super) pauses: u32,
    pub(super) commands: Vec<(Request, Option<Ticket>)>,
    /// Lives as long as the replica.
    presence: Arc<()>,
}

impl Partition {
    /// `None` until this replica has committed `index`.
    pub fn capture(&self, index: u64) -> Result<Option<Capture>, storage::Error> {
        if self.committed.index < index {
            return Ok(None);
        }
        let newer = self.overlay.upto(self.committed.index).into_iter().collect();
        Ok(Some(Capture {
            stored: Rows::of(&self.tables)?,
            newer,
            replica: Arc::downgrade(&self.paused.presence),
        }))
    }

    /// Delays commands until [`Self::end_pause`], which must follow within a moment.
    pub fn begin_pause(&mut self) {
        self.paused.pauses += 1;
    }

    /// Ends one pause.
    pub fn end_pause(&mut self) {
        self.paused.pauses = self.paused.pauses.saturating_sub(1);
    }

    pub(super) fn resume_commands(&mut self, now: Timestamp, outputs: &mut Outputs) -> Result<(), Halt> {
        if self.paused.pauses > 0 || self.paused.commands.is_empty() {
            return Ok(());
        }
        let commands = std::mem::take(&mut self.paused.commands);
        commands
            .into_iter()
            .try_for_each(|(request, ticket)| self.on_command((request, false), ticket, now, outputs))
    }
}
