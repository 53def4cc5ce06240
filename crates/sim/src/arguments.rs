//! The simulator's command line.

use std::time::Duration;

use clap::Parser;
use sim::mutants::{self, Mutant};
use sim::{Shape, marks};

/// A run that may take this many partition seeds must reach every partition coverage mark.
const SEEDS_FULL: u64 = 1_000;
/// The same for cluster, backup or recovery seeds and their marks.
const CLUSTERS_FULL: u64 = 200;

/// Run deterministic simulations of Outlast
#[derive(Debug, Parser)]
#[command(bin_name = "cargo sim")]
#[expect(clippy::struct_excessive_bools, reason = "command-line switches")]
pub(crate) struct Arguments {
    /// Number of seeds to run
    #[arg(long, value_name = "N", default_value_t = 200)]
    seeds: u64,
    /// First seed
    #[arg(long, value_name = "SEED", default_value_t = 0)]
    from: u64,
    /// Run only this seed
    #[arg(long, conflicts_with_all = ["seeds", "from"])]
    seed: Option<u64>,
    /// Run further seeds until this many seconds have passed
    #[arg(long, default_value_t = 0)]
    seconds: u64,
    /// Run further seeds, up to N in total, while a required coverage mark is missing
    #[arg(long, value_name = "N", default_value_t = 0)]
    cover_within: u64,
    /// Replicas per partition, 1 or 3 [default: both]
    #[arg(long, group = "shape", value_parser = voters)]
    voters: Option<Shape>,
    /// Simulate whole clusters, including the catalog
    #[arg(long, group = "shape")]
    clusters: bool,
    /// Simulate failover between sites with flapping workers
    #[arg(long, group = "shape")]
    flapping: bool,
    /// Simulate backup and restore with a faulty object store
    #[arg(long, group = "shape")]
    backups: bool,
    /// Simulate permanent quorum loss and its recovery
    #[arg(long, group = "shape")]
    recoveries: bool,
    /// Simulate rolling upgrades of Outlast and of hosted services, and controllers under clock faults
    #[arg(long, group = "shape")]
    upgrades: bool,
    /// Simulate switchover and failover between linked clusters
    #[arg(long, group = "shape")]
    links: bool,
    /// Simulate a resize of a running hub
    #[arg(long, group = "shape")]
    resizes: bool,
    /// Print the full trace to stdout
    #[arg(long)]
    pub(crate) trace: bool,
    /// Omit the coverage table and the summary
    #[arg(long)]
    pub(crate) quiet: bool,
    /// Enable this seeded bug
    #[arg(long, value_name = "NAME", value_parser = mutant)]
    pub(crate) mutant: Option<Mutant>,
    /// Enable each seeded bug in turn, and fail if the seeds do not detect one
    #[arg(long, conflicts_with = "mutant")]
    pub(crate) mutants: bool,
}

impl Arguments {
    pub(crate) fn first_seed(&self) -> u64 {
        self.seed.unwrap_or(self.from)
    }

    pub(crate) fn seed_count(&self) -> u64 {
        if self.seed.is_some() { 1 } else { self.seeds }
    }

    /// The coverage marks that the run must reach. A short run, or one limited by `--voters`, has none.
    pub(crate) fn must_reach(&self) -> &'static [&'static str] {
        let (full, marks) = if self.clusters {
            (CLUSTERS_FULL, marks::WHOLE)
        } else if self.flapping {
            (CLUSTERS_FULL, marks::FLAPPING)
        } else if self.upgrades {
            (CLUSTERS_FULL, marks::UPGRADES)
        } else if self.backups {
            (CLUSTERS_FULL, marks::BACKUPS)
        } else if self.links {
            (CLUSTERS_FULL, marks::LINKS)
        } else if self.resizes {
            (CLUSTERS_FULL, marks::RESIZES)
        } else if self.recoveries {
            (CLUSTERS_FULL, marks::RECOVERIES)
        } else {
            (SEEDS_FULL, marks::PARTITIONS)
        };
        let is_long = self.seed_count().max(self.cover_within) >= full;
        if is_long && self.voters.is_none() { marks } else { &[] }
    }

    /// Whether to start `seed`, given the time since the first seed and the coverage so far.
    pub(crate) fn wants(&self, seed: u64, elapsed: Duration, is_covered: bool) -> bool {
        let started = seed - self.first_seed();
        started < self.seed_count()
            || elapsed.as_secs() < self.seconds
            || (!is_covered && started < self.cover_within)
    }

    /// The shapes to run with each seed.
    pub(crate) fn shapes<'a>(&'a self, default: &'a [Shape]) -> &'a [Shape] {
        if self.clusters {
            &[Shape::Cluster]
        } else if self.flapping {
            &[Shape::Flapping]
        } else if self.upgrades {
            &[Shape::Upgrade, Shape::Rollout, Shape::Clocks]
        } else if self.backups {
            &[Shape::Backup]
        } else if self.links {
            &[Shape::Link]
        } else if self.resizes {
            &[Shape::Resize]
        } else if self.recoveries {
            &[Shape::Recovery]
        } else {
            self.voters.as_ref().map_or(default, std::slice::from_ref)
        }
    }
}

fn voters(text: &str) -> Result<Shape, &'static str> {
    match text.parse() {
        Ok(count @ (1 | 3)) => Ok(Shape::Voters(count)),
        _ => Err("use 1 or 3"),
    }
}

fn mutant(name: &str) -> Result<Mutant, String> {
    let known = mutants::all();
    let found = known.iter().find(|mutant| mutant.name == name);
    found.copied().ok_or_else(|| {
        let names: Vec<_> = known.iter().map(|mutant| mutant.name).collect();
        format!("unknown seeded bug; choose from {}", names.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(std::iter::once("sim").chain(line.split_whitespace()))
    }

    #[test]
    fn seed_option_runs_exactly_one_seed() {
        let arguments = parse("--seed 7 --voters 3").unwrap();
        assert_eq!((arguments.first_seed(), arguments.seed_count()), (7, 1));
        assert_eq!(arguments.shapes(&[]), [Shape::Voters(3)]);
    }

    #[test]
    fn time_budget_only_adds_seeds() {
        let wants = |line, seed, second| parse(line).unwrap().wants(seed, Duration::from_secs(second), false);
        let timed = "--from 5 --seeds 10 --seconds 60";
        assert!(wants(timed, 14, 600) && wants(timed, 15, 59));
        assert!(!wants(timed, 15, 60) && !wants("--seeds 10", 10, 0));
    }

    #[test]
    fn missing_coverage_adds_seeds_up_to_the_limit() {
        let arguments = parse("--clusters --seeds 200 --cover-within 300").unwrap();
        let wants = |seed, is_covered| arguments.wants(seed, Duration::ZERO, is_covered);
        assert_eq!(arguments.must_reach(), marks::WHOLE);
        assert!(wants(199, true) && wants(299, false));
        assert!(!wants(200, true) && !wants(300, false));
        assert_eq!(parse("--seeds 50 --cover-within 4000").unwrap().must_reach(), marks::PARTITIONS);
        assert!(parse("--seeds 50").unwrap().must_reach().is_empty());
    }

    #[test]
    fn each_regression_line_selects_one_seed() {
        for line in
            include_str!("../regressions.txt").lines().filter(|it| !it.is_empty() && !it.starts_with('#'))
        {
            assert_eq!(parse(line).unwrap().seed_count(), 1, "{line}");
        }
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        assert!(parse("--voters 2").is_err());
        assert!(parse("--seeds many").is_err());
        assert!(parse("--what").is_err());
    }
}
