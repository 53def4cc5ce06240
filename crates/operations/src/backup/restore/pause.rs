//! Makes a restore wait for its store. Reads are repeated in place, so an outage costs no progress.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use archive::{Error, ListPage, Store};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use runtime::retry::RetryPolicy;
use runtime::tasks::propagate_panic;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::backup::ObjectStores;

/// A store counts as hung when it has answered none of a restore's requests for this long.
const HUNG_AFTER: Duration = Duration::from_secs(10);

/// What a restore's requests share with its task.
#[derive(Debug)]
pub(crate) struct Pause {
    requests: Mutex<Requests>,
    /// Reads return only during the restore's turn, which bounds the work and memory of several restores.
    pub(super) has_turn: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Requests {
    started: u64,
    answered: u64,
    /// Why each of these requests is waiting.
    causes: BTreeMap<u64, String>,
}

impl Pause {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { requests: Mutex::default(), has_turn: watch::Sender::new(true) })
    }

    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why the restore cannot continue.
    pub(super) fn cause(&self) -> Option<String> {
        self.requests().causes.values().next().cloned()
    }

    fn start(&self) -> Request<'_> {
        let mut requests = self.requests();
        requests.started += 1;
        Request { pause: self, id: requests.started }
    }
}

/// Withdraws its cause on drop.
struct Request<'a> {
    pause: &'a Pause,
    id: u64,
}

impl Request<'_> {
    fn blame(&self, cause: String) {
        self.pause.requests().causes.insert(self.id, cause);
    }

    async fn watch<T>(&self, path: &str, response: impl Future<Output = T>) -> T {
        let mut response = pin!(response);
        loop {
            let answered = self.pause.requests().answered;
            if let Ok(outcome) = timeout(HUNG_AFTER, &mut response).await {
                return outcome;
            }
            let is_hung = self.pause.requests().answered == answered;
            if is_hung {
                self.blame(format!("the backup store does not answer a request for {path}"));
            }
        }
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        let mut requests = self.pause.requests();
        requests.answered += 1;
        requests.causes.remove(&self.id);
    }
}

type Read<T> = for<'a> fn(&'a dyn Store, &'a str, &'a str) -> BoxFuture<'a, Result<T, Error>>;

/// A restore's view of its store. Writes are not repeated, because read access must suffice.
#[derive(Debug, Clone)]
pub(crate) struct PausingStore {
    stores: Arc<ObjectStores>,
    url: String,
    pause: Arc<Pause>,
    /// Dropped after a failure, so that repaired credentials and keys take effect.
    connected: Arc<Mutex<Option<Arc<dyn Store>>>>,
}

impl PausingStore {
    pub(crate) fn new(stores: &Arc<ObjectStores>, url: &str, pause: &Arc<Pause>) -> Self {
        Self {
            stores: Arc::clone(stores),
            url: url.to_owned(),
            pause: Arc::clone(pause),
            connected: Arc::default(),
        }
    }

    fn store(&self) -> Result<Arc<dyn Store>, Error> {
        let mut connected = self.connected.lock().unwrap_or_else(PoisonError::into_inner);
        let store = match connected.take() {
            Some(store) => store,
            None => self.stores.bucket(&self.url).map_err(|why| Error::Unavailable(why.to_string()))?.store,
        };
        Ok(Arc::clone(connected.insert(store)))
    }

    /// Runs as a task, so that it goes on while the staging thread is busy.
    async fn read<T: Send + 'static>(&self, path: &str, after: &str, read: Read<T>) -> Result<T, Error> {
        let mut task = JoinSet::new();
        task.spawn(self.clone().repeat(path.to_owned(), after.to_owned(), read));
        let outcome = task.join_next().await.and_then(propagate_panic);
        let _is_open = self.pause.has_turn.subscribe().wait_for(|it| *it).await.is_ok();
        outcome.unwrap_or_else(|| Err(Error::Unavailable("the node is stopping".to_owned())))
    }

    async fn repeat<T>(self, path: String, after: String, read: Read<T>) -> Result<T, Error> {
        let retry = RetryPolicy::new(Duration::from_millis(250), Duration::from_secs(5));
        let (request, mut failures) = (self.pause.start(), 0_u32);
        loop {
            let outcome = match self.store() {
                Ok(store) => request.watch(&path, read(&*store, &path, &after)).await,
                Err(error) => Err(error),
            };
            match outcome {
                Err(error) if error.is_unavailable() || matches!(error, Error::Denied(_) | Error::Key(_)) => {
                    request.blame(error.to_string())
                }
                outcome => return outcome,
            }
            *self.connected.lock().unwrap_or_else(PoisonError::into_inner) = None;
            failures = failures.saturating_add(1);
            sleep(retry.delay(failures, None)).await;
        }
    }
}

/// Nothing is missing from an archive if the store does not hold it at all: another store is then in its place.
async fn confirm_absence(store: &dyn Store, path: &str) -> Result<(), Error> {
    let descriptor =
        archive::descriptor_of(path).or_else(|| path.starts_with("archives/").then(|| path.to_owned()));
    if let Some(descriptor) = descriptor
        && !store.exists(&descriptor).await?
    {
        return Err(Error::Unavailable(format!(
            "it does not hold {descriptor}; check the mount or the endpoint"
        )));
    }
    Ok(())
}

fn get<'a>(store: &'a dyn Store, path: &'a str, _: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, Error>> {
    Box::pin(async move {
        if let Some(bytes) = store.get(path).await? {
            return Ok(Some(bytes));
        }
        confirm_absence(store, path).await?;
        // The right store may have returned in between.
        store.get(path).await
    })
}

fn exists<'a>(store: &'a dyn Store, path: &'a str, _: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
    Box::pin(async move { Ok(store.exists(path).await? || get(store, path, "").await?.is_some()) })
}

fn list<'a>(store: &'a dyn Store, folder: &'a str, after: &'a str) -> BoxFuture<'a, Result<ListPage, Error>> {
    Box::pin(async move {
        let page = store.list_page(folder, after).await?;
        if !page.objects.is_empty() {
            return Ok(page);
        }
        confirm_absence(store, folder).await?;
        store.list_page(folder, after).await
    })
}

#[async_trait::async_trait]
impl Store for PausingStore {
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        self.read(path, "", get).await
    }

    async fn exists(&self, path: &str) -> Result<bool, Error> {
        self.read(path, "", exists).await
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        self.read(folder, after, list).await
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.pause.start().watch(path, self.store()?.put(path, bytes)).await
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        self.pause.start().watch(path, self.store()?.create(path, bytes)).await
    }

    async fn encrypt_field(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        self.store()?.encrypt_field(path, bytes).await
    }

    async fn decrypt_field(&self, path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        self.store()?.decrypt_field(path, bytes).await
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.store()?.delete(path).await
    }
}
