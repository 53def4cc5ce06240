//! The node's end of a [`shim`]. Dropping a [`Process`] closes the shim's pipe, which kills the process tree.

use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinSet;

use super::StopMode;
use super::output::Output;
use super::shim::{self, Exit, Launch};
use super::tree;

/// How long to wait for the last output of a process that has ended.
const OUTPUT_WAIT: Duration = Duration::from_secs(2);

pub(super) struct Process {
    shim: Child,
    reports: Lines<BufReader<ChildStdout>>,
    collector: JoinSet<()>,
    pid: u32,
    exit: Option<Exit>,
    records: Option<PathBuf>,
}

impl Process {
    /// Without `output`, what the process prints is discarded.
    pub(super) async fn start(launch: &Launch, output: Option<Arc<Output>>) -> Result<Self, String> {
        let program = launch.command.first().map_or("", String::as_str);
        Self::spawn(launch, output).await.map_err(|why| format!("cannot run {program:?}: {why}"))
    }

    async fn spawn(launch: &Launch, output: Option<Arc<Output>>) -> std::io::Result<Self> {
        let mut command = Command::from(shim::command()?);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shim =
            command.stderr(if output.is_some() { Stdio::piped() } else { Stdio::null() }).spawn()?;
        let mut collector = JoinSet::new();
        if let Some((output, pipe)) = output.zip(shim.stderr.take()) {
            collector.spawn(output.collect(pipe));
        }
        let request = serde_json::to_string(launch)? + "\n";
        shim.stdin.as_mut().expect("it is piped").write_all(request.as_bytes()).await?;
        let mut reports = BufReader::new(shim.stdout.take().expect("it is piped")).lines();
        let line = reports.next_line().await?.unwrap_or_else(|| Exit::ShimLost.to_string());
        let Ok(pid) = line.parse() else { return Err(std::io::Error::other(line)) };
        Ok(Self { shim, reports, collector, pid, exit: None, records: launch.records.clone() })
    }

    pub(super) fn pid(&self) -> u32 {
        self.pid
    }

    /// The ancestor of all its processes.
    pub(super) fn shim(&self) -> Option<Pid> {
        Pid::from_raw(i32::try_from(self.shim.id()?).ok()?)
    }

    /// Waits until the process tree has ended. Cancel safe.
    pub(super) async fn wait(&mut self) -> Exit {
        if let Some(exit) = self.exit {
            return exit;
        }
        let line = self.reports.next_line().await.ok().flatten().unwrap_or_default();
        let exit = serde_json::from_str(&line).unwrap_or(Exit::ShimLost);
        if exit == Exit::ShimLost
            && let Some(group) = i32::try_from(self.pid).ok().and_then(Pid::from_raw)
        {
            let _already_empty = kill_process_group(group, Signal::KILL);
        }
        *self.exit.insert(exit)
    }

    /// Ends the process unless it has ended, and collects the rest of its output.
    pub(super) async fn stop(mut self, mode: StopMode) -> Exit {
        match self.shim.stdin.as_mut() {
            Some(pipe) if mode == StopMode::Graceful => drop(pipe.write_all(b"stop\n").await),
            Some(_) | None => self.shim.stdin = None,
        }
        let exit = self.wait().await;
        drop(self.shim.wait().await);
        if let Some(records) = self.records.take() {
            drop(tokio::task::spawn_blocking(move || tree::kill_orphans(&records)).await);
        }
        drop(tokio::time::timeout(OUTPUT_WAIT, self.collector.join_next()).await);
        exit
    }
}
