//! Gives each instance a cgroup v2, if the node's own cgroup is delegated to it.
//!
//! A cgroup that passes a controller on cannot hold processes, so the node and its shims live in the child `node`.

#![expect(clippy::disallowed_methods, reason = "the kernel's interface, not data")]

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

const MOUNT: &str = "/sys/fs/cgroup";
const NODE: &str = "node";

fn own() -> Option<PathBuf> {
    let listed = fs::read_to_string("/proc/self/cgroup").ok()?;
    Some(Path::new(MOUNT).join(listed.lines().find_map(|line| line.strip_prefix("0::/"))?))
}

fn read(cgroup: &Path, file: &str) -> String {
    fs::read_to_string(cgroup.join(file)).unwrap_or_default()
}

/// The lowest memory limit that applies to the node.
pub(super) fn node_limit() -> Option<u64> {
    let own = own()?;
    let levels = own.ancestors().take_while(|it| it.starts_with(MOUNT));
    levels.filter_map(|it| read(it, "memory.max").trim().parse::<u64>().ok()).min()
}

/// Write access is not enough, since root has it everywhere. systemd sets this attribute for `Delegate=`.
fn is_delegated(cgroup: &Path) -> bool {
    let mut value = [0_u8; 1];
    rustix::fs::getxattr(cgroup, "user.delegate", &mut value[..]).is_ok() && value == *b"1"
}

/// Prepares the node's cgroup for instances, and returns it. The error says why it cannot be used.
pub(super) fn take_delegated() -> io::Result<PathBuf> {
    let mut root = own().ok_or_else(|| io::Error::other("there is no cgroup v2"))?;
    if root.ends_with(NODE) {
        root.pop();
    }
    if !is_delegated(&root) || !read(&root, "cgroup.controllers").contains("memory") {
        return Err(io::Error::other("no cgroup v2 with the memory controller is delegated to the node"));
    }
    // The parent is the upgrade launcher, if there is one.
    let ours = [std::process::id(), std::os::unix::process::parent_id()];
    let members = read(&root, "cgroup.procs");
    if !members.lines().all(|pid| pid.parse::<u32>().is_ok_and(|pid| ours.contains(&pid))) {
        return Err(io::Error::other("the node shares its cgroup with other programs"));
    }
    fs::create_dir_all(root.join(NODE))?;
    members.lines().try_for_each(|pid| fs::write(root.join(NODE).join("cgroup.procs"), pid))?;
    fs::write(root.join("cgroup.subtree_control"), "+memory")?;
    Ok(root)
}

/// The cgroup of one process tree.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates it and moves this process in, so that a child is limited from its first instruction.
    pub(super) fn enter(root: &Path, limit: Option<u64>) -> io::Result<Self> {
        let path = root.join(format!("service-{}", std::process::id()));
        drop(fs::remove_dir(&path));
        fs::create_dir(&path)?;
        if let Some(limit) = limit {
            fs::write(path.join("memory.max"), limit.to_string())?;
            fs::write(path.join("memory.oom.group"), "1")?;
            // The file is missing in kernels without swap.
            drop(fs::write(path.join("memory.swap.max"), "0"));
        }
        fs::write(path.join("cgroup.procs"), "0")?;
        Ok(Self(path))
    }

    /// Moves this process back to the node.
    pub(super) fn leave(&self) -> io::Result<()> {
        fs::write(self.0.with_file_name(NODE).join("cgroup.procs"), "0")
    }

    /// Whether the kernel killed a process because of this cgroup's limit.
    pub(super) fn hit_limit(&self) -> bool {
        let events = read(&self.0, "memory.events");
        let has_happened =
            |name| events.lines().filter_map(|it| it.split_once(' ')).any(|it| it.0 == name && it.1 != "0");
        has_happened("oom") && has_happened("oom_kill")
    }

    /// Kills its processes. False if the cgroup remains, because some have yet to end.
    pub(super) fn remove(&self) -> bool {
        drop(fs::write(self.0.join("cgroup.kill"), "1"));
        fs::remove_dir(&self.0).is_ok() || !self.0.exists()
    }
}
