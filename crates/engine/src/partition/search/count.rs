//! Counts matches without reading their instances: from the counters, or in one index.

use prost::Message as _;

use super::{BATCH_ROWS, Position, QUERY_WORK, Search, Stage, Step, Store, corrupt, newest};
use crate::partition::StatusName;
use crate::partition::state::finished::FinishedRow;
use crate::partition::state::index::Index;
use crate::partition::state::keys;
use crate::rows::{Key, KeyBuilder, Range};
use crate::time::StoredTimestamp;

impl Search {
    /// Whether it selects by one tag, and otherwise at most by creation time. A count with
    /// [`Self::newest_after`] then reads little more than that index.
    pub fn is_one_index_section(&self) -> bool {
        let newest_after = self.newest_after.clone();
        let mut section = Self { created: self.created, newest_after, ..Self::by_status(|_, _| true) };
        section.attributes.tags.clone_from(&self.attributes.tags);
        *self == section && self.attributes.tags.len() == 1
    }
}

fn ended_key(at: StoredTimestamp) -> Key {
    KeyBuilder::table(keys::FINISHED).time(at.into()).key()
}

impl<S: Store> Step<'_, S> {
    /// The first stage of a count that needs no instance rows. `with_status` instances have one of the `statuses`.
    pub(super) fn start_count(&mut self, statuses: &[StatusName], with_status: u64) -> Option<Stage> {
        let search = self.search;
        if self.limit.is_some() || self.after.is_some() {
            return None;
        }
        if let Some(after) = search.newest_after.clone().filter(|_| search.is_one_index_section()) {
            return Some(if self.statistics.has(Index::Tags) {
                Stage::CountIndexed(after)
            } else {
                self.ask_for_scan()
            });
        }
        let mut simple = Search::by_status(|status, _| statuses.contains(&status));
        if *search == simple {
            self.progress.found.count = with_status;
            return Some(Stage::Done);
        }
        simple.attributes.updated = search.attributes.updated;
        let from =
            simple.attributes.updated.from.map_or_else(|| KeyBuilder::table(keys::FINISHED).key(), ended_key);
        (*search == simple && statuses.iter().all(|status| status.is_terminal()))
            .then_some(Stage::CountEnded(from))
    }

    /// This index has no cursor, so a period that exceeds one query is counted by id instead.
    pub(super) fn count_ended(&mut self, from: Key) -> Result<Stage, S::Error> {
        if self.progress.work >= QUERY_WORK {
            self.progress.found.count = 0;
            return Ok(self.start_by_id());
        }
        let before = self.search.attributes.updated.before;
        let to = before.map_or_else(|| KeyBuilder::table(keys::FINISHED).end(), ended_key);
        let rows = self.scan(&Range { from, to, limit: BATCH_ROWS })?;
        let next = rows.get(BATCH_ROWS - 1).map(|(key, _)| key.next());
        for (key, row) in rows {
            let row = FinishedRow::decode(row).map_err(|error| corrupt(&key, &error))?;
            self.progress.found.count += u64::from(self.search.statuses.contains(&row.status));
        }
        Ok(next.map_or(Stage::Done, Stage::CountEnded))
    }

    /// A tag's section is named by 64 bits; those of names have 32, too few to count by. A full batch is counted if its first instance matches; from any other
    /// batch on, each instance is checked.
    pub(super) fn count_indexed(&mut self, after: Position) -> Result<Stage, S::Error> {
        if self.is_spent() {
            self.progress.found.next_position = Some(after);
            return Ok(Stage::Done);
        }
        let batch = self.candidates(&after, BATCH_ROWS)?;
        if let (false, Some(first), Some(last)) = (batch.is_last, batch.items.front(), batch.items.back())
            && self.check_at(first)?.is_some()
        {
            self.progress.found.count += u64::try_from(batch.items.len()).unwrap_or(u64::MAX);
            return Ok(Stage::CountIndexed(last.clone()));
        }
        Ok(Stage::Newest(newest::Walk::new(after, batch)))
    }
}
