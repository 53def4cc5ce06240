//! The erasures of a hub, which its readers apply to all that they take from an earlier time. Field numbers are never
//! reused.
//!
//! Objects are never rewritten. The erased data stays in them until retention deletes them, and no reader returns it.

use engine::partition::erasure::ErasedIds;
use engine::time::{StoredTimestamp, Timestamp};
use futures_util::future::try_join_all;
use prost::Message;

use crate::{Archive, Bucket, Error};

/// Records that are read at once.
const READS_MAX: usize = 32;

/// One erasure, in `erasures/<hub>/<id>`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ErasureRecord {
    /// What was erased.
    #[prost(message, required, tag = "1")]
    pub ids: ErasedIds,
    /// It applies to states up to this log time. An id may be in use again afterwards.
    #[prost(message, required, tag = "2")]
    pub through: StoredTimestamp,
    /// Set once the backup has snapshots without the data.
    #[prost(message, optional, tag = "3")]
    pub deadline: Option<Deadline>,
}

/// What retention must do for an erasure, whatever the retention period is by then.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Deadline {
    /// The restore points from this time on need no object with the data.
    #[prost(message, required, tag = "1")]
    pub clean_from: StoredTimestamp,
    /// When the earlier ones are given up.
    #[prost(message, required, tag = "2")]
    pub due: StoredTimestamp,
}

impl ErasureRecord {
    /// Writes it, in place of an earlier version.
    pub async fn save(&self, bucket: &Bucket, id: u64) -> Result<(), Error> {
        bucket.put(&format!("erasures/{}/{id:016x}", self.ids.hub), self).await
    }
}

/// The erasures of one hub name.
#[derive(Debug, Clone, Default)]
pub struct Erasures(pub Vec<ErasureRecord>);

impl Erasures {
    /// Fails if a record cannot be read, because a reader would then return what it has erased.
    pub async fn load(bucket: &Bucket, hub: &str) -> Result<Self, Error> {
        let (folder, mut records) = (format!("erasures/{hub}"), Vec::new());
        let paths =
            Vec::from_iter(bucket.list(&folder).await?.iter().map(|it| format!("{folder}/{}", it.name)));
        for some in paths.chunks(READS_MAX) {
            let reads: Vec<_> = some.iter().map(|path| bucket.read(path)).collect();
            records.extend(try_join_all(reads).await?.into_iter().map(|(record, _)| record));
        }
        Ok(Self(records))
    }

    /// Those of the hub that has written an archive.
    pub async fn of(archive: &Archive) -> Result<Self, Error> {
        let (_, descriptor) = archive.bucket.open(&archive.id).await?;
        Self::load(&archive.bucket, &descriptor.hub.name).await
    }

    /// The ids to remove from a state of this time; `None` if no erasure has followed it.
    pub fn after(&self, at: Timestamp) -> Option<ErasedIds> {
        ErasedIds::union(self.sets_after(at))
    }

    /// Whether any erasure has followed this time.
    pub fn any_after(&self, at: Timestamp) -> bool {
        self.sets_after(at).next().is_some()
    }

    /// Whether what an id held at this time is erased.
    pub fn covers(&self, id: &str, at: Timestamp) -> bool {
        self.sets_after(at).any(|ids| ids.contains(id))
    }

    /// The time before which retention must give up all restore points now.
    pub fn horizon(&self, now: Timestamp) -> Option<Timestamp> {
        self.deadlines().filter(|(_, due)| *due <= now).map(|(clean_from, _)| clean_from).max()
    }

    /// When an archive that has ended at this time must be deleted, because it has no restore point to keep.
    pub fn expiry(&self, ended: Timestamp) -> Option<Timestamp> {
        self.deadlines().filter(|(clean_from, _)| ended <= *clean_from).map(|(_, due)| due).min()
    }

    fn sets_after(&self, at: Timestamp) -> impl Iterator<Item = &ErasedIds> {
        self.0.iter().filter(move |it| at <= it.through.into()).map(|it| &it.ids)
    }

    fn deadlines(&self) -> impl Iterator<Item = (Timestamp, Timestamp)> {
        self.0.iter().filter_map(|it| it.deadline).map(|it| (it.clean_from.into(), it.due.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::new(seconds, 0)
    }

    #[test]
    fn an_erasure_applies_to_earlier_times_and_its_deadline_to_earlier_objects() {
        let record = |id, through: i64| ErasureRecord {
            ids: ErasedIds::new("orders", [id]),
            through: at(through).into(),
            deadline: Some(Deadline { clean_from: at(through + 1).into(), due: at(through + 100).into() }),
        };
        let erasures = Erasures(vec![record("ann", 10), record("bob", 20)]);

        assert!(erasures.covers("ann", at(10)) && !erasures.covers("ann", at(11)));
        assert_eq!(erasures.after(at(5)), Some(ErasedIds::new("orders", ["ann", "bob"])));
        assert_eq!(erasures.after(at(15)), Some(ErasedIds::new("orders", ["bob"])));
        assert_eq!(erasures.after(at(21)), None);
        assert_eq!([109, 110, 120].map(|now| erasures.horizon(at(now))), [None, Some(at(11)), Some(at(21))]);
        assert_eq!([5, 15, 25].map(|ended| erasures.expiry(at(ended))), [Some(at(110)), Some(at(120)), None]);
    }
}
