//! Reads and writes of a table file, through redb.
//!
//! redb trusts what it reads and may panic on corruption. Every call therefore goes through `guarded`, which
//! turns a panic into a typed error.

use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use platform::{Disk, Mode};
use redb::{
    Database, ReadOnlyTable, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableDefinition,
};

use super::backend::Backend;
use super::pieces::{self, RowEncoder};
use super::row::{self, Stored, TableMeta};
use super::writer::RowWriter;
use super::{Applied, Batch, Durability, Options, RowReader};
use crate::directory;
use crate::error::Error;
use crate::mutants;
use crate::scrub::ScrubReport;

pub(super) const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
pub(super) const FACTS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("facts");
const PANICKED: &str = "redb panicked while reading the file";

/// One open table file. Reads may run while another thread stores.
pub struct Tables {
    /// `None` while closed as idle; the next use reloads redb's in-memory state.
    pub(super) database: Mutex<Option<Arc<Database>>>,
    /// Whether the file was used since the last [`Tables::rest`].
    used: AtomicBool,
    /// Whether there are buffered stores that closing the file would lose.
    pub(super) buffered: AtomicBool,
    /// Held by a store or scrub step until its outcome is handled.
    storing: Mutex<()>,
    pub(super) backend: Backend,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub(super) options: Options,
    /// The fatal error, and whether it was corruption. Invariant: once set, nothing is read or written.
    poison: Mutex<Option<(String, bool)>>,
}

impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tables").field("path", &self.path).finish_non_exhaustive()
    }
}

/// A failure inside a redb operation.
pub(super) enum TableError {
    Redb(redb::Error),
    /// A failed checksum or key order check, with the key if known and the reason.
    Corrupt(Option<Vec<u8>>, String),
}

impl<E: Into<redb::Error>> From<E> for TableError {
    fn from(error: E) -> Self {
        Self::Redb(error.into())
    }
}

impl Tables {
    /// Opens or creates the file, with its name durable.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Self, Error> {
        let dir = path.parent().unwrap_or(Path::new(""));
        directory::create(&*disk, dir)?;
        if !disk.exists(path).map_err(Error::io("look for", path))? {
            return create(&disk, path, options);
        }
        // The previous process may have died between the rename and the directory sync.
        directory::sync(&*disk, dir)?;
        let tables = open(disk, path.to_owned(), options, Mode::ReadWrite)?;
        let facts = tables.facts()?;
        if !(row::FORMAT..=row::FORMAT_WITH_PIECES).contains(&facts.format) {
            let (found, known) = (facts.format.to_string(), row::FORMAT_WITH_PIECES.to_string());
            return Err(Error::Format { path: path.to_owned(), found, known });
        }
        if !facts.name.is_empty() && facts.name != name_of(path) {
            let why = format!("the file is misplaced: it holds the rows of {}", facts.name);
            return Err(Error::CorruptTable { file: path.to_owned(), key: None, why });
        }
        Ok(tables)
    }

    /// Lets later stores split long rows to fit pages. Release 0.2.0 cannot open such a file.
    pub fn allow_split_rows(&self) {
        self.options.splits_rows.store(true, Ordering::Relaxed);
    }

    pub(super) fn splits_rows(&self) -> bool {
        self.options.splits_rows.load(Ordering::Relaxed)
    }

    /// One [`RowReader::get`].
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        RowReader::new(self).get(key)
    }

    /// [`Tables::get`] of each key, in their order. All are read in one transaction.
    pub fn get_all(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, Error> {
        let mut reader = RowReader::new(self);
        keys.iter().map(|key| reader.get(key)).collect()
    }

    /// Up to `limit` rows from `from` up to but excluding `to`, in key order. The rows beside them are verified too.
    pub fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, Error> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.read(|transaction| scan(transaction, from, to, limit))
    }

    /// Writes a batch as one transaction. `Full` changes nothing and may be retried; any other error poisons the
    /// tables, which must then be reopened.
    #[expect(clippy::needless_pass_by_value, reason = "the caller is done with a stored batch")]
    pub fn store(&self, batch: Batch, durability: Durability) -> Result<(), Error> {
        let sizes = batch.writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        self.check_free_space(sizes.sum())?;
        let _storing = self.storing.lock().unwrap_or_else(PoisonError::into_inner);
        let is_buffered = durability == Durability::Buffered;
        if is_buffered {
            self.buffered.store(true, Ordering::Release);
        }
        let outcome = self.guarded(|| {
            if mutants::active("applied-index-outside-the-transaction") {
                let ahead = Batch { writes: Vec::new(), applied: batch.applied.clone() };
                self.write(&ahead, durability)?;
            }
            self.write(&batch, durability)
        });
        match &outcome {
            Ok(()) => self.buffered.store(is_buffered, Ordering::Release),
            // The disk filled up mid-write. The file still holds the last checkpoint and nothing was
            // buffered, so the next user can reopen it.
            Err(Error::Full { .. }) if !self.buffered.load(Ordering::Acquire) => self.give_up(),
            Err(error) => self.poison(error),
        }
        outcome
    }

    /// The position of the newest store; after reopening, of the last checkpoint at least.
    pub fn applied(&self) -> Result<Applied, Error> {
        Ok(self.facts()?.applied())
    }

    /// Returns `Missing` if the file was removed or replaced: stores would succeed, but be lost at the next
    /// start. A snapshot awaiting adoption passes, because a start would find it.
    pub fn check_named(&self) -> Result<(), Error> {
        let file = &self.backend.file;
        if file.is_at(&self.path) || file.is_at(&super::snapshot::beside(&self.path)) {
            return Ok(());
        }
        let why = "the file was moved, removed or replaced while in use".to_owned();
        Err(Error::Missing { path: self.path.clone(), why })
    }

    /// Syncs of the file since it was opened.
    pub fn syncs(&self) -> u64 {
        self.backend.syncs.load(Ordering::Relaxed)
    }

    /// Frees the file's memory if it was unused since the last call. Call periodically, from a thread that may block on
    /// I/O.
    pub fn rest(&self) -> Result<(), Error> {
        if self.used.swap(false, Ordering::Relaxed) || self.buffered.load(Ordering::Acquire) {
            return Ok(());
        }
        self.shrink()?;
        let mut open = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        // Concurrent users wait, then reopen the file.
        let Some(idle) = open.take_if(|database| Arc::strong_count(database) == 1) else { return Ok(()) };
        let closed = self.guarded(|| match Arc::into_inner(idle).map(Database::close) {
            None | Some(Ok(())) => Ok(()),
            Some(Err(cause)) => Err(TableError::Redb(cause.into())),
        });
        match closed {
            // Equivalent to a crash: the next use recovers the file.
            Err(Error::Full { .. }) => Ok(()),
            closed => closed.inspect_err(|error| self.poison(error)),
        }
    }

    /// Drops the database so that it is reopened, as redb requires after an I/O error. Current readers get an
    /// error and retry.
    pub(super) fn give_up(&self) {
        let mut open = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        self.backend.give_up();
        *open = None;
    }

    /// Recovers from a failed background read, so that a bad sector leaves the other rows usable.
    pub(super) fn recover_from(&self, read: &Arc<Database>) {
        if self.backend.bad_sector.get().is_none() || self.was_invalidated(read) {
            return;
        }
        let _storing = self.storing.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.buffered.load(Ordering::Acquire) {
            self.give_up();
        }
    }

    /// Whether a store has invalidated the database in `read`. Waits for a store that is about to.
    pub(super) fn was_invalidated(&self, read: &Arc<Database>) -> bool {
        drop(self.storing.lock().unwrap_or_else(PoisonError::into_inner));
        let open = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().is_none_or(|open| !Arc::ptr_eq(open, read))
    }

    /// The redb database, reopened if necessary.
    pub(super) fn database(&self) -> Result<Arc<Database>, TableError> {
        self.used.store(true, Ordering::Relaxed);
        let mut open = self.database.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(database) = &*open {
            return Ok(Arc::clone(database));
        }
        let database = Arc::new(opened(self.backend.again(), &self.options, false)?);
        *open = Some(Arc::clone(&database));
        Ok(database)
    }

    /// Runs `work` in a read transaction. The file stays open until it returns.
    fn read<T>(&self, work: impl Fn(&ReadTransaction) -> Result<T, TableError>) -> Result<T, Error> {
        loop {
            let mut read = None;
            let outcome = self.guarded(|| {
                let database = read.insert(self.database()?);
                let transaction = database.begin_read()?;
                work(&transaction)
            });
            if outcome.is_ok() || !read.is_some_and(|read| self.was_invalidated(&read)) {
                return outcome;
            }
        }
    }

    /// Reads every row and reports corrupt, missing or extra ones.
    pub fn scrub(&self) -> Result<ScrubReport, Error> {
        self.read(|transaction| {
            let rows = transaction.open_table(ROWS)?;
            let (mut report, mut seen) = (ScrubReport::default(), TableMeta::default());
            let mut last: Option<Vec<u8>> = None;
            for row in rows.iter()? {
                let (key, stored) = row?;
                let (key, stored) = (key.value(), stored.value());
                report.items += 1;
                let read =
                    in_order(last.as_deref(), key).and_then(|()| pieces::read(transaction, key, stored));
                let bytes = read.as_ref().map_or(key.len() + stored.len(), |it| row::weight(key, it.1.len()));
                report.bytes += len_u64(bytes);
                match read {
                    Ok((checksum, _)) => seen.add(checksum),
                    Err(error) => report.damage.push(self.error(error).to_string()),
                }
                last = Some(key.to_vec());
            }
            let facts = read_table_meta(&transaction.open_table(FACTS)?)?;
            if report.damage.is_empty() && (facts.rows, facts.digest) != (seen.rows, seen.digest) {
                let why = format!(
                    "row count or checksum mismatch: expected {} rows, found {}",
                    facts.rows, seen.rows
                );
                report.damage.push(self.error(TableError::Corrupt(None, why)).to_string());
            }
            Ok(report)
        })
    }

    /// Verifies about `bytes_max` of rows starting at `from`, and returns the key to resume at, or `None` at the end.
    /// No request needs these rows, so corruption found here does not poison the tables.
    pub fn scrub_from(&self, from: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, Error> {
        let _storing = self.storing.lock().unwrap_or_else(PoisonError::into_inner);
        let read = || -> Result<Option<Vec<u8>>, TableError> {
            let database = self.database()?;
            let transaction = database.begin_read()?;
            let rows = transaction.open_table(ROWS)?;
            read_table_meta(&transaction.open_table(FACTS)?)?;
            check_from(&transaction, &rows, from, bytes_max)
        };
        self.guarded(|| {
            let outcome = catch_unwind(AssertUnwindSafe(read))
                .unwrap_or_else(|_panic| Err(TableError::Corrupt(None, PANICKED.to_owned())));
            let has_failed = matches!(outcome, Err(TableError::Redb(redb::Error::Io(_))));
            if has_failed && !self.buffered.load(Ordering::Acquire) {
                self.give_up();
            }
            outcome
        })
    }

    pub(super) fn facts(&self) -> Result<TableMeta, Error> {
        self.read(|transaction| read_table_meta(&transaction.open_table(FACTS)?))
    }

    /// Writes rows and metadata in one transaction, so that they become visible and durable atomically.
    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), TableError> {
        let database = self.database()?;
        let mut transaction = database.begin_write()?;
        match durability {
            Durability::Buffered => transaction.set_durability(redb::Durability::None)?,
            Durability::Checkpoint => transaction.set_quick_repair(true),
        }
        {
            let mut facts_table = transaction.open_table(FACTS)?;
            let mut facts = read_table_meta(&facts_table)?;
            let mut encoder = RowEncoder::new(&mut facts, self.splits_rows());
            RowWriter::new(transaction.open_table(ROWS)?, &mut encoder).write(&batch.writes)?;
            encoder.finish(&transaction)?;
            facts.name = name_of(&self.path);
            facts.index = batch.applied.index;
            facts.term = batch.applied.term;
            facts.meta = batch.applied.meta.clone();
            facts_table.insert(row::FACTS_KEY, &facts.wrapped()[..])?;
        }
        Ok(transaction.commit()?)
    }

    /// Rejects a store early if space is low, because redb must be reopened after a failed write.
    pub(super) fn check_free_space(&self, row_bytes: usize) -> Result<(), Error> {
        // Doubled, because each changed page is copied, and so is the allocator's metadata.
        let bytes = len_u64(row_bytes).saturating_mul(2).saturating_add(self.options.free_bytes_min);
        let dir = self.path.parent().unwrap_or(Path::new(""));
        let free = self.disk.free_bytes(dir).map_err(Error::io("query free space of", dir))?;
        // Check free pages inside the file last, so that most stores skip it.
        let fits = free >= bytes
            || free >= self.options.free_bytes_min && free.saturating_add(self.free_inside()?) >= bytes;
        if fits { Ok(()) } else { Err(Error::Full { path: self.path.clone(), bytes }) }
    }

    pub(super) fn poison(&self, error: &Error) {
        let mut poison = self.poison.lock().unwrap_or_else(PoisonError::into_inner);
        poison.get_or_insert_with(|| (error.to_string(), error.is_damage()));
    }

    pub(super) fn guarded<T>(&self, work: impl FnOnce() -> Result<T, TableError>) -> Result<T, Error> {
        match &*self.poison.lock().unwrap_or_else(PoisonError::into_inner) {
            Some((why, true)) => {
                return Err(self.error(TableError::Corrupt(None, format!("detected earlier: {why}"))));
            }
            Some((why, false)) => return Err(Error::Poisoned { why: why.clone() }),
            None => {}
        }
        match catch_unwind(AssertUnwindSafe(work)) {
            Ok(outcome) => outcome.map_err(|cause| self.error(cause)),
            Err(_panic) => {
                let error = panicked(&self.path);
                self.poison(&error);
                Err(error)
            }
        }
    }

    fn error(&self, cause: TableError) -> Error {
        match (cause, self.backend.bad_sector.get()) {
            // redb reports the cause only to the first caller, but the replica may halt on a later caller's error.
            (TableError::Redb(redb::Error::PreviousIo), Some(why)) => {
                error(&self.path, TableError::Corrupt(None, format!("detected earlier: {why}")))
            }
            (cause, _) => error(&self.path, cause),
        }
    }
}

/// The name stem shared by a table file and its draft, snapshot and `*.damaged` files.
fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().chars().take_while(|it| *it != '.').collect()
}

fn panicked(path: &Path) -> Error {
    Error::CorruptTable { file: path.to_owned(), key: None, why: PANICKED.to_owned() }
}

fn error(path: &Path, error: TableError) -> Error {
    let file = path.to_owned();
    match error {
        TableError::Corrupt(key, why) => Error::CorruptTable { file, key: key.as_deref().map(hex), why },
        TableError::Redb(redb::Error::UpgradeRequired(found)) => {
            let why = format!("its header names redb format {found}, which no Outlast version writes");
            Error::CorruptTable { file, key: None, why }
        }
        TableError::Redb(redb::Error::Io(source)) => match source.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => {
                Error::CorruptTable { file, key: None, why: source.to_string() }
            }
            _other => Error::io("use", path)(source),
        },
        TableError::Redb(redb::Error::PreviousIo) => Error::Poisoned { why: format!("{}", path.display()) },
        // redb's error enum is foreign; the remaining variants indicate inconsistent data.
        TableError::Redb(other) => Error::CorruptTable { file, key: None, why: other.to_string() },
    }
}

/// Creates the file under a temporary name, so that a crash leaves no partial table.
fn create(disk: &Arc<dyn Disk>, path: &Path, options: Options) -> Result<Tables, Error> {
    let unfinished = path.with_extension("new");
    if disk.exists(&unfinished).map_err(Error::io("look for", &unfinished))? {
        disk.remove(&unfinished).map_err(Error::io("remove", &unfinished))?;
    }
    let mut tables = open(Arc::clone(disk), unfinished.clone(), options, Mode::CreateNew)?;
    tables.guarded(|| {
        let mut transaction = tables.database()?.begin_write()?;
        transaction.set_quick_repair(true);
        let facts = TableMeta { format: row::FORMAT, bytes: Some(0), ..TableMeta::default() };
        transaction.open_table(FACTS)?.insert(row::FACTS_KEY, &facts.wrapped()[..])?;
        transaction.open_table(ROWS)?;
        Ok(transaction.commit()?)
    })?;
    if !mutants::active("table-named-before-its-sync") {
        tables.backend.finish_draft().map_err(Error::io("sync", &unfinished))?;
    }
    tables.path = path.to_owned();
    disk.rename(&unfinished, path).map_err(Error::io("rename", &unfinished))?;
    directory::sync(&**disk, path.parent().unwrap_or(Path::new("")))?;
    Ok(tables)
}

fn open(disk: Arc<dyn Disk>, path: PathBuf, options: Options, mode: Mode) -> Result<Tables, Error> {
    let file = disk.open(&path, mode).map_err(Error::io("open", &path))?;
    let len = file.len().map_err(Error::io("measure", &path))?;
    if len == 0 && mode == Mode::ReadWrite {
        let why = "the file is empty: it ends at byte 0".to_owned();
        return Err(Error::CorruptTable { file: path, key: None, why });
    }
    let backend = Backend::new(path.clone(), file, mode == Mode::CreateNew);
    let is_verified = len > 0 && len <= options.verify_bytes_max;
    let opened = catch_unwind(AssertUnwindSafe(|| opened(backend.clone(), &options, is_verified)));
    let database = match opened {
        Ok(Ok(database)) => Mutex::new(Some(Arc::new(database))),
        Ok(Err(cause)) => return Err(error(&path, cause.into())),
        Err(_panic) => return Err(panicked(&path)),
    };
    let used = AtomicBool::new(true);
    let (buffered, storing, poison) = (AtomicBool::new(false), Mutex::default(), Mutex::default());
    Ok(Tables { database, used, buffered, storing, backend, disk, path, options, poison })
}

fn opened(backend: Backend, options: &Options, is_verified: bool) -> Result<Database, redb::DatabaseError> {
    let mut builder = Database::builder();
    builder.set_cache_size(options.cache_bytes);
    builder.set_check_integrity_on_open(is_verified);
    builder.create_with_backend(backend)
}

pub(super) fn read_table_meta(
    table: &impl redb::ReadableTable<&'static [u8], &'static [u8]>,
) -> Result<TableMeta, TableError> {
    let corrupt = |why| TableError::Corrupt(Some(row::FACTS_KEY.to_vec()), why);
    let Some(stored) = table.get(row::FACTS_KEY)? else {
        return Err(corrupt("the table's metadata is missing".to_owned()));
    };
    TableMeta::parse(stored.value()).map_err(corrupt)
}

/// Verifies a row without its pieces, and returns its checksum and data.
pub(super) fn verified<'a>(key: &[u8], stored: &'a [u8]) -> Result<(u32, Stored<'a>), TableError> {
    row::unwrap(key, stored).map_err(|why| TableError::Corrupt(Some(key.to_vec()), why))
}

/// See [`Tables::get`].
pub(super) fn value_of(
    transaction: &ReadTransaction,
    rows: &ReadOnlyTable<&'static [u8], &'static [u8]>,
    key: &[u8],
) -> Result<Option<Bytes>, TableError> {
    let Some(stored) = rows.get(key)? else {
        check_before(rows, key)?;
        if let Some((after, stored)) = rows.range(key..)?.next().transpose()? {
            in_order(Some(key), after.value())?;
            verified(after.value(), stored.value())?;
        }
        return Ok(None);
    };
    let (_, value) = pieces::read(transaction, key, stored.value())?;
    Ok(Some(value.into_owned().into()))
}

/// Verifies the checksum and order of the row before `key`, since redb validates nothing during a search.
fn check_before(rows: &ReadOnlyTable<&'static [u8], &'static [u8]>, key: &[u8]) -> Result<(), TableError> {
    let Some((before, stored)) = rows.range(..key)?.next_back().transpose()? else { return Ok(()) };
    in_order(Some(before.value()), key)?;
    verified(before.value(), stored.value()).map(drop)
}

/// See [`Tables::scan`].
pub(super) fn scan(
    transaction: &ReadTransaction,
    from: &[u8],
    to: &[u8],
    limit: usize,
) -> Result<Vec<(Bytes, Bytes)>, TableError> {
    let rows = transaction.open_table(ROWS)?;
    let mut found: Vec<(Bytes, Bytes)> = Vec::new();
    check_before(&rows, from)?;
    for row in rows.range(from..)?.take(limit) {
        let (key, stored) = row?;
        let key = key.value();
        in_order(found.last().map(|(last, _)| &last[..]), key)?;
        if key < from || key >= to {
            verified(key, stored.value())?;
        }
        if key < from {
            return Err(TableError::Corrupt(Some(key.to_vec()), "the key is misplaced".to_owned()));
        }
        if key >= to {
            break;
        }
        let (_, value) = pieces::read(transaction, key, stored.value())?;
        found.push((Bytes::copy_from_slice(key), value.into_owned().into()));
    }
    Ok(found)
}

/// See [`Tables::scrub_from`].
fn check_from(
    transaction: &ReadTransaction,
    rows: &ReadOnlyTable<&'static [u8], &'static [u8]>,
    from: &[u8],
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, TableError> {
    check_before(rows, from)?;
    let (mut next, mut bytes) = (from.to_vec(), 0);
    for row in rows.range(from..)? {
        if bytes >= bytes_max {
            return Ok(Some(next));
        }
        let (key, stored) = row?;
        let (key, stored) = (key.value(), stored.value());
        if key < next.as_slice() {
            return Err(TableError::Corrupt(Some(key.to_vec()), "the key is misplaced".to_owned()));
        }
        bytes += row::weight(key, pieces::read(transaction, key, stored)?.1.len());
        // The smallest key after this one.
        next.clear();
        next.extend_from_slice(key);
        next.push(0);
    }
    Ok(None)
}

pub(super) fn in_order(last: Option<&[u8]>, key: &[u8]) -> Result<(), TableError> {
    if last.is_none_or(|last| last < key) {
        return Ok(());
    }
    Err(TableError::Corrupt(Some(key.to_vec()), "the key is out of order".to_owned()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn len_u64(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use platform::fault::SimDisk;

    fn row(key: &str, value: &str) -> (Bytes, Option<Bytes>) {
        (Bytes::copy_from_slice(key.as_bytes()), Some(Bytes::copy_from_slice(value.as_bytes())))
    }

    #[test]
    fn rows_persist_after_a_checkpoint() {
        let disk = SimDisk::new(1);
        let path = Path::new("/data/t.redb");
        let tables = Tables::open(Arc::new(disk.clone()), path, Options::default()).unwrap();
        let applied = Applied { index: 7, term: 2, meta: Bytes::from_static(b"m") };
        tables
            .store(
                Batch { writes: vec![row("a", "1"), row("b", "2")], applied: applied.clone() },
                Durability::Checkpoint,
            )
            .unwrap();
        drop(tables);
        let tables = Tables::open(Arc::new(disk.clone()), path, Options::default()).unwrap();
        assert_eq!(tables.get(b"b").unwrap().unwrap(), "2");
        assert_eq!(tables.get_all(&[b"b", b"c", b"a"]).unwrap(), [Some("2".into()), None, Some("1".into())]);
        assert_eq!(tables.applied().unwrap(), applied);
    }
}
