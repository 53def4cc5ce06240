//! Benchmarks that compare Outlast with its peers, with another build or with other settings.
//!
//! All run a sequence with server, worker and client in three processes, and verify every output.

mod child;
mod counts;
mod endurance;
mod instructions;
mod load;
mod outlast;
mod python;
mod report;
mod restate;
#[expect(unreachable_pub, reason = "the file is also the library of Restate's handler")]
mod results;
mod rounds;
mod sizing;
mod system;
mod tables;
mod temporal;

use anyhow::Result;

use self::load::Load;
use self::outlast::Builds;
use self::results::{PAYLOADS, Payload};
use self::rounds::Rounds;
use self::system::System;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Comparison {
    /// Compare Outlast with Restate and Temporal
    Peers {
        /// Systems to run
        #[arg(
            long,
            value_delimiter = ',',
            default_value = "stock,restate,batched,python,temporal,stock3,restate3,batched3,backup3,roles"
        )]
        only: Vec<System>,
        /// Results of each step; python and temporal run only with tiny
        #[arg(long, value_delimiter = ',', default_value = "tiny,2k,20k,2k-random,20k-random", value_parser = payload)]
        payloads: Vec<Payload>,
        #[command(flatten)]
        rounds: Rounds,
    },
    /// Measure the server at moderate load from the published Python SDK
    Python {
        /// Sequences started per second in the fixed-rate phase
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        rate: u32,
        #[command(flatten)]
        rounds: Rounds,
    },
    /// Count the server's instructions per sequence with callgrind
    Instructions(instructions::Options),
    /// Measure table bytes per finished sequence
    Tables {
        /// Sequences to run
        #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
        sequences: u32,
        #[command(flatten)]
        builds: Builds,
    },
    /// Check that memory, disk and latency level off on three nodes under steady load
    Endurance(endurance::Options),
    /// Measure the cost of nodes and partitions
    Sizing(sizing::Options),
    /// Plan and restore from a week-old archive in a slow object store
    OldArchive(crate::old_archive::Options),
    /// The Rust worker, which the other commands start
    #[command(hide = true)]
    Worker { protocol: System, addresses: Vec<String> },
}

fn payload(name: &str) -> Result<Payload, String> {
    let found = PAYLOADS.into_iter().find(|payload| payload.name == name);
    found.ok_or_else(|| format!("choose from {}", PAYLOADS.map(|payload| payload.name).join(", ")))
}

impl Comparison {
    pub(crate) async fn run(self) -> Result<()> {
        match self {
            Self::Peers { only, payloads, rounds } => rounds.run(&only, &payloads, None).await,
            Self::Python { rate, rounds } => {
                let paced = Load::FixedRate { per_second: rate, seconds: rounds.seconds };
                rounds.run(&[System::Python], &PAYLOADS[..1], Some(paced)).await
            }
            Self::Instructions(options) => instructions::run(&options).await,
            Self::Tables { sequences, builds } => tables::run(&builds, sequences).await,
            Self::Endurance(options) => Box::pin(endurance::run(&options)).await,
            Self::Sizing(options) => sizing::run(&options).await,
            Self::OldArchive(options) => crate::old_archive::run(&options).await,
            Self::Worker { protocol, addresses } => outlast::run_worker(protocol, &addresses).await,
        }
    }
}
