//! Reads and writes histories. A load takes four rounds of concurrent requests, or six if it derives records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::catalog::backup::BACKUP_SINCE;
use futures_util::future::{BoxFuture, join_all, try_join, try_join_all};
use prost::Message as _;

use super::{Cause, Histories, History, Record};
use crate::layout::parse_index;
use crate::objects::{Claim, Descriptor, RecordCopy};
use crate::{Bucket, Error};

/// Caches the hub name of each archive, which never changes, so that a load skips other hubs' descriptors.
#[derive(Debug, Default)]
pub struct HubNames(Mutex<BTreeMap<String, String>>);

impl HubNames {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn path(hub: &str, id: &str, number: u64) -> String {
    format!("histories/{hub}/{id}-{number:020}")
}

/// A corrupt record counts as none. Its archive is then derived from the descriptor.
async fn read(bucket: &Bucket, path: String, number: u64) -> Result<Option<Record>, Error> {
    match bucket.find::<Record>(&path).await {
        Ok(Some(record)) if Cause::try_from(record.cause).is_err() => Err(Error::Newer(path)),
        Err(Error::Corrupt { .. }) => Ok(None),
        found => Ok(found?.filter(|it| it.number == number)),
    }
}

/// The stored records. A history may have no readable one.
async fn read_all(bucket: &Bucket, hub: &str) -> Result<Vec<History>, Error> {
    let (mut names, mut reads) = (Vec::new(), Vec::new());
    for object in bucket.list(&format!("histories/{hub}")).await? {
        if let Some((id, number)) = object.name.rsplit_once('-')
            && let Some(number) = parse_index(number)
        {
            reads.push(read(bucket, path(hub, id, number), number));
            names.push((id.to_owned(), number));
        }
    }
    let (records, mut all) = (try_join_all(reads).await?, BTreeMap::new());
    for ((id, stored), record) in names.into_iter().zip(records) {
        let empty = History { hub: hub.to_owned(), id: id.clone(), records: Vec::new(), claim: None, stored };
        let history = all.entry(id).or_insert(empty);
        history.records.extend(record);
        history.stored = stored;
    }
    Ok(all.into_values().collect())
}

impl Histories {
    /// Reads the records of a hub name, and derives those that its archives lack.
    pub async fn load(bucket: &Bucket, hub: &str) -> Result<Self, Error> {
        Self::load_with(bucket, hub, &HubNames::default()).await
    }

    /// [`Self::load`] with a cache.
    pub fn load_with<'a>(
        bucket: &'a Bucket,
        hub: &'a str,
        names: &'a HubNames,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            // Archives first: a record precedes its descriptor, so none seems to lack one only because it is new.
            let mut ids = bucket.archive_ids().await?;
            let mut found = Self { all: read_all(bucket, hub).await?, ..Self::default() };
            ids.retain(|id| {
                found.of_archive(id).is_some() || names.lock().get(id).is_none_or(|it| it == hub)
            });
            let reads: Vec<_> = ids.iter().map(|id| try_join(bucket.open(id), claim(bucket, id))).collect();
            let (outcomes, mut claims) = (join_all(reads).await, BTreeMap::new());
            for (id, outcome) in ids.into_iter().zip(outcomes) {
                match outcome {
                    Ok((opened, claim)) => {
                        names.lock().insert(id.clone(), opened.1.hub.name.clone());
                        if opened.1.hub.name == hub || found.of_archive(&id).is_some() {
                            claims.extend(claim.map(|it| (id.clone(), it)));
                            found.archives.insert(id, opened);
                        }
                    }
                    Err(Error::Missing(_)) => {}
                    Err(
                        error @ (Error::Corrupt { .. }
                        | Error::ArchiveTier(_)
                        | Error::Newer(_)
                        | Error::Key(_)),
                    ) => {
                        found.unreadable.insert(id, error);
                    }
                    Err(error) => return Err(error),
                }
            }
            found.derive(hub, &claims);
            Ok(found)
        })
    }

    /// Reads only the stored records: no archives, claims or derived records.
    pub async fn load_records(bucket: &Bucket, hub: &str) -> Result<Self, Error> {
        let mut all = read_all(bucket, hub).await?;
        all.retain(|it| !it.records.is_empty());
        Ok(Self { all, ..Self::default() })
    }

    /// [`Self::load`] for every hub name that has a readable archive in the location.
    pub fn load_all(bucket: &Bucket) -> BoxFuture<'_, Result<BTreeMap<String, Self>, Error>> {
        Box::pin(async move {
            let (ids, names) = (bucket.archive_ids().await?, HubNames::default());
            let reads: Vec<_> = ids.iter().map(|id| bucket.open(id)).collect();
            for outcome in join_all(reads).await {
                match outcome {
                    Ok((archive, descriptor)) => drop(names.lock().insert(archive.id, descriptor.hub.name)),
                    Err(
                        Error::Missing(_) | Error::Corrupt { .. } | Error::ArchiveTier(_) | Error::Newer(_),
                    ) => {}
                    Err(error) => return Err(error),
                }
            }
            let hubs: BTreeSet<String> = names.lock().values().cloned().collect();
            let loads: Vec<_> = hubs.iter().map(|hub| Self::load_with(bucket, hub, &names)).collect();
            let loaded = try_join_all(loads).await?;
            Ok(hubs.into_iter().zip(loaded).collect())
        })
    }
}

/// A claim that cannot be read still fences.
async fn claim(bucket: &Bucket, archive: &str) -> Result<Option<Claim>, Error> {
    match bucket.find(&format!("data/{archive}/superseded")).await {
        Err(Error::Corrupt { .. } | Error::ArchiveTier(_) | Error::Newer(_)) => Ok(Some(Claim::default())),
        found => found,
    }
}

impl History {
    /// Writes the records that the store lacks. Returns `false` if another record has taken one of their numbers.
    pub async fn save(&mut self, bucket: &Bucket) -> Result<bool, Error> {
        // An owner must be able to read the record of a successor with a later cluster version.
        let bucket = Bucket { cluster_version: BACKUP_SINCE, ..bucket.clone() };
        for record in &self.records {
            if record.number > self.stored {
                let path = path(&self.hub, &self.id, record.number);
                // A put that the client retried may have collided with itself.
                if !bucket.create(&path, record).await?
                    && read(&bucket, path, record.number).await?.as_ref() != Some(record)
                {
                    return Ok(false);
                }
                self.stored = record.number;
            }
        }
        Ok(true)
    }
}

/// Creates or updates a descriptor. An archive keeps its start time, and its hub's name from before a replacement.
pub async fn describe(bucket: &Bucket, mut descriptor: Descriptor) -> Result<(), Error> {
    let path = format!("archives/{}", descriptor.archive);
    let known = match bucket.find::<Descriptor>(&path).await {
        Err(Error::Corrupt { .. } | Error::ArchiveTier(_)) => None,
        known => known?,
    };
    if let Some(known) = &known {
        (descriptor.started, descriptor.hub.name) = (known.started, known.hub.name.clone());
        descriptor.founding.clone_from(&known.founding);
    } else {
        let stored = Histories::load_records(bucket, &descriptor.hub.name).await?;
        descriptor.founding = stored.all.iter().find_map(|it| {
            let record = it.founding(&descriptor.archive)?.clone();
            Some(Box::new(RecordCopy { history: it.id.clone(), record }))
        });
    }
    if let Some(subscriptions) = descriptor.hub.limits.as_mut().and_then(|it| it.subscriptions.take()) {
        let encoded = subscriptions.encode_to_vec().into();
        descriptor.subscriptions = Some(bucket.store.encrypt_field(&path, encoded).await?);
    }
    if known.as_ref() == Some(&descriptor) { Ok(()) } else { bucket.put(&path, &descriptor).await }
}
