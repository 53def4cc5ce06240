//! A table file's rows at one moment, taken while others write, and the file that is made of them.
//!
//! The copy is made beside the file whose place it will take, and says what log position it has only
//! when all of it is there and durable. Not here: when it takes that place (the log says), and how
//! rows travel. The one thing to know: a half-made copy has position 0 and is thrown away.

use std::fmt;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use platform::{Disk, File};
use redb::{Database, OwnedRange, ReadableDatabase as _};

use super::coalescing::{CoalescingFile, LONG_BYTES};
use super::file::{FACTS, ROWS, Tables, Trouble, facts_of, in_order, verified};
use super::row::{self, Facts};
use super::{Applied, Batch, Durability, Options};
use crate::directory;
use crate::error::Error;
use crate::mutants;

/// What a whole copy has to have: rows, and the sum of their checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Totals {
    /// How many rows.
    pub rows: u64,
    /// Sum of the checksums of all rows.
    pub digest: u64,
}

/// Small rows of a page are together in memory of this size.
const SHARED_BYTES: usize = 32 << 10;

/// The rows of a table file as they were at one moment.
pub struct Rows {
    tables: Arc<Tables>,
    /// Those that were not read yet; `None`: their position counts, and none of them.
    rest: Option<OwnedRange<&'static [u8], &'static [u8]>>,
    /// After them, so that the file does not rest before their transaction has ended.
    open: Arc<Database>,
    facts: Facts,
    /// Of those that were read.
    read: Facts,
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").field("applied", &self.facts.index).finish_non_exhaustive()
    }
}

impl Rows {
    /// All that `tables` holds now; later stores do not change it.
    pub fn of(tables: &Arc<Tables>) -> Result<Self, Error> {
        let (open, rest, facts) = tables.guarded(|| {
            let open = tables.database()?;
            let transaction = open.begin_read()?;
            let facts = facts_of(&transaction.open_table(FACTS)?)?;
            Ok((open, transaction.open_table(ROWS)?.range_owned::<&[u8]>(..)?, facts))
        })?;
        Ok(Self { tables: Arc::clone(tables), rest: Some(rest), open, facts, read: Facts::default() })
    }

    /// The position of these rows without the rows: for whoever keeps the log alone.
    #[must_use]
    pub fn left_out(self) -> Self {
        Self { rest: None, facts: Facts { rows: 0, digest: 0, bytes: Some(0), ..self.facts }, ..self }
    }

    /// The log position of these rows.
    pub fn applied(&self) -> Applied {
        self.facts.applied()
    }

    /// Bytes of all of them; `None`: their file is of a version that did not count.
    pub fn bytes(&self) -> Option<u64> {
        self.facts.bytes
    }

    /// What all of them together are.
    pub fn totals(&self) -> Totals {
        Totals { rows: self.facts.rows, digest: self.facts.digest }
    }

    /// The sum of the checksums of the rows that were read so far: see [`SnapshotWriter::check`].
    pub fn digest_so_far(&self) -> u64 {
        self.read.digest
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
                let (checksum, value) = verified(&key, stored.value())?;
                self.read.add(checksum);
                bytes += key.len() + value.len();
                page.push((key, keep(value)));
                if bytes >= bytes_max {
                    break;
                }
            }
            // The receiver would find that too, but could only ask for the same again.
            if page.is_empty() && (self.read.rows, self.read.digest) != (self.facts.rows, self.facts.digest) {
                let why = format!(
                    "row count or checksum mismatch: expected {} rows, found {}",
                    self.facts.rows, self.read.rows
                );
                return Err(Trouble::Rot(None, why));
            }
            Ok(page)
        });
        page.inspect_err(|_| self.tables.go_on_after(&self.open))
    }
}

/// A copy in the making, beside the file whose place it is for.
#[derive(Debug)]
pub struct SnapshotWriter {
    tables: Tables,
    /// What the tables are called and opened with once they are whole.
    whole: (PathBuf, Options, Arc<dyn File>),
    /// Rows that are not written yet, and their bytes.
    gathered: Vec<(Bytes, Bytes)>,
    gathered_bytes: usize,
}

/// So many bytes of a copy are made durable together. Each commit of the node log waits behind as much.
const SYNC_BYTES: usize = 896 << 10;
/// Memory for pages while a copy is made. Those of one transaction that find no room are written, read again for
/// their checksums, and written again.
const CACHE_BYTES: usize = 8 * SYNC_BYTES;

impl SnapshotWriter {
    /// Begins a copy for the place of `path`; an earlier one is thrown away.
    pub fn begin(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Self, Error> {
        discard(&*disk, path)?;
        let mut tables =
            Tables::open(disk, &beside(path), Options { cache_bytes: CACHE_BYTES, ..options.clone() })?;
        let file = Arc::clone(&tables.backend.file);
        tables.backend.file = Arc::new(CoalescingFile::new(Arc::clone(&file)));
        tables.give_up();
        Ok(Self { tables, whole: (path.to_owned(), options, file), gathered: Vec::new(), gathered_bytes: 0 })
    }

    /// Adds rows, in key order and after all before them. After an error the copy is to be given up.
    pub fn put(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Error> {
        self.gathered_bytes += rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        self.gathered.extend(rows);
        if self.gathered_bytes < SYNC_BYTES { Ok(()) } else { self.write() }
    }

    /// Compares what was put with the sender's [`Rows::digest_so_far`], if all of it is written by now; else the next
    /// digest covers it.
    pub fn check(&self, sent: u64) -> Result<(), Error> {
        if !self.gathered.is_empty() || self.tables.facts()?.digest == sent {
            return Ok(());
        }
        let why = "checksum mismatch in a snapshot chunk".to_owned();
        Err(Error::CorruptTable { file: self.tables.path.clone(), key: None, why })
    }

    fn write(&mut self) -> Result<(), Error> {
        self.tables.check_room(std::mem::take(&mut self.gathered_bytes))?;
        self.tables.guarded(|| append(&*self.tables.database()?, &self.gathered))?;
        self.gathered.clear();
        Ok(())
    }

    /// All of it is there: checks that, and makes it durable with its position.
    pub fn finish(mut self, applied: Applied, totals: Totals) -> Result<Tables, Error> {
        self.write()?;
        let facts = self.tables.facts()?;
        let found = Totals { rows: facts.rows, digest: facts.digest };
        if found != totals {
            let why = format!("the snapshot has {found:?}, but the sender reported {totals:?}");
            return Err(Error::CorruptTable { file: self.tables.path.clone(), key: None, why });
        }
        self.tables.store(Batch { writes: Vec::new(), applied }, Durability::Checkpoint)?;
        (self.tables.path, self.tables.options, self.tables.backend.file) = self.whole;
        // Closed and opened, it has no more memory than any other.
        self.tables.give_up();
        self.tables.facts()?;
        Ok(self.tables)
    }
}

/// Puts rows behind the last one, a page at a time, with one sync. It is no checkpoint: what makes one quick to open
/// after a crash is spared, since a half-made copy is thrown away.
fn append(database: &Database, rows: &[(Bytes, Bytes)]) -> Result<(), Trouble> {
    let transaction = database.begin_write()?;
    {
        let (mut facts_table, mut table) = (transaction.open_table(FACTS)?, transaction.open_table(ROWS)?);
        let (mut facts, mut stored) = (facts_of(&facts_table)?, Vec::new());
        let mut end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
        for (key, value) in rows {
            facts.add(row::wrap(key, value, &mut stored));
            facts.weigh(0, key.len() + stored.len());
            if stored.len() < LONG_BYTES {
                end.insert_before(&key[..], &stored[..])?;
            } else {
                // A cursor would copy it once more.
                end.close()?;
                table.insert(&key[..], &stored[..])?;
                end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            }
        }
        end.close()?;
        facts_table.insert(row::FACTS_KEY, &facts.wrapped()[..])?;
    }
    Ok(transaction.commit()?)
}

/// Puts a whole copy in the place of `path`, durably. Whoever has the old file open keeps it.
pub fn adopt(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let beside = beside(path);
    disk.rename(&beside, path).map_err(Error::io("rename", &beside))?;
    directory::sync(disk, path.parent().unwrap_or(Path::new("")))
}

/// Throws the copy for the place of `path` away, if there is one. The log must know nothing of it.
pub fn discard(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    let beside = beside(path);
    if disk.exists(&beside).map_err(Error::io("look for", &beside))? {
        disk.remove(&beside).map_err(Error::io("remove", &beside))?;
    }
    Ok(())
}

/// Removes the file at `path`, and what is beside it, for good: one that a power cut brought back would be in
/// the way of the next replica. To come before the log forgets the replica, which would not be asked again.
pub fn remove(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    discard(disk, path)?;
    if disk.exists(path).map_err(Error::io("look for", path))? {
        disk.remove(path).map_err(Error::io("remove", path))?;
    }
    directory::sync(disk, path.parent().unwrap_or(Path::new("")))
}

/// Takes the file at `path` out of the way, durably, and keeps it as `aside`, in place of what has that name.
/// After an error it has one of the two names.
pub fn put_aside(disk: &dyn Disk, path: &Path, aside: &Path) -> Result<(), Error> {
    if disk.exists(path).map_err(Error::io("look for", path))? {
        disk.rename(path, aside).map_err(Error::io("rename", path))?;
    }
    remove(disk, path)
}

/// Opens the file at `path` for a log of which everything up to `compacted` is gone. If the file is
/// older than that, the process stopped between the log's compaction and [`adopt`]: that is made up
/// for here, also where the file is damaged and the copy is what the log goes on from. A copy that the log knows
/// nothing of is thrown away.
pub fn open(disk: Arc<dyn Disk>, path: &Path, compacted: u64, options: Options) -> Result<Tables, Error> {
    let beside = beside(path);
    let is_there = |path: &Path| disk.exists(path).map_err(Error::io("look for", path));
    let has_copy = is_there(&beside)?;
    if compacted > 0 && !has_copy && !is_there(path)? {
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
        // Not for a log that has everything: a half-made copy is at 0 too.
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
