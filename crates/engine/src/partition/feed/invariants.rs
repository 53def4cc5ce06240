//! Feed invariants. `partition::invariants` checks them with all rows in memory.

use crate::partition::feed::rows::{self, CURSOR, CursorRow, EVENT};
use crate::partition::state::keys;
use crate::partition::state::meta::MetaRow;
use crate::rows::{KeyBuilder, WorkingSet, decode};

/// Reports a gap in the event numbers, or a count that does not match the rows.
pub(crate) fn feed_is_contiguous(rows: &WorkingSet) -> Option<String> {
    let rows_under = |builder: KeyBuilder| rows.between(&builder.clone().key(), &builder.end());
    let head = rows
        .cell(&keys::meta())
        .flatten()
        .and_then(|bytes| decode::<MetaRow>(bytes).feed)
        .unwrap_or_default();
    let numbers: Vec<u64> =
        rows_under(KeyBuilder::table(EVENT)).filter_map(|(key, _)| rows::number_of(key)).collect();
    let expected: Vec<u64> = if head.first == 0 { Vec::new() } else { (head.first..=head.last).collect() };
    if numbers != expected {
        return Some(format!("the feed says {head:?} and has {numbers:?}"));
    }
    for (key, bytes) in rows_under(KeyBuilder::table(CURSOR)) {
        let (name, cursor) = (rows::name_of(key)?, decode::<CursorRow>(bytes));
        let letters = u64::try_from(rows_under(rows::letters(name)).count()).unwrap_or(u64::MAX);
        if letters != cursor.letters || cursor.upto > head.last {
            return Some(format!("{name} says {cursor:?} and has {letters} letters of {head:?}"));
        }
    }
    None
}
