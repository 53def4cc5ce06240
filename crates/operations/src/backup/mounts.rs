//! Tells a backup directory from a bare mount point, as far as the system's mount tables allow.

#![expect(clippy::disallowed_methods, reason = "a backup directory is not on the node's `platform::Disk`")]

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use archive::Error;

/// Fails if `directory` is on a file system that `/etc/fstab` names and that is not mounted. It blocks.
pub(super) fn check_mounted(directory: &Path) -> Result<(), Error> {
    // Resolving the path also triggers an automount.
    let resolved = directory
        .ancestors()
        .find_map(|it| Some(it.canonicalize().ok()?.join(directory.strip_prefix(it).ok()?)));
    let [Ok(configured), Ok(mounted)] = ["/etc/fstab", "/proc/self/mounts"].map(std::fs::read_to_string)
    else {
        return Ok(());
    };
    match unmounted(resolved.as_deref().unwrap_or(directory), &configured, &mounted) {
        Some(point) => Err(Error::Unavailable(format!(
            "{} is in /etc/fstab but is not mounted; mount it, and repeat the command",
            point.display()
        ))),
        None => Ok(()),
    }
}

fn unmounted(directory: &Path, configured: &str, mounted: &str) -> Option<PathBuf> {
    let innermost = |table: &str| {
        let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
        let points = lines
            .filter_map(|line| Some(PathBuf::from(line.split_whitespace().nth(1)?.replace("\\040", " "))));
        points.filter(|point| point.parent().is_some() && directory.starts_with(point)).max()
    };
    innermost(configured).filter(|point| innermost(mounted).is_none_or(|it| !it.starts_with(point)))
}

/// Whether both paths exist and are on one file system. It blocks.
pub(super) fn share_file_system(one: &Path, other: &Path) -> bool {
    matches!((one.metadata(), other.metadata()), (Ok(one), Ok(other)) if one.dev() == other.dev())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_under_an_inactive_fstab_entry_is_unmounted() {
        let configured = "UUID=1 / ext4\n#nas:/old /old nfs\nnas:/a /mnt/my\\040nas/ nfs\n/dev/b /mnt xfs\n/swap none swap";
        let find = |directory: &str, mounted| unmounted(Path::new(directory), configured, mounted);
        assert_eq!(find("/mnt/my nas/outlast", "/dev/b /mnt xfs"), Some("/mnt/my nas".into()));
        assert_eq!(find("/mnt/my nas/outlast", "nas:/a /mnt/my\\040nas nfs"), None);
        assert_eq!(["/mnt/my nas2", "/old/outlast"].map(|it| find(it, "/dev/b /mnt xfs")), [None, None]);
    }
}
