//! Snapshots: reading a table file at a fixed point, and building a new file from those rows.
//!
//! The new file is built next to the one that it will replace. It gets its log position only once it is
//! complete and durable; a partial snapshot has position 0 and is discarded. The log determines when it
//! replaces the old file.

use std::fmt;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use platform::Disk;
use redb::{Database, OwnedRange, ReadTransaction, ReadableDatabase as _};

use super::file::{FACTS, ROWS, TableError, Tables, in_order, read_table_meta, scan, value_of};
use super::pieces::{self, RowEncoder};
use super::row::{self, TableMeta};
use super::write_back::LONG_BYTES;
use super::{Applied, Batch, Durability, Options};
use crate::directory;
use crate::error::Error;
use crate::mutants;

/// Totals that a complete snapshot must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Totals {
    pub rows: u64,
    /// Sum of the checksums of all rows.
    pub digest: u64,
}

/// Size of the buffers that a page's small rows share.
const SHARED_BYTES: usize = 32 << 10;

/// A point-in-time reader of a table file.
pub struct Rows {
    /// The unread rows; `None` for a position-only snapshot.
    rest: Option<OwnedRange<&'static [u8], &'static [u8]>>,
    /// Reads the pieces of split rows.
    transaction: ReadTransaction,
    /// Declared after those, so that the file is not closed before the read transaction ends.
    open: Arc<Database>,
    /// Declared after `open`, so that the last owner of the tables is the one that closes the file.
    pub(super) tables: Arc<Tables>,
    facts: TableMeta,
    /// Totals of the rows read so far.
    read: TableMeta,
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("applied", &self.facts.index).finish_non_exhaustive()
    }
}

impl Rows {
    /// Captures the current rows. Later stores do not affect them.
    pub fn of(tables: &Arc<Tables>) -> Result<Self, Error> {
        let (open, rest, facts, transaction) = tables.guarded(|| {
            let open = tables.database()?;
            let transaction = open.begin_read()?;
            let facts = read_table_meta(&transaction.open_table(FACTS)?)?;
            let rest = transaction.open_table(ROWS)?.range_owned(..)?;
            Ok((open, rest, facts, transaction))
        })?;
        Ok(Self {
            tables: Arc::clone(tables),
            rest: Some(rest),
            transaction,
            open,
            facts,
            read: TableMeta::default(),
        })
    }

    /// Keeps only the log position, for a witness.
    #[must_use]
    pub fn left_out(self) -> Self {
        Self { rest: None, facts: TableMeta { rows: 0, digest: 0, bytes: Some(0), ..self.facts }, ..self }
    }

    /// The log position of these rows.
    pub fn applied(&self) -> Applied {
        self.facts.applied()
    }

    /// Total size of the rows; `None` if the file's version did not track it.
    pub fn bytes(&self) -> Option<u64> {
        self.facts.bytes
    }

    /// Row count and digest of the whole snapshot.
    pub fn totals(&self) -> Totals {
        Totals { rows: self.facts.rows, digest: self.facts.digest }
    }

    /// The sum of the checksums of the rows that were read so far: see [`SnapshotWriter::check`].
    pub fn digest_so_far(&self) -> u64 {
        self.read.digest
    }

    /// [`Tables::get`] at this point.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.tables.guarded(|| value_of(&self.transaction, &self.transaction.open_table(ROWS)?, key))
    }

    /// [`Tables::scan`] at this point. `from` must precede `to`.
    pub fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        self.tables.guarded(|| scan(&self.transaction, from, to, limit))
    }

    /// The next rows in key order, of about this many bytes and at least one; none at the end.
    pub fn page(&mut self, bytes_max: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let Some(rest) = &mut self.rest else { return Ok(Vec::new()) };
        let page = self.tables.guarded(|| {
            let (mut page, mut bytes) = (Vec::new(), 0);
            let mut memory = BytesMut::new();
            let mut keep = |piece: &[u8]| {
                if memory.capacity() < piece.len() {
                    memory = BytesMut::with_capacity(piece.len().max(SHARED_BYTES));
                }
                memory.extend_from_slice(piece);
                memory.split().freeze()
            };
            for row in rest {
                let (key, stored) = row?;
                let key = keep(key.value());
                in_order(page.last().map(|(last, _): &(Bytes, Bytes)| &last[..]), &key)?;
                let (checksum, value) = pieces::read(&self.transaction, &key, stored.value())?;
                self.read.add(checksum);
                bytes += key.len() + value.len();
                page.push((key, keep(&value)));
                if bytes >= bytes_max {
                    break;
                }
            }
            // The receiver would detect this too, but could only request the same snapshot again.
            if page.is_empty() && (self.read.rows, self.read.digest) != (self.facts.rows, self.facts.digest) {
                let why = format!(
                    "row count or checksum mismatch: expected {} rows, found {}",
                    self.facts.rows, self.read.rows
                );
                return Err(TableError::Corrupt(None, why));
            }
            Ok(page)
        });
        page.inspect_err(|_| self.tables.recover_from(&self.open))
    }
}

/// Builds a snapshot next to the table file that it will replace.
#[derive(Debug)]
pub struct SnapshotWriter {
    tables: Tables,
    /// Path and options with which the finished tables are opened.
    whole: (PathBuf, Options),
    /// Buffered rows and their total size.
    gathered: Vec<(Bytes, Bytes)>,
    gathered_bytes: usize,
}

/// Bytes per snapshot sync. A WAL commit may have to wait behind this much I/O.
const SYNC_BYTES: usize = 896 << 10;
/// Page cache size during the build. Pages of a transaction that do not fit are copied out and back.
const CACHE_BYTES: usize = 8 * SYNC_BYTES;

impl SnapshotWriter {
    /// Starts a snapshot that will replace `path`, discarding any earlier one.
    pub fn begin(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Self, Error> {
        discard(&*disk, path)?;
        let mut tables =
            Tables::open(disk, &beside(path), Options { cache_bytes: CACHE_BYTES, ..options.clone() })?;
        tables.backend.is_disposable = true;
        tables.give_up();
        Ok(Self { tables, whole: (path.to_owned(), options), gathered: Vec::new(), gathered_bytes: 0 })
    }

    /// Appends rows, which must continue in key order. After an error, discard the snapshot.
    pub fn put(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Error> {
        self.gathered_bytes += rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        self.gathered.extend(rows);
        if self.gathered_bytes < SYNC_BYTES { Ok(()) } else { self.write() }
    }

    /// Appends all unread rows of a local file.
    pub fn put_all(&mut self, rows: &mut Rows) -> Result<(), Error> {
        while let Some(page) = Some(rows.page(SYNC_BYTES)?).filter(|page| !page.is_empty()) {
            self.put(page)?;
        }
        Ok(())
    }

    /// Compares the rows with the sender's [`Rows::digest_so_far`]. Skipped while rows are buffered, since
    /// the next digest covers them.
    pub fn check(&self, sent: u64) -> Result<(), Error> {
        if !self.gathered.is_empty() || self.tables.facts()?.digest == sent {
            return Ok(());
        }
        let why = "checksum mismatch in a snapshot chunk".to_owned();
        Err(Error::CorruptTable { file: self.tables.path.clone(), key: None, why })
    }

    fn write(&mut self) -> Result<(), Error> {
        self.tables.check_free_space(std::mem::take(&mut self.gathered_bytes))?;
        self.tables.guarded(|| append(&self.tables, &self.gathered))?;
        self.gathered.clear();
        Ok(())
    }

    /// Verifies the totals and durably records the log position.
    pub fn finish(mut self, applied: Applied, totals: Totals) -> Result<Tables, Error> {
        self.write()?;
        let facts = self.tables.facts()?;
        let found = Totals { rows: facts.rows, digest: facts.digest };
        if found != totals {
            let why = format!("the snapshot has {found:?}, but the sender reported {totals:?}");
            return Err(Error::CorruptTable { file: self.tables.path.clone(), key: None, why });
        }
        self.tables.store(Batch { writes: Vec::new(), applied }, Durability::Checkpoint)?;
        (self.tables.path, self.tables.options) = self.whole;
        self.tables.backend.is_disposable = false;
        // Reopen the file to release the large cache.
        self.tables.give_up();
        self.tables.facts()?;
        Ok(self.tables)
    }
}

/// Appends rows page by page, with one sync. Unlike a checkpoint it writes no quick-repair data, since a
/// partial snapshot is discarded after a crash.
fn append(tables: &Tables, rows: &[(Bytes, Bytes)]) -> Result<(), TableError> {
    let database = tables.database()?;
    let transaction = database.begin_write()?;
    {
        let (mut facts_table, mut table) = (transaction.open_table(FACTS)?, transaction.open_table(ROWS)?);
        let mut facts = read_table_meta(&facts_table)?;
        let mut encoder = RowEncoder::new(&mut facts, tables.splits_rows());
        let mut end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
        for (key, value) in rows {
            let stored = encoder.add(key, value);
            if stored.len() < LONG_BYTES {
                end.insert_before(&key[..], stored)?;
            } else {
                // A cursor would copy it once more.
                end.close()?;
                table.insert(&key[..], stored)?;
                end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            }
        }
        end.close()?;
        encoder.finish(&transaction)?;
        facts_table.insert(row::FACTS_KEY, &facts.wrapped()[..])?;
    }
    Ok(transaction.commit()?)
}

/// Durably replaces `path` with the finished snapshot. Open handles keep the old file.
pub fn adopt(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let beside = beside(path);
    disk.rename(&beside, path).map_err(Error::io("rename", &beside))?;
    directory::sync(disk, path.parent().unwrap_or(Path::new("")))
}

/// Deletes the pending snapshot for `path`, if any. The log must not depend on it.
pub fn discard(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let beside = beside(path);
    if disk.exists(&beside).map_err(Error::io("look for", &beside))? {
        disk.remove(&beside).map_err(Error::io("remove", &beside))?;
    }
    Ok(())
}

/// Durably deletes `path` and its companion files, so that a power cut cannot bring them back and obstruct
/// the next replica. Call it before removing the replica from the WAL; afterwards nothing would retry.
pub fn remove(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    discard(disk, path)?;
    if disk.exists(path).map_err(Error::io("look for", path))? {
        disk.remove(path).map_err(Error::io("remove", path))?;
    }
    directory::sync(disk, path.parent().unwrap_or(Path::new("")))
}

/// Durably renames `path` to `damaged_path`, overwriting it. After an error the file has one of the two names.
pub fn move_aside(disk: &dyn Disk, path: &Path, damaged_path: &Path) -> Result<(), Error> {
    if disk.exists(path).map_err(Error::io("look for", path))? {
        disk.rename(path, damaged_path).map_err(Error::io("rename", path))?;
    }
    remove(disk, path)
}

/// Opens `path` for a log that is compacted up to `compacted`.
///
/// If the file is older, the process stopped between the compaction and [`adopt`], and the adoption is
/// completed here. That also happens if the file is corrupt and the log continues from the snapshot. A
/// snapshot that the log does not depend on is discarded.
pub fn open(disk: Arc<dyn Disk>, path: &Path, compacted: u64, options: Options) -> Result<Tables, Error> {
    let beside = beside(path);
    let exists = |path: &Path| disk.exists(path).map_err(Error::io("look for", path));
    let has_copy = exists(&beside)?;
    if compacted > 0 && !has_copy && !exists(path)? {
        let why = format!("the log is compacted up to {compacted} and cannot rebuild it");
        return Err(Error::Missing { path: path.to_owned(), why });
    }
    let damage = match Tables::open(Arc::clone(&disk), path, options.clone()) {
        Ok(tables) if !has_copy => return Ok(tables),
        Ok(tables) if tables.applied()?.index >= compacted || mutants::active("copy-left-at-start") => {
            disk.remove(&beside).map_err(Error::io("remove", &beside))?;
            return Ok(tables);
        }
        Ok(_older) => None,
        // Excludes an uncompacted log, because a partial snapshot is also at position 0.
        Err(error) if has_copy && compacted > 0 && error.is_damage() => Some(error),
        Err(error) => return Err(error),
    };
    let found = Tables::open(Arc::clone(&disk), &beside, options.clone())?.applied()?.index;
    if found != compacted {
        let why = format!("its log begins after {compacted}, but the pending snapshot is at {found}");
        return Err(damage.unwrap_or_else(|| Error::CorruptTable { file: path.to_owned(), key: None, why }));
    }
    adopt(&*disk, path)?;
    Tables::open(disk, path, options)
}

pub(super) fn beside(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

/// Durably moves a table file that was built at `staged` to `path`, unless an earlier call has done so.
pub fn install(disk: &dyn Disk, staged: &Path, path: &Path) -> Result<(), Error> {
    if !disk.exists(staged).map_err(Error::io("look for", staged))? {
        return Ok(());
    }
    let [from, to] = [staged, path].map(|file| file.parent().unwrap_or(Path::new("")));
    directory::create(disk, to)?;
    disk.rename(staged, path).map_err(Error::io("rename", staged))?;
    directory::sync(disk, to)?;
    directory::sync(disk, from)
}
