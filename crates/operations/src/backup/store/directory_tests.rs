//! A backup directory on the real file system: atomic writes, a missing mount, and permissions.

#![expect(clippy::disallowed_methods, reason = "the tests inspect real files")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use archive::{Error, Listed, Store as _};

use super::Client as _;
use super::directory::Directory;

pub(super) struct MountPoint(pub(super) PathBuf);

impl MountPoint {
    pub(super) fn new(name: &str, mode: u32) -> Self {
        let mount = Self(std::env::temp_dir().join(format!("outlast-store-{}-{name}", std::process::id())));
        fs::create_dir(&mount.0).unwrap();
        mount.set_mode("", mode);
        mount
    }

    pub(super) fn store(&self) -> Directory {
        Directory::new(&self.0, Duration::from_secs(60))
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.0.join(name)).unwrap().permissions().mode() & 0o777
    }

    fn set_mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.0.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
}

impl Drop for MountPoint {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

#[tokio::test]
async fn objects_are_created_once_replaced_listed_and_deleted() {
    let mount = MountPoint::new("objects", 0o700);
    let store = mount.store();
    store.initialize().await.unwrap();
    assert_eq!(store.create("links/h/1", "first".into()).await, Ok(true));
    assert_eq!(store.create("links/h/1", "second".into()).await, Ok(false));
    assert_eq!(store.get("links/h/1").await, Ok(Some("first".into())));
    fs::write(mount.0.join("links/h/2#1"), "left by a crash").unwrap();
    for content in ["old", "newer"] {
        store.put("links/h/2", content.into()).await.unwrap();
    }
    assert_eq!(store.list("links/h", "1").await, Ok(vec![Listed { name: "2".into(), bytes: 5 }]));
    assert_eq!(fs::read_dir(mount.0.join("links/h")).unwrap().count(), 3);
    for _ in 0..2 {
        store.delete("links/h/1").await.unwrap();
    }
    assert_eq!(store.get("links/h/1").await, Ok(None));
    assert_eq!(store.list("catalogs", "").await, Ok(Vec::new()));
    store.put("links/../x", "inside".into()).await.unwrap();
    assert!(mount.0.join("links/%2E%2E/x").exists());
}

#[tokio::test]
async fn a_bare_mount_point_fails_every_request_and_stays_empty() {
    let mount = MountPoint::new("bare", 0o755);
    for store in [mount.store(), Directory::new(&mount.0.join("below"), Duration::from_secs(60))] {
        for error in [
            store.get("data/a/superseded").await.err(),
            store.list("archives", "").await.err(),
            store.put("archives/a", "x".into()).await.err(),
            store.create("links/h/1", "x".into()).await.err(),
            store.delete("probes/1").await.err(),
        ] {
            assert!(
                matches!(&error, Some(Error::WrongStore { why, .. }) if why.contains("holds no backup")),
                "{error:?}"
            );
        }
    }
    assert_eq!(fs::read_dir(&mount.0).unwrap().count(), 0);
}

#[tokio::test]
async fn a_store_without_the_archive_rejects_its_objects() {
    let mount = MountPoint::new("other", 0o700);
    let store = mount.store();
    store.initialize().await.unwrap();
    store.put("archives/a", "descriptor".into()).await.unwrap();
    assert_eq!(store.create("data/a/1/0/log/1", "x".into()).await, Ok(true));
    assert!(matches!(store.create("data/b/1/0/log/1", "x".into()).await, Err(Error::WrongStore { .. })));
    assert!(!mount.0.join("data/b").exists());
}

#[tokio::test]
async fn old_and_new_folders_are_private_unless_the_directory_is_shared_with_its_group() {
    for (directory, allowed) in [(0o755, 0o700), (0o1777, 0o700), (0o775, 0o770), (0o2750, 0o750)] {
        let mount = MountPoint::new("modes", directory);
        fs::create_dir(mount.0.join("archives")).unwrap();
        mount.set_mode("archives", 0o775);
        mount.store().put("catalogs/1", "secret".into()).await.unwrap();
        assert_eq!((mount.mode(""), mount.mode("archives")), (directory & 0o777, allowed));
        assert_eq!((mount.mode("catalogs") | mount.mode("catalogs/1")) & !allowed, 0);
    }
}

#[tokio::test]
async fn a_drills_folder_is_not_reported_deleted_while_its_store_is_unmounted() {
    let mount = MountPoint::new("drill", 0o700);
    let folder = Directory::new(&mount.0.join("drills/scratch"), Duration::from_secs(60));
    assert!(folder.delete_all().await.is_err());
    mount.store().initialize().await.unwrap();
    folder.delete_all().await.unwrap();
}
