//! [`archive::Store`] on top of `object_store`, with bounded concurrency, deadlines and classified errors.

use std::time::Duration;

use archive::{Error, Listed, Store};
use bytes::Bytes;
use futures_util::{TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::Client;
use super::limiter::RequestLimiter;

pub(super) struct Adapter {
    store: Box<dyn ObjectStore>,
    prefix: Path,
    limiter: RequestLimiter,
}

impl std::fmt::Debug for Adapter {
    /// Leaves out the client, which holds credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Adapter").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Adapter {
    pub(super) fn new(store: Box<dyn ObjectStore>, prefix: Path, request_timeout: Duration) -> Self {
        Self { store, prefix, limiter: RequestLimiter::new(request_timeout) }
    }

    /// `Path::from` escapes `..`, so a name from a caller or an object cannot leave the prefix.
    fn path(&self, path: &str) -> Path {
        self.prefix.parts().chain(Path::from(path).parts()).collect()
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
        let read = async {
            match self.store.get(&self.path(path)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                found => found?.bytes().await.map(Some),
            }
        };
        self.request(read).await
    }

    async fn exists(&self, path: &str) -> Result<bool, Error> {
        let head = async {
            match self.store.head(&self.path(path)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(false),
                found => found.map(|_| true),
            }
        };
        self.request(head).await
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.request(self.store.put(&self.path(path), bytes.into())).await.map(drop)
    }

    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error> {
        let create = async {
            match self.store.put_opts(&self.path(path), bytes.into(), PutMode::Create.into()).await {
                Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => {
                    Ok(false)
                }
                created => created.map(|_| true),
            }
        };
        self.request(create).await
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, Error> {
        let mut objects = match after {
            "" => self.store.list(Some(&self.path(folder))),
            _ => self
                .store
                .list_with_offset(Some(&self.path(folder)), &self.path(&format!("{folder}/{after}"))),
        };
        let mut listed = Vec::new();
        while let Some(object) = self.request(objects.try_next()).await? {
            let name = object.location.filename().filter(|name| *name > after);
            listed.extend(name.map(|name| Listed { name: name.to_owned(), bytes: object.size }));
        }
        Ok(listed)
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        let delete = async {
            match self.store.delete(&self.path(path)).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        };
        self.request(delete).await
    }
}

/// Listings report every failure as `Generic`, so the text has to decide too.
fn classify(error: &object_store::Error) -> Error {
    use object_store::Error::{NotImplemented, PermissionDenied, Unauthenticated};
    let text = redact(&error.to_string());
    let is_denied =
        ["401 Unauthorized", "403 Forbidden", "Permission denied"].iter().any(|it| text.contains(it));
    if is_denied || matches!(error, PermissionDenied { .. } | Unauthenticated { .. }) {
        Error::Denied(text)
    } else if matches!(error, NotImplemented { .. }) || text.contains("501 Not Implemented") {
        Error::NoCreateOnly
    } else {
        Error::Unavailable(text)
    }
}

/// Drops URL queries, which can hold a SAS token, and all of an XML error but its code: the rest can echo the signed
/// request with its session token.
fn redact(text: &str) -> String {
    let (head, body) = text.split_once('<').unwrap_or((text, ""));
    let code = body.split_once("Code>").and_then(|(_, rest)| rest.split('<').next());
    let words = head.split_whitespace().filter_map(|word| word.split('?').next());
    words.chain(code).take(100).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_code_and_loses_its_tokens() {
        let text = "PUT http://h/c/o?sig=hunter2 failed: 403 Forbidden: <?xml?><Error><Code>Expired</Code><T>hunter2</T>";
        let error = object_store::Error::Generic { store: "S3", source: text.into() };
        assert_eq!(
            classify(&error),
            Error::Denied("Generic S3 error: PUT http://h/c/o failed: 403 Forbidden: Expired".into())
        );
    }

    #[test]
    fn a_name_cannot_leave_the_prefix() {
        let adapter =
            Adapter::new(Box::new(object_store::memory::InMemory::new()), "a/b".into(), Duration::ZERO);
        assert_eq!(adapter.path("archives/../../x").as_ref(), "a/b/archives/%2E%2E/%2E%2E/x");
    }
}
