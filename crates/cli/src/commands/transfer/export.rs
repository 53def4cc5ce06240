//! `outlast hub export`: writes a hub to a file, which appears under its name only when it is complete.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use archive::export::{Counts, Writer};
use clap::Args;
use engine::partition::transfer::{Body, Record};
use tokio::sync::mpsc;

use super::STANDARD_STREAM;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::progress::ProgressLine;
use crate::failed::{Exit, Failed};

/// Arguments of `outlast hub export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// File to write, or - for standard output. An existing file is replaced
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
}

/// A file beside the destination. Dropping it removes it, unless it was renamed.
struct Partial(PathBuf);

impl Partial {
    /// Only its owner can read it, because it holds every payload.
    fn create(destination: &Path) -> std::io::Result<(Self, File)> {
        let path = destination.with_added_extension(format!("{}.partial", std::process::id()));
        File::options().write(true).create_new(true).mode(0o600).open(&path).map(|file| (Self(path), file))
    }

    fn complete(self, destination: &Path) -> std::io::Result<()> {
        File::open(&self.0)?.sync_all()?;
        std::fs::rename(&self.0, destination)
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.0));
    }
}

impl Export {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let is_piped = self.to == Path::new(STANDARD_STREAM);
        let unwritten = |error: std::io::Error| {
            let place = if is_piped { "standard output".into() } else { self.to.display().to_string() };
            Failed::local(format!("cannot write {place}: {error}"))
                .not_happened("the export is incomplete, and the hub is unchanged")
        };
        // The file behind a symbolic link is replaced, and not the link.
        let destination = self.to.canonicalize().unwrap_or_else(|_| self.to.clone());
        let (partial, out): (_, Box<dyn Write + Send>) = if is_piped {
            (None, Box::new(std::io::stdout()))
        } else if self.to.exists() && !self.to.is_file() {
            // A pipe or a device must not be replaced.
            (None, Box::new(File::options().write(true).open(&self.to).map_err(unwritten)?))
        } else {
            Partial::create(&destination)
                .map(|(partial, file)| (Some(partial), Box::new(file) as _))
                .map_err(unwritten)?
        };
        let (sender, pages) = mpsc::channel(2);
        let writing = tokio::task::spawn_blocking(move || write(pages, out));
        let fetched = self.fetch(sender, global).await;
        let written = writing.await.map_err(std::io::Error::other).flatten();
        let (total, (partitions, counts)) = (fetched?, written.map_err(unwritten)?);
        if counts.instances != total {
            return Err(Failed::local(format!(
                "the hub has {total} instances, but {} were exported",
                counts.instances
            )));
        }
        partial.map_or(Ok(()), |it| it.complete(&destination)).map_err(unwritten)?;
        if is_piped {
            global.hint(&format!("exported {total} instances and {} entities", counts.entities));
            return Ok(Exit::Done);
        }
        super::show((&self.name, partitions), counts, Vec::new(), global)
    }

    /// Passes each page on, and then `None`. Returns the number of instances that the hub had.
    async fn fetch(&self, pages: mpsc::Sender<Option<Vec<Record>>>, global: &Global) -> Result<u64, Failed> {
        let (client, mut progress) = (Client::of(global), ProgressLine::new(global));
        let mut page = client.send(api::begin_export(&self.name)).await?.value;
        let (total, mut done) = (page.instances.unwrap_or(0), 0);
        loop {
            let bytes = base64_simd::STANDARD.decode_to_vec(&page.records).ok();
            let records = bytes.and_then(|it| Record::decode_all(&it).ok());
            let records =
                records.ok_or_else(|| Failed::local("the server sent a page that cannot be decoded"))?;
            done += records
                .iter()
                .filter(|it| matches!(&it.body, Some(Body::Instance(it)) if it.part == 0))
                .count();
            progress.show(&format!("exported {done} of {total} instances so far"));
            // The writer reports why it has stopped.
            let (Ok(()), Some(cursor)) = (pages.send(Some(records)).await, page.next) else { break };
            page = client.send(api::read_export(&self.name, &api::ExportQuery { cursor })).await?.value;
        }
        drop(pages.send(None).await);
        Ok(total)
    }
}

/// Writes the last line only if the last page has arrived. Returns the hub's partitions too.
fn write(mut pages: mpsc::Receiver<Option<Vec<Record>>>, out: impl Write) -> std::io::Result<(u32, Counts)> {
    let mut next = || pages.blocking_recv().ok_or(std::io::ErrorKind::Interrupted);
    let Some(Body::Header(header)) = next()?.and_then(|it| it.into_iter().next()?.body) else {
        return Err(std::io::Error::other("the server sent no header"));
    };
    let (partitions, mut writer) =
        (header.partitions, Writer::new(BufWriter::with_capacity(1 << 20, out), header)?);
    while let Some(records) = next()? {
        records.iter().try_for_each(|record| writer.write(record))?;
    }
    let counts = writer.counts();
    writer.finish().map(|_| (partitions, counts))
}
