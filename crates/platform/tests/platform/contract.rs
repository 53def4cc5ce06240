//! Runs the contract suite on a real and a simulated disk.

use std::path::Path;

use platform::fault::SimDisk;
use platform::real::RealDisk;
use platform::testing::suite;
use platform::{Disk as _, Mode};

#[test]
fn real_disk_passes_the_contract() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("contract");
    drop(std::fs::remove_dir_all(&dir));
    std::fs::create_dir_all(&dir).unwrap();
    suite(&RealDisk, &dir);
}

#[test]
fn private_file_is_accessible_only_to_its_owner() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("private");
    drop(std::fs::remove_dir_all(&dir));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("key");
    RealDisk.open(&path, Mode::CreatePrivate).unwrap().write_at(b"secret", 0).unwrap();
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn created_or_restricted_directory_is_inaccessible_to_others() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("closed");
    drop(std::fs::remove_dir_all(&dir));
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    RealDisk.create_dir_all(&dir.join("log")).unwrap();
    assert_eq!((mode(&dir), mode(&dir.join("log"))), (0o700, 0o700));
    for (before, after) in [(0o755, 0o700), (0o750, 0o750)] {
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(before)).unwrap();
        RealDisk.create_dir_all(&dir).unwrap();
        assert_eq!(mode(&dir), before, "it may not be ours alone");
        RealDisk.close_dir(&dir).unwrap();
        assert_eq!(mode(&dir), after);
    }
}

#[test]
fn simulated_disk_passes_the_contract() {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data")).unwrap();
    suite(&disk, Path::new("/data"));
}
