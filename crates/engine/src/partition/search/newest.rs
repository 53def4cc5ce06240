//! Finds matches newest first by following the indexes, unless a scan in id order is cheaper.
//!
//! An index costs a lookup per candidate, and a scan one row per instance. A scan wins if matches are too rare to fill
//! the page soon, and candidates too many to look up.

use std::collections::BTreeSet;

use prost::Message as _;

use super::check::Times;
use super::{
    BATCH_ROWS, Batch, Position, Progress, QUERY_WORK, SORTED_ROWS_MAX, Stage, Step, Store, corrupt, id_of,
};
use crate::partition::state::index::{Index, rank};
use crate::partition::state::keys;
use crate::rows::{KeyBuilder, Range};

/// Candidates checked before their rate of matches is used for an estimate.
const SAMPLE_MIN: usize = 32;
/// Maximum candidates that a query counts to compare the two ways.
const COMPARED_MAX: usize = 2 * QUERY_WORK;

/// A pass over candidates, newest first.
#[derive(Debug)]
pub(super) struct Walk {
    /// The last candidate that was checked.
    after: Position,
    batch: Batch<Position>,
    checked: usize,
    /// How many of those have the id prefix.
    with_prefix: usize,
    /// A comparison has found too few candidates for a scan.
    beats_scan: bool,
}

impl Walk {
    pub(super) fn new(after: Position, batch: Batch<Position>) -> Self {
        Self { after, batch, checked: 0, with_prefix: 0, beats_scan: false }
    }
}

/// Counts the candidates ahead of a paused walk.
#[derive(Debug)]
pub(super) struct Comparison {
    walk: Walk,
    /// The query's work when the walk was paused.
    work: usize,
    after: Position,
    /// With this many more, a scan is cheaper.
    missing: usize,
}

impl<S: Store> Step<'_, S> {
    pub(super) fn start_newest(&mut self, after: Position) -> Result<Stage, S::Error> {
        if !self.statistics.has(Index::Creation) {
            return Ok(self.ask_for_scan());
        }
        let batch = match self.few_with_prefix()? {
            Some(few) => Batch { items: few.into_iter().filter(|it| *it > after).collect(), is_last: true },
            // Usually every candidate matches.
            None => self.candidates(&after, self.limit.unwrap_or(BATCH_ROWS).min(BATCH_ROWS) + 1)?,
        };
        Ok(Stage::Newest(Walk::new(after, batch)))
    }

    /// The sorted positions of the instances with the id prefix, if they are few.
    fn few_with_prefix(&mut self) -> Result<Option<BTreeSet<Position>>, S::Error> {
        if self.search.prefix.is_empty() {
            return Ok(None);
        }
        let prefix = KeyBuilder::table(keys::INSTANCE).text(&self.search.prefix);
        let mut positions = BTreeSet::new();
        for (key, row) in self.scan(&Range::all(prefix, BATCH_ROWS))? {
            let created = Times::decode(row).map_err(|error| corrupt(&key, &error))?.created;
            positions.insert(Position { rank: rank(created.into()), id: id_of(&key)?.as_str().to_owned() });
        }
        Ok((positions.len() < BATCH_ROWS).then_some(positions))
    }

    pub(super) fn walk_newest(&mut self, mut walk: Walk) -> Result<Stage, S::Error> {
        if let Some(missing) = self.break_even(&walk) {
            if !self.is_narrowed() {
                return Ok(self.ask_for_scan());
            }
            let (work, after) = (self.progress.work, walk.after.clone());
            return Ok(Stage::Compare(Comparison { walk, work, after, missing }));
        }
        match walk.batch.items.pop_front() {
            None if walk.batch.is_last => return Ok(Stage::Done),
            None => walk.batch = self.candidates(&walk.after, BATCH_ROWS)?,
            Some(_) if self.is_spent() => {
                self.progress.found.next_position = Some(walk.after);
                return Ok(Stage::Done);
            }
            Some(position) => {
                if let Some(view) = self.check_at(&position)? {
                    self.add_match(view);
                }
                walk.checked += 1;
                walk.with_prefix += usize::from(position.id.starts_with(&self.search.prefix));
                walk.after = position;
            }
        }
        Ok(Stage::Newest(walk))
    }

    /// The number of candidates that cost as much as a scan, if a scan is allowed and the page is unlikely to fill
    /// before that.
    fn break_even(&self, walk: &Walk) -> Option<usize> {
        let Progress { found, work, value_work, .. } = &*self.progress;
        let matches = found.page.instances.len();
        if walk.beats_scan || walk.batch.is_last || walk.checked < SAMPLE_MIN.max(2 * matches) {
            return None;
        }
        let instances = usize::try_from(self.statistics.instances()).ok()?;
        let scan_rows = instances.saturating_mul(walk.with_prefix + 1) / (walk.checked + 1);
        let scan_work = scan_rows.saturating_add(instances.saturating_mul(*value_work) / walk.checked);
        let work_to_fill = work.saturating_mul(self.limit?.saturating_sub(matches)) / (matches + 1);
        let is_sparse = work_to_fill > scan_work || (matches == 0 && *work >= QUERY_WORK);
        if !is_sparse || instances.max(scan_work) > usize::try_from(self.search.scan_work_max).ok()? {
            return None;
        }
        // Both ways read the same values. With fewer candidates, a search by id looks them up too.
        let candidates =
            scan_rows.saturating_mul(walk.checked).checked_div(work - value_work)?.max(SORTED_ROWS_MAX);
        (candidates < instances && (candidates <= COMPARED_MAX || !self.is_narrowed())).then_some(candidates)
    }

    pub(super) fn compare(&mut self, comparison: Comparison) -> Result<Stage, S::Error> {
        let mut batch = self.candidates(&comparison.after, BATCH_ROWS)?;
        let missing = comparison.missing.saturating_sub(batch.items.len());
        Ok(match batch.items.pop_back().filter(|_| !batch.is_last) {
            Some(_) if missing == 0 => self.ask_for_scan(),
            Some(after) => Stage::Compare(Comparison { after, missing, ..comparison }),
            None => {
                self.progress.work = comparison.work;
                Stage::Newest(Walk { beats_scan: true, ..comparison.walk })
            }
        })
    }
}
