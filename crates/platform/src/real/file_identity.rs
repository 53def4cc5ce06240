//! Tells a file from its copies and snapshots, by facts that only the running Linux kernel assigns.
//!
//! A copy has another inode or change time. A block snapshot keeps both, but needs another mount or boot.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// These can be rolled back while they are mounted.
const REVERTIBLE: [&str; 8] = ["zfs", "nfs", "cifs", "smb", "ceph", "fuse", "lustre", "gpfs"];
/// A counter is a modification time, in microseconds since the year 2000. Some archive formats refuse earlier times.
const COUNTER_ZERO: Duration = Duration::from_secs(946_684_800);

pub(super) fn identity(path: &Path) -> Option<String> {
    let read = |name: &str| fs::read_to_string(name).ok();
    let (mounts, path) = (read("/proc/self/mountinfo")?, fs::canonicalize(path).ok()?);
    let (mount, kind, device) = mount_of(&mounts, &path)?;
    // Mount ids are reused, but each mount of a block device gets a new directory in sysfs.
    let device = fs::canonicalize(format!("/sys/dev/block/{device}")).unwrap_or_default();
    let mounted =
        device.file_name().and_then(|it| fs::metadata(Path::new("/sys/fs").join(kind).join(it)).ok());
    let mount = mounted.map_or_else(|| format!("mount {mount}"), |it| format!("sysfs {}", it.ino()));
    let (boot, file) = (read("/proc/sys/kernel/random/boot_id")?, fs::metadata(&path).ok()?);
    Some(format!(
        "{} {mount} {} {} {}.{}",
        boot.trim(),
        file.dev(),
        file.ino(),
        file.ctime(),
        file.ctime_nsec()
    ))
}

pub(super) fn is_as_written(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| (it.mtime(), it.mtime_nsec()) == (it.ctime(), it.ctime_nsec()))
}

pub(super) fn set_counter(file: &fs::File, value: u64) {
    if file.set_modified(UNIX_EPOCH + COUNTER_ZERO + Duration::from_micros(value)).is_err() {
        // Only a file's owner may choose the time. Any writer can reset it, which voids the stale value.
        drop(file.set_len(0));
    }
}

pub(super) fn counter(file: &fs::File) -> Option<u64> {
    let modified = file.metadata().and_then(|it| it.modified()).ok()?;
    modified.duration_since(UNIX_EPOCH + COUNTER_ZERO).ok()?.as_micros().try_into().ok()
}

/// The id, file system type and device of the innermost mount with `path`, unless it is [`REVERTIBLE`].
fn mount_of<'a>(mounts: &'a str, path: &Path) -> Option<(&'a str, &'a str, &'a str)> {
    let containing = mounts.lines().filter_map(|line| {
        let (mount, source) = line.split_once(" - ")?;
        let (mut fields, kind) = (mount.split(' '), source.split(' ').next()?);
        let (id, device, point) = (fields.next()?, fields.nth(1)?, fields.nth(1)?.replace("\\040", " "));
        path.starts_with(&point).then_some((point.len(), (id, kind, device)))
    });
    let (_, found) = containing.max_by_key(|it| it.0)?;
    (!REVERTIBLE.iter().any(|it| found.1.starts_with(it))).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_counts_unless_it_can_be_rolled_back() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
            2 1 8:16 / /my\\040data rw shared:1 - xfs /dev/sdb rw\n\
            3 1 0:40 / /pool rw - zfs pool rw";
        let found = ["/pools/log", "/my data/log", "/pool/log"].map(|it| mount_of(mounts, Path::new(it)));
        assert_eq!(found, [Some(("1", "ext4", "8:1")), Some(("2", "xfs", "8:16")), None]);
    }
}
