//! A service's files on this node: one directory per version, and a copy of the CA certificate.
//!
//! The node may be root, so it never writes into a directory that the service's user can change. It fills a private
//! staging directory, hands that over last, and renames it into place.

#![expect(clippy::disallowed_methods, reason = "hosted processes use the real file system")]

use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};

use engine::catalog::services::{ServiceVersion, is_service_name};
use engine::time::Timestamp;
use runtime::config::Config;

use super::artifact::Download;
use super::cleanup::{entries, remove_each};

/// Only directories with this prefix are ever removed.
const VERSION_PREFIX: &str = "outlast-v";
/// The extension of a directory that awaits deletion. A half-deleted one must not look installed.
const RETIRED: &str = "removed";

/// The directory of one service.
pub(super) struct Workspace(PathBuf);

impl Workspace {
    pub(super) fn of(config: &Config, service: &str) -> Self {
        Self(root(config).join(service))
    }

    /// The workspaces on disk, by service name.
    pub(super) fn all(config: &Config) -> io::Result<Vec<(String, Self)>> {
        let named = entries(&root(config))?.into_iter().filter(|it| it.is_dir()).filter_map(|path| {
            let name = path.file_name()?.to_str().filter(|it| is_service_name(it))?.to_owned();
            Some((name, Self(path)))
        });
        Ok(named.collect())
    }

    /// Exists only once the version is completely installed. The time tells apart services that reused a name.
    pub(super) fn directory(&self, version: &ServiceVersion) -> PathBuf {
        self.0.join(format!("{VERSION_PREFIX}{}-{}", version.number, Timestamp::from(version.created)))
    }

    /// Fails if the service's user could replace this directory or its entries with links, which the node would follow.
    pub(super) fn check_protected_from(&self, user: (u32, u32)) -> Result<(), String> {
        let is_exposed = |path: &&Path| {
            path.metadata().is_ok_and(|it| can_replace_entries(user, (it.uid(), it.gid()), it.mode()))
        };
        let Some(path) = self.0.ancestors().find(is_exposed) else { return Ok(()) };
        Err(format!(
            "hosting.user can change {}; make hosting.directory and its parents writable only by root",
            path.display()
        ))
    }

    /// `attempt` must be unique, because a cancelled installation keeps running. A failed one is retired.
    pub(super) async fn install(
        &self,
        version: &ServiceVersion,
        download: Option<Download>,
        owner: Option<(u32, u32)>,
        attempt: u64,
    ) -> Result<(), String> {
        let (root, target) = (self.0.clone(), self.directory(version));
        let install = move || -> io::Result<()> {
            create_traversable(&root)?;
            let staging = target.with_extension(format!("{attempt:x}.partial"));
            let installed =
                stage(&staging, download.as_ref(), owner).and_then(|()| fs::rename(&staging, &target));
            // If this fails too, the directory is retired with the next version.
            installed.inspect_err(|_| drop(retire(&staging)))
        };
        let outcome = tokio::task::spawn_blocking(install).await.unwrap_or_else(|error| Err(error.into()));
        outcome.map_err(|why| format!("cannot install into {}: {why}", self.0.display()))
    }

    fn versions(&self) -> io::Result<Vec<PathBuf>> {
        let mut all = entries(&self.0)?;
        all.retain(|path| {
            path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(VERSION_PREFIX))
        });
        Ok(all)
    }

    /// Marks the directories of all other versions for [`Self::delete_retired`].
    pub(super) fn retire_except(&self, kept: &[&ServiceVersion]) -> io::Result<()> {
        let mut unused = self.versions()?;
        unused.retain(|path| !is_retired(path) && kept.iter().all(|it| self.directory(it) != *path));
        remove_each(&unused, retire)
    }

    /// Blocks until the retired directories are deleted.
    pub(super) fn delete_retired(&self) -> io::Result<()> {
        let mut retired = self.versions()?;
        retired.retain(|path| is_retired(path));
        remove_each(&retired, delete)
    }

    /// Copies the CA certificate to where the service can read it. `None` if the node has none.
    pub(super) fn share_ca(&self, config: &Config) -> Result<Option<String>, String> {
        let of_cluster = Some(config.node.data_dir.join("cluster/ca.pem")).filter(|path| path.is_file());
        let Some(source) = config.hosting.ca.clone().or(of_cluster) else { return Ok(None) };
        let copy = self.0.join("outlast-ca.pem");
        let copied = fs::read(&source).and_then(|bytes| write(&copy, &bytes, 0o644));
        copied.map_err(|why| format!("cannot copy the CA certificate {}: {why}", source.display()))?;
        Ok(Some(copy.display().to_string()))
    }
}

fn root(config: &Config) -> PathBuf {
    let root = config.hosting.directory.clone().unwrap_or_else(|| config.node.data_dir.join("services"));
    std::path::absolute(&root).unwrap_or(root)
}

fn retire(directory: &Path) -> io::Result<()> {
    fs::rename(directory, directory.with_extension(RETIRED))
}

fn is_retired(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == RETIRED)
}

/// Deletes a tree, including read-only directories.
fn delete(tree: &Path) -> io::Result<()> {
    // Root needs no permission, and must not change one where the service's user could swap in a link.
    let mut pending = Vec::from_iter((!rustix::process::geteuid().is_root()).then(|| tree.to_owned()));
    while let Some(path) = pending.pop() {
        if path.symlink_metadata()?.is_dir() {
            fs::set_permissions(&path, Permissions::from_mode(0o700))?;
            pending.extend(entries(&path)?);
        }
    }
    fs::remove_dir_all(tree)
}

/// Resolves `hosting.user` to a user and group id. `None` if it is not set.
pub(super) fn service_user(setting: &str) -> Result<Option<(u32, u32)>, String> {
    if setting.is_empty() {
        return Ok(None);
    }
    let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account =
        accounts.lines().find_map(|line| line.strip_prefix(setting)?.strip_prefix(':')?.split_once(':'));
    let mut ids = account.map_or(setting, |(_password, rest)| rest).split(':').map(str::parse::<u32>);
    let (Some(Ok(user @ 1..)), Some(Ok(group))) = (ids.next(), ids.next()) else {
        return Err(format!(
            "hosting.user {setting:?} must be a user in /etc/passwd or UID:GID, and not root"
        ));
    };
    // With only CAP_SETUID, the service would inherit that capability and could switch back.
    if !rustix::process::geteuid().is_root() {
        return Err("hosting.user requires the node to run as root".to_owned());
    }
    Ok(Some((user, group)))
}

/// Whether `user` can replace other users' entries in a directory with this owner and mode.
fn can_replace_entries(user: (u32, u32), owner: (u32, u32), mode: u32) -> bool {
    let (write_bit, is_sticky) = (if user.1 == owner.1 { 0o020 } else { 0o002 }, mode & 0o1000 != 0);
    user.0 == owner.0 || (mode & write_bit != 0 && !is_sticky)
}

/// Creates missing directories so that other users can pass through them, whatever the umask.
fn create_traversable(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|it| !it.exists()).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(|it| fs::set_permissions(it, Permissions::from_mode(0o755)))
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    fs::write(path, bytes)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn stage(directory: &Path, download: Option<&Download>, owner: Option<(u32, u32)>) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(directory)?;
    if let Some(Download { name, bytes, unpacked_bytes_max }) = download {
        if name.ends_with(".tar.gz") || name.ends_with(".tgz") {
            unpack(&mut flate2::read::MultiGzDecoder::new(&bytes[..]), directory, *unpacked_bytes_max)?;
        } else if name.ends_with(".tar") {
            unpack(&mut &bytes[..], directory, *unpacked_bytes_max)?;
        } else {
            write(&directory.join(name), bytes, 0o755)?;
        }
    }
    finish(directory, owner)
}

/// `tar` keeps entries and link traversals inside the directory, and drops owners and set-id bits.
fn unpack(archive: &mut dyn Read, directory: &Path, bytes_max: u64) -> io::Result<()> {
    let mut archive = tar::Archive::new(Read::take(archive, bytes_max));
    let outcome = archive.unpack(directory);
    if archive.into_inner().limit() == 0 {
        return Err(io::Error::other(
            "the archive unpacks to more than eight times hosting.artifact_bytes_max",
        ));
    }
    outcome.map_err(|why| {
        io::Error::other(format!("cannot unpack the archive: {}", runtime::observe::log::with_causes(&why)))
    })
}

/// Syncs a tree and hands it to its owner, children first and without following links.
fn finish(path: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    let kind = fs::symlink_metadata(path)?.file_type();
    if kind.is_dir() {
        for entry in fs::read_dir(path)? {
            finish(&entry?.path(), owner)?;
        }
    }
    if !kind.is_symlink() {
        fs::File::open(path)?.sync_all()?;
    }
    owner.map_or(Ok(()), |(user, group)| lchown(path, Some(user), Some(group)))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_directory_is_exposed_to_its_owner_and_to_writers_unless_it_is_sticky() {
        let is_exposed = |owner, mode| super::can_replace_entries((7, 8), owner, mode);
        assert!(is_exposed((7, 0), 0o555) && is_exposed((0, 8), 0o775) && is_exposed((0, 0), 0o777));
        assert!(!is_exposed((0, 8), 0o755) && !is_exposed((0, 0), 0o775) && !is_exposed((0, 0), 0o1777));
    }
}
