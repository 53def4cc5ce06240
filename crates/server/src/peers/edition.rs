//! Which edition all nodes of the cluster know, as this one has heard last.
//!
//! Who would use what older nodes do not know asks here first. It rises only once the data directory says so, and
//! each frame carries it: so nothing of an edition is in a log or in tables that an older program would open. Not
//! here: raising it (`node::cluster::editions`), and what an edition is (`engine::catalog`).

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use engine::catalog::{EDITION, EDITION_OLDEST};
use platform::Disk;

use crate::observe::codes;

/// The first edition that is noted: programs of the one before refuse a directory that names any.
const NOTED_SINCE: u32 = 4;

/// See the file's header. Clones are the same.
#[derive(Debug, Clone)]
pub struct Agreed {
    edition: Arc<AtomicU32>,
    directory: Arc<Mutex<Option<Directory>>>,
}

/// That of the node log.
#[derive(Debug)]
struct Directory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// It is tried again with every frame, and told once.
    has_failed: bool,
}

impl Default for Agreed {
    /// Nobody is older.
    fn default() -> Self {
        Self::at(EDITION)
    }
}

impl Agreed {
    /// The catalog has not been heard: somebody may be older.
    pub fn not_yet() -> Self {
        Self::at(EDITION_OLDEST)
    }

    fn at(edition: u32) -> Self {
        Self { edition: Arc::new(AtomicU32::new(edition)), directory: Arc::default() }
    }

    /// What all nodes know.
    pub fn edition(&self) -> u32 {
        self.edition.load(Ordering::Relaxed)
    }

    /// The oldest edition of a node that this one works with: the one before its own, until all know a later one.
    pub fn oldest(&self) -> u32 {
        self.edition().max(EDITION - 1)
    }

    /// The node log is open, and its directory has this edition: later ones are noted there.
    pub(crate) fn keep_in(&self, disk: Arc<dyn Disk>, path: PathBuf, noted: u32) {
        self.edition.fetch_max(noted, Ordering::Relaxed);
        *self.directory.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(Directory { disk, path, has_failed: false });
    }

    /// The catalog says so, or a node that has heard it. It is not used unless the disk takes the note.
    pub(crate) fn hear(&self, edition: u32) {
        let edition = edition.min(EDITION);
        if edition <= self.edition() {
            return;
        }
        let mut directory = self.directory.lock().unwrap_or_else(PoisonError::into_inner);
        // Another may have been first.
        let is_to_note = edition >= NOTED_SINCE && edition > self.edition();
        let is_usable = !is_to_note || directory.as_mut().is_none_or(|directory| directory.note(edition));
        self.edition.fetch_max(if is_usable { edition } else { NOTED_SINCE - 1 }, Ordering::Relaxed);
    }
}

impl Directory {
    /// Whether it is on the disk. Waits for that, once in an upgrade.
    fn note(&mut self, edition: u32) -> bool {
        let noted = storage::log::note_edition(&*self.disk, &self.path, edition);
        if let (Err(error), false) = (&noted, self.has_failed) {
            let code = codes::EDITION_NOT_NOTED.id;
            tracing::error!(code, edition, %error, "the cluster's edition cannot be noted");
        }
        self.has_failed = noted.is_err();
        noted.is_ok()
    }
}
