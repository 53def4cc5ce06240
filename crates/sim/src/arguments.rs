//! What was asked for on the command line.
//!
//! Not here: doing it. Small enough to be read without a library.

use std::time::Duration;

use sim::mutants::{self, Mutant};
use sim::{Shape, marks};

/// So many seeds reach every rare situation.
const SEEDS_FULL: u64 = 1_000;
/// So many whole clusters do.
const CLUSTERS_FULL: u64 = 200;

/// Shown when the arguments make no sense.
pub(crate) const USAGE: &str =
    "usage: cargo sim [--seeds N] [--from S] [--seed S] [--voters 1|3 | --clusters] [--trace]
                 [--seconds T] [--mutant NAME] [--mutants]
  --seeds N    how many seeds to run (200)
  --seconds T  and further ones, until so much time has passed
  --from S     the first of them (0)
  --seed S     this one only
  --voters V   replicas of each partition; both 1 and 3 where it is left out
  --clusters   whole clusters with their catalog instead
  --trace      print every line of what happens to stdout
  --mutant M   with this seeded bug (needs --features mutants)
  --mutants    switch each seeded bug on in turn; fails if one is not found within the seeds";

/// See the file's header.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Arguments {
    pub(crate) from: u64,
    pub(crate) seeds: u64,
    /// Further seeds are begun until so many have passed.
    pub(crate) seconds: u64,
    /// Empty: what is usual.
    shapes: Vec<Shape>,
    pub(crate) trace: bool,
    pub(crate) mutants: Mutants,
}

/// Which seeded bugs to switch on.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Mutants {
    None,
    One(Mutant),
    Each,
}

impl Arguments {
    /// The rare situations that must come up: those of whole clusters, or all others, if there are enough
    /// seeds of all kinds.
    pub(crate) fn must_reach(&self) -> Vec<&'static str> {
        let of_clusters = self.shapes == [Shape::Cluster];
        let is_full = self.seeds >= if of_clusters { CLUSTERS_FULL } else { SEEDS_FULL };
        let due = if of_clusters { marks::WHOLE } else { marks::PARTITIONS };
        if is_full && (of_clusters || self.shapes.is_empty()) { due.to_vec() } else { Vec::new() }
    }

    /// Whether a seed is to be run, so long after the first.
    pub(crate) fn wants(&self, seed: u64, after: Duration) -> bool {
        seed - self.from < self.seeds || after.as_secs() < self.seconds
    }

    /// What is run with each seed; where nothing was said, `usual`.
    pub(crate) fn shapes<'a>(&'a self, usual: &'a [Shape]) -> &'a [Shape] {
        if self.shapes.is_empty() { usual } else { &self.shapes }
    }

    /// Reads them, or says what is wrong.
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut arguments = Self {
            from: 0,
            seeds: 200,
            seconds: 0,
            shapes: Vec::new(),
            trace: false,
            mutants: Mutants::None,
        };
        while let Some(word) = words.next() {
            match word.as_str() {
                "--seeds" => arguments.seeds = number(&word, words.next())?,
                "--seconds" => arguments.seconds = number(&word, words.next())?,
                "--from" => arguments.from = number(&word, words.next())?,
                "--seed" => (arguments.from, arguments.seeds) = (number(&word, words.next())?, 1),
                "--voters" => match number(&word, words.next())? {
                    voters @ (1 | 3) => arguments.shapes = vec![Shape::Voters(voters)],
                    other => return Err(format!("voters must be 1 or 3, not {other}")),
                },
                "--clusters" => arguments.shapes = vec![Shape::Cluster],
                "--trace" => arguments.trace = true,
                "--mutant" => arguments.mutants = Mutants::One(mutant(&words.next().unwrap_or_default())?),
                "--mutants" => arguments.mutants = Mutants::Each,
                other => return Err(format!("unknown argument {other}")),
            }
        }
        Ok(arguments)
    }
}

fn mutant(name: &str) -> Result<Mutant, String> {
    let known = mutants::all();
    let found = known.iter().find(|mutant| mutant.name == name);
    found.copied().ok_or_else(|| {
        let names: Vec<_> = known.iter().map(|mutant| mutant.name).collect();
        format!("no seeded bug {name:?}; there are {}", names.join(", "))
    })
}

fn number(option: &str, word: Option<String>) -> Result<u64, String> {
    let word = word.ok_or_else(|| format!("{option} needs a number"))?;
    word.parse().map_err(|_| format!("{option} needs a number, not {word}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        Arguments::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn one_seed_is_one_seed() {
        let arguments = parse("--seed 7 --voters 3").unwrap();
        assert_eq!((arguments.from, arguments.seeds, arguments.shapes), (7, 1, vec![Shape::Voters(3)]));
    }

    #[test]
    fn time_adds_seeds_and_takes_none_away() {
        let wants = |line, seed, second| parse(line).unwrap().wants(seed, Duration::from_secs(second));
        let timed = "--from 5 --seeds 10 --seconds 60";
        assert!(wants(timed, 14, 600) && wants(timed, 15, 59));
        assert!(!wants(timed, 15, 60) && !wants("--seeds 10", 10, 0));
    }

    #[test]
    fn nonsense_is_refused() {
        assert!(parse("--voters 2").is_err());
        assert!(parse("--seeds many").is_err());
        assert!(parse("--what").is_err());
    }
}
