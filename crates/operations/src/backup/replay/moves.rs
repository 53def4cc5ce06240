//! Joins the histories that a hub has left in several backup locations.

use std::collections::BTreeMap;

use archive::history::{Cause, Histories, History, MOVES_MAX, Record};
use futures_util::future::join_all;

use super::ancestry::founding_records;
use crate::backup::{LOCATION_WAIT, ObjectStores};

/// Where the archives of a moved backup are.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// The location of each archive that is not in the first one.
    pub(super) locations: BTreeMap<String, String>,
    /// For each archive that a move has ended, the location in which the hub continued.
    departures: BTreeMap<String, String>,
    /// For each archive that a move has started, the last known one before it.
    pub(super) arrivals: BTreeMap<String, String>,
    /// Why a location could not be read.
    pub(super) unread: BTreeMap<String, String>,
}

impl Moves {
    /// Says that a move has ended an archive.
    pub(super) fn describe_end(&self, archive: &str) -> Option<String> {
        let to = self.departures.get(archive)?;
        Some(match self.unread.get(to) {
            Some(why) => format!("the hub continued in {to}, which cannot be read: {why}"),
            None => format!("the hub continued in {to}, which lacks them too"),
        })
    }

    /// Adds the locations that a history names to `urls`.
    fn follow(&mut self, history: &History, urls: &mut Vec<String>) {
        for record in history.records.iter().filter(|it| !it.is_derived) {
            for url in record.former_locations.iter().chain([&record.moved_to]) {
                if !url.is_empty() && !urls.contains(url) && urls.len() < MOVES_MAX {
                    urls.push(url.clone());
                }
            }
            if !record.moved_to.is_empty() {
                self.departures.insert(record.archive.clone(), record.moved_to.clone());
            }
        }
    }

    /// Inserts the founding records at `url` by time, and keeps the order of each history.
    fn merge(&mut self, records: &mut Vec<Record>, others: Vec<Record>, url: Option<&String>) {
        let mut at = 0;
        for other in others {
            if records.iter().all(|it| it.archive != other.archive) {
                at += records[at..].iter().take_while(|it| it.time() <= other.time()).count();
                self.locations.extend(url.map(|it| (other.archive.clone(), it.clone())));
                records.insert(at, other);
                at += 1;
            }
        }
    }

    /// Makes the first archive after each move a child of the last one before it. Its own record names an earlier
    /// archive in its location, or repeats the restore or recovery that preceded the move.
    fn connect(&mut self, records: &mut [Record]) {
        for at in 0..records.len() {
            let (earlier, later) = records.split_at_mut(at);
            let record = &mut later[0];
            let is_same_hub =
                |it: &&mut Record| it.incarnation == record.incarnation && it.cause() != Cause::Abandoned;
            // A hub that has taken its register back lacks what the other owner wrote.
            let is_taken_back = record.cause().is_takeover() && record.cut.is_empty();
            if let Some(left) = earlier.iter_mut().rfind(is_same_hub)
                && !is_taken_back
                && !record.is_derived
                && !matches!(record.cause(), Cause::Forked | Cause::Abandoned)
                && left.lineage == record.lineage
                && self.locations.get(&left.archive) != self.locations.get(&record.archive)
            {
                // A derived record lacks the restore or recovery, so only this one shows it.
                let has_rollback = !record.cut.is_empty() || !record.recovered.is_empty();
                if left.is_derived && has_rollback && record.parent != left.archive {
                    let Record { parent, cut, cut_at, recovered, tails, .. } = record.clone();
                    *left = Record { parent, cut, cut_at, recovered, tails, ..left.clone() };
                }
                record.set_cause(Cause::Enabled);
                (record.parent, record.cut, record.cut_at) = (left.archive.clone(), Vec::new(), None);
                record.recovered.clear();
                self.arrivals.insert(record.archive.clone(), left.archive.clone());
            }
        }
    }
}

fn shares_a_hub(some: &[Record], others: &[Record]) -> bool {
    some.iter().any(|it| {
        !it.incarnation.is_empty() && others.iter().any(|other| other.incarnation == it.incarnation)
    })
}

/// Adds to the founding `records` of a history at `url` those of its hubs' other locations, which may be gone.
pub(super) async fn join_moves(
    stores: &ObjectStores,
    (start, histories): (&str, &Histories),
    history: &History,
    records: &mut Vec<Record>,
) -> Moves {
    let (mut moves, mut named, mut visited) = (Moves::default(), vec![start.to_owned()], 1);
    moves.follow(history, &mut named);
    // A history may be related only through one that is read later. A hub that returns to a store starts another.
    let others = histories.all.iter().filter(|it| it.id != history.id);
    let mut unjoined =
        Vec::from_iter(others.map(|it| (founding_records(&it.records), it.clone(), start.to_owned())));
    loop {
        while let Some(at) = unjoined.iter().position(|it| shares_a_hub(&it.0, records)) {
            let (founding, other, url) = unjoined.remove(at);
            moves.follow(&other, &mut named);
            moves.merge(records, founding, (url != start).then_some(&url));
        }
        let urls = named[std::mem::replace(&mut visited, named.len())..].to_vec();
        if urls.is_empty() {
            moves.connect(records);
            return moves;
        }
        let read = |url| tokio::time::timeout(LOCATION_WAIT, Box::pin(stores.histories(url, &history.hub)));
        let reads: Vec<_> = urls.iter().map(String::as_str).map(read).collect();
        for (read, url) in join_all(reads).await.into_iter().zip(&urls) {
            let read = read.map_err(|_| format!("no response within {LOCATION_WAIT:?}"));
            match read.and_then(|it| it.map_err(|why| why.to_string())) {
                Ok(histories) => unjoined.extend(
                    histories.all.into_iter().map(|it| (founding_records(&it.records), it, url.clone())),
                ),
                Err(why) => drop(moves.unread.insert(url.clone(), why)),
            }
        }
    }
}
