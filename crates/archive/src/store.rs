//! The object store operations that an archive needs.

use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::Error;

/// For a store without batched deletes.
const CONCURRENT_DELETES: usize = 16;

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The last component of its path.
    pub name: String,
    /// Its size as stored. Encryption adds to what was written.
    pub bytes: u64,
}

/// The part of a listing that one request returns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Sorted by name. Only the last page may be empty.
    pub objects: Vec<Listed>,
    /// Whether no object follows.
    pub is_last: bool,
}

impl ListPage {
    /// The first `count` of these sorted objects.
    pub fn first(count: usize, mut sorted: impl Iterator<Item = Listed>) -> Self {
        Self { objects: sorted.by_ref().take(count).collect(), is_last: sorted.next().is_none() }
    }
}

/// An object store with atomic puts and read-after-write consistency. A failed write may still take effect later.
#[async_trait::async_trait]
pub trait Store: Send + Sync + std::fmt::Debug {
    /// Reads an object; `None` if it does not exist.
    ///
    /// Staging polls many reads once and then blocks on the disk, so a real store continues them in the background.
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error>;
    /// Whether an object exists. A real store answers without transferring it.
    async fn exists(&self, path: &str) -> Result<bool, Error> {
        Ok(self.get(path).await?.is_some())
    }
    /// Writes an object, replacing any other.
    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error>;
    /// Reads an object only if a holder of the location's key has written it.
    async fn get_encrypted(&self, _path: &str) -> Result<Option<Bytes>, Error> {
        Ok(None)
    }
    /// Like [`Self::put`], but writes nothing if the object would be stored as plaintext.
    async fn put_encrypted(&self, _path: &str, _bytes: Bytes) -> Result<(), Error> {
        Ok(())
    }
    /// Encrypts a field of the plaintext object at `path`, if the location has a key.
    async fn encrypt_field(&self, _path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        Ok(bytes)
    }
    /// The inverse of [`Self::encrypt_field`].
    async fn decrypt_field(&self, _path: &str, bytes: Bytes) -> Result<Bytes, Error> {
        Ok(bytes)
    }
    /// Writes an object unless the path exists. Returns whether it wrote.
    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error>;
    /// The first objects in a folder whose names sort after `after`. The store chooses how many.
    async fn list_page(&self, folder: &str, after: &str) -> Result<ListPage, Error>;
    /// All objects in a folder whose names sort after `after`, in order. A partition's log is too long for this.
    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, Error> {
        let mut listed: Vec<Listed> = Vec::new();
        loop {
            let page = self.list_page(folder, listed.last().map_or(after, |it| it.name.as_str())).await?;
            listed.extend(page.objects);
            if page.is_last {
                return Ok(listed);
            }
        }
    }
    /// Deletes an object. A missing one is no error; a store that forbids deletion returns [`Error::Denied`].
    async fn delete(&self, path: &str) -> Result<(), Error>;
    /// Deletes objects in any order, in as few requests as the store allows.
    async fn delete_many(&self, paths: &[String]) -> Result<(), Error> {
        for some in paths.chunks(CONCURRENT_DELETES) {
            let deletes: Vec<_> = some.iter().map(|path| self.delete(path)).collect();
            try_join_all(deletes).await?;
        }
        Ok(())
    }
}
