//! Where a program of a test runs: on this machine as it is, or on a machine of its own as far as network and clock
//! are concerned.
//!
//! Not here: what such machines are made of (`namespaces`).

use std::path::PathBuf;
use std::process::Command;

/// A test host with its own network namespace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Host {
    /// A process in the network of this host; none: the network of the test.
    pub(crate) network: Option<u32>,
    /// What the wall clock of this host says, for whoever asks it through this library.
    pub(crate) clock: Option<Clock>,
}

/// A wall clock that can be set.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// `libfaketime`, which programs ask instead of the kernel.
    pub(crate) library: PathBuf,
    /// The file that says how wrong the clock is.
    pub(crate) file: PathBuf,
}

impl Host {
    /// The same command, run on this host. It has the same process id.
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

    /// The same command, run on this host and by its clock.
    pub(crate) fn run_by_its_clock(&self, command: Command) -> Command {
        let mut there = self.run(command);
        if let Some(Clock { library, file }) = &self.clock {
            there.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", file);
            // The file is read again each time, and clocks that only go forward are left alone.
            there.envs([("FAKETIME_NO_CACHE", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
        }
        there
    }
}
