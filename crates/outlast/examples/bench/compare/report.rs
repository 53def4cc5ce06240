//! Prints the medians, ranges and ratios of the rounds as Markdown tables.

use std::collections::BTreeMap;

use anyhow::Result;

use super::counts::Counts;
use super::load::Load;
use super::results::Payload;
use super::system::{Sample, System};
use crate::cluster::Layout;

/// One system under one load, with a sample for each round.
pub(super) struct Series {
    pub(super) label: String,
    pub(super) build: String,
    pub(super) system: System,
    pub(super) payload: Payload,
    pub(super) load: Load,
    pub(super) samples: BTreeMap<u32, Sample>,
}

impl Series {
    /// What two series must share to be compared.
    pub(super) fn case(&self) -> String {
        format!("{}, {}", self.payload.name, self.load)
    }
}

type Column<T> = (&'static str, fn(&T) -> f64);

const EFFICIENCY: Column<Sample> = ("Per CPU-second", |sample| sample.per_cpu_second);
const CPU: Column<Sample> = ("Server CPU", |sample| sample.server_ms);
const LATENCY: Column<Sample> = ("p50", |sample| sample.p50_ms);
/// Shown with their ranges, and as ratios.
const COMPARED: [Column<Sample>; 3] = [EFFICIENCY, CPU, LATENCY];
const DETAILS: [Column<Sample>; 8] = [
    ("p99", |sample| sample.p99_ms),
    ("Per second", |sample| sample.per_second),
    ("Worker CPU", |sample| sample.worker_ms),
    ("Client CPU", |sample| sample.client_ms),
    ("Frames", |sample| sample.nodes.iter().map(|node| node.frames).sum()),
    ("Syncs", |sample| sample.nodes.iter().map(|node| node.syncs).sum()),
    ("Context switches", |sample| sample.nodes.iter().map(|node| node.switches).sum()),
    ("Other load, cores", |sample| sample.other_cores),
];
const BY_ROLE: [Column<Counts>; 6] = [
    ("CPU", |node| node.cpu_ms),
    ("Frames sent", |node| node.frames),
    ("Bytes sent", |node| node.peer_bytes),
    ("Syncs", |node| node.syncs),
    ("Wake-ups", |node| node.wake_ups),
    ("Context switches", |node| node.switches),
];
const BYTES: [Column<Counts>; 4] = [
    ("Logged", |node| node.wal_bytes),
    ("Written to tables", |node| node.table_bytes),
    ("Sent to other nodes", |node| node.peer_bytes),
    ("Sent to the worker", |node| node.worker_bytes),
];
/// The ratios that have targets for three nodes: dividend, divisor, sequences in flight and measure.
const REPLICATION: [(System, System, u32, Column<Sample>); 5] = [
    (System::Stock3, System::Restate3, 512, EFFICIENCY),
    (System::Batched3, System::Restate3, 512, EFFICIENCY),
    (System::Stock3, System::Stock, 512, CPU),
    (System::Stock3, System::Stock, 1, CPU),
    (System::Stock3, System::Stock, 1, LATENCY),
];

pub(super) fn machine() -> Result<String> {
    let info = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |(_, name)| name);
    Ok(format!("{} cores of {model}", std::thread::available_parallelism()?))
}

pub(super) fn print(all: &[Series]) {
    let compared = COMPARED.map(|(name, _)| name);
    let rows = all.iter().map(|series| {
        let ranges = COMPARED.map(|(_, value)| with_range(series.samples.values().map(value).collect()));
        let details = DETAILS.map(|(_, value)| median(series.samples.values().map(value).collect()));
        format!("{} | {} | {} | {}", series.label, series.case(), ranges.join(" | "), details.join(" | "))
    });
    let title = "Medians (ranges). Times are in ms. CPU and counts are per sequence, summed over the nodes.";
    print_table(title, &[&compared[..], &DETAILS.map(|(name, _)| name)[..]].concat(), rows);
    print_bytes(all);
    print_roles(all);

    let pairs = pairs(all);
    let rows = pairs.iter().map(|(ours, theirs)| {
        let ratios = COMPARED.map(|(_, value)| ratio(ours, theirs, value));
        format!("{} / {} | {} | {}", ours.label, theirs.label, ours.case(), ratios.join(" | "))
    });
    print_table("Ratios within each round: medians (ranges).", &compared, rows);
    print_replication(&pairs);
}

fn print_bytes(all: &[Series]) {
    let rows = all.iter().filter(|series| series.system.layout().is_some()).map(|series| {
        let cells = BYTES.map(|(_, value)| {
            let sum = |sample: &Sample| {
                let exported = sample.nodes.iter().map(value).filter(|bytes| !bytes.is_nan());
                exported.reduce(|sum, bytes| sum + bytes).unwrap_or(f64::NAN)
            };
            median(series.samples.values().map(|sample| sum(sample) / 1e3).collect())
        });
        format!("{} | {} | {}", series.label, series.case(), cells.join(" | "))
    });
    print_table("kB per sequence, summed over the nodes: medians.", &BYTES.map(|(name, _)| name), rows);
}

fn print_roles(all: &[Series]) {
    let mut rows = Vec::new();
    for series in all.iter().filter(|series| series.system.layout() == Some(Layout::Roles)) {
        for (node, role) in Layout::Roles.roles().iter().enumerate() {
            let counts = || series.samples.values().map(|sample| &sample.nodes[node]);
            let cells = BY_ROLE.map(|(_, value)| median(counts().map(value).collect()));
            rows.push(format!("{}: {role} | {} | {}", series.label, series.case(), cells.join(" | ")));
        }
    }
    print_table("Per sequence on one node of each role: medians.", &BY_ROLE.map(|(name, _)| name), rows);
}

fn print_replication(pairs: &[(&Series, &Series)]) {
    let mut rows = Vec::new();
    for (dividend, divisor, wanted, (name, value)) in REPLICATION {
        for (ours, theirs) in pairs {
            if (ours.system, theirs.system) == (dividend, divisor)
                && matches!(ours.load, Load::Timed { in_flight, .. } if in_flight == wanted)
            {
                let ratio = ratio(ours, theirs, value);
                rows.push(format!("{} / {} | {} | {name} | {ratio}", ours.label, theirs.label, ours.case()));
            }
        }
    }
    print_table("The cost of replication.", &["Measure", "Ratio"], rows);
}

/// Pairs the first build with each other build, and each system with its references.
fn pairs(all: &[Series]) -> Vec<(&Series, &Series)> {
    let mut pairs = Vec::new();
    for series in all {
        let alike = || all.iter().filter(|other| other.case() == series.case());
        let first = alike().find(|other| other.system == series.system);
        pairs.extend(first.filter(|first| first.label != series.label).map(|first| (first, series)));
        let references = alike()
            .filter(|other| series.system.references().contains(&other.system))
            .filter(|other| other.system.layout().is_none() || other.build == series.build);
        pairs.extend(references.map(|reference| (series, reference)));
    }
    pairs
}

fn ratio(ours: &Series, theirs: &Series, value: fn(&Sample) -> f64) -> String {
    let rounds = ours.samples.iter();
    with_range(
        rounds
            .filter_map(|(round, sample)| Some(value(sample) / value(theirs.samples.get(round)?)))
            .collect(),
    )
}

/// Prints nothing if there are no rows.
fn print_table(title: &str, columns: &[&str], rows: impl IntoIterator<Item = String>) {
    for (number, row) in rows.into_iter().enumerate() {
        if number == 0 {
            println!("\n{title}\n");
            print_header(&[&["System", "Payload and load"], columns].concat());
        }
        println!("| {row} |");
    }
}

pub(super) fn print_header(columns: &[&str]) {
    println!("| {} |\n{}|", columns.join(" | "), "|---".repeat(columns.len()));
}

fn with_range(values: Vec<f64>) -> String {
    let [low, high] = [f64::min, f64::max].map(|pick| rounded(values.iter().copied().fold(f64::NAN, pick)));
    format!("{} ({low}–{high})", median(values))
}

fn median(mut values: Vec<f64>) -> String {
    values.sort_by(f64::total_cmp);
    rounded(
        values.get(values.len() / 2).map_or(f64::NAN, |upper| upper.midpoint(values[(values.len() - 1) / 2])),
    )
}

/// About three significant digits, or a dash for an unknown value.
pub(super) fn rounded(value: f64) -> String {
    let decimals = [1.0, 10.0, 100.0].into_iter().filter(|limit| value < *limit).count();
    if value.is_nan() { "-".to_owned() } else { format!("{value:.decimals$}") }
}
