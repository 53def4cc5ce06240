//! The Outlast binaries in `DATA_DIR/upgrade`, and the file that tells the launcher which one to run.
//!
//! A binary is verified while it is copied there, so later changes to its source have no effect. The launcher may be
//! several releases old: never rename a field of [`Selection`], and give a new one a default.

#![expect(clippy::disallowed_methods, reason = "only a real file can be executed")]

use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use engine::catalog::upgrade::Upgrade;
use node::system::files::replace;
use platform::disk::Disk as _;
use platform::real::RealDisk;
use runtime::config::Config;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

use crate::hosting::shim::own_binary;

const SELECTION_FILE: &str = "selection.json";
const VERSION_WAIT: Duration = Duration::from_secs(20);

/// Which binary the launcher runs. Binaries are named by their SHA-256 hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The binary that the operator starts. Installing another one voids the selection.
    pub installed: String,
    /// The binary that serves.
    pub selected: String,
    /// Set while the launcher reverts a binary that fails.
    pub trial: Option<Trial>,
    /// Why the launcher last reverted.
    pub failure: Option<Failure>,
}

/// The terms on which the launcher tries a binary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// Copied into a [`Failure`].
    pub attempt: String,
    /// The binary that ran before.
    pub fallback: String,
    /// How long the binary has to reach the catalog. It clears this when it has.
    pub timeout_ms: Option<u64>,
}

/// A binary that could not be installed or did not keep running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Identifies the upgrade and its try.
    pub attempt: String,
    /// For the operator.
    pub reason: String,
}

/// The binaries of one node.
#[derive(Debug, Clone)]
pub struct Binaries {
    dir: PathBuf,
    /// `upgrade.binary_dir`
    source_dir: Option<PathBuf>,
    running: OnceCell<String>,
}

pub(super) fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|it| it.is_ascii_hexdigit())
}

impl Binaries {
    /// `running` is the hash of this process's binary, if the launcher has passed it.
    pub fn new(config: &Config, running: Option<String>) -> Self {
        let (dir, source_dir) = (config.node.data_dir.join("upgrade"), config.upgrade.binary_dir.clone());
        let running = running.or_else(|| stored_hash(&dir));
        Self { dir, source_dir, running: OnceCell::new_with(running) }
    }

    /// `DATA_DIR/upgrade`
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The stored binary with this hash.
    pub fn path(&self, hash: &str) -> PathBuf {
        self.dir.join(hash).join("outlast")
    }

    /// The hash of this process's binary, computed on first use.
    pub async fn running(&self) -> io::Result<&str> {
        let compute = || async { spawn_blocking(|| copy_hashed(&own_binary()?, &mut io::sink())).await? };
        self.running.get_or_try_init(compute).await.map(String::as_str)
    }

    /// `None` if the installed binary serves.
    pub fn selection(&self) -> io::Result<Option<Selection>> {
        let path = self.dir.join(SELECTION_FILE);
        if !path.exists() {
            return Ok(None);
        }
        Ok(Some(serde_json::from_slice(&fs::read(path)?)?))
    }

    /// Replaces the selection atomically and durably.
    pub fn store(&self, selection: &Selection) -> io::Result<()> {
        replace(&RealDisk, &self.dir.join(SELECTION_FILE), &serde_json::to_vec_pretty(selection)?)
    }

    pub(super) async fn select(&self, hash: &str, trial: Trial) -> io::Result<()> {
        let running = self.running().await?;
        let current = self.selection()?.filter(|it| it.selected == running);
        let installed = current.map_or_else(|| running.to_owned(), |it| it.installed);
        self.store(&Selection { installed, selected: hash.to_owned(), trial: Some(trial), failure: None })
    }

    /// Records that this binary has reached the catalog, and drops what `upgrade` no longer needs.
    pub(super) fn confirm(&self, upgrade: &Upgrade) -> io::Result<()> {
        let Some(before) = self.selection()? else { return Ok(()) };
        let trial =
            before.trial.clone().filter(|_| upgrade.is_active()).map(|it| Trial { timeout_ms: None, ..it });
        if trial != before.trial {
            self.store(&Selection { trial, ..before.clone() })?;
        }
        if upgrade.holds_version() {
            return Ok(());
        }
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            // This process may have been started from the copy of the installed binary.
            if is_hash(&name) && name != before.selected && name != before.installed {
                fs::remove_dir_all(self.dir.join(name))?;
            }
        }
        Ok(())
    }

    /// Confines a caller's path to `upgrade.binary_dir`, without revealing which files exist elsewhere.
    fn resolve(&self, source: &str) -> io::Result<PathBuf> {
        let dir = self.source_dir.as_ref().ok_or_else(|| {
            io::Error::other("upgrade.binary_dir is not set, so this node does not replace its own binary")
        })?;
        let is_allowed =
            |path: &PathBuf| path.is_file() && fs::canonicalize(dir).is_ok_and(|dir| path.starts_with(dir));
        fs::canonicalize(dir.join(source)).ok().filter(is_allowed).ok_or_else(|| {
            io::Error::other(format!("{source:?} is not a file in upgrade.binary_dir ({})", dir.display()))
        })
    }

    /// Returns the hash of a new binary. It runs the file only if that matches `expected`, or that is empty.
    pub(super) async fn inspect(&self, source: &str, expected: &str) -> io::Result<String> {
        let path = self.resolve(source)?;
        let hashed = path.clone();
        let hash = spawn_blocking(move || copy_hashed(&hashed, &mut io::sink())).await??;
        if !expected.is_empty() {
            check_hash(&path, &hash, expected)?;
        }
        check_runs(&path).await?;
        Ok(hash)
    }

    /// Stores the running binary and the one with `hash`, unless they are already stored.
    pub(super) async fn stage(&self, source: &str, hash: &str) -> io::Result<()> {
        if !is_hash(hash) {
            return Err(io::Error::other("its hash is malformed"));
        }
        let running = self.running().await?;
        for (from, hash) in [(own_binary(), running), (self.resolve(source), hash)] {
            if !self.path(hash).exists() {
                let (to, hash) = (self.path(hash), hash.to_owned());
                spawn_blocking(move || install(&from?, &to, &hash)).await??;
            }
            // Whatever the umask: after a rollback, an earlier release runs its own binary as `hosting.user`.
            fs::set_permissions(self.path(hash), fs::Permissions::from_mode(0o755))?;
        }
        // The data directory may be mounted `noexec`, which must not be discovered after the node has stopped.
        check_runs(&self.path(running)).await
    }
}

/// The hash of this process's binary, if it is a verified copy in `dir`. Hashing it again would prolong a restart.
fn stored_hash(dir: &Path) -> Option<String> {
    let (dir, own) = (fs::canonicalize(dir).ok()?, std::env::current_exe().ok()?);
    own.parent()?.strip_prefix(dir).ok()?.to_str().filter(|name| is_hash(name)).map(str::to_owned)
}

fn copy_hashed(from: &Path, to: &mut dyn Write) -> io::Result<String> {
    let (mut file, mut buffer) = (File::open(from)?, vec![0; 1 << 18]);
    let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
    loop {
        let length = file.read(&mut buffer)?;
        if length == 0 {
            return Ok(hex::encode(digest.finish()));
        }
        digest.update(&buffer[..length]);
        to.write_all(&buffer[..length])?;
    }
}

fn check_hash(path: &Path, found: &str, expected: &str) -> io::Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(io::Error::other(format!("{} has SHA-256 {found}, not {expected}", path.display())))
}

fn install(from: &Path, to: &Path, hash: &str) -> io::Result<()> {
    let (dir, partial) = (to.parent().unwrap_or(to), to.with_extension("partial"));
    RealDisk.create_dir_all(dir)?;
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o755).open(&partial)?;
    let copied = copy_hashed(from, &mut file).and_then(|found| check_hash(from, &found, hash));
    drop(file);
    if copied.is_err() {
        // The WAL shares this disk.
        return copied.and(fs::remove_dir_all(dir));
    }
    // Synced through a read-only handle: a writable one that a forked child inherits makes `exec` fail.
    File::open(&partial)?.sync_all()?;
    fs::rename(&partial, to)?;
    dir.ancestors().take(3).try_for_each(|dir| RealDisk.sync_dir(dir))
}

async fn check_runs(path: &Path) -> io::Result<()> {
    let mut command = tokio::process::Command::new(path);
    command.arg("--version").stdin(Stdio::null()).kill_on_drop(true);
    let why = match tokio::time::timeout(VERSION_WAIT, command.output()).await {
        Ok(Ok(output)) if output.status.success() && output.stdout.starts_with(b"outlast ") => return Ok(()),
        Ok(Ok(output)) => format!("did not print an Outlast version ({})", output.status),
        Ok(Err(error)) => format!("cannot run: {error}"),
        Err(_) => "did not finish".to_owned(),
    };
    Err(io::Error::other(format!("`{} --version` {why}", path.display())))
}
