//! `outlast hub import`: reads an export on one thread, and sends it in batches from another.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use archive::export::{Counts, InvalidLine, Reader};
use clap::Args;
use engine::partition::transfer::split;
use prost::Message as _;
use runtime::observe::codes;
use tokio::sync::mpsc;

use super::STANDARD_STREAM;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::ProgressLine;
use crate::failed::{Exit, Failed};

/// Each partition commits its share of a batch in one entry.
const BATCH_BYTES: usize = 1 << 20;
const NO_HUB: &str = "no task hub was created";

/// Arguments of `outlast hub import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Name of the new task hub
    #[arg(value_name = "HUB")]
    name: String,
    /// File to read, or - for standard input
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Number of partitions. By default, that of the exported hub
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    partitions: Option<u32>,
    /// Accept instances that wait for a child, lock or call that the file lacks
    #[arg(long)]
    allow_dangling: bool,
}

/// Encoded records with their line numbers, and the counts of the file through them.
#[derive(Default)]
struct Batch {
    records: Vec<u8>,
    lines: Vec<u64>,
    counts: Counts,
}

type Batches = mpsc::Receiver<Result<Option<Batch>, InvalidLine>>;

pub(crate) fn invalid(error: &InvalidLine) -> Failed {
    Failed::new(Exit::Failure, &codes::EXPORT_INVALID, error.to_string())
}

/// Opens an export file, or standard input for `-`.
pub(crate) fn open(path: &Path) -> Result<Reader<Box<dyn BufRead + Send>>, Failed> {
    let input: Box<dyn BufRead + Send> = if path == Path::new(STANDARD_STREAM) {
        Box::new(BufReader::new(std::io::stdin()))
    } else {
        let file = File::open(path);
        let unread = |error| Failed::usage(format!("cannot read {}: {error}", path.display()));
        Box::new(BufReader::with_capacity(1 << 20, file.map_err(unread)?))
    };
    Reader::new(input).map_err(|error| invalid(&error))
}

impl Import {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let reader = open(&self.from)?;
        let (client, header) = (Client::of(global), reader.header().clone());
        let partitions = self.partitions.or(Some(header.partitions).filter(|it| *it > 0));
        let new =
            api::NewImport { partitions, lineage: header.lineage, key_partitions: header.key_partitions };
        let job = client.send(api::begin_import(&self.name, &new)).await?.value;
        let (sender, batches) = mpsc::channel(1);
        // Not a task of the runtime, which would wait for standard input before it exits.
        std::thread::spawn(move || {
            let outcome = read(reader, &|batch| sender.blocking_send(Ok(Some(batch))).is_ok());
            drop(sender.blocking_send(outcome.map(|()| None)));
        });
        let (installed, counts) = match self.send(&client, job.id, batches, global).await {
            Ok(sent) => sent,
            Err(failed) => return Err(self.discard(&client, job.id, failed).await),
        };
        let end = api::ImportEnd { installed, allow_dangling: self.allow_dangling };
        let receipt = match client.send(api::finish_import(&self.name, job.id, &end)).await {
            Ok(receipt) => receipt.value,
            Err(failed) if failed.is(&codes::EXPORT_INVALID) => {
                return Err(self.discard(&client, job.id, failed).await);
            }
            Err(failed) => return Err(failed),
        };
        for reference in &receipt.dangling {
            global.hint(&format!("warning: {}", crate::output::cell::plain(reference)));
        }
        let is_whole = receipt.dangling.is_empty();
        let shown = super::show((&self.name, receipt.partitions), counts, receipt.dangling, global)?;
        let checked = if is_whole { "counts and references are complete" } else { "counts are complete" };
        global.hint(&format!("{checked}. The hub is frozen; to run it: outlast hub thaw {}", self.name));
        Ok(shown)
    }

    /// Returns what each partition has installed, and what the file holds.
    async fn send(
        &self,
        client: &Client,
        id: u32,
        mut batches: Batches,
        global: &Global,
    ) -> Result<(Vec<u64>, Counts), Failed> {
        let (mut progress, mut installed, mut counts) =
            (ProgressLine::new(global), Vec::new(), Counts::default());
        let stopped = || Failed::local("the file could not be read to its end");
        while let Some(batch) = batches.recv().await.ok_or_else(stopped)?.map_err(|error| invalid(&error))? {
            let records = base64_simd::STANDARD.encode_to_string(&batch.records);
            let body = api::ImportBatch { records, lines: batch.lines, installed };
            (installed, counts) = (
                client.send(api::import_records(&self.name, id, &body)).await?.value.installed,
                batch.counts,
            );
            progress.show(&format!(
                "imported {} instances and {} entities so far",
                counts.instances, counts.entities
            ));
        }
        Ok((installed, counts))
    }

    /// If the server cannot be reached, the next import or the catalog leader removes the incoming hub.
    async fn discard(&self, client: &Client, id: u32, failed: Failed) -> Failed {
        drop(client.send(api::cancel_transfer(&self.name, id)).await);
        match failed.exit() {
            Exit::OutcomeUnknown | Exit::Unavailable => {
                Failed::new(Exit::Unavailable, &codes::TRANSFER_FAILED, failed.happened())
                    .not_happened(NO_HUB)
            }
            _ => failed.not_happened(NO_HUB),
        }
    }
}

/// Ends early once `send` fails.
fn read(mut reader: Reader<impl BufRead>, send: &dyn Fn(Batch) -> bool) -> Result<(), InvalidLine> {
    let mut batch = Batch::default();
    while let Some(record) = reader.next_record()? {
        for part in split(record) {
            let encoded = part.encode_length_delimited_to_vec();
            let is_full = !batch.records.is_empty() && batch.records.len() + encoded.len() > BATCH_BYTES;
            if is_full && !send(std::mem::take(&mut batch)) {
                return Ok(());
            }
            batch.records.extend(encoded);
            batch.lines.push(reader.line());
            batch.counts = reader.counts();
        }
    }
    send(batch);
    Ok(())
}
