//! The simulation as a section: seeds, each seeded bug, whole clusters.
//!
//! It may be begun before its turn, and then takes what other sections leave of the processors: it gives way to
//! everything, and no seed depends on how fast it is run. What it says is kept until its turn comes. One program runs
//! all of it, with the seeded bugs in it and switched off unless they are looked for. Not here: the runs (`sim`).

use std::path::Path;
use std::process::ExitStatus;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::sections::built;
use super::tally::Tally;
use crate::process::program;

const SEEDS: &str = "2000";
/// For all of it: whole clusters have what seeds and seeded bugs leave of it.
const TIME: Duration = Duration::from_secs(12 * 60);
/// So many whole clusters run however long that takes: four fifths of the 2,699 that two cores fit in, so that a
/// slower machine or simulator checks hardly less.
const CLUSTER_SEEDS: &str = "2160";
/// Each mutant must be found within these.
const MUTANT_SEEDS: &str = "2000";
/// A part that hangs is ended after this, far over what it needs beside the other sections.
const LIMIT: Duration = Duration::from_secs(80 * 60);
/// It says a few hundred lines. With more than these unread it waits for its turn.
const KEPT_MAX: usize = 4_096;

/// A simulation that runs.
#[derive(Debug)]
pub(super) struct Running(Receiver<News>);

#[derive(Debug)]
enum News {
    Line(String),
    /// A part has ended, or a seeded bug was looked for.
    Check(String, Result<()>),
    Done,
}

/// Builds it and lets it run, both beside the caller: its crates are built one after the other, which leaves cores idle.
pub(super) fn begin() -> Running {
    let (news, told) = sync_channel(KEPT_MAX);
    std::thread::spawn(move || {
        match built("sim") {
            Ok(sim) => all_parts(&sim, &news),
            Err(error) => drop(news.send(News::Check("simulation".to_owned(), Err(error)))),
        }
        let _nobody_listens = news.send(News::Done);
    });
    Running(told)
}

fn all_parts(sim: &Path, news: &SyncSender<News>) {
    let began = Instant::now();
    part(sim, "simulation", &["--seeds", SEEDS], news);
    part(sim, "seeded bugs", &["--mutants", "--seeds", MUTANT_SEEDS], news);
    let left = TIME.saturating_sub(began.elapsed()).as_secs().to_string();
    let clusters = ["--clusters", "--seeds", CLUSTER_SEEDS, "--seconds", &left];
    part(sim, "simulation of whole clusters", &clusters, news);
}

impl Running {
    /// Shows and counts what it has said and still says, until it ends.
    pub(super) fn finish(self, tally: &mut Tally) -> Result<()> {
        loop {
            match self.0.recv().context("the simulation's thread is gone before its end")? {
                News::Line(line) => println!("{line}"),
                News::Check(name, outcome) => tally.check(&name, outcome),
                News::Done => return Ok(()),
            }
        }
    }
}

fn part(sim: &Path, name: &str, arguments: &[&str], news: &SyncSender<News>) {
    let tell = |it| drop(news.send(it));
    let run = program("nice").args(&["-n", "19"]).args(&[sim]).args(arguments);
    let status = run.lines(LIMIT, |line| {
        tell(News::Line(line.to_owned()));
        verdict(line).into_iter().for_each(tell);
    });
    tell(News::Check(name.to_owned(), status.and_then(ended_well)));
}

fn ended_well(status: ExitStatus) -> Result<()> {
    ensure!(status.success(), "ended with {status}");
    Ok(())
}

/// Each seeded bug is one check.
fn verdict(line: &str) -> Option<News> {
    let (name, verdict) = line.split_once(": ")?;
    let outcome = match verdict {
        _ if verdict.starts_with("found after") => Ok(()),
        _ if verdict.starts_with("NOT FOUND") => Err(anyhow::anyhow!("not found")),
        _ => return None,
    };
    Some(News::Check(format!("mutant {name}"), outcome))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_that_is_not_found_fails_and_so_does_a_simulation_that_is_gone() {
        let (news, told) = sync_channel(8);
        let lines = [
            "a/b: found after 3 seeds (--seed 2): Broken",
            "500 seeds clean",
            "a/c: NOT FOUND within 9 seeds",
        ];
        lines.into_iter().filter_map(verdict).for_each(|it| news.send(it).unwrap());
        drop(news);
        let mut tally = Tally::default();
        assert!(Running(told).finish(&mut tally).is_err());
        assert_eq!(
            tally,
            Tally { passed: 1, failures: vec!["mutant a/c: not found".into()], ..Tally::default() }
        );
    }
}
