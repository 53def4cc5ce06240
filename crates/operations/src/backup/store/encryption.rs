//! Encrypts objects on their way to a store, and makes all writers of a location agree on the key.
//!
//! `keys/<number>` are create-only records. Each is encrypted with the key that it introduces and contains the earlier
//! keys, so the newest key reads everything. A node that lacks it can neither write nor delete data. Otherwise it would
//! extend the archive with plaintext, or with objects that no other node can restore.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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

/// What a node has learned about a location since it has had its keys.
#[derive(Debug, Clone, Default)]
struct Seen {
    records: Option<Records>,
    /// The keys that a record has held, or that have decrypted an object. The next write records any that are lost.
    keys: Vec<Key>,
    /// The newest current key. Intact records always hold it.
    current: Option<Key>,
    /// Whether the last records had a current key that this node has never held.
    is_outdated: bool,
}

/// Tells a node without a key whether its cluster lets it write plaintext.
pub(in crate::backup) trait PlaintextRule: std::fmt::Debug + Send + Sync {
    fn check(&self) -> Result<(), Error>;
}

/// Wraps every store, also without keys, so that a missing key is named.
#[derive(Debug)]
pub(super) struct Encrypted {
    store: Arc<dyn Store>,
    /// The node's key file.
    own: Result<Vec<Key>, Error>,
    /// `None` for a reader that is no node.
    rule: Option<Arc<dyn PlaintextRule>>,
    clock: Arc<dyn Clock>,
    seen: Mutex<Seen>,
}

impl Encrypted {
    pub(super) fn new(
        store: Arc<dyn Store>,
        own: Result<Vec<Key>, Error>,
        rule: Option<Arc<dyn PlaintextRule>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { store, own, rule, clock, seen: Mutex::default() }
    }

    /// Takes over the keys that the location's former client has seen, unless the key file has lost the current one.
    pub(super) fn inherit(&self, former: &Self) {
        let former = former.seen();
        if former.current.as_ref().is_some_and(|it| self.own.iter().flatten().any(|own| own == it)) {
            *self.seen() = Seen { records: None, ..former.clone() };
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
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
        let records = self.seen().records.clone();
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
        let mut seen = self.seen();
        add_keys(&mut seen.keys, &records.keys);
        if seen.current.as_ref().is_none_or(|it| records.keys.contains(it)) {
            seen.current = records.keys.first().cloned();
        }
        if let Some(id) = &records.current_id {
            seen.is_outdated = seen.keys.iter().all(|it| it.id() != *id);
        }
        seen.records = Some(records.clone());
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
        if let Some(records) = self.cached().and_then(|it| self.authorize(it).ok()) {
            return Ok(records);
        }
        let records = self.read_records().await?;
        // If the newest record is lost, a retired key seems to be the current one.
        let is_known = self.seen().keys.iter().any(|it| Some(it.id()) == records.current_id);
        if is_known { Ok(records) } else { self.authorize(records) }
    }

    /// Fails if the location or the cluster has a key. The location's refusal comes first, because it names the key.
    async fn allow_plaintext(&self) -> Result<(), Error> {
        self.writable().await?;
        self.rule.as_ref().map_or(Ok(()), |it| it.check())
    }

    /// Makes the next use of a retired key depend on the records that the store has then.
    pub(super) fn forget_records(&self) {
        self.seen().records.take_if(|it| it.keys.len() > 1);
    }

    /// The keys that the records must hold, the current one first. A retired key does not return, even if they are lost.
    fn wanted_keys(&self, first: &Key, records: &Records) -> Vec<Key> {
        let seen = self.seen();
        let lost = seen.current.clone().filter(|it| !records.keys.contains(it));
        let is_known = records.keys.contains(first) || (lost.is_some() && seen.keys.contains(first));
        let mut keys = Vec::from_iter((!is_known).then(|| first.clone()));
        for more in [lost.as_slice(), &records.keys, &seen.keys] {
            add_keys(&mut keys, more);
        }
        keys
    }

    /// Checks the records now, and stores the keys again that they have lost, if this is the store of the archive.
    pub(super) async fn repair_records(&self, archive: &str) -> Result<(), Error> {
        if !self.own()?.is_empty() {
            let records = self.read_records().await?;
            let can_repair =
                |seen: &Seen| !seen.is_outdated && seen.keys.iter().any(|it| !records.keys.contains(it));
            if can_repair(&self.seen()) {
                self.key_for(&format!("data/{archive}/")).await?;
            }
        }
        Ok(())
    }

    /// The id of the key with which the location is written now. Fails unless this node holds it.
    pub(super) async fn current_key(&self) -> Result<Option<String>, Error> {
        Ok(self.authorize(self.read_records().await?)?.current_id)
    }

    /// Introduces the node's first key if the location has never used it.
    async fn key_for(&self, path: &str) -> Result<Option<Key>, Error> {
        let Some(first) = self.own()?.first() else { return self.allow_plaintext().await.map(|()| None) };
        let mut records = self.writable().await?;
        let keys = self.wanted_keys(first, &records);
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

    async fn decrypt(&self, path: &str, object: Ciphertext<'_>) -> Result<Bytes, Error> {
        let own = object.key_in(self.own()?);
        add_keys(&mut self.seen().keys, own.as_slice());
        let mut key = own.or_else(|| object.key_in(&self.cached()?.keys));
        if key.is_none() {
            key = object.key_in(&self.read_records().await?.keys);
        }
        object.decrypt(&key.ok_or_else(|| self.lacks(path, &object.key_id))?)
    }

    async fn encrypt(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        // A location has its key before its first archive, so other clusters never take it for unencrypted.
        if path.starts_with("archives/") && self.own.as_ref().is_ok_and(|it| !it.is_empty()) {
            match self.key_for(path).await {
                Ok(_) | Err(Error::Key(_)) => {}
                Err(error) => return Err(error),
            }
        }
        if is_encrypted(path) { self.encrypt_field(path, bytes).await } else { Ok(bytes) }
    }
}

#[async_trait::async_trait]
impl Store for Encrypted {
    /// A damaged object is returned as it is, and then fails the checksum like an unencrypted one.
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        let Some(bytes) = self.store.get(path).await? else { return Ok(None) };
        self.decrypt_field(path, bytes).await.map(Some)
    }

    async fn get_encrypted(&self, path: &str) -> Result<Option<Bytes>, Error> {
        let bytes = self.store.get(path).await?.unwrap_or_default();
        let Some(object) = Ciphertext::parse(path, &bytes) else { return Ok(None) };
        self.decrypt(path, object).await.map(Some)
    }

    async fn put_encrypted(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        let Some(key) = self.key_for(path).await? else { return Ok(()) };
        self.store.put(path, key.encrypt(path, &bytes)?).await
    }

    async fn encrypt_field(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        let Some(key) = self.key_for(path).await? else { return Ok(bytes) };
        key.encrypt(path, &bytes)
    }

    async fn decrypt_field(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        let Some(object) = Ciphertext::parse(path, &bytes) else { return Ok(bytes.clone()) };
        self.decrypt(path, object).await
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
