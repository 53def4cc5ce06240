//! The parent process of a hosted instance. It ensures that no process outlives the instance or its node.
//!
//! The node runs its own binary as the shim and writes a `Launch` line to its standard input. A second line asks for
//! a graceful stop. End of file, which also follows the node's death, kills at once. The shim prints the process id
//! and later an `Exit`, and gives the service its standard error for all output.
//!
//! The shim stays the node's user, so a service under `hosting.user` cannot signal it.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use runtime::config::Value;
use rustix::process::{
    Pid, Signal, WaitOptions, getpgid, getpid, kill_process, kill_process_group, test_kill_process_group,
    wait, waitpid,
};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;

use super::cgroup::Cgroup;
use super::memory;
use super::tree::{self, Record};

/// The first argument of the binary that selects [`main`].
pub const ARGUMENT: &str = "service-shim";
/// How often the shim lists its descendants and measures their memory.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A process to start. It travels through a pipe, because it contains secrets.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) command: Vec<String>,
    pub(super) environment: BTreeMap<String, String>,
    pub(super) directory: PathBuf,
    /// User and group id, unless they are the node's.
    pub(super) user: Option<(u32, u32)>,
    pub(super) stop_timeout: Duration,
    pub(super) memory_limit: Option<u64>,
    /// The delegated cgroup. Without one, the shim enforces the limit itself.
    pub(super) cgroup_root: Option<PathBuf>,
    /// The directory for the shim's [`Record`].
    pub(super) records: Option<PathBuf>,
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Exit {
    #[error("exited with status {0}")]
    Status(i32),
    #[error("ended by signal {0}")]
    Signal(i32),
    #[error("killed, because it was still running {0:?} after SIGTERM")]
    StopTimeout(Duration),
    #[error("killed, because it exceeded its memory limit of {}", Value::Bytes(*.0))]
    OutOfMemory(u64),
    #[error("its shim process ended unexpectedly")]
    ShimLost,
}

/// The path of this binary. On Linux it stays valid after a package manager has replaced the file.
pub(crate) fn own_binary() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}

/// This binary in shim mode, without the node's environment.
pub(super) fn command() -> io::Result<Command> {
    let mut command = Command::new(own_binary()?);
    command.arg0("outlast").arg(ARGUMENT).env_clear();
    Ok(command)
}

/// Runs the shim.
pub fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let report =
        runtime.and_then(|runtime| runtime.block_on(supervise())).unwrap_or_else(|error| error.to_string());
    writeln!(io::stdout(), "{report}").map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn supervise() -> io::Result<String> {
    // The service must neither receive the Ctrl-C of the node's terminal nor be able to open that terminal.
    rustix::process::setsid()?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let launch: Launch = serde_json::from_str(&line)?;
    // A service manager may signal every process of the node's unit. The node then asks for the stop.
    let _ignored = unix::signal(SignalKind::terminate())?;
    let mut child_exits = unix::signal(SignalKind::child())?;
    #[cfg(target_os = "linux")]
    let _best_effort = rustix::process::set_child_subreaper(Some(getpid()));
    let (stop, closed) = watch_pipe()?;
    // If the kernel refuses the cgroup, the shim enforces the limit itself.
    let cgroup = launch.cgroup_root.as_ref().and_then(|root| Cgroup::enter(root, launch.memory_limit).ok());
    let spawned = spawn(&launch);
    cgroup.iter().try_for_each(Cgroup::leave)?;
    let pid = spawned.inspect_err(|_| {
        let _removed = cgroup.as_ref().map(Cgroup::remove);
    })?;
    drop(writeln!(io::stdout(), "{}", pid.as_raw_nonzero()));
    let record = launch.records.as_ref().map(|directory| Record::new(directory, cgroup.clone()));
    let run = async {
        tokio::select! {
            biased;
            Ok(()) = stop => {}
            exit = reap_until(pid, &mut child_exits) => return exit,
        }
        let stopped = tokio::time::timeout(launch.stop_timeout, stop_tree(pid, &mut child_exits)).await;
        stopped.unwrap_or(Exit::StopTimeout(launch.stop_timeout))
    };
    let exit = tokio::select! {
        biased;
        exit = run => exit,
        _closed = closed => Exit::Signal(Signal::KILL.as_raw()),
        exit = watch_tree(record, launch.memory_limit.filter(|_| cgroup.is_none())) => exit,
    };
    kill_tree(pid);
    let exceeded = launch.memory_limit.filter(|_| cgroup.as_ref().is_some_and(Cgroup::hit_limit));
    let _removed = cgroup.as_ref().map(Cgroup::remove);
    Ok(serde_json::to_string(&exceeded.map_or(exit, Exit::OutOfMemory))?)
}

/// Sends SIGTERM to every descendant once, and waits for all. A wrapper often ends before the program that it runs.
async fn stop_tree(main: Pid, child_exits: &mut unix::Signal) -> Exit {
    let mut outside = tree::descendants(getpid());
    outside.retain(|pid| getpgid(Some(*pid)).is_ok_and(|group| group != main));
    let _already_empty = kill_process_group(main, Signal::TERM);
    for pid in outside {
        let _ended = kill_process(pid, Signal::TERM);
    }
    let exit = reap_until(main, child_exits).await;
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            // Only Linux lets the shim adopt orphans.
            Err(_) if test_kill_process_group(main).is_err() => return exit,
            Ok(None) | Err(_) => tokio::time::sleep(STOP_POLL_INTERVAL).await,
        }
    }
}

/// Keeps the record current. Returns only if the descendants exceed `limit`.
async fn watch_tree(mut record: Option<Record>, limit: Option<u64>) -> Exit {
    let mut was_over = false;
    loop {
        let processes = tree::descendants(getpid());
        record.iter_mut().for_each(|it| it.update(&processes));
        // One measurement is not enough: between `vfork` and `exec`, a process counts twice.
        match limit.filter(|limit| memory::exceeds(&processes, *limit)) {
            Some(limit) if was_over => return Exit::OutOfMemory(limit),
            exceeded => was_over = exceeded.is_some(),
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// The first receiver gets a stop request, and the second fails when the pipe closes.
fn watch_pipe() -> io::Result<(oneshot::Receiver<()>, oneshot::Receiver<()>)> {
    let ((request_stop, stop), (open, closed)) = (oneshot::channel(), oneshot::channel::<()>());
    std::thread::Builder::new().spawn(move || {
        if io::stdin().read_line(&mut String::new()).is_ok_and(|bytes| bytes > 0)
            && request_stop.send(()).is_ok()
        {
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
        }
        drop(open);
    })?;
    Ok((stop, closed))
}

#[expect(clippy::disallowed_methods, reason = "the kernel's interface, not data")]
fn spawn(launch: &Launch) -> io::Result<Pid> {
    const OOM_SCORE: &str = "/proc/self/oom_score_adj";
    let (program, arguments) = launch.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(&launch.environment);
    command.current_dir(&launch.directory).stdin(Stdio::null()).stdout(io::stderr()).process_group(0);
    if let Some((user, group)) = launch.user {
        command.uid(user).gid(group);
    }
    platform::real::confine_child(&mut command)?;
    // The child inherits the score. If the machine runs out of memory, the kernel then kills services before the node.
    let own_score = std::fs::read(OOM_SCORE);
    drop(std::fs::write(OOM_SCORE, "1000"));
    let spawned = command.spawn();
    drop(own_score.and_then(|score| std::fs::write(OOM_SCORE, score)));
    spawned.map(|child| Pid::from_child(&child)).map_err(|error| {
        let hint = if program.contains('/') || !launch.directory.is_dir() {
            format!(", in working directory {:?}", launch.directory)
        } else {
            // An unreadable directory in PATH turns "not found" into "permission denied".
            "; check that it is in the node's PATH, or give its path".to_owned()
        };
        io::Error::other(error.to_string() + &hint)
    })
}

/// Reaps children, including adopted ones, until `main` has ended.
async fn reap_until(main: Pid, child_exits: &mut unix::Signal) -> Exit {
    loop {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == main {
                let exited = Exit::Status(status.exit_status().unwrap_or_default());
                return status.terminating_signal().map_or(exited, Exit::Signal);
            }
        }
        child_exits.recv().await;
    }
}

/// Kills the process group, then descendants that left it. Those become the shim's children as their parents die.
fn kill_tree(group: Pid) {
    let _already_empty = kill_process_group(group, Signal::KILL);
    while wait(WaitOptions::NOHANG).is_ok() {
        let mut killed = tree::children(getpid());
        killed.retain(|child| kill_process(*child, Signal::KILL).is_ok());
        if killed.is_empty() {
            return;
        }
        for child in killed {
            let _reaped = waitpid(Some(child), WaitOptions::empty());
        }
    }
}
