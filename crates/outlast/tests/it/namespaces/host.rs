//! Runs test programs directly, or on an emulated host with its own network and clock.

use std::path::PathBuf;
use std::process::Command;

/// A test host with its own network namespace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Host {
    /// A process in this host's network namespace; `None` uses the test's network.
    pub(crate) network: Option<u32>,
    /// This host's wall clock, for programs that load its library.
    pub(crate) clock: Option<Clock>,
}

/// A wall clock that can be set.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// `libfaketime`, which intercepts clock calls.
    pub(crate) library: PathBuf,
    /// The file that holds the clock offset.
    pub(crate) file: PathBuf,
}

impl Host {
    /// Wraps a command to run on this host, keeping its process id.
    pub(crate) fn run(&self, command: Command) -> Command {
        let Some(network) = self.network else { return command };
        let mut there = Command::new("nsenter");
        there.args(["--net", "--target", &network.to_string(), "--"]);
        there.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => there.env(name, value),
                None => there.env_remove(name),
            };
        }
        there
    }

    /// Like `run`, and also uses the host's clock.
    pub(crate) fn run_by_its_clock(&self, command: Command) -> Command {
        let mut there = self.run(command);
        if let Some(Clock { library, file }) = &self.clock {
            there.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", file);
            // Reread the file on every call, and leave monotonic clocks unchanged.
            there.envs([("FAKETIME_NO_CACHE", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
        }
        there
    }
}
