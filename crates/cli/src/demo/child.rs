//! A demo server: a child process that can be killed and restarted on the same data.
//!
//! It listens on free ports, publishes them in `endpoints.json`, and logs to `server.log`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use runtime::observe::codes;
use tokio::process::Command;

use crate::endpoints::Endpoints;
use crate::failed::{Exit, Failed};

/// How long a server may take to publish its addresses on a busy machine.
const START_MAX: Duration = Duration::from_secs(60);
/// Polling interval for `endpoints.json`.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The parameters for every start of a server.
#[derive(Debug, Clone)]
pub(super) struct Launch {
    /// Holds its data and its log.
    pub(super) dir: PathBuf,
    /// Arguments of `outlast serve`.
    pub(super) arguments: Vec<String>,
    /// Settings, as environment variables.
    pub(super) settings: Vec<(&'static str, String)>,
}

/// A running server.
#[derive(Debug)]
pub(super) struct Child {
    process: tokio::process::Child,
    endpoints: Endpoints,
}

impl Launch {
    pub(super) fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Starts it and waits until it is ready.
    pub(super) async fn start(self) -> Result<Child, Failed> {
        let mut process = self.spawn()?;
        let begun = Instant::now();
        while begun.elapsed() < START_MAX {
            let published =
                Endpoints::read(&self.data()).filter(|published| Some(published.pid) == process.id());
            if let Some(endpoints) = published {
                return Ok(Child { process, endpoints });
            }
            if let Ok(Some(status)) = process.try_wait() {
                return Err(failed(&self.dir, &format!("exited with {status} during startup")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(failed(&self.dir, &format!("did not start within {START_MAX:?}")))
    }

    fn spawn(&self) -> Result<tokio::process::Child, Failed> {
        let system = |error: std::io::Error| Failed::local(format!("cannot start a server: {error}"));
        std::fs::create_dir_all(&self.dir).map_err(system)?;
        let log = std::fs::OpenOptions::new().create(true).append(true).open(log_path(&self.dir));
        let mut command = Command::new(std::env::current_exe().map_err(system)?);
        command.arg("serve").arg("--data").arg(self.data()).args(&self.arguments);
        // A server of the demo must not take settings that were meant for another.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("OUTLAST_") {
                command.env_remove(name);
            }
        }
        command.envs(self.settings.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.map_err(system)?).kill_on_drop(true);
        command.spawn().map_err(system)
    }
}

impl Child {
    /// The gRPC address, for workers and clients.
    pub(super) fn grpc(&self) -> Option<SocketAddr> {
        self.endpoints.grpc.first().copied()
    }

    /// The HTTP address, for the CLI and browsers.
    pub(super) fn http(&self) -> Option<SocketAddr> {
        self.endpoints.http.first().copied()
    }

    /// The gRPC address that requires TLS and authentication.
    pub(super) fn grpc_guarded(&self) -> Option<SocketAddr> {
        self.guarded(&self.endpoints.grpc)
    }

    /// The HTTP address that requires TLS and authentication.
    pub(super) fn http_guarded(&self) -> Option<SocketAddr> {
        self.guarded(&self.endpoints.http)
    }

    fn guarded(&self, listens: &[SocketAddr]) -> Option<SocketAddr> {
        listens.iter().copied().find(|address| self.endpoints.guarded.contains(address))
    }

    /// The peer address.
    pub(super) fn peers(&self) -> Option<SocketAddr> {
        self.endpoints.peers
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(super) async fn kill(mut self) -> Result<(), Failed> {
        self.process.kill().await.map_err(|error| Failed::local(format!("cannot kill a server: {error}")))
    }
}

fn failed(dir: &Path, what: &str) -> Failed {
    let log = log_path(dir);
    let text = std::fs::read_to_string(&log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = lines[lines.len().saturating_sub(8)..].join("\n  ");
    Failed::new(
        Exit::Failure,
        &codes::NOT_READY,
        format!("a demo server {what}; its last log lines:\n  {last}"),
    )
    .not_happened("the demo stopped without a verdict")
    .next(format!("read {}", log.display()))
}

fn log_path(dir: &Path) -> PathBuf {
    dir.join("server.log")
}
