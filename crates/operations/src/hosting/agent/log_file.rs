//! A service's output on disk: `NAME.log`, and `NAME.log.1` from before the last rotation.
//!
//! Writes happen in the background. A slow or full disk loses output, and never blocks the service or its supervisor.

#![expect(clippy::disallowed_methods, reason = "hosted processes use the real file system")]

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use engine::catalog::services::Service;
use runtime::config::Config;

use super::cleanup::{entries, remove_each};

const DIRECTORY: &str = "service-logs";
const QUEUED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    rotate_at: usize,
    queue: Mutex<Queue>,
    /// Held while the files change, so that output stays in order.
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Queue {
    bytes: Vec<u8>,
    lost: usize,
    is_purged: bool,
}

impl LogFile {
    pub(super) fn new(config: &Config, service: &str) -> Self {
        let path = config.node.data_dir.join(DIRECTORY).join(format!("{service}.log"));
        Self {
            path,
            rotate_at: config.hosting.log_bytes_max / 2,
            queue: Mutex::default(),
            writing: Mutex::default(),
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn rotated(&self) -> PathBuf {
        self.path.with_extension("log.1")
    }

    /// At most `length` bytes from the end of the log.
    pub(super) fn tail(&self, length: usize) -> Vec<u8> {
        let newer = read_tail(&self.path, length).unwrap_or_default();
        [read_tail(&self.rotated(), length - newer.len()).unwrap_or_default(), newer].concat()
    }

    pub(super) fn append(self: &Arc<Self>, bytes: &[u8]) {
        let mut queue = self.queue();
        if queue.bytes.is_empty() {
            let file = Arc::clone(self);
            tokio::task::spawn_blocking(move || file.flush());
        }
        if queue.bytes.len() >= QUEUED_BYTES_MAX {
            queue.lost += bytes.len();
        } else if !queue.is_purged {
            queue.bytes.extend_from_slice(bytes);
        }
    }

    /// While the service is purged, the next flush deletes the files, and nothing is written.
    pub(super) fn set_purged(&self, is_purged: bool) {
        self.queue().is_purged = is_purged;
    }

    /// Writes the queued output. It blocks.
    pub(super) fn flush(&self) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut bytes, lost) = {
            let mut queue = self.queue();
            (std::mem::take(&mut queue.bytes), std::mem::take(&mut queue.lost))
        };
        let unwritten = lost + bytes.len();
        if lost > 0 {
            bytes.extend(format!("\noutlast: {lost} bytes of output could not be written to disk\n").bytes());
        }
        if bytes.chunks(self.rotate_at).try_for_each(|chunk| self.write(chunk)).is_err() {
            self.queue().lost += unwritten;
        }
        if self.queue().is_purged {
            drop((fs::remove_file(&self.path), fs::remove_file(self.rotated())));
        }
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        match self.path.metadata() {
            Ok(it) if it.len() + bytes.len() as u64 > self.rotate_at as u64 => {
                fs::rename(&self.path, self.rotated())?
            }
            Ok(_) => {}
            Err(_) => drop(fs::DirBuilder::new().mode(0o700).create(self.path.with_file_name(""))),
        }
        File::options().append(true).create(true).mode(0o600).open(&self.path)?.write_all(bytes)
    }
}

fn read_tail(path: &Path, length: usize) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut bytes = vec![0; usize::try_from(size).unwrap_or(length).min(length)];
    file.read_exact_at(&mut bytes, size.saturating_sub(length as u64))?;
    Ok(bytes)
}

/// Deletes the logs of purged services, which may hold secrets. `services` must come from the catalog.
pub(in crate::hosting) fn prune(config: &Config, services: &[Service]) -> io::Result<()> {
    let mut logs = entries(&config.node.data_dir.join(DIRECTORY))?;
    logs.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.split_once(".log").is_some_and(|(name, _)| services.iter().all(|it| it.name != name))
    });
    remove_each(&logs, |path| fs::remove_file(path))
}
