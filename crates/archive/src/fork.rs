//! The evidence that two copies of one cluster write one archive.
//!
//! Segments are create-only, so each partition's archived log ends with the entries of one copy. A copy that finds
//! another's segment freezes. Restore points do not depend on that: see [`frontier`](crate::frontier).

use engine::partition::maintenance::{EntryHeader, Operation};
use engine::time::{StoredTimestamp, Timestamp};
use prost::Message;

use crate::listing::Listing;
use crate::objects::{LogEntry, Segment};
use crate::{Archive, Error, writer};

/// How many damaged objects at the end of a log are passed over.
const DAMAGED_MAX: usize = 4;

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
    pub fn commands(&self) -> impl Iterator<Item = (u64, StoredTimestamp)> {
        (self.first..).zip(&self.entries).filter_map(|(index, entry)| {
            let header = EntryHeader::decode(&entry.data[..]).ok()?;
            let at = header.at.filter(|_| !matches!(header.operation(), Some(Operation::Progress(_))))?;
            Some((index, at))
        })
    }
}

/// The time of the earliest fork marker, which cluster versions 5 and 6 write. Restore points end before it.
pub async fn mixed_from(archive: &Archive) -> Result<Option<Timestamp>, Error> {
    Ok(archive.times("forks").await?.first().map(|it| it.0))
}
