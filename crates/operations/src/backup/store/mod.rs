//! Builds and caches object store clients from a URL, the environment, and the node's credentials and key files.

mod adapter;
mod backend;
mod connector;
mod directory;
#[cfg(test)]
mod directory_tests;
mod encryption;
#[cfg(test)]
mod encryption_tests;
mod errors;
mod files;
mod hedge;
mod http;
mod keys;
mod limiter;
mod location;
mod options;
#[cfg(test)]
mod options_tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use archive::{Error, Store};
use platform::Disk;
use platform::real::RealClock;
use procedures::OperationError;
use runtime::config;
use runtime::observe::codes;

use self::encryption::Encrypted;
pub(super) use self::encryption::PlaintextRule;
use self::keys::Key;
use self::location::Backend;
pub use self::location::Location;
use self::options::Options;

const CONNECTIONS_MAX: usize = 64;

/// A store, with the operations on its whole location.
#[async_trait::async_trait]
trait Client: Store {
    /// Prepares a location for its first backup. Existing objects stay.
    async fn initialize(&self) -> Result<(), Error>;
    /// Checks that listings are complete and sorted across pages. A client that sorts them itself has nothing to check.
    async fn probe_listing(&self, _nonce: u64) -> Result<(), Error> {
        Ok(())
    }
    /// Deletes every object.
    async fn delete_all(&self) -> Result<(), Error>;
    /// The object at the location itself, as stored. Reading may stop once it is longer than the limit.
    async fn download(&self, _bytes_max: usize) -> Result<Option<bytes::Bytes>, Error> {
        self.get("").await
    }
}

/// The client of one location, and the settings from which it was built. It keeps its sockets and access tokens.
pub(super) struct Connection {
    client: Arc<dyn Client>,
    encrypted: Arc<Encrypted>,
    options: Options,
    keys: Result<Vec<Key>, Error>,
}

impl Connection {
    /// The location's objects, in plaintext.
    pub(super) fn store(&self) -> Arc<dyn Store> {
        self.encrypted.clone()
    }

    /// Refuses settings with which no backup should start. A running backup only logs an option without effect.
    pub(super) fn check_settings(&self) -> Result<(), OperationError> {
        self.keys.as_ref().map_err(Error::clone)?;
        self.options.ineffective().map_or(Ok(()), |why| Err(OperationError::Location(why)))
    }

    /// The id of the location's encryption key, if it has one. Fails unless this node holds it.
    pub(super) async fn current_key(&self) -> Result<Option<String>, Error> {
        self.encrypted.current_key().await
    }

    /// Stores the keys again that the location of an archive has lost.
    pub(super) async fn repair_keys(&self, archive: &str) -> Result<(), Error> {
        self.encrypted.repair_records(archive).await
    }

    /// Reads that follow need the key records that the store has now.
    pub(super) fn forget_key_records(&self) {
        self.encrypted.forget_records();
    }

    pub(super) async fn initialize(&self) -> Result<(), Error> {
        self.client.initialize().await
    }

    pub(super) async fn probe_listing(&self, nonce: u64) -> Result<(), Error> {
        self.client.probe_listing(nonce).await
    }

    pub(super) async fn download(&self, bytes_max: usize) -> Result<Option<bytes::Bytes>, Error> {
        self.client.download(bytes_max).await
    }

    pub(super) async fn delete_all(&self) -> Result<(), Error> {
        self.client.delete_all().await
    }
}

/// The ids of the keys in a node's file. The first one encrypts.
pub(super) fn key_ids(config: &config::Backup, disk: &dyn Disk) -> Result<Vec<String>, Error> {
    Ok(keys::load(config.encryption_key_file.as_deref(), disk)?.iter().map(Key::id).collect())
}

/// Connections by URL.
#[derive(Default)]
pub(super) struct Stores {
    connections: Mutex<BTreeMap<String, Arc<Connection>>>,
    rule: Option<Arc<dyn PlaintextRule>>,
}

impl std::fmt::Debug for Stores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stores").finish_non_exhaustive()
    }
}

impl Stores {
    pub(super) fn new(rule: Arc<dyn PlaintextRule>) -> Self {
        Self { connections: Mutex::default(), rule: Some(rule) }
    }

    /// Reads the files on every call, so that credentials, CAs and keys can be rotated without a restart.
    pub(super) fn connect(
        &self,
        location: &Location,
        config: &config::Backup,
        disk: &dyn Disk,
    ) -> Result<Arc<Connection>, OperationError> {
        let url = location.url();
        let invalid = |why: String| {
            OperationError::Location(format!("the node's settings for {url} are invalid: {why}"))
        };
        let load = |prefix| {
            Options::load(prefix, url, &options::environment(), config.credentials_file.as_deref(), disk)
        };
        let [aws, azure, google] = files::PREFIXES;
        let options = match location.backend {
            Backend::Directory(_) => Ok(Options::default()),
            Backend::S3(_) => load(aws),
            Backend::Azure(_) => load(azure),
            Backend::Google(_) => load(google),
        };
        let (options, keys) =
            (options.map_err(invalid)?, keys::load(config.encryption_key_file.as_deref(), disk));
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = connections.get(url).filter(|it| it.options == options && it.keys == keys) {
            return Ok(Arc::clone(known));
        }
        let client: Arc<dyn Client> =
            backend::build(location, &options, config.request_timeout).map_err(invalid)?.into();
        let unknown = options.unknown.iter().map(|name| format!("{name} is not supported"));
        for why in unknown.chain(options.ineffective()) {
            tracing::warn!(code = codes::BACKUP_URL_INVALID.id, url, why, "a store option has no effect");
        }
        let clock = Arc::new(RealClock::new());
        let encrypted = Arc::new(Encrypted::new(client.clone(), keys.clone(), self.rule.clone(), clock));
        if let Some(former) = connections.get(url) {
            encrypted.inherit(&former.encrypted);
        }
        let connection = Arc::new(Connection { client, encrypted, options, keys });
        if connections.len() >= CONNECTIONS_MAX {
            connections.clear();
        }
        connections.insert(url.to_owned(), Arc::clone(&connection));
        Ok(connection)
    }
}
