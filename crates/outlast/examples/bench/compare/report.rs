//! Prints the medians, ranges and ratios of the rounds as Markdown tables.

use anyhow::Result;

use super::load::Load;
use super::system::{Sample, System};

/// One system under one load, with a sample for each round.
pub(super) struct Series {
    pub(super) label: String,
    pub(super) system: System,
    pub(super) load: Load,
    pub(super) samples: Vec<Sample>,
}

type Column<T> = (&'static str, fn(&Sample) -> T);

/// Shown with their ranges, and as ratios.
const COMPARED: [Column<f64>; 3] = [
    ("Per CPU-second", |sample| sample.per_cpu_second),
    ("Server CPU", |sample| sample.server_ms),
    ("p50", |sample| sample.p50_ms),
];
const DETAILS: [Column<Option<f64>>; 7] = [
    ("p99", |sample| Some(sample.p99_ms)),
    ("Per second", |sample| Some(sample.per_second)),
    ("Worker CPU", |sample| Some(sample.worker_ms)),
    ("Client CPU", |sample| Some(sample.client_ms)),
    ("Syncs", |sample| sample.syncs),
    ("Context switches", |sample| Some(sample.switches)),
    ("Other load, cores", |sample| Some(sample.other_cores)),
];

pub(super) fn machine() -> Result<String> {
    let info = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, name)| name);
    Ok(format!("{} cores of {model}", std::thread::available_parallelism()?))
}

pub(super) fn print(all: &[Series]) {
    let compared = COMPARED.map(|(name, _)| name);
    println!("\nMedians (ranges). Times are in ms; CPU, syncs and switches are per sequence.\n");
    print_header(&[&compared[..], &DETAILS.map(|(name, _)| name)[..]].concat());
    for series in all {
        let ranges = COMPARED.map(|(_, value)| with_range(series.samples.iter().map(value).collect()));
        let details = DETAILS.map(|(_, value)| {
            let values: Option<Vec<f64>> = series.samples.iter().map(value).collect();
            values.map(|mut values| rounded(sort_for_median(&mut values))).unwrap_or_default()
        });
        println!("| {} | {} | {} | {} |", series.label, series.load, ranges.join(" | "), details.join(" | "));
    }
    let pairs = pairs(all);
    if !pairs.is_empty() {
        println!("\nRatios within each round: medians (ranges).\n");
        print_header(&compared);
    }
    for (ours, theirs) in pairs {
        let ratios = COMPARED.map(|(_, value)| {
            with_range(ours.samples.iter().zip(&theirs.samples).map(|(a, b)| value(a) / value(b)).collect())
        });
        println!("| {} / {} | {} | {} |", ours.label, theirs.label, ours.load, ratios.join(" | "));
    }
}

/// Pairs the first build with each other build, and each build with its peer.
fn pairs(all: &[Series]) -> Vec<(&Series, &Series)> {
    let mut pairs = Vec::new();
    for series in all {
        let first =
            |system: System| all.iter().find(|other| other.system == system && other.load == series.load);
        pairs.extend(
            first(series.system).filter(|first| first.label != series.label).map(|first| (first, series)),
        );
        pairs.extend(series.system.peer().and_then(first).map(|peer| (series, peer)));
    }
    pairs
}

fn print_header(columns: &[&str]) {
    println!("| System | Load | {} |\n{}|", columns.join(" | "), "|---".repeat(columns.len() + 2));
}

fn with_range(mut values: Vec<f64>) -> String {
    let median = sort_for_median(&mut values);
    format!("{} ({}–{})", rounded(median), rounded(values[0]), rounded(values[values.len() - 1]))
}

fn sort_for_median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

fn rounded(value: f64) -> String {
    let decimals = [1.0, 10.0, 100.0].into_iter().filter(|limit| value < *limit).count();
    format!("{value:.decimals$}")
}
