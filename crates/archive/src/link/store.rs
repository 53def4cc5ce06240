//! A link's objects in the store.
//!
//! ```text
//! links/<hub>/records/<number>       Record
//! links/<hub>/heartbeats/<cluster>   Heartbeat
//! links/<hub>/losses/<request>       Loss
//! link-requests/<cluster>            changes when a standby asks that cluster for a link
//! ```

use bytes::Bytes;
use engine::catalog::backup::BACKUP_SINCE;

use super::{Heartbeat, Loss, Record, State};
use crate::concurrency::for_partitions;
use crate::writer::newest_segment;
use crate::{Bucket, Error, mutants};

/// Pruning keeps this many records, which is about ten switchovers.
const RECORDS_KEPT: u64 = 50;
const UPDATE_ATTEMPTS: usize = 5;

/// Access to the link of one hub name.
#[derive(Debug, Clone)]
pub struct LinkStore {
    bucket: Bucket,
    hub: String,
}

/// A value that changes whenever a standby asks `cluster` for a link. One read covers all its hubs.
pub async fn pending_request(bucket: &Bucket, cluster: &str) -> Result<Option<Bytes>, Error> {
    bucket.store.get(&format!("link-requests/{cluster}")).await
}

impl LinkStore {
    /// Objects get the first cluster version with links, so that an owner can read those of an upgraded standby.
    pub fn new(bucket: Bucket, hub: &str) -> Self {
        Self { bucket: Bucket { cluster_version: BACKUP_SINCE, ..bucket }, hub: hub.to_owned() }
    }

    fn path(&self, name: &str) -> String {
        format!("links/{}/{name}", self.hub)
    }

    fn record_path(&self, number: u64) -> String {
        self.path(&format!("records/{number:020}"))
    }

    async fn record(&self, number: u64) -> Result<Option<Record>, Error> {
        let path = self.record_path(number);
        match self.bucket.find::<Record>(&path).await? {
            Some(record) if State::try_from(record.state).is_err() => Err(Error::Newer(path)),
            Some(record) if record.number != number => Err(Error::corrupt(&path, "it has another number")),
            found => Ok(found),
        }
    }

    /// The error for a store without a record that a cluster has seen. It was not pruned, so it is another store.
    pub fn not_found(&self) -> Error {
        let hub = &self.hub;
        let why = format!(
            "it lacks the current link record of task hub {hub}, so another store or an older copy is in its place; \
             check the mount or the endpoint"
        );
        let remedy = format!(
            "run `outlast link delete {hub} --force` on the owner, or `outlast link failover {hub} --without-store` on \
             the standby if the owner is lost too"
        );
        Error::WrongStore { why, remedy }
    }

    /// The newest record, by a listing.
    pub async fn newest(&self) -> Result<Option<Record>, Error> {
        match self.bucket.list_indexes(&self.path("records")).await?.into_keys().next_back() {
            Some(number) => self.read_from(number).await?.ok_or_else(|| self.not_found()).map(Some),
            None => Ok(None),
        }
    }

    /// Reads from a known record to the newest one, or to the end of its link.
    ///
    /// The known record must still exist, unless it was pruned. Otherwise an empty store would seem to confirm it.
    pub async fn read_on(&self, known: u64) -> Result<Record, Error> {
        match self.read_from(known).await? {
            Some(record) => Ok(record),
            None => self.newest_if_expired(known).await?.ok_or_else(|| self.not_found()),
        }
    }

    /// Whether a record follows this one. It takes one request, and `false` confirms nothing.
    pub async fn has_successor(&self, known: u64) -> Result<bool, Error> {
        Ok(self.record(known + 1).await?.is_some())
    }

    /// The newest record, if pruning may have deleted the one with this number.
    async fn newest_if_expired(&self, number: u64) -> Result<Option<Record>, Error> {
        Ok(self.newest().await?.filter(|it| it.number >= number + RECORDS_KEPT))
    }

    /// Deletes old records, and the loss reports of receipts that `newest` no longer has.
    pub async fn prune(&self, newest: &Record) -> Result<(), Error> {
        let last = newest.number.saturating_sub(RECORDS_KEPT);
        if last == 0 {
            return Ok(());
        }
        for folder in ["records", "losses"] {
            let numbers = self.bucket.list_indexes(&self.path(folder)).await?.into_keys();
            // One by one and oldest first: a record without a successor counts as the newest.
            for number in numbers {
                let is_needed = folder == "losses" && newest.transfers.iter().any(|it| it.id == number);
                if number <= last && !is_needed {
                    self.bucket.store.delete(&self.path(&format!("{folder}/{number:020}"))).await?;
                }
            }
        }
        Ok(())
    }

    async fn read_from(&self, known: u64) -> Result<Option<Record>, Error> {
        let mut next = self.record(known + 1).await?;
        let Some(mut record) = self.record(known).await? else { return Ok(None) };
        while let Some(newer) = next.filter(|_| record.state() != State::Ended) {
            next = self.record(newer.number + 1).await?;
            record = newer;
        }
        Ok(Some(record))
    }

    /// Writes a record unless its number is taken. Returns whether the store now holds this one.
    pub async fn append(&self, record: &Record) -> Result<bool, Error> {
        let path = self.record_path(record.number);
        if mutants::active("link-record-overwritten") {
            return self.bucket.put(&path, record).await.map(|()| true);
        }
        // A standby repeats this record without reading first, and must not bring a pruned number back.
        if record.state() == State::Joining && self.newest_if_expired(record.number).await?.is_some() {
            return Ok(false);
        }
        if self.bucket.create(&path, record).await? {
            return Ok(true);
        }
        // A put that the client repeated may have collided with itself.
        let undecided =
            || Error::Unavailable(format!("it reports that {path} exists, but does not return it"));
        Ok(self.record(record.number).await?.ok_or_else(undecided)? == *record)
    }

    /// Appends `change(known)`. After a lost race it applies `change` to the newest record instead.
    ///
    /// Returns the record that it wrote; `None` if `change` declines, or keeps losing.
    pub async fn update(
        &self,
        known: &Record,
        change: &(dyn Fn(&Record) -> Option<Record> + Sync),
    ) -> Result<Option<Record>, Error> {
        let mut known = known.clone();
        for _ in 0..UPDATE_ATTEMPTS {
            let Some(next) = change(&known) else { break };
            if self.append(&next).await? {
                return Ok(Some(next));
            }
            known = self.read_on(next.number).await?;
        }
        Ok(None)
    }

    /// Makes the owner look for this link.
    pub async fn notify_owner(&self, record: &Record) -> Result<(), Error> {
        let value = format!("{} {}", self.hub, record.number);
        self.bucket.put(&format!("link-requests/{}", record.owner.cluster), &value).await
    }

    /// A cluster's last heartbeat. A corrupt one counts as none.
    pub async fn heartbeat(&self, cluster: &str) -> Result<Option<Heartbeat>, Error> {
        match self.bucket.find(&self.path(&format!("heartbeats/{cluster}"))).await {
            Err(Error::Corrupt { .. }) => Ok(None),
            found => found,
        }
    }

    /// By partition: the first index of the newest segment beyond what an owner's heartbeat calls archived, or 0.
    pub async fn unrecorded(&self, heartbeat: &Heartbeat) -> Result<Vec<u64>, Error> {
        let archive = match self.bucket.open(&heartbeat.archive).await {
            Err(error) if error.is_damage() => return Ok(Vec::new()),
            opened => opened?.0,
        };
        let partitions = (0..).zip(&heartbeat.archived);
        for_partitions(partitions.map(|(partition, upto)| newest_segment(&archive, partition, *upto))).await
    }

    pub(super) async fn put_heartbeat(&self, cluster: &str, heartbeat: &Heartbeat) -> Result<(), Error> {
        self.bucket.put(&self.path(&format!("heartbeats/{cluster}")), heartbeat).await
    }

    /// What a failover lost, once the old owner has reported it.
    pub async fn loss(&self, request: u64) -> Result<Option<Loss>, Error> {
        self.bucket.find(&self.path(&format!("losses/{request:020}"))).await
    }

    pub(super) async fn put_loss(&self, request: u64, loss: &Loss) -> Result<(), Error> {
        self.bucket.create(&self.path(&format!("losses/{request:020}")), loss).await.map(drop)
    }
}
