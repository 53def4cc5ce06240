//! Finds the descendants of a shim in `/proc`, and records them so that they can be killed if the shim dies.

#![expect(clippy::disallowed_methods, reason = "reads the process table, not data")]

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::process::{Pid, Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};

use super::cgroup::Cgroup;

/// Parses a file of a process. `None` if the process has ended.
pub(super) fn read<T: FromRead>(pid: Pid, file: &str) -> Option<T> {
    let bytes = fs::read(format!("/proc/{}/{file}", pid.as_raw_nonzero())).ok()?;
    // The parser needs UTF-8, and the kernel may cut a process's name inside a character.
    T::from_read(String::from_utf8_lossy(&bytes).as_bytes()).ok()
}

fn stat(pid: Pid) -> Option<Stat> {
    read(pid, "stat")
}

pub(super) fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse::<i32>().ok().filter(|it| *it > 0)?)
}

/// Empty on systems without `/proc`.
pub(super) fn children(pid: Pid) -> Vec<Pid> {
    if !Path::new("/proc/thread-self/children").exists() {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let all = entries.filter_map(|it| parse_pid(it.file_name().to_str()?));
        return all.filter(|it| parent(*it) == Some(pid)).collect();
    }
    let threads =
        fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).into_iter().flatten().flatten();
    let listed: String = threads.flat_map(|it| fs::read_to_string(it.path().join("children"))).collect();
    listed.split_whitespace().filter_map(parse_pid).collect()
}

pub(super) fn parent(pid: Pid) -> Option<Pid> {
    Pid::from_raw(stat(pid)?.ppid.max(0))
}

pub(super) fn descendants(root: Pid) -> Vec<Pid> {
    walk(children(root), |_| {})
}

/// The processes and their descendants. Each is visited before its children are listed.
fn walk(mut open: Vec<Pid>, visit: fn(Pid)) -> Vec<Pid> {
    let mut found = Vec::new();
    while let Some(pid) = open.pop() {
        if !found.contains(&pid) {
            visit(pid);
            found.push(pid);
            open.extend(children(pid));
        }
    }
    found
}

/// A process id with its start time, which tells it from a later process with that id.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Identity(i32, String);

impl Identity {
    fn of(pid: Pid) -> Option<Self> {
        Some(Self(pid.as_raw_nonzero().get(), stat(pid)?.starttime.to_string()))
    }

    fn find(&self) -> Option<Pid> {
        Pid::from_raw(self.0.max(0)).filter(|pid| Self::of(*pid).as_ref() == Some(self))
    }
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// The processes of one shim, in a file named after it. It is not synced, since none of them outlives the kernel.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(skip)]
    path: PathBuf,
    boot: String,
    shim: Option<Identity>,
    cgroup: Option<Cgroup>,
    processes: Vec<Identity>,
}

impl Record {
    pub(super) fn new(directory: &Path, cgroup: Option<Cgroup>) -> Self {
        drop(fs::DirBuilder::new().mode(0o700).create(directory));
        let path = directory.join(std::process::id().to_string());
        Self { path, boot: boot_id(), shim: Identity::of(getpid()), cgroup, processes: Vec::new() }
    }

    /// A full disk must not stop the service, so errors are ignored.
    pub(super) fn update(&mut self, processes: &[Pid]) {
        let processes: Vec<_> = processes.iter().copied().filter_map(Identity::of).collect();
        if processes != self.processes {
            self.processes = processes;
            let (partial, bytes) =
                (self.path.with_extension("partial"), serde_json::to_vec(&*self).unwrap_or_default());
            drop(fs::write(&partial, bytes).and_then(|()| fs::rename(&partial, &self.path)));
        }
    }
}

/// Kills the recorded processes of shims that have ended, with their descendants, and removes those records.
pub(super) fn kill_orphans(directory: &Path) {
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()) {
        let Some(record) = fs::read(&path).ok().and_then(|it| serde_json::from_slice::<Record>(&it).ok())
        else {
            continue;
        };
        if record.boot == boot_id() {
            if record.shim.and_then(|it| stat(it.find()?)).is_some_and(|it| it.state != 'Z') {
                continue;
            }
            // A stopped process cannot fork, and its children keep their parent.
            let stop = |pid| kill_process(pid, Signal::STOP).unwrap_or_default();
            for pid in walk(record.processes.iter().filter_map(Identity::find).collect(), stop) {
                let _ended = kill_process(pid, Signal::KILL);
            }
            if record.cgroup.is_some_and(|it| !it.remove()) {
                continue;
            }
        }
        drop(fs::remove_file(path));
    }
}
