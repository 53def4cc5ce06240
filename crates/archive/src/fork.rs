//! Two copies of one cluster on one archive: the evidence, and which copy continues.
//!
//! Segments are create-only, so each partition's archived log ends with the entries of one copy. A copy that finds
//! another's segment gives way, and records its [`Position`] in every partition. If the copies were first in different
//! partitions, both find one. The last to decide then lacks only segments of copies that have given way, and continues.
//! In case it stops first, the other leaves a [`Dispute`].

use std::collections::BTreeMap;

use engine::partition::command::Moment;
use engine::partition::maintenance::{EntryHeader, Operation};
use engine::time::Timestamp;
use futures_util::future::BoxFuture;
use prost::Message;

use crate::history::History;
use crate::listing::Listing;
use crate::objects::{LogEntry, Segment};
use crate::store::Listed;
use crate::timeline::for_partitions;
use crate::{Archive, Error, writer};

/// How many damaged objects at the end of a log are passed over.
const DAMAGED_MAX: usize = 4;
const DISPUTE_PREFIX: &str = "copy.";

/// The segments of one partition that a copy may have uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Position {
    /// Those that start at or before this index.
    #[prost(uint64, tag = "1")]
    pub upto: u64,
    /// Also the next one, if its first command has this time. Its upload may still be in flight.
    #[prost(message, optional, tag = "2")]
    pub next: Option<Moment>,
}

/// An intact segment. A damaged object is never evidence of a second writer.
#[derive(Debug, Clone)]
pub struct FoundSegment {
    /// The index of its first entry.
    pub first: u64,
    /// At least one.
    pub entries: Vec<LogEntry>,
}

impl FoundSegment {
    /// Reads the segment that starts at `first`.
    pub async fn read(archive: &Archive, partition: u32, first: u64) -> Result<Option<Self>, Error> {
        match archive.bucket.read::<Segment>(&archive.segment_path(partition, first)).await {
            Ok((segment, _)) => Ok(Some(Self { first, entries: segment.entries })),
            Err(error) if error.is_damage() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the newest segment that starts after `upto`. It takes one request if there is none.
    pub async fn newest(archive: &Archive, partition: u32, upto: u64) -> Result<Option<Self>, Error> {
        let mut first = writer::newest_segment(archive, partition, upto).await?;
        let mut listing = Listing::new(archive, partition);
        for _ in 0..=DAMAGED_MAX {
            if first <= upto {
                break;
            }
            if let Some(found) = Self::read(archive, partition, first).await? {
                return Ok(Some(found));
            }
            first = listing.at_or_before(first - 1).await?.unwrap_or(0);
        }
        Ok(None)
    }

    /// The index and time of each command other than a progress record.
    pub fn commands(&self) -> impl Iterator<Item = (u64, Moment)> {
        (self.first..).zip(&self.entries).filter_map(|(index, entry)| {
            let header = EntryHeader::decode(&entry.data[..]).ok()?;
            let at = header.at.filter(|_| !matches!(header.operation(), Some(Operation::Progress(_))))?;
            Some((index, at))
        })
    }

    /// The position of its writer just before the upload.
    pub fn position(&self) -> Position {
        Position { upto: self.first - 1, next: self.commands().next().map(|it| it.1) }
    }
}

/// The marker of a copy that gave way, and whose last segments the other copy may lack.
///
/// It ends the restore points, but stops no writer. It lapses once the other copy has written to each of these
/// partitions, which that does only if it has their segments.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Dispute {
    /// The archive may mix both copies from this time on.
    #[prost(message, required, tag = "1")]
    pub since: Moment,
    /// A later head is the other copy's.
    #[prost(message, required, tag = "2")]
    pub until: Moment,
    /// By partition.
    #[prost(btree_map = "uint32, message", tag = "3")]
    pub positions: BTreeMap<u32, Position>,
}

impl Dispute {
    /// Stores it for the copy that has moved to the archive `branch`.
    pub async fn save(&self, archive: &Archive, branch: &str) -> Result<(), Error> {
        archive.bucket.put(&archive.path(&format!("forks/{DISPUTE_PREFIX}{branch}")), self).await
    }

    async fn is_open_in(&self, archive: &Archive, partition: u32, own: Position) -> Result<bool, Error> {
        let until = Timestamp::from(self.until);
        if archive.head(partition).await?.is_some_and(|it| Timestamp::from(it.through) > until) {
            return Ok(false);
        }
        Ok(FoundSegment::newest(archive, partition, own.upto).await?.is_none_or(|it| it.position() == own))
    }

    async fn is_open(&self, archive: &Archive) -> Result<bool, Error> {
        let checks: Vec<_> =
            self.positions.iter().map(|(at, own)| self.is_open_in(archive, *at, *own)).collect();
        Ok(for_partitions(checks.into_iter()).await?.contains(&true))
    }
}

pub(crate) fn is_dispute(marker: &Listed) -> bool {
    marker.name.starts_with(DISPUTE_PREFIX)
}

/// The time from which an archive may hold the entries of two copies.
pub fn mixed_from(archive: &Archive) -> BoxFuture<'_, Result<Option<Timestamp>, Error>> {
    Box::pin(async move {
        let folder = archive.path("forks");
        let listed = archive.bucket.list(&folder).await?;
        let (disputes, markers): (Vec<_>, _) = listed.into_iter().partition(is_dispute);
        let mut times = Vec::from_iter(archive.times_of(&folder, markers).await?.into_iter().map(|it| it.0));
        for Listed { name, .. } in disputes {
            if let Some(dispute) = archive.bucket.find::<Dispute>(&format!("{folder}/{name}")).await?
                && dispute.is_open(archive).await?
            {
                times.push(dispute.since.into());
            }
        }
        Ok(times.into_iter().min())
    })
}

impl History {
    /// Whether a copy continues the hub. `foreign` holds, by partition, the position of the newest segment of `archive`
    /// if another copy wrote it. A copy without any is stale by the evidence of another hub.
    pub fn survives_fork(&self, archive: &str, foreign: &[Option<Position>]) -> bool {
        let is_abandoned = |partition: usize, segment: Position| {
            let losers = self.records.iter().filter(|it| it.parent == archive);
            losers
                .filter_map(|it| it.positions.get(partition))
                .any(|it| segment.upto < it.upto || (segment == *it && it.next.is_some()))
        };
        self.head().archive == archive
            && self.claim.is_none()
            && foreign.iter().any(Option::is_some)
            && foreign
                .iter()
                .enumerate()
                .all(|(partition, it)| it.is_none_or(|it| is_abandoned(partition, it)))
    }
}
