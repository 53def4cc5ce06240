//! Joins the histories that a hub has left in several backup locations.

use std::collections::BTreeMap;

use archive::history::{Cause, History, LocationSearch, Record};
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

    fn follow(&mut self, history: &History, search: &mut LocationSearch) {
        for record in history.records.iter().filter(|it| !it.is_derived) {
            record.former_locations.iter().chain([&record.moved_to]).for_each(|url| search.add(url));
            if !record.moved_to.is_empty() {
                self.departures.insert(record.archive.clone(), record.moved_to.clone());
            }
        }
    }

    /// Inserts the founding records at `url` by time, and keeps the order of each history.
    fn merge(&mut self, records: &mut Vec<Record>, others: Vec<Record>, url: &str) {
        let mut at = 0;
        for other in others {
            if records.iter().all(|it| it.archive != other.archive) {
                at += records[at..].iter().take_while(|it| it.time() <= other.time()).count();
                self.locations.insert(other.archive.clone(), url.to_owned());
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
            if let Some(left) = earlier.iter_mut().rfind(is_same_hub)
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

impl ObjectStores {
    /// Adds to the founding `records` of a history at `url` those of its hubs' other locations, which may be gone.
    pub(super) async fn join_moves(&self, url: &str, history: &History, records: &mut Vec<Record>) -> Moves {
        let (mut moves, mut search) = (Moves::default(), LocationSearch::new(url));
        moves.follow(history, &mut search);
        // A history may be related only through one that is read later.
        let mut unjoined = Vec::<(Vec<Record>, History, String)>::new();
        loop {
            let urls = Vec::from_iter(std::iter::from_fn(|| search.next_url()));
            if urls.is_empty() {
                moves.connect(records);
                return moves;
            }
            let read = |url| tokio::time::timeout(LOCATION_WAIT, Box::pin(self.histories(url, &history.hub)));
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
            while let Some(at) = unjoined.iter().position(|it| shares_a_hub(&it.0, records)) {
                let (founding, other, url) = unjoined.remove(at);
                moves.follow(&other, &mut search);
                moves.merge(records, founding, &url);
            }
        }
    }
}

fn shares_a_hub(some: &[Record], others: &[Record]) -> bool {
    some.iter().any(|it| {
        !it.incarnation.is_empty() && others.iter().any(|other| other.incarnation == it.incarnation)
    })
}
