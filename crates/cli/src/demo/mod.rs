//! The demo: a cluster of child processes, workers and clients in this process, and fault injection.
//!
//! - `places`, `doors`: regions and client addresses
//! - `cluster`, `child`, `leaders`: the servers, and which region owns the hub
//! - `customers`, `trickle`, `book`: the clients and their record of orders
//! - `faults`, `scene`: fault injection; `drills`: the disasters that need a recovery
//! - `script`: the `--once` run; `keys`, `terminal`, `screen`, `story`: the interactive run
//! - `verdict`: the result
//!
//! It controls the servers only through the SDK, the HTTP API and signals.

mod book;
mod child;
mod cluster;
mod customers;
mod doors;
mod drills;
mod faults;
mod keys;
mod leaders;
mod places;
mod scene;
mod screen;
mod script;
mod story;
mod terminal;
mod trickle;
mod verdict;

use std::io::{ErrorKind, IsTerminal};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};

use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output::{self, note};
use story::{Reader, Story};
use verdict::Verdict;

/// The demo's options.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) orders: u32,
    pub(crate) is_once: bool,
    pub(crate) keeps_data: bool,
}

/// Runs the demo and prints its verdict.
pub(crate) fn run(plan: Plan, global: &Global) -> Result<Exit, Failed> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failed::local(format!("cannot start the async runtime: {error}")))?;
    let dir = make_dir()?;
    let played = runtime.block_on(async {
        let listen_for = |kind| {
            signal(kind).map_err(|error| Failed::local(format!("cannot install a signal handler: {error}")))
        };
        let (mut terminate, mut hangup) =
            (listen_for(SignalKind::terminate())?, listen_for(SignalKind::hangup())?);
        tokio::select! {
            biased;
            played = play(plan, &dir, global) => played,
            _ = tokio::signal::ctrl_c() => Ok(None),
            _ = terminate.recv() => Ok(None),
            _ = hangup.recv() => Ok(None),
        }
    });
    // Dropping the runtime's tasks kills any remaining server.
    drop(runtime);
    let has_not_passed = matches!(&played, Ok(Some(verdict)) if verdict.exit() != Exit::Done);
    if plan.keeps_data || played.is_err() || has_not_passed {
        note(&format!("data and logs kept in {}", dir.display()));
    } else if let Err(error) = std::fs::remove_dir_all(&dir) {
        note(&format!("{} could not be removed: {error}", dir.display()));
    }
    let Some(verdict) = played? else { return Ok(Exit::Interrupted) };
    output::print(&verdict.text(global.output))?;
    Ok(verdict.exit())
}

async fn play(plan: Plan, dir: &Path, global: &Global) -> Result<Option<Verdict>, Failed> {
    // Without a terminal, run the script.
    let has_keys = !plan.is_once && std::io::stdin().is_terminal();
    let reader = match (has_keys && std::io::stderr().is_terminal(), global.quiet) {
        (true, _) => Reader::Screen,
        (false, true) => Reader::Nobody,
        (false, false) => Reader::Lines,
    };
    let event_log = Arc::new(Story::new(reader));
    let result = if has_keys {
        keys::play(plan, dir, event_log).await
    } else {
        script::play(plan, dir, event_log).await
    };
    result.map(Some)
}

/// Creates a private directory, never reusing one from an earlier run or another user.
fn make_dir() -> Result<PathBuf, Failed> {
    let mut number = 1_u64;
    loop {
        let dir = std::env::temp_dir().join(format!("outlast-demo-{}-{number}", std::process::id()));
        match std::fs::DirBuilder::new().mode(0o700).create(&dir) {
            Ok(()) => return Ok(dir),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(Failed::local(format!("cannot create {}: {error}", dir.display()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_directory_is_not_reused() {
        let dirs = [make_dir(), make_dir()].map(|dir| dir.expect("there is room"));
        assert_ne!(dirs[0], dirs[1]);
        for dir in dirs {
            std::fs::remove_dir(dir).expect("it is empty");
        }
    }
}
