//! Carries a feed through a resize, so that each subscription gets its events in order, and with their ids.

use super::parts::Emit;
use super::source::{Rows, parse};
use super::{Body, EventRecord, FeedRecord, LetterRecord, Stop};
use crate::partition::feed::Carried;
use crate::partition::feed::rows::{self, CURSOR, CursorRow, DeadLetterRow, EventRow, FeedHead};
use crate::partition::state::meta::MetaRow;
use crate::partition::state::{State, keys};
use crate::rows::{Key, KeyBuilder, Loaded, Range};

const PAGE_EVENTS: usize = 256;

/// Each subscription, with the last event that it has received.
fn cursors(source: Rows<'_>) -> Result<Vec<(String, u64)>, Stop> {
    let mut all = Vec::new();
    source.each(KeyBuilder::table(CURSOR), |key, cursor: CursorRow| {
        all.extend(rows::name_of(&key).map(|name| (name.to_owned(), cursor.upto)));
        Ok(())
    })?;
    Ok(all)
}

pub(super) fn read_settings(source: Rows<'_>, emit: Emit<'_>) -> Result<(), Stop> {
    let head = source.get::<MetaRow>(&keys::meta())?.and_then(|it| it.feed).filter(|it| it.is_on());
    let Some(FeedHead { keep, last, .. }) = head else { return Ok(()) };
    let subscriptions = cursors(source)?.into_iter().map(|it| it.0).collect();
    emit(Body::Feed(FeedRecord { keep, last, subscriptions }).into())
}

pub(super) fn read_events(source: Rows<'_>, hub: u32, emit: Emit<'_>) -> Result<(), Stop> {
    let meta: MetaRow = source.get(&keys::meta())?.unwrap_or_default();
    let cursors = if meta.feed.is_some_and(FeedHead::is_on) { cursors(source)? } else { Vec::new() };
    let MetaRow { partition, lineage, .. } = meta;
    let carry = |key: &Key, mut event: EventRow| {
        let number = rows::number_of(key).unwrap_or_default();
        let behind = cursors.iter().filter(|it| it.1 < number).map(|it| it.0.clone());
        let first = Carried { hub, partition, lineage, number, awaited_by: behind.clone().collect() };
        let carried = event.carried.get_or_insert(Box::new(first));
        carried.awaited_by = behind.filter(|it| carried.awaited_by.contains(it)).collect();
        event
    };
    for (name, _) in &cursors {
        source.each(rows::letters(name), |key, letter: DeadLetterRow| {
            let mut event = carry(&key, letter.event);
            event.carried.iter_mut().for_each(|it| it.awaited_by.clear());
            let letter = DeadLetterRow { event, ..letter };
            emit(Body::Letter(Box::new(LetterRecord { subscription: name.clone(), letter })).into())
        })?;
    }
    let mut after = cursors.iter().map(|it| it.1).min();
    while let Some(number) = after {
        let page = source.0.scan(&rows::events_from(number + 1, PAGE_EVENTS))?;
        after = page.last().and_then(|(key, _)| rows::number_of(key));
        for (key, bytes) in page {
            emit(Body::Event(Box::new(EventRecord { event: carry(&key, parse(&bytes)?) })).into())?;
        }
    }
    Ok(())
}

/// Contents come before events, so the feed has only what its first leader wrote before the freeze.
pub(super) fn install_settings(state: &mut State, record: &FeedRecord) -> Loaded<()> {
    let before = state.meta.feed.unwrap_or_default();
    let (keep, last) = (before.keep.max(record.keep), before.last.max(record.last));
    state.meta.feed = Some(FeedHead { keep, first: last + 1, last, ..before });
    let all = |table| Range::all(KeyBuilder::table(table), usize::MAX);
    for table in [rows::EVENT, rows::LETTER] {
        state.tx.range(&all(table))?.into_iter().try_for_each(|(key, _)| state.tx.remove(key))?;
    }
    let known = state.tx.range(&all(CURSOR))?;
    let mut cursors =
        known.into_iter().map(|it| it.0).chain(record.subscriptions.iter().map(|it| rows::cursor(it)));
    cursors.try_for_each(|key| state.tx.put(key, &CursorRow { upto: last, missed: 0, letters: 0 }))
}

/// The event gets a place in the feed, because that is how a dead letter is numbered.
pub(super) fn install_letter(state: &mut State, record: &LetterRecord) -> Loaded<()> {
    let key = rows::cursor(&record.subscription);
    let Some(cursor) = state.tx.get::<CursorRow>(&key)? else { return Ok(()) };
    state.append(&record.letter.event)?;
    let number = state.meta.feed.unwrap_or_default().last;
    state.tx.insert(rows::letter(&record.subscription, number), &record.letter);
    state.tx.put(key, &CursorRow { letters: cursor.letters + 1, ..cursor })
}
