//! Replaces a table file with a new one of the same rows.
//!
//! redb leaves removed rows in free pages, and their keys in branch pages. Only a new file is certain to have neither.

use std::path::PathBuf;
use std::sync::Arc;

use super::Tables;
use super::snapshot::{self, Rows, SnapshotWriter};
use crate::directory;
use crate::error::Error;

/// A durable copy of a table file, beside it.
#[derive(Debug)]
pub struct Rewritten {
    copy: Tables,
    draft: Draft,
}

/// Deletes a copy that was not adopted.
#[derive(Debug)]
struct Draft {
    original: Arc<Tables>,
    /// The copy is the pending snapshot for this path, so that it does not collide with one for the original.
    path: PathBuf,
}

impl Drop for Draft {
    fn drop(&mut self) {
        // The next rewrite deletes what is left.
        drop(snapshot::discard(&*self.original.disk, &self.path));
    }
}

impl Rewritten {
    /// Copies and verifies all rows. The original stays usable.
    pub fn of(mut rows: Rows) -> Result<Self, Error> {
        let original = Arc::clone(&rows.tables);
        let draft = Draft { path: original.path.with_extension("rewrite.redb"), original };
        let Tables { disk, options, .. } = &*draft.original;
        let mut copy = SnapshotWriter::begin(Arc::clone(disk), &draft.path, options.clone())?;
        copy.put_all(&mut rows)?;
        Ok(Self { copy: copy.finish(rows.applied(), rows.totals())?, draft })
    }

    /// Whether it holds exactly what these tables hold.
    pub fn is_copy_of(&self, tables: &Arc<Tables>) -> Result<bool, Error> {
        Ok(Arc::ptr_eq(&self.draft.original, tables) && self.copy.applied()? == tables.applied()?)
    }

    /// Durably gives the copy the original's name. The caller must have stored nothing in the original meanwhile.
    pub fn adopt(mut self) -> Result<Tables, Error> {
        let (Tables { disk, path, backend, .. }, from) =
            (&*self.draft.original, snapshot::beside(&self.draft.path));
        if !backend.file.is_at(path) || !self.copy.backend.file.is_at(&from) {
            let why = "the file was replaced while it was rewritten".to_owned();
            return Err(Error::Missing { path: path.clone(), why });
        }
        disk.rename(&from, path).map_err(Error::io("rename", &from))?;
        directory::sync(&**disk, path.parent().unwrap_or(path))?;
        self.copy.path.clone_from(path);
        Ok(self.copy)
    }
}
