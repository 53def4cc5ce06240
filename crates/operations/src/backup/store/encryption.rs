//! Encrypts objects on their way to a store, and makes all writers of a location agree on the key.
//!
//! `keys/<number>` are create-only records. Each is encrypted with the key that it introduces and contains the earlier
//! keys, so the newest key reads everything. A node that lacks it can neither write nor delete data. Otherwise it would
//! extend the archive with plaintext, or with objects that no other node can restore.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use archive::{Error, ListPage, Store};
use bytes::Bytes;
use platform::Clock;

use super::keys::{Ciphertext, KEY_BYTES, Key};

const FOLDER: &str = "keys";
/// How long a node may go on with the previous key after another has introduced a new one.
pub(super) const RECORDS_TTL: Duration = Duration::from_secs(10);

/// Ownership and retention markers hold no user data, and must fence a cluster whatever its key.
fn is_encrypted(path: &str) -> bool {
    match Vec::from_iter(path.split('/'))[..] {
        ["links", _, kind, ..] => kind == "losses",
        ["archives" | "histories" | "link-requests" | "probes" | "recoveries", ..]
        | ["data", _, "floors" | "forks" | "pins" | "superseded", ..] => false,
        _ => true,
    }
}

fn record_path(number: u64) -> String {
    format!("{FOLDER}/{number:020}")
}

fn add_keys(keys: &mut Vec<Key>, more: &[Key]) {
    for key in more {
        if !keys.contains(key) {
            keys.push(key.clone());
        }
    }
}

/// What a location's key records say.
#[derive(Debug, Clone, Default)]
struct Records {
    read_at: Duration,
    /// The highest number; 0 if the location is not encrypted.
    last: u64,
    /// The key of the newest intact record.
    current_id: Option<String>,
    /// The key of the newest record that this node can open, followed by the earlier keys.
    keys: Vec<Key>,
}

/// Wraps every store, also without keys, so that a missing key is named.
#[derive(Debug)]
pub(super) struct Encrypted {
    store: Arc<dyn Store>,
    /// The node's key file.
    own: Result<Vec<Key>, Error>,
    clock: Arc<dyn Clock>,
    records: Mutex<Option<Records>>,
    /// The node's keys that have decrypted an object here. The next write records any that the records have lost.
    used: Mutex<Vec<Key>>,
}

impl Encrypted {
    pub(super) fn new(store: Arc<dyn Store>, own: Result<Vec<Key>, Error>, clock: Arc<dyn Clock>) -> Self {
        Self { store, own, clock, records: Mutex::default(), used: Mutex::default() }
    }

    fn own(&self) -> Result<&[Key], Error> {
        self.own.as_deref().map_err(Error::clone)
    }

    fn lacks(&self, subject: &str, id: &str) -> Error {
        let ids = Vec::from_iter(self.own.iter().flatten().map(Key::id)).join(", ");
        let held = if ids.is_empty() { "is not set".to_owned() } else { format!("holds only {ids}") };
        Error::Key(format!("{subject} is encrypted with key {id}, but backup.encryption_key_file {held}"))
    }

    fn cached(&self) -> Option<Records> {
        let records = self.records.lock().unwrap_or_else(PoisonError::into_inner).clone();
        records.filter(|it| self.clock.monotonic() < it.read_at + RECORDS_TTL)
    }

    async fn read_records(&self) -> Result<Records, Error> {
        let (own, mut records) =
            (self.own()?, Records { read_at: self.clock.monotonic(), ..Records::default() });
        for object in self.store.list(FOLDER, "").await?.into_iter().rev() {
            let (Ok(number), 20) = (object.name.parse::<u32>(), object.name.len()) else { continue };
            records.last = records.last.max(number.into());
            let path = record_path(number.into());
            let bytes = self.store.get(&path).await?.unwrap_or_default();
            let Some(record) = Ciphertext::parse(&path, &bytes) else { continue };
            records.current_id.get_or_insert_with(|| record.key_id.clone());
            if let Some(key) = record.key_in(own).or_else(|| record.key_in(&records.keys)) {
                let earlier = record.decrypt(&key)?;
                let earlier = earlier.as_chunks::<KEY_BYTES>().0;
                add_keys(&mut records.keys, &[key]);
                add_keys(&mut records.keys, &Vec::from_iter(earlier.iter().copied().map(Key)));
                // A record with fewer keys than predecessors was written while those were damaged. They may be back.
                if earlier.len() + 1 >= number as usize {
                    break;
                }
            }
        }
        *self.records.lock().unwrap_or_else(PoisonError::into_inner) = Some(records.clone());
        Ok(records)
    }

    fn authorize(&self, records: Records) -> Result<Records, Error> {
        let is_keyless = records.last > 0 && self.own()?.is_empty();
        if is_keyless || records.current_id != records.keys.first().map(Key::id) {
            return Err(self.lacks("the location", records.current_id.as_deref().unwrap_or("(unknown)")));
        }
        Ok(records)
    }

    /// Fails unless this node holds the location's current key.
    async fn writable(&self) -> Result<Records, Error> {
        match self.cached().and_then(|it| self.authorize(it).ok()) {
            Some(records) => Ok(records),
            None => self.authorize(self.read_records().await?),
        }
    }

    /// The id of the key with which the location is written now. Fails unless this node holds it.
    pub(super) async fn current_key(&self) -> Result<Option<String>, Error> {
        Ok(self.authorize(self.read_records().await?)?.current_id)
    }

    /// Introduces the node's first key if the location has never used it. A retired key does not return.
    async fn key_for(&self, path: &str) -> Result<Option<Key>, Error> {
        let mut records = self.writable().await?;
        let Some(first) = self.own()?.first() else { return Ok(None) };
        let mut keys = Vec::from_iter((!records.keys.contains(first)).then(|| first.clone()));
        add_keys(&mut keys, &records.keys);
        add_keys(&mut keys, &self.used.lock().unwrap_or_else(PoisonError::into_inner));
        if keys != records.keys {
            // Another store may be mounted in this one's place, and must not get this cluster's key.
            let is_own = match archive::descriptor_of(path) {
                Some(descriptor) => self.store.exists(&descriptor).await?,
                None => true,
            };
            if is_own {
                let (path, earlier) =
                    (record_path(records.last + 1), Vec::from_iter(keys[1..].iter().flat_map(|it| it.0)));
                if self.store.create(&path, keys[0].encrypt(&path, &earlier)?).await? {
                    tracing::info!(key = keys[0].id(), "a backup location has a new key record");
                }
                records = self.authorize(self.read_records().await?)?;
            }
        }
        Ok(Some(records.keys.first().unwrap_or(first).clone()))
    }

    async fn encrypt(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        if is_encrypted(path)
            && let Some(key) = self.key_for(path).await?
        {
            return key.encrypt(path, &bytes);
        }
        Ok(bytes)
    }
}

#[async_trait::async_trait]
impl Store for Encrypted {
    /// A damaged object is returned as it is, and then fails the checksum like an unencrypted one.
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        let Some(bytes) = self.store.get(path).await? else { return Ok(None) };
        let Some(object) = Ciphertext::parse(path, &bytes) else { return Ok(Some(bytes.clone())) };
        let own = object.key_in(self.own()?);
        add_keys(&mut self.used.lock().unwrap_or_else(PoisonError::into_inner), own.as_slice());
        let mut key = own.or_else(|| object.key_in(&self.cached()?.keys));
        if key.is_none() {
            key = object.key_in(&self.read_records().await?.keys);
        }
        object.decrypt(&key.ok_or_else(|| self.lacks(path, &object.key_id))?).map(Some)
    }

    async fn exists(&self, path: &str) -> Result<bool, Error> {
        self.store.exists(path).await
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.store.put(path, self.encrypt(path, bytes).await?).await
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        self.store.create(path, self.encrypt(path, bytes).await?).await
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        self.store.list_page(folder, after).await
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.delete_many(&[path.to_owned()]).await
    }

    async fn delete_many(&self, paths: &[String]) -> Result<(), Error> {
        if paths.iter().any(|path| is_encrypted(path)) {
            self.writable().await?;
        }
        self.store.delete_many(paths).await
    }
}
