//! Workers, clients and the peers' servers as child processes.

use std::fs::File;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use crate::process::fresh_directory;

const START_MAX: Duration = Duration::from_secs(120);

/// A process in a temporary working directory. Dropping it kills the process and removes the directory.
pub(super) struct Child {
    pub(super) process: std::process::Child,
    directory: PathBuf,
    name: String,
}

impl Child {
    /// Workers and clients exit when their standard input closes, so it is a pipe that this process holds.
    pub(super) fn spawn(command: &mut Command, stdout: Option<Stdio>) -> Result<Self> {
        let (directory, name) = (fresh_directory(), command.get_program().display().to_string());
        std::fs::create_dir(&directory)?;
        let log = File::create(directory.join("log"))?;
        command.stdin(Stdio::piped()).stderr(log.try_clone()?).stdout(stdout.unwrap_or_else(|| log.into()));
        match command.current_dir(&directory).env("HOME", &directory).spawn() {
            Ok(process) => Ok(Self { process, directory, name }),
            Err(error) => {
                std::fs::remove_dir_all(&directory)?;
                bail!("start {name}: {error}")
            }
        }
    }

    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    pub(super) fn check_running(&mut self) -> Result<()> {
        match self.process.try_wait()? {
            Some(status) => bail!("{} ended with {status}:\n{}", self.name, self.log()),
            None => Ok(()),
        }
    }

    /// Repeats `probe` until it succeeds, the process ends or the start has taken too long.
    pub(super) async fn ready<T>(&mut self, probe: impl AsyncFn(&Self) -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + START_MAX;
        loop {
            match probe(self).await {
                Ok(value) => return Ok(value),
                Err(error) if Instant::now() > deadline => {
                    bail!("{} was not ready within {START_MAX:?}: {error:#}\n{}", self.name, self.log())
                }
                Err(_) => self.check_running()?,
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _killed = self.process.kill();
        let _reaped = self.process.wait();
        let _removed = std::fs::remove_dir_all(&self.directory);
    }
}

/// The program that an environment variable names. Its own environment is empty, so that the user's proxies and
/// settings cannot redirect it.
pub(super) fn installed(variable: &str) -> Result<Command> {
    let path = std::env::var_os(variable).with_context(|| {
        format!("{variable} is not set: `cargo xtask bench` installs the program and sets it")
    })?;
    let mut command = Command::new(std::path::absolute(path)?);
    command.env_clear();
    Ok(command)
}

/// Runs a command and returns its trimmed output.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Distinct loopback ports that were free a moment ago.
pub(super) fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let (mut ports, mut listeners) = ([0; N], Vec::new());
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}
