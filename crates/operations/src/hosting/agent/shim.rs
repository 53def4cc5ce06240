//! The parent process of a hosted instance. It ensures that no process outlives the instance or its node.
//!
//! The node runs its own binary as the shim and writes a `Launch` line to its standard input. A second line asks for
//! a graceful stop. End of file, which also follows the node's death, kills at once. The shim prints the process id
//! and later an `Exit`, and gives the service its standard error for all output.
//!
//! The shim stays the node's user, so a service under `hosting.user` cannot signal it. It starts the service through
//! one more run of this binary, which asks Linux for SIGKILL on the shim's death and then executes the command.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, wait, waitpid};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::oneshot;

/// The first argument of the binary that selects [`main`].
pub const ARGUMENT: &str = "service-shim";
/// The status of a command that could not be executed, as in shells.
const CANNOT_RUN: u8 = 127;

/// A process to start. It travels through a pipe, because it contains secrets.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) command: Vec<String>,
    pub(super) environment: BTreeMap<String, String>,
    pub(super) directory: PathBuf,
    /// User and group id, unless they are the node's.
    pub(super) user: Option<(u32, u32)>,
    pub(super) stop_timeout: Duration,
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

/// Runs the shim or, given the shim's process id and a command, executes that command.
pub fn main(arguments: &[OsString]) -> ExitCode {
    if let [shim, program, arguments @ ..] = arguments {
        #[cfg(target_os = "linux")]
        let _best_effort = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
        if shim.to_str() == Some(std::os::unix::process::parent_id().to_string().as_str()) {
            let error = Command::new(program).args(arguments).exec();
            // An unreadable directory in PATH turns "not found" into "permission denied".
            let hint = if program.to_string_lossy().contains('/') {
                ""
            } else {
                "; check that it is in the node's PATH, or give its path"
            };
            drop(writeln!(io::stderr(), "cannot run {program:?}: {error}{hint}"));
        }
        return ExitCode::from(CANNOT_RUN);
    }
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
    let _best_effort = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
    let (stop, closed) = watch_pipe()?;
    let pid = spawn(&launch)?;
    drop(writeln!(io::stdout(), "{}", pid.as_raw_nonzero()));
    let stop_in_time = async {
        if stop.await.is_ok() {
            let _already_empty = kill_process_group(pid, Signal::TERM);
            tokio::time::sleep(launch.stop_timeout).await;
        }
    };
    let exit = tokio::select! {
        biased;
        exit = reap_until(pid, &mut child_exits) => exit,
        _closed = closed => Exit::Signal(Signal::KILL.as_raw()),
        () = stop_in_time => Exit::StopTimeout(launch.stop_timeout),
    };
    kill_tree(pid);
    Ok(serde_json::to_string(&exit)?)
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

fn spawn(launch: &Launch) -> io::Result<Pid> {
    let mut command = command()?;
    command.arg(std::process::id().to_string()).args(&launch.command).envs(&launch.environment);
    command.current_dir(&launch.directory).stdin(Stdio::null()).stdout(io::stderr()).process_group(0);
    if let Some((user, group)) = launch.user {
        command.uid(user).gid(group);
    }
    let explain =
        |error: io::Error| io::Error::other(format!("{error}, in working directory {:?}", launch.directory));
    command.spawn().map(|child| Pid::from_child(&child)).map_err(explain)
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
        let mut killed = children();
        killed.retain(|child| kill_process(*child, Signal::KILL).is_ok());
        if killed.is_empty() {
            return;
        }
        for child in killed {
            let _reaped = waitpid(Some(child), WaitOptions::empty());
        }
    }
}

/// Empty on systems without `/proc`.
#[expect(clippy::disallowed_methods, reason = "reads the process table, not data")]
fn children() -> Vec<Pid> {
    let parent_line = format!("\nPPid:\t{}\n", std::process::id());
    let child = |entry: std::fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let status = std::fs::read(entry.path().join("status")).ok()?;
        String::from_utf8_lossy(&status).contains(&parent_line).then_some(pid)
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
