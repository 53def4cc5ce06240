//! [`archive::Store`] on top of `object_store`, with bounded concurrency, deadlines and classified errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::{Error, ListPage, Listed, Store};
use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::Client;
use super::errors::{classify, is_absent, is_in_archive_tier};
use super::limiter::RequestLimiter;

/// Concurrent requests. Log segments are small, so a restore is bound by round trips.
const REQUESTS_MAX: usize = 256;
/// The most that S3 deletes in one request.
const DELETE_BATCH: usize = 1_000;
/// The objects of a listing probe, in the order of their creation. A random order is sorted once in 5,040 times.
const PROBES: [u8; 7] = [3, 6, 0, 5, 1, 4, 2];
const PROBES_PER_PAGE: usize = 4;
/// `object_store` exposes a status only in its message.
const UNSUPPORTED: [&str; 2] = ["405 Method Not Allowed", "501 Not Implemented"];

/// The client of a cloud store.
pub(super) trait Remote: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Remote for T {}

pub(super) struct Adapter {
    store: Arc<dyn ObjectStore>,
    /// The client for puts.
    pub(super) uploads: Arc<dyn ObjectStore>,
    listings: Arc<dyn PaginatedListStore>,
    prefix: Path,
    limiter: RequestLimiter,
    /// Set once the store, or a gateway before it, has rejected the method HEAD.
    lacks_head: AtomicBool,
}

impl std::fmt::Debug for Adapter {
    /// Leaves out the client, which holds credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Adapter").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Adapter {
    pub(super) fn new(store: Box<dyn Remote>, prefix: Path, request_timeout: Duration) -> Self {
        let store: Arc<dyn Remote> = store.into();
        Self {
            uploads: store.clone(),
            listings: store.clone(),
            store,
            prefix,
            limiter: RequestLimiter::new(REQUESTS_MAX, request_timeout),
            lacks_head: AtomicBool::new(false),
        }
    }

    /// `Path::from` escapes `..`, so a name from a caller or an object cannot leave the prefix.
    fn path(&self, path: &str) -> Path {
        self.prefix.parts().chain(Path::from(path).parts()).collect()
    }

    /// The paths that start with `prefix`, in the store's own order and from several pages.
    async fn list_as_returned(&self, prefix: &str) -> Result<Vec<Path>, Error> {
        let (mut paths, mut page_token) = (Vec::new(), None);
        loop {
            let options =
                PaginatedListOptions { max_keys: Some(PROBES_PER_PAGE), page_token, ..Default::default() };
            let page = self.request(self.listings.list_paginated(Some(prefix), options)).await?;
            paths.extend(page.result.objects.into_iter().map(|it| it.location));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() || paths.len() > PROBES.len() {
                return Ok(paths);
            }
        }
    }

    async fn request<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> Result<T, Error> {
        self.limiter.run(request.map_err(|error| classify(&error))).await
    }
}

#[async_trait::async_trait]
impl Client for Adapter {
    /// A bucket must exist already, and a prefix needs no preparation.
    async fn initialize(&self) -> Result<(), Error> {
        Ok(())
    }

    async fn probe_listing(&self, nonce: u64) -> Result<(), Error> {
        let folder = format!("probes/{nonce:016x}-listing");
        let mut names = PROBES.map(|it| format!("{folder}/{it}"));
        for name in &names {
            self.put(name, Bytes::from_static(b"probe")).await?;
        }
        let listed = self.list_as_returned(&format!("{}/", self.path(&folder))).await;
        // Only retention needs to delete.
        drop(self.delete_many(&names).await);
        names.sort();
        if listed? == names.map(|it| self.path(&it)) { Ok(()) } else { Err(Error::UnorderedListing) }
    }

    async fn download(&self, bytes_max: usize) -> Result<Option<Bytes>, Error> {
        let open = async {
            match self.store.get(&self.prefix).await {
                Err(error) if is_absent(&error) => Ok(None),
                found => found.map(|it| Some(it.into_stream())),
            }
        };
        let Some(mut chunks) = self.request(open).await? else { return Ok(None) };
        let mut bytes = Vec::new();
        while bytes.len() <= bytes_max {
            let Some(chunk) = self.request(chunks.try_next()).await? else { break };
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some(bytes.into()))
    }

    async fn delete_all(&self) -> Result<(), Error> {
        let mut objects = self.store.list(Some(&self.prefix));
        while let Some(object) = self.request(objects.try_next()).await? {
            self.request(self.store.delete(&object.location)).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Store for Adapter {
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        let (store, name, path) = (Arc::clone(&self.store), path.to_owned(), self.path(path));
        let read = async move {
            match store.get(&path).await {
                Err(error) if is_absent(&error) => Ok(None),
                found => found?.bytes().await.map(Some),
            }
        };
        let explain =
            |error| if is_in_archive_tier(&error) { Error::ArchiveTier(name) } else { classify(&error) };
        self.limiter.run_detached(read.map_err(explain)).await
    }

    async fn exists(&self, path: &str) -> Result<bool, Error> {
        let head = async {
            match self.store.head(&self.path(path)).await {
                Err(error) if is_absent(&error) => Ok(false),
                found => found.map(|_| true),
            }
        };
        if !self.lacks_head.load(Ordering::Relaxed) {
            match self.request(head).await {
                Err(Error::Unavailable(why)) if UNSUPPORTED.iter().any(|it| why.contains(it)) => {
                    self.lacks_head.store(true, Ordering::Relaxed);
                }
                outcome => return outcome,
            }
        }
        Ok(self.get(path).await?.is_some())
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.request(self.uploads.put(&self.path(path), bytes.into())).await.map(drop)
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        let create = async {
            match self.uploads.put_opts(&self.path(path), bytes.into(), PutMode::Create.into()).await {
                Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {
                    Ok(false)
                }
                created => created.map(|_| true),
            }
        };
        self.request(create).await
    }

    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error> {
        let (prefix, mut page_token) = (format!("{}/", self.path(folder)), None);
        let offset = (!after.is_empty()).then(|| format!("{prefix}{after}"));
        // A store may return an empty page, or ignore the offset.
        loop {
            let options = PaginatedListOptions { offset: offset.clone(), page_token, ..Default::default() };
            let page = self.request(self.listings.list_paginated(Some(&prefix), options)).await?;
            let mut objects = Vec::new();
            for object in page.result.objects {
                let name = object.location.as_ref().strip_prefix(&prefix);
                let name = name.filter(|name| *name > after && !name.contains('/'));
                objects.extend(name.map(|name| Listed { name: name.to_owned(), bytes: object.size }));
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() || !objects.is_empty() {
                objects.sort_by(|one, other| one.name.cmp(&other.name));
                return Ok(ListPage { objects, is_last: page_token.is_none() });
            }
        }
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.delete_many(&[path.to_owned()]).await
    }

    async fn delete_many(&self, paths: &[String]) -> Result<(), Error> {
        for batch in paths.chunks(DELETE_BATCH) {
            let batch: Vec<_> = batch.iter().map(|path| Ok(self.path(path))).collect();
            let mut outcomes = self.store.delete_stream(stream::iter(batch).boxed());
            let delete = async move {
                loop {
                    match outcomes.next().await {
                        Some(Ok(_) | Err(object_store::Error::NotFound { .. })) => {}
                        Some(Err(error)) => return Err(error),
                        None => return Ok(()),
                    }
                }
            };
            self.request(delete).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_the_prefix() {
        let store = object_store::aws::AmazonS3Builder::new()
            .with_http_connector(
                super::super::http::Transport::new(&Default::default(), Duration::ZERO).unwrap(),
            )
            .with_endpoint("http://127.0.0.1:1")
            .with_access_key_id("test")
            .with_secret_access_key("test")
            .with_bucket_name("bucket");
        let adapter = Adapter::new(Box::new(store.build().unwrap()), "a/b".into(), Duration::ZERO);
        assert_eq!(adapter.path("archives/../../x").as_ref(), "a/b/archives/%2E%2E/%2E%2E/x");
    }
}
