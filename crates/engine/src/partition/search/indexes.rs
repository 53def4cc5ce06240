//! Reads candidates for a search from the indexes by state, name and tag, newest first.

use std::cmp::Reverse;

use super::{Batch, Period, Step, Store, corrupt, key_suffix};
use crate::partition::StatusName;
use crate::partition::state::index::{Class, Index, name_prefix, rank, tag_prefix};
use crate::partition::state::keys;
use crate::partition::view::InstanceView;
use crate::rows::{Key, KeyBuilder, Range};

/// Rows that one batch reads from all sections together. Sections are read within one step, because instances move
/// between them.
const SECTION_ROWS_MAX: usize = 1_024;
/// Tags whose sections are read. Further ones are only checked.
const TAGS_MAX: usize = 8;

/// A place in the newest-first order, valid in every partition. The default precedes all instances.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Position {
    /// Lower for a later creation time.
    #[prost(uint64, tag = "1")]
    pub rank: u64,
    /// Orders the instances that were created at the same time.
    #[prost(string, tag = "2")]
    pub id: String,
}

impl Position {
    /// An instance keeps its position until it is purged, restarted or replaced.
    pub fn of(view: &InstanceView) -> Self {
        Self { rank: rank(view.created), id: view.instance.as_str().to_owned() }
    }

    pub(super) fn instance_key(&self) -> Key {
        KeyBuilder::table(keys::INSTANCE).text(&self.id).key()
    }
}

impl<S: Store> Step<'_, S> {
    /// Whether the indexes may yield fewer candidates than the partition has instances.
    pub(super) fn is_narrowed(&self) -> bool {
        !self.named_sections().is_empty() || self.search.created != Period::default() || self.is_by_state()
    }

    fn is_by_state(&self) -> bool {
        self.search.statuses.len() < StatusName::ALL.len()
    }

    /// The sections of the name and the tags. Each holds all matches.
    fn named_sections(&self) -> Vec<KeyBuilder> {
        let attributes = &self.search.attributes;
        let tags = attributes.tags.iter().take(if self.statistics.has(Index::Tags) { TAGS_MAX } else { 0 });
        attributes
            .name
            .as_deref()
            .map(name_prefix)
            .into_iter()
            .chain(tags.map(|tag| tag_prefix(tag)))
            .collect()
    }

    /// The sections of the index by state that together hold all matches.
    fn state_sections(&self) -> Vec<KeyBuilder> {
        let search = self.search;
        let statuses = search.statuses.iter().copied().filter_map(StatusName::from_wire).map(Class::Status);
        let blocked = [(Class::Stuck, &search.stuck_statuses), (Class::Held, &search.held_statuses)];
        let blocked = blocked.into_iter().filter(|it| !it.1.is_empty()).map(|it| it.0);
        statuses.chain(blocked).map(Class::prefix).collect()
    }

    /// Up to `limit` next candidates, with no match between them.
    ///
    /// Several indexes may do. The one whose rows reach furthest back has the fewest false candidates.
    pub(super) fn candidates(&mut self, after: &Position, limit: usize) -> Result<Batch<Position>, S::Error> {
        let mut choices: Vec<_> = self.named_sections().into_iter().map(|it| vec![it]).collect();
        if choices.is_empty() || self.is_by_state() {
            choices.push(self.state_sections());
        }
        let sections: usize = choices.iter().map(Vec::len).sum();
        let limit = limit.min(SECTION_ROWS_MAX.div_ceil(sections.max(1)));
        let mut batches = Vec::new();
        for sections in choices {
            let mut positions = Vec::new();
            for prefix in sections {
                positions.extend(self.read_section(prefix, after, limit)?);
            }
            positions.sort();
            batches.push(Batch::up_to(limit, positions));
        }
        let sparsest =
            batches.into_iter().min_by_key(|it| (it.items.len(), Reverse(it.items.back().cloned())));
        Ok(sparsest.unwrap_or_default())
    }

    /// The first rows with this prefix after a position, within the search's creation times.
    fn read_section(
        &mut self,
        prefix: KeyBuilder,
        after: &Position,
        limit: usize,
    ) -> Result<Vec<Position>, S::Error> {
        let (length, created) = (prefix.clone().key().as_bytes().len(), self.search.created);
        let newest = prefix.clone().number(created.before.map_or(0, |at| rank(at.into()))).key();
        let from = prefix.clone().number(after.rank).text(&after.id).key().next().max(newest);
        let to = prefix.number(created.from.map_or(u64::MAX, |at| rank(at.into()))).end();
        let rows = self.scan(&Range { from, to, limit })?;
        let mut positions = Vec::with_capacity(rows.len());
        for (key, _) in rows {
            let parts = key_suffix(&key, length).split_first_chunk::<8>();
            let (rank, id) = parts.ok_or_else(|| corrupt(&key, &"an index key is too short"))?;
            let id = std::str::from_utf8(id).map_err(|error| corrupt(&key, &error))?;
            positions.push(Position { rank: u64::from_be_bytes(*rank), id: id.to_owned() });
        }
        Ok(positions)
    }

    /// Returns the instance if it matches and still has this position. Its id may have been reused since.
    pub(super) fn check_at(&mut self, position: &Position) -> Result<Option<InstanceView>, S::Error> {
        Ok(self.check(&position.instance_key(), None)?.filter(|view| rank(view.created) == position.rank))
    }
}
