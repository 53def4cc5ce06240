//! Object names, and typed access to the objects.
//!
//! ```text
//! bootstrap/<hash of the first peer>                its name: these peers have formed a cluster
//! catalogs/<cluster>-<audit number>                 CatalogSnapshot
//! lost-catalogs/<plan>-<audit number>               CatalogSnapshot that a recovery or a fork left behind
//! recoveries/<cluster id>                           ClusterRecovery
//! audit/<cluster>-<page>                            AuditLogPage, see `identity`
//! identities/<cluster>-<node>                       NodeIdentity
//! keys/<number>                                     earlier encryption keys, encrypted with the next
//! links/*, link-requests/*                          see `link`
//! histories/<hub>/*                                 see `history`
//! erasures/<hub>/*                                  see `erasure`
//! archives/<archive>                                Descriptor
//! data/<archive>/verified, superseded               Verification, Claim
//! data/<archive>/floors/*, pins/*, forks/*          a time each
//! data/<archive>/gaps/*                             Mark, see `frontier::gaps`
//! data/<archive>/restarts/*, skews/*                two times each
//! data/<archive>/damage/*                           see `damage`
//! data/<archive>/<lineage>/<partition>/head         Head
//!                          .../log/<index>          Segment
//!                          .../snapshots/<index>    Manifest
//!                          .../pages/<index>-<hash> Page
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use engine::catalog::backup::BACKUP_SINCE;
use engine::catalog::{HubSubscriptions, HubView};
use engine::time::{StoredTimestamp, Timestamp};
use prost::Message;

use crate::findings::Findings;
use crate::objects::{Claim, Descriptor, Head, Verification};
use crate::{Error, Listed, Store, frame};

/// The top-level folders of a backup location.
pub const FOLDERS: [&str; 14] = [
    "archives",
    "audit",
    "bootstrap",
    "catalogs",
    "data",
    "erasures",
    "histories",
    "identities",
    "keys",
    "link-requests",
    "links",
    "lost-catalogs",
    "probes",
    "recoveries",
];

/// The path of the descriptor of the archive that contains the object at `path`, if an archive does.
pub fn descriptor_of(path: &str) -> Option<String> {
    let (archive, _) = path.strip_prefix("data/")?.split_once('/')?;
    Some(format!("archives/{archive}"))
}

/// A backup location, which may hold the archives of several hubs and clusters.
#[derive(Debug, Clone)]
pub struct Bucket {
    /// Paths are relative to the location's URL.
    pub store: Arc<dyn Store>,
    /// The cluster version with which objects are written. Older readers refuse them.
    pub cluster_version: u32,
}

impl Bucket {
    /// Checks that the store can be written, overwritten, read and listed, and that it honours create-only puts.
    pub async fn probe(&self, nonce: u64) -> Result<(), Error> {
        let (path, first) = (format!("probes/{nonce:016x}"), Bytes::from_static(b"first"));
        self.store.create(&path, first.clone()).await?;
        let overwrote = self.store.create(&path, Bytes::from_static(b"second")).await?;
        let found = self.store.get(&path).await?;
        let replaced = self.store.put(&path, first.clone()).await;
        let deleted = match self.store.delete(&path).await {
            // Only retention needs to delete.
            Err(Error::Denied(_)) => Ok(()),
            deleted => deleted,
        };
        if overwrote || found != Some(first) {
            return Err(Error::NoCreateOnly);
        }
        self.store.list_page("probes", "").await.and(replaced).and(deleted)
    }

    /// Reads and verifies an object; `None` if it does not exist.
    pub async fn find<M: Message + Default>(&self, path: &str) -> Result<Option<M>, Error> {
        self.store.get(path).await?.map(|bytes| frame::open(path, &bytes)).transpose()
    }

    /// Reads an object that must exist. Also returns its size as stored.
    pub(crate) async fn read<M: Message + Default>(&self, path: &str) -> Result<(M, u64), Error> {
        let bytes = self.store.get(path).await?.ok_or_else(|| Error::Missing(path.to_owned()))?;
        Ok((frame::open(path, &bytes)?, bytes.len() as u64))
    }

    /// Writes an object, replacing any other.
    pub async fn put(&self, path: &str, object: &impl Message) -> Result<(), Error> {
        self.store.put(path, frame::seal(path, self.cluster_version, &object.encode_to_vec())).await
    }

    /// Like [`Self::find`], but an object that is unencrypted or damaged counts as missing.
    pub(crate) async fn find_encrypted<M: Message + Default>(&self, path: &str) -> Result<Option<M>, Error> {
        match self
            .store
            .get_encrypted(path)
            .await
            .and_then(|it| it.map(|it| frame::open(path, &it)).transpose())
        {
            Err(Error::Corrupt { .. }) => Ok(None),
            found => found,
        }
    }

    pub(crate) async fn put_encrypted(&self, path: &str, object: &impl Message) -> Result<(), Error> {
        self.store.put_encrypted(path, frame::seal(path, self.cluster_version, &object.encode_to_vec())).await
    }

    pub(crate) async fn create(&self, path: &str, object: &impl Message) -> Result<bool, Error> {
        self.store.create(path, frame::seal(path, self.cluster_version, &object.encode_to_vec())).await
    }

    /// A sorted listing without foreign files, such as `desktop.ini` or the `NAME (1)` that a sync tool leaves.
    pub async fn list(&self, folder: &str) -> Result<Vec<Listed>, Error> {
        let mut listed = self.store.list(folder, "").await?;
        listed.retain(|object| is_object_name(&object.name));
        Ok(listed)
    }

    /// Sizes of the objects that are named by a log index.
    pub(crate) async fn list_indexes(&self, folder: &str) -> Result<BTreeMap<u64, u64>, Error> {
        let listed = self.list(folder).await?;
        Ok(listed.iter().filter_map(|object| Some((parse_index(&object.name)?, object.bytes))).collect())
    }

    /// The ids of all archives, which are hexadecimal.
    pub async fn archive_ids(&self) -> Result<Vec<String>, Error> {
        let names = self.list("archives").await?.into_iter().map(|object| object.name);
        Ok(names.filter(|name| name.bytes().all(|it| it.is_ascii_hexdigit())).collect())
    }

    /// Opens an archive by its id.
    pub async fn open(&self, id: &str) -> Result<(Archive, Descriptor), Error> {
        let path = format!("archives/{id}");
        let (descriptor, _) = self.read::<Descriptor>(&path).await?;
        let (lineage, partitions) = (descriptor.lineage, descriptor.hub.partitions);
        if !(1..=engine::catalog::PARTITIONS_MAX).contains(&partitions)
            || u32::try_from(lineage.max(descriptor.recovered_lineage)).is_err()
        {
            return Err(Error::corrupt(
                &path,
                format!("it names {partitions} partitions of lineage {lineage}"),
            ));
        }
        Ok((Archive::new(self.clone(), id.to_owned(), lineage, partitions), descriptor))
    }

    /// Completes a descriptor's definition, so that a hub can be created from it. This needs the location's key.
    pub async fn with_subscriptions(&self, mut descriptor: Descriptor) -> Result<Descriptor, Error> {
        if let Some(field) = descriptor.subscriptions.take() {
            let path = format!("archives/{}", descriptor.archive);
            let encoded = self.store.decrypt_field(&path, field).await?;
            let subscriptions =
                HubSubscriptions::decode(encoded).map_err(|why| Error::corrupt(&path, why))?;
            descriptor.hub.limits.get_or_insert_default().subscriptions = Some(subscriptions);
        }
        Ok(descriptor)
    }
}

/// Whether Outlast could have given an object this name. Each reader also checks the form that its folder uses.
fn is_object_name(name: &str) -> bool {
    name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-' || it == b'_')
}

/// The upper bound keeps index arithmetic from overflowing on a foreign name.
pub(crate) fn parse_index(name: &str) -> Option<u64> {
    name.parse().ok().filter(|index| name.len() == 20 && (1..1 << 62).contains(index))
}

/// The archive of one hub.
#[derive(Debug, Clone)]
pub struct Archive {
    /// The location that contains it.
    pub bucket: Bucket,
    /// Its random id.
    pub id: String,
    /// The hub's lineage.
    pub lineage: u64,
    /// The hub's partition count.
    pub partitions: u32,
    /// The damage that readers have met through this value and its clones.
    pub findings: Findings,
}

impl Archive {
    /// Names an archive without reading it.
    pub fn new(bucket: Bucket, id: String, lineage: u64, partitions: u32) -> Self {
        Self { bucket, id, lineage, partitions, findings: Findings::default() }
    }

    /// The archive that a hub currently writes to `bucket`.
    pub fn of(hub: &HubView, bucket: Bucket) -> Self {
        Self::new(bucket, hub.backup.archive.clone(), hub.lineage().0, hub.partitions)
    }

    pub(crate) fn path(&self, name: &str) -> String {
        format!("data/{}/{name}", self.id)
    }

    pub(crate) fn partition_path(&self, partition: u32, name: &str) -> String {
        self.path(&format!("{}/{partition}/{name}", self.lineage))
    }

    pub(crate) fn segment_path(&self, partition: u32, first: u64) -> String {
        self.partition_path(partition, &format!("log/{first:020}"))
    }

    pub(crate) fn manifest_path(&self, partition: u32, index: u64) -> String {
        self.partition_path(partition, &format!("snapshots/{index:020}"))
    }

    pub(crate) fn page_path(&self, partition: u32, name: &str) -> String {
        self.partition_path(partition, &format!("pages/{name}"))
    }

    /// The error for a replay whose state is wrong from this index on.
    pub fn diverged(&self, partition: u32, from: u64, why: String) -> Error {
        Error::Diverged { log: self.partition_path(partition, "log"), from, why }
    }

    /// Whether the store holds this archive, even if it has lost the descriptor.
    pub async fn exists(&self) -> Result<bool, Error> {
        Ok(self.bucket.store.exists(&format!("archives/{}", self.id)).await?
            || !self.bucket.list_indexes(&self.partition_path(0, "snapshots")).await?.is_empty())
    }

    /// A corrupt head counts as none, which only shortens the range of restore points.
    pub(crate) async fn head(&self, partition: u32) -> Result<Option<Head>, Error> {
        match self.bucket.find(&self.partition_path(partition, "head")).await {
            Err(Error::Corrupt { .. } | Error::ArchiveTier(_)) => Ok(None),
            found => found,
        }
    }

    /// The times stored in a folder of markers, with their paths, earliest first.
    pub(crate) async fn times(&self, folder: &str) -> Result<Vec<(Timestamp, String)>, Error> {
        let folder = self.path(folder);
        let mut times = Vec::new();
        for object in self.bucket.list(&folder).await? {
            let path = format!("{folder}/{}", object.name);
            let named = object.name.rsplit_once('-').and_then(|(seconds, nanos)| {
                Some(Timestamp::new(seconds.parse().ok()?, nanos.parse().ok()?))
            });
            let time = match named {
                None => match self.bucket.find::<StoredTimestamp>(&path).await {
                    // A foreign file.
                    Err(Error::Corrupt { .. }) => None,
                    found => found?.map(Timestamp::from),
                },
                named => named,
            };
            times.extend(time.map(|time| (time, path)));
        }
        times.sort();
        Ok(times)
    }

    /// Adds a marker that is named by its time, so that a late write never replaces another.
    pub(crate) async fn add_time(&self, folder: &str, time: Timestamp) -> Result<(), Error> {
        let path = self.path(&format!("{folder}/{}-{}", time.seconds(), time.nanos()));
        self.bucket.put(&path, &StoredTimestamp::from(time)).await
    }

    /// The outcome of the last verification. A corrupt record counts as none, so that the next one replaces it.
    pub async fn verification(&self) -> Result<Option<Verification>, Error> {
        match self.bucket.find(&self.path("verified")).await {
            Err(Error::Corrupt { .. } | Error::ArchiveTier(_)) => Ok(None),
            found => found,
        }
    }

    /// Records that the cut at a time passed verification, or why it failed.
    pub async fn record_verification(
        &self,
        now: Timestamp,
        outcome: Result<Timestamp, String>,
    ) -> Result<(), Error> {
        let verified = match &outcome {
            Ok(cut) => Some((*cut).into()),
            Err(_) => self.verification().await?.and_then(|before| before.verified),
        };
        let record = Verification { at: now.into(), error: outcome.err().unwrap_or_default(), verified };
        self.bucket.put(&self.path("verified"), &record).await
    }

    /// The claim of the cluster that has taken over this hub, if one has.
    pub async fn superseded(&self) -> Result<Option<Claim>, Error> {
        self.bucket.find(&self.path("superseded")).await
    }

    /// Claims the hub for a restored cluster. Returns the claim that won.
    pub async fn supersede(&self, claim: &Claim) -> Result<Claim, Error> {
        // The old owner may run an earlier cluster version, and must be able to read it.
        let bucket = Bucket { cluster_version: BACKUP_SINCE, ..self.bucket.clone() };
        bucket.create(&self.path("superseded"), claim).await?;
        Ok(self.bucket.read(&self.path("superseded")).await?.0)
    }
}
