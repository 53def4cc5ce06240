//! Finds matches in id order: among a few indexed candidates, in the status lists, or in the instance table.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    BATCH_ROWS, Batch, LOOKUP_WORK, Position, SORTED_ROWS_MAX, Stage, Step, Store, id_of, key_suffix,
};
use crate::partition::state::index::Index;
use crate::partition::state::keys;
use crate::partition::state::listed::Listed;
use crate::rows::{Key, KeyBuilder, Range};

/// The key of an instance, with its row unless it was found in an index.
type Candidate = (Key, Option<Bytes>);

/// The candidates that the indexes have yielded up to a position.
#[derive(Debug, Default)]
pub(super) struct Collected {
    keys: BTreeSet<Key>,
    after: Position,
}

/// A pass over candidates in id order.
#[derive(Debug)]
pub(super) struct Walk {
    /// The status lists that yield further batches; `None` for the instance table.
    lists: Option<BTreeSet<Listed>>,
    batch: Batch<Candidate>,
    /// The last candidate that was checked.
    after: Option<Key>,
}

impl<S: Store> Step<'_, S> {
    pub(super) fn start_by_id(&mut self) -> Stage {
        if self.statistics.has(Index::Creation) && self.is_narrowed() {
            Stage::Collect(Collected::default())
        } else {
            self.start_walk(Batch::default())
        }
    }

    /// Collects all candidates, if they are few enough to sort them by id.
    pub(super) fn collect(&mut self, Collected { mut keys, after }: Collected) -> Result<Stage, S::Error> {
        let mut batch = self.candidates(&after, BATCH_ROWS)?;
        keys.extend(batch.items.iter().map(Position::instance_key));
        Ok(match batch.items.pop_back().filter(|_| !batch.is_last) {
            Some(_) if keys.len() >= SORTED_ROWS_MAX => self.start_walk(Batch::default()),
            Some(after) => Stage::Collect(Collected { keys, after }),
            None => {
                let after = self.after.map(keys::instance);
                let rest = keys.into_iter().filter(|key| Some(key) > after.as_ref());
                self.start_walk(Batch { items: rest.map(|key| (key, None)).collect(), is_last: true })
            }
        })
    }

    fn start_walk(&mut self, batch: Batch<Candidate>) -> Stage {
        self.progress.work = 0;
        Stage::ById(Walk { lists: self.sparse_lists(), batch, after: self.after.map(keys::instance) })
    }

    /// The lists of the status index that hold all matches, if following them is cheaper than a scan.
    fn sparse_lists(&self) -> Option<BTreeSet<Listed>> {
        let lists = self.search.superset().lists()?;
        let by_status = self.statistics.counts.by_status.iter();
        let listed = by_status.filter(|(it, _)| Listed::of(**it).is_some_and(|it| lists.contains(&it)));
        let listed: u64 = listed.map(|(_, count)| count).sum();
        (listed.saturating_mul(u64::try_from(LOOKUP_WORK).ok()?) <= self.statistics.instances())
            .then_some(lists)
    }

    pub(super) fn walk_by_id(&mut self, mut walk: Walk) -> Result<Stage, S::Error> {
        match walk.batch.items.pop_front() {
            None if walk.batch.is_last => return Ok(Stage::Done),
            None => walk.batch = self.batch_by_id(&walk)?,
            Some(_) if self.is_spent() => {
                self.progress.found.page.next = walk.after.as_ref().map(id_of).transpose()?;
                return Ok(Stage::Done);
            }
            Some((key, row)) => {
                if let Some(view) = self.check(&key, row.as_ref())? {
                    self.add_match(view);
                }
                walk.after = Some(key);
            }
        }
        Ok(Stage::ById(walk))
    }

    fn batch_by_id(&mut self, walk: &Walk) -> Result<Batch<Candidate>, S::Error> {
        let prefix = &self.search.prefix;
        let range = |table: KeyBuilder| {
            let all = Range::all(table.clone().text(prefix), BATCH_ROWS);
            let Some(after) = &walk.after else { return all };
            Range { from: table.bytes(key_suffix(after, 1)).key().next().max(all.from.clone()), ..all }
        };
        let Some(lists) = &walk.lists else {
            let rows = self.scan(&range(KeyBuilder::table(keys::INSTANCE)))?;
            return Ok(Batch::up_to(BATCH_ROWS, rows.into_iter().map(|(key, row)| (key, Some(row)))));
        };
        let mut merged = BTreeSet::new();
        for list in lists {
            for (key, _) in self.scan(&range(KeyBuilder::table(keys::LISTED).byte(list.number())))? {
                merged.insert(KeyBuilder::table(keys::INSTANCE).bytes(key_suffix(&key, 2)).key());
            }
        }
        Ok(Batch::up_to(BATCH_ROWS, merged.into_iter().map(|key| (key, None))))
    }
}
