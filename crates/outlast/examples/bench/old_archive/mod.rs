//! Plans and restores from a long archive in a slow object store, compared with a directory.

mod aging;
pub(crate) mod slow_store;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::value_parser;
use engine::time::Timestamp;

use self::slow_store::{SlowStore, URL};
use crate::process::{Server, binary, fresh_directory};
use crate::workloads::backup::Backup;
use crate::workloads::lists;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Instances in the snapshots, for one run each
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
    instances: Vec<usize>,
    /// Partitions of the hub
    #[arg(long, default_value_t = 8)]
    partitions: u32,
    /// Log segments per partition
    #[arg(long, default_value_t = 120_000)]
    segments: u32,
    /// Segments between two snapshots, and after the last
    #[arg(long, default_value_t = 1_024, value_parser = value_parser!(u32).range(1..))]
    recent: u32,
    /// Instances that each segment after the last snapshot starts
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    starts: u32,
    /// Latency of each request to the object store
    #[arg(long, default_value_t = 50)]
    delay_ms: u64,
}

pub(crate) async fn run(options: &Options) -> Result<()> {
    ensure!(options.recent <= options.segments, "--recent must not exceed --segments");
    for &instances in &options.instances {
        let source = start(vec![("OUTLAST_HUBS__PARTITIONS".to_owned(), options.partitions.to_string())])?;
        lists::fill(&source, instances).await?;
        let backup = Backup::create(&source)?;
        let point = source.run_json(&["backup", "create", "default"])?;
        drop(source);
        let (mut objects, now) = (aging::read(&backup.0)?, jiff::Timestamp::now());
        let now = Timestamp::new(now.as_second(), now.subsec_nanosecond());
        for partition in 0..options.partitions {
            let folder =
                format!("data/{}/1/{partition}", point["archive"].as_str().context("an archive id")?);
            // The directory gets no old objects, which can only make it faster.
            for (path, bytes) in aging::extend(&mut objects, (&folder, partition), now, options)? {
                std::fs::write(backup.0.join(path), bytes)?;
            }
        }
        let later = options.partitions * options.recent * options.starts;
        println!("{instances} instances in snapshots, {later} in the log, {} objects", objects.len());
        let store = SlowStore::start(objects, Duration::from_millis(options.delay_ms))?;
        let restore =
            |from: &str, flags: &str| format!("hub restore default --as copy --from {from} {flags}");
        let middle = archive::show_time(aging::middle(options, now));
        measure(&store, "list", &format!("backup list default --from {URL}"))?;
        measure(&store, "plan", &restore(URL, "--dry-run --no-preview"))?;
        measure(
            &store,
            "plan for an old time",
            &restore(URL, &format!("--dry-run --no-preview --at {middle}")),
        )?;
        measure(&store, "plan with preview", &restore(URL, "--dry-run"))?;
        let local =
            measure(&store, "restore from a directory", &restore(&backup.url(), "--no-preview --yes"))?;
        let remote = measure(&store, "restore", &restore(URL, "--no-preview --yes"))?;
        println!("  a restore takes {:.2} times as long as from a directory", remote.div_duration_f64(local));
    }
    Ok(())
}

pub(crate) fn start(settings: Vec<(String, String)>) -> Result<Server> {
    Server::start_program(binary()?, fresh_directory(), vec!["dev".to_owned()], settings)
}

/// Runs a command on a new server, and prints its time, its requests and the memory above that of the empty server.
fn measure(store: &SlowStore, name: &str, command: &str) -> Result<Duration> {
    let server = start(store.settings())?;
    let (empty, began) = (server.used()?.resident_bytes, Instant::now());
    server.run_json(&Vec::from_iter(command.split(' ')))?;
    let (time, extra) = (began.elapsed(), server.peak_bytes()?.saturating_sub(empty) >> 20);
    drop(server);
    println!(
        "  {name:<25} {:>6.2} s {:>6} requests {extra:>4} MiB extra",
        time.as_secs_f64(),
        store.take_requests()
    );
    Ok(time)
}
