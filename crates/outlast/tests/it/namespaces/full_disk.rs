//! Tests a single node on a full file system, which requires permission to mount one.
//!
//! The parent module covers a full disk in a cluster.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::broken_disk::{ANY_PORT, start_and_finish_some};
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, dev};

#[test]
fn full_disk_rejects_writes_loses_nothing_and_recovers_when_space_is_freed() {
    let scratch = Scratch::new();
    let (mount, data) = (scratch.join("mount"), scratch.join("mount/data"));
    std::fs::create_dir_all(&mount).expect("the scratch directory can be written to");
    // A size-limited file system that only the server sees, and that ends with it.
    let server = dev(&data, ANY_PORT, ANY_PORT);
    let mut command = Command::new("unshare");
    command.args(["--mount", "--map-root-user", "sh", "-c"]);
    command.arg("mount -t tmpfs -o size=512m none \"$1\" && shift && exec \"$@\"").arg("sh").arg(&mount);
    command.arg(server.get_program()).args(server.get_args());
    let program = Program::start(&mut command);
    let seen = PathBuf::from(format!("/proc/{}/root{}", program.id(), data.display()));
    let server = Server::ready(&seen, program);
    start_and_finish_some(&server);
    let ballast = seen.parent().expect("data is inside the mount").join("ballast");
    fill(&ballast);
    let accepted = scratch.join("accepted");
    let refused =
        Program::start(python("disk_full.py").args([&server.grpc(), "until-refused"]).arg(&accepted))
            .succeeded();
    assert!(refused.contains("refused"), "{refused}");
    std::fs::remove_file(&ballast).expect("our own file can be removed");
    Program::start(python("disk_full.py").args([&server.grpc(), "until-accepted"]).arg(&accepted))
        .succeeded();
}

/// Writes a file until the disk is full.
pub(super) fn fill(path: &Path) {
    let mut file = File::create(path).expect("there is room for a name");
    let block = vec![0xff; 1 << 16];
    while file.write_all(&block).is_ok() {}
    let mut last = || file.write_all(&[0xff]);
    while last().is_ok() {}
}
