//! Runs the binary that `outlast cluster upgrade` has selected, and reverts it if it fails.
//!
//! A node normally has no launcher. At its first upgrade the server process becomes one, keeping its process id, and
//! the server runs as its child. The launcher is thus always a binary that has worked on this machine.

use std::io::{self, IsTerminal as _};
use std::os::unix::process::CommandExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use cli::failed::{Exit, Failed};
use cli::output::note;
use node::Platform;
use operations::upgrade::binaries::{Binaries, Failure, Selection};
use runtime::config::Config;
use runtime::observe::codes;
use rustix::process::{Pid, Signal, getpid, kill_process};
use tokio::signal::unix::{self, SignalKind, signal};

/// Marks the launcher's child, and holds the hash of its binary. Releases share this name.
const CHILD_VARIABLE: &str = "OUTLAST_LAUNCHED";

fn child_hash() -> Option<String> {
    std::env::var(CHILD_VARIABLE).ok()
}

pub(super) fn binaries(config: &Config) -> Binaries {
    Binaries::new(config, child_hash())
}

fn failed(binaries: &Binaries, error: &io::Error) -> Failed {
    Failed::new(Exit::Failure, &codes::LAUNCHER_FAILED, format!("{}: {error}", binaries.dir().display()))
}

/// Supervises the selected binary until it ends. `None` means that this process should serve.
pub(super) fn run(binaries: &Binaries) -> Result<Option<Exit>, Failed> {
    let launch = || -> io::Result<Option<Exit>> {
        if child_hash().is_some() {
            return std::thread::Builder::new()
                .name("launcher-watch".to_owned())
                .spawn(die_with_launcher)
                .map(|_| None);
        }
        if binaries.selection()?.is_none() {
            return Ok(None);
        }
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(supervise(binaries))
    };
    launch().map_err(|error| failed(binaries, &error))
}

/// Standard input closes only if the launcher was killed, and that was meant for the server.
fn die_with_launcher() {
    let _closed = io::copy(&mut io::stdin(), &mut io::sink());
    let _killed = kill_process(getpid(), Signal::KILL);
}

/// Hands over to the launcher after the server has stopped for an upgrade.
pub(super) fn restart(binaries: &Binaries) -> Result<Exit, Failed> {
    if child_hash().is_some() {
        return Ok(Exit::Done);
    }
    let error = match selection(binaries) {
        Ok(it) => {
            std::process::Command::new(binaries.path(&it.installed)).args(std::env::args_os().skip(1)).exec()
        }
        Err(error) => error,
    };
    Err(failed(binaries, &error))
}

fn selection(binaries: &Binaries) -> io::Result<Selection> {
    binaries.selection()?.ok_or_else(|| io::Error::other("the selection file was removed"))
}

async fn supervise(binaries: &Binaries) -> io::Result<Option<Exit>> {
    // A second launcher would mistake the locked data directory for a broken binary.
    let lock = Platform::real().disk.lock(&binaries.dir().join("lock"));
    let _lock = lock.map_err(|error| io::Error::other(format!("cannot lock: {error}")))?;
    let (own, mut current) = (binaries.running().await?, selection(binaries)?);
    if current.installed != own {
        note("the installed binary has changed; it replaces the one that `outlast cluster upgrade` selected");
        current =
            Selection { installed: own.to_owned(), selected: own.to_owned(), trial: None, failure: None };
        binaries.store(&current)?;
    }
    let mut signals = Signals::install()?;
    while current.selected != own {
        note(&format!("launcher: starting {}", binaries.path(&current.selected).display()));
        let ended = run_child(binaries, &current, &mut signals).await;
        let after = selection(binaries)?;
        if signals.is_stopping {
            return exit_of(ended?).map(Some);
        }
        if after.selected != current.selected {
            current = after;
            continue;
        }
        // A binary that has started and then exits cleanly was stopped on purpose.
        let is_clean = ended.as_ref().is_ok_and(ExitStatus::success);
        let Some(trial) = after.trial.filter(|it| it.timeout_ms.is_some() || !is_clean) else {
            return exit_of(ended?).map(Some);
        };
        let cause = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
        let reason =
            format!("the launcher reverted binary {:.12} ({cause}); see the node's log", current.selected);
        note(&format!("{}: {reason}", codes::UPGRADE_FAILED));
        let failure = Some(Failure { attempt: trial.attempt, reason });
        current = Selection { installed: after.installed, selected: trial.fallback, trial: None, failure };
        binaries.store(&current)?;
    }
    Ok(None)
}

/// The child has printed its own error. Service managers do not restart after a usage error, so that code is kept.
fn exit_of(status: ExitStatus) -> io::Result<Exit> {
    match status.code() {
        Some(0) => Ok(Exit::Done),
        Some(2) => Ok(Exit::Usage),
        Some(130) => Ok(Exit::Interrupted),
        Some(_) => Ok(Exit::Failure),
        None => Err(io::Error::other(format!("the server ended with {status}"))),
    }
}

struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    is_stopping: bool,
}

impl Signals {
    fn install() -> io::Result<Self> {
        if !io::stdin().is_terminal() && !io::stderr().is_terminal() {
            // Ignored as in the server. The handler outlives the stream.
            drop(signal(SignalKind::hangup())?);
        }
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            is_stopping: false,
        })
    }
}

async fn run_child(
    binaries: &Binaries,
    current: &Selection,
    signals: &mut Signals,
) -> io::Result<ExitStatus> {
    let mut command = tokio::process::Command::new(binaries.path(&current.selected));
    command.args(std::env::args_os().skip(1)).env(CHILD_VARIABLE, &current.selected);
    // In its own process group, so that Ctrl-C reaches it once and not twice.
    let mut child = command.stdin(Stdio::piped()).process_group(0).kill_on_drop(true).spawn()?;
    let _lifeline = child.stdin.take();
    let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    let mut timeout = current.trial.as_ref().and_then(|it| it.timeout_ms).map(Duration::from_millis);
    loop {
        tokio::select! {
            biased;
            () = super::wait_for_signal(&mut signals.interrupt, &mut signals.terminate) => {
                signals.is_stopping = true;
                let _exited = pid.map(|pid| kill_process(pid, Signal::TERM));
            }
            status = child.wait() => return status,
            () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => {
                let waited = timeout.take().unwrap_or_default();
                if selection(binaries).is_ok_and(|it| it == *current) {
                    child.kill().await?;
                    return Err(io::Error::other(format!("it did not reach the catalog within {waited:?}")));
                }
            }
        }
    }
}
