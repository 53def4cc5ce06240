//! Reads candidates for a search from the creation indexes, newest first.

use super::{Search, Store, corrupt, key_suffix};
use crate::partition::StatusName;
use crate::partition::state::index::{Class, name_prefix, rank};
use crate::partition::view::InstanceView;
use crate::rows::{KeyBuilder, Range};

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
}

/// The next `limit` candidates, with no match between them. Fewer means that no match follows.
///
/// With a name, either index would do. The one whose rows reach further back has fewer false candidates.
pub(super) fn candidates<S: Store>(
    store: &mut S,
    search: &Search,
    after: &Position,
    limit: usize,
) -> Result<Vec<Position>, S::Error> {
    let mut read = |prefix| section(store, search, prefix, after, limit);
    let by_name = search.attributes.name.as_deref().map(|name| read(name_prefix(name))).transpose()?;
    let statuses = search.statuses.iter().copied().filter_map(StatusName::from_wire).map(Class::Status);
    let blocked = [(Class::Stuck, &search.stuck_statuses), (Class::Held, &search.held_statuses)];
    let mut by_state = Vec::new();
    for class in statuses.chain(blocked.into_iter().filter(|it| !it.1.is_empty()).map(|it| it.0)) {
        by_state.extend(read(class.prefix())?);
    }
    by_state.sort();
    by_state.truncate(limit);
    Ok(by_name.filter(|it| (it.len(), by_state.last()) < (by_state.len(), it.last())).unwrap_or(by_state))
}

/// The first rows with this prefix after a position, within the search's creation times.
fn section<S: Store>(
    store: &mut S,
    search: &Search,
    prefix: KeyBuilder,
    after: &Position,
    limit: usize,
) -> Result<Vec<Position>, S::Error> {
    let length = prefix.clone().key().as_bytes().len();
    let newest = prefix.clone().number(search.created.before.map_or(0, |at| rank(at.into()))).key();
    let from = prefix.clone().number(after.rank).text(&after.id).key().next().max(newest);
    let to = prefix.number(search.created.from.map_or(u64::MAX, |at| rank(at.into()))).end();
    let rows = if from < to { store.scan(&Range { from, to, limit })? } else { Vec::new() };
    let mut positions = Vec::with_capacity(rows.len());
    for (key, _) in rows {
        let parts = key_suffix(&key, length).split_first_chunk::<8>();
        let (rank, id) = parts.ok_or_else(|| corrupt(&key, &"an index key is too short"))?;
        let id = std::str::from_utf8(id).map_err(|error| corrupt(&key, &error))?;
        positions.push(Position { rank: u64::from_be_bytes(*rank), id: id.to_owned() });
    }
    Ok(positions)
}
