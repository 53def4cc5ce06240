//! Counts the server's user-space instructions per sequence with callgrind.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::child::output;
use super::load::Load;
use super::outlast::{Build, Builds};
use super::system::System;
use crate::process::fresh_directory;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Protocols to count: stock, batched or both
    #[arg(long, value_delimiter = ',', default_value = "stock,batched", hide_possible_values = true)]
    only: Vec<System>,
    /// Sequences to count, after a warm-up of three quarters as many
    #[arg(long, default_value_t = 4_000, value_parser = clap::value_parser!(u32).range(1..))]
    sequences: u32,
    /// Directory for the profiles, by default a new temporary one
    #[arg(long, value_name = "DIR")]
    profiles: Option<PathBuf>,
    #[command(flatten)]
    builds: Builds,
}

pub(super) async fn run(options: &Options) -> Result<()> {
    let is_rust = |system: &System| matches!(system, System::Stock | System::Batched);
    ensure!(options.only.iter().all(is_rust), "--only takes stock, batched or both");
    println!("{}", output(Command::new("valgrind").arg("--version")).context("install Valgrind first")?);
    let directory = options.profiles.clone().unwrap_or_else(fresh_directory);
    std::fs::create_dir_all(&directory).with_context(|| format!("create {}", directory.display()))?;
    for (number, mut build) in options.builds.list()?.into_iter().enumerate() {
        // Callgrind slows the server down. Checkpoints must still come by size, as they do at full speed.
        build.variables.insert(0, ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL".to_owned(), "1h".to_owned()));
        for &system in &options.only {
            println!("{} {}", build.label, system.name());
            let profile = directory.join(format!("{}-{number}.callgrind", system.name()));
            record(&build, system, options.sequences, &profile).await?;
            let text = std::fs::read_to_string(&profile)?;
            let total = text.lines().find_map(|line| line.strip_prefix("totals:"));
            let total: u64 = total.context("the profile has no total")?.trim().parse()?;
            ensure!(total > 0, "callgrind counted nothing: OUTLAST_BIN must be the server, not a script");
            let each = total / u64::from(options.sequences);
            println!("  {each} server instructions per sequence; profile in {}", profile.display());
        }
    }
    Ok(())
}

async fn record(build: &Build, system: System, total: u32, profile: &Path) -> Result<()> {
    let file = format!("--callgrind-out-file={}", profile.display());
    let mut server =
        build.start(&["valgrind", "--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes", &file])?;
    let pid = server.pid().to_string();
    let control = |option: &str| output(Command::new("callgrind_control").arg(option).arg(&pid));
    let (mut application, in_flight) = (build.connect(&server, system)?, system.in_flight());
    println!("  warming up");
    application.run(Load::Counted { in_flight, total: total - total / 4 }).await?;
    println!("  counting {total} sequences");
    control("--instr=on")?;
    application.run(Load::Counted { in_flight, total }).await?;
    let answer = control("--dump")?;
    server.kill()?;
    std::fs::rename(profile.with_extension("callgrind.1"), profile)
        .with_context(|| format!("callgrind wrote no profile: {answer}"))
}
