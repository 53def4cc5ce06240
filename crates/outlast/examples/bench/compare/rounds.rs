//! Runs systems in interleaved rounds, so that changes in the machine's speed affect all of them alike.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::load::Load;
use super::outlast::{Build, Builds};
use super::report::{self, Series};
use super::results::Payload;
use super::system::System;

#[derive(Debug, clap::Args)]
pub(crate) struct Rounds {
    /// Runs of each system, each on a fresh server
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Length of each phase under load; the phase with one in flight takes a quarter of it
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) seconds: u32,
    #[command(flatten)]
    builds: Builds,
}

struct Contender<'a> {
    label: String,
    system: System,
    build: &'a Build,
    payload: Payload,
    phases: Vec<Series>,
}

impl Rounds {
    pub(super) async fn run(
        &self,
        systems: &[System],
        payloads: &[Payload],
        extra: Option<Load>,
    ) -> Result<()> {
        let builds = self.builds.list()?;
        println!("{}", report::machine()?);
        let mut entries = Vec::new();
        for &system in systems {
            let count = if system.layout().is_some() { builds.len() } else { 1 };
            for build in &builds[..count] {
                println!("{}: {}", label(system, build), system.version(build)?);
                entries.push((system, build));
            }
        }
        // The runs that a ratio compares have the same payload, so they are neighbours.
        let mut contenders = Vec::new();
        for &payload in payloads {
            let able = entries.iter().filter(|(system, _)| system.supports(payload));
            contenders.extend(able.map(|&(system, build)| self.contender(system, build, payload, extra)));
        }
        ensure!(!contenders.is_empty(), "python and temporal run only with `--payloads tiny`");
        let mut order: Vec<&mut Contender<'_>> = contenders.iter_mut().collect();
        let mut failed = 0;
        for round in 1..=self.rounds {
            println!("\nround {round} of {}", self.rounds);
            for contender in &mut order {
                if let Err(error) = contender.run(round).await {
                    println!("  {}, {} FAILED: {error:#}", contender.label, contender.payload.name);
                    failed += 1;
                }
            }
            order.reverse();
        }
        let series: Vec<Series> = contenders.into_iter().flat_map(|contender| contender.phases).collect();
        report::print(&series);
        ensure!(failed == 0, "{failed} runs failed and are missing from the tables");
        Ok(())
    }

    fn contender<'a>(
        &self,
        system: System,
        build: &'a Build,
        payload: Payload,
        extra: Option<Load>,
    ) -> Contender<'a> {
        let label = label(system, build);
        let alone = Load::Timed { in_flight: 1, seconds: self.seconds.div_ceil(4) };
        let busy = Load::Timed { in_flight: system.in_flight(), seconds: self.seconds };
        let loads = [alone].into_iter().chain(extra).chain([busy]);
        let phases = loads
            .map(|load| Series {
                label: label.clone(),
                build: build.label.clone(),
                system,
                payload,
                load,
                samples: BTreeMap::new(),
            })
            .collect();
        Contender { label, system, build, payload, phases }
    }
}

fn label(system: System, build: &Build) -> String {
    match system.layout() {
        Some(_) => format!("{} {}", build.label, system.name()),
        None => system.name().to_owned(),
    }
}

impl Contender<'_> {
    async fn run(&mut self, round: u32) -> Result<()> {
        let mut deployment = self.system.start(self.build, self.payload).await?;
        // The first pass waits for the worker and every partition; the second is the warm-up.
        for seconds in [0, 1] {
            deployment
                .application
                .run(Load::Timed { in_flight: self.system.in_flight() / 8, seconds })
                .await?;
        }
        for phase in &mut self.phases {
            let sample = deployment.measure(phase.load).await?;
            println!(
                "  {}, {}: {:.1} per CPU-second, server {:.3} ms, p50 {:.2} ms",
                self.label,
                phase.case(),
                sample.per_cpu_second,
                sample.server_ms,
                sample.p50_ms
            );
            phase.samples.insert(round, sample);
        }
        Ok(())
    }
}
