//! The object store operations that an archive needs.

use bytes::Bytes;

use crate::Error;

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The last component of its path.
    pub name: String,
    /// Its size as stored.
    pub bytes: u64,
}

/// An object store with atomic puts and read-after-write consistency. A failed write may still take effect later.
#[async_trait::async_trait]
pub trait Store: Send + Sync + std::fmt::Debug {
    /// Reads an object; `None` if it does not exist.
    async fn get(&self, path: &str) -> Result<Option<Bytes>, Error>;
    /// Whether an object exists. A real store answers without transferring it.
    async fn exists(&self, path: &str) -> Result<bool, Error> {
        Ok(self.get(path).await?.is_some())
    }
    /// Writes an object, replacing any other.
    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error>;
    /// Writes an object unless the path exists. Returns whether it wrote.
    async fn create(&self, path: &str, bytes: Bytes) -> Result<bool, Error>;
    /// The objects in a folder whose names sort after `after`, in any order.
    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, Error>;
    /// Deletes an object. A missing one is no error.
    async fn delete(&self, path: &str) -> Result<(), Error>;
}
