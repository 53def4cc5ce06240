//! The files that a service leaves on its node.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::cluster::free;
use crate::scratch::Scratch;
use crate::server::dev;
use crate::until::until_with_backoff;

#[test]
fn leftovers_are_deleted_although_read_only_and_a_failure_is_reported_and_retried() {
    let scratch = Scratch::new();
    let [version, obstacle] =
        ["outlast-v1-1.0", "outlast-v2-2.removed"].map(|name| scratch.join("services/purged").join(name));
    fs::create_dir_all(version.join("vendor")).unwrap();
    fs::write(version.join("vendor/data"), "").unwrap();
    fs::set_permissions(version.join("vendor"), Permissions::from_mode(0o555)).unwrap();
    // Not even root can delete a file as a directory.
    fs::write(&obstacle, "").unwrap();
    let mut command = dev(&scratch.join("data"), &free(), &free());
    command.envs([ENABLED, SAME_USER]).env("OUTLAST_HOSTING__DIRECTORY", scratch.join("services"));
    let server = Server::ready(&scratch.join("data"), Program::start(&mut command));
    create(&server, "app --instances 1 --wait", &["sleep", "600"]);

    let left = |service: &str| fs::read_dir(scratch.join("services").join(service)).unwrap().count();
    until_it_is(|| left("purged"), |left| *left == 1);
    until_with_backoff(|| {
        let warnings = server.status()["warnings"].to_string();
        if warnings.contains(&format!("cannot remove {}", obstacle.display())) {
            Ok(())
        } else {
            Err(warnings)
        }
    });
    fs::remove_file(&obstacle).unwrap();
    fs::create_dir(&obstacle).unwrap();
    until_it_is(|| left("purged"), |left| *left == 0);
    assert_eq!(left("app"), 1);
}
