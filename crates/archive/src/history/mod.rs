//! A hub's register, and the history that its records tell: its archives, and which cluster has owned it when.
//!
//! A register is a sequence of numbered records, `histories/<hub>/<history id>-<number>`. Each is written with a
//! create-only put, so of two competing owners exactly one wins. Unrelated clusters may use one hub name in one
//! location; their registers have different ids.

mod activity;
mod check;
mod derive;
mod expiry;
mod lost;
mod store;

use std::collections::BTreeMap;

pub use activity::activity;
pub use check::{Check, claim_of};
pub use engine::catalog::backup::{Cause, Record, incarnation};
use engine::time::Timestamp;
pub use expiry::{expiry_time, is_pinned, objects_of};
pub use store::{HubNames, describe};

use crate::objects::{Claim, Descriptor};
use crate::{Archive, Error};

/// Bounds a walk along the moves of a backup, whatever the stores contain.
pub const MOVES_MAX: usize = 64;
/// [`Claim::by`] of a standby that is being promoted.
pub const LINK_CLAIMANT: &str = "link";

/// All histories of one hub name in one location.
#[derive(Debug, Clone, Default)]
pub struct Histories {
    /// Ordered by the time of their heads.
    pub all: Vec<History>,
    /// The archives that have a descriptor, by id.
    pub archives: BTreeMap<String, (Archive, Descriptor)>,
    /// Why descriptors that may be this hub's cannot be read, by archive id.
    pub unreadable: BTreeMap<String, Error>,
}

impl Histories {
    /// The history that contains an archive.
    pub fn of_archive(&self, archive: &str) -> Option<&History> {
        self.all.iter().find(|it| it.founding(archive).is_some())
    }

    /// The history with the newest of the records that satisfy `is`.
    fn newest_of(&self, is: impl Fn(&Record) -> bool) -> Option<&History> {
        let times = self.all.iter().filter_map(|it| Some((it.records.iter().rfind(|it| is(it))?.time(), it)));
        times.max_by_key(|it| it.0).map(|it| it.1)
    }
}

/// The history of one hub.
#[derive(Debug, Clone)]
pub struct History {
    /// The hub's name.
    pub hub: String,
    /// The id of its first archive.
    pub id: String,
    /// Oldest first, and never empty. Corrupt ones are left out.
    pub records: Vec<Record>,
    /// A takeover from the current owner that has begun, but has no record yet.
    pub claim: Option<Claim>,
    /// The highest number in the store. Later records are derived, and the next append writes them.
    stored: u64,
}

impl History {
    /// A history that is not in the store yet.
    pub fn new(hub: &str, first: Record) -> Self {
        let (id, records) = (first.archive.clone(), vec![Record { number: 1, ..first }]);
        Self { hub: hub.to_owned(), id, records, claim: None, stored: 0 }
    }

    /// Adds the next record, which [`Self::save`] writes.
    pub fn push(&mut self, record: Record) {
        let number = self.records.last().map_or(0, |it| it.number).max(self.stored) + 1;
        self.records.push(Record { number, ..record });
    }

    /// The records that name the hub's owner, oldest first.
    pub fn owners(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.iter().filter(|it| it.cause().names_owner())
    }

    /// The record that names the current owner and its archive.
    pub fn head(&self) -> &Record {
        self.owners().next_back().unwrap_or(&self.records[0])
    }

    /// The head as of a time.
    pub fn at(&self, time: Timestamp) -> Option<&Record> {
        self.owners().rfind(|it| it.time() <= time)
    }

    /// The first record of an archive.
    pub fn founding(&self, archive: &str) -> Option<&Record> {
        self.records.iter().find(|it| it.archive == archive)
    }

    /// The changes of ownership since the hub last started to write to an archive.
    pub fn after<'a>(&'a self, archive: &str) -> impl Iterator<Item = &'a Record> + use<'a> {
        let started = self.owners().rfind(|it| it.archive == archive && !it.cause().is_end());
        let number = started.or_else(|| self.founding(archive)).map_or(u64::MAX, |it| it.number);
        self.owners().filter(move |it| it.number > number)
    }

    /// The time from which an archive is not the hub's. A former owner keeps writing its own.
    pub fn replaced_at(&self, archive: &str) -> Option<Timestamp> {
        let founding = self.founding(archive)?;
        if !founding.is_derived && self.owners().all(|it| it.archive != archive) {
            return Some(founding.time());
        }
        self.after(archive).find(|it| it.archive != archive).map(Record::time)
    }

    /// The first record of each archive, oldest first.
    fn foundings(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|it| self.founding(&it.archive).is_some_and(|of| of.number == it.number))
    }

    /// The first record of each archive that has not expired, oldest first.
    pub fn archives(&self) -> Vec<&Record> {
        self.foundings().filter(|it| !self.is_expired(&it.archive)).collect()
    }

    /// Whether an archive was given up. Its objects may still await deletion.
    pub fn is_expired(&self, archive: &str) -> bool {
        self.records.iter().rfind(|it| it.archive == archive).is_some_and(|it| it.cause() == Cause::Expired)
    }

    /// Whether a cluster has written one of its archives.
    pub fn involves(&self, cluster: &str) -> bool {
        self.records.iter().any(|it| it.cluster == cluster)
    }

    /// Whether a restore has taken the hub over since an archive, or has begun to.
    pub fn is_taken_over_since(&self, archive: &str) -> bool {
        self.after(archive).any(|it| it.cause().is_takeover())
            || self.claim.as_ref().is_some_and(|it| it.by != LINK_CLAIMANT)
    }
}
