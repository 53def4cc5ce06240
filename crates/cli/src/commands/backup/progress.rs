//! Follows long operations on the server, and shows their progress on standard error.

use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};

use runtime::observe::codes;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::Document;

pub(crate) const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long the server may be unavailable before a command stops waiting.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
/// Shorter operations show no progress.
const FIRST_AFTER: Duration = Duration::from_millis(900);
/// The pause between lines when standard error is not a terminal.
const LOG_EVERY: Duration = Duration::from_secs(5);
const CLEAR_LINE: &str = "\r\x1b[K";

/// A line that is redrawn on a terminal and repeated elsewhere.
pub(crate) struct ProgressLine<'a> {
    global: &'a Global,
    next: Instant,
    is_drawn: bool,
}

impl<'a> ProgressLine<'a> {
    pub(crate) fn new(global: &'a Global) -> Self {
        Self { global, next: Instant::now() + FIRST_AFTER, is_drawn: false }
    }

    pub(crate) fn show(&mut self, text: &str) {
        if self.global.quiet || Instant::now() < self.next {
            return;
        }
        if stderr().is_terminal() && self.global.verbose == 0 {
            // A line that wraps cannot be redrawn.
            self.is_drawn = write!(stderr(), "{CLEAR_LINE}{text:.79}").is_ok();
        } else {
            self.global.hint(text);
            self.next = Instant::now() + LOG_EVERY;
        }
    }
}

impl Drop for ProgressLine<'_> {
    fn drop(&mut self) {
        if self.is_drawn {
            let _closed = write!(stderr(), "{CLEAR_LINE}");
        }
    }
}

/// Polls a job that is stored in the catalog, also through an outage, until `activity` has nothing more to show.
pub(crate) async fn follow_job<T>(
    client: &Client,
    request: impl Fn() -> api::Request<T>,
    mut activity: impl FnMut(&T) -> Option<String>,
    global: &Global,
) -> Result<Document<T>, Failed> {
    let (mut line, mut answered) = (ProgressLine::new(global), Instant::now());
    loop {
        match client.send(request()).await {
            Ok(job) => {
                let Some(description) = activity(&job) else { return Ok(job) };
                line.show(&description);
                answered = Instant::now();
            }
            Err(failed)
                if matches!(failed.exit(), Exit::Unavailable | Exit::OutcomeUnknown)
                    && answered.elapsed() < OUTAGE_MAX =>
            {
                line.show(&format!("waiting for the server: {}", failed.happened()));
            }
            Err(failed) => return Err(failed),
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Starts a task and returns its result.
pub(crate) async fn run_task(
    start: api::Request<api::BackupTask>,
    label: &str,
    global: &Global,
) -> Result<Document<api::BackupTaskResult>, Failed> {
    let (client, path, is_dry_run) = (Client::of(global), start.path.clone(), start.is_dry_run);
    follow_task(&client, &client.send(start).await?.id, label, global).await.map_err(|failed| {
        let is_interrupted = failed.is(&codes::UNAVAILABLE) || failed.is(&codes::BACKUP_TASK_NOT_FOUND);
        let failed = failed.with_hub_of(&path);
        if is_interrupted && !is_dry_run {
            failed.after_change("the operation had started, and may be applied in part".to_owned())
        } else {
            failed
        }
    })
}

/// Polls without a pause, because the server holds each request while the task runs.
pub(crate) async fn follow_task(
    client: &Client,
    id: &str,
    label: &str,
    global: &Global,
) -> Result<Document<api::BackupTaskResult>, Failed> {
    let (mut line, started) = (ProgressLine::new(global), Instant::now());
    loop {
        let task = client.send(api::show_backup_task(id)).await?;
        if let Some(result) = &task.result {
            return Ok(task.field("result", result));
        }
        line.show(&match task.progress.total_bytes {
            0 => format!("{label}: {}s elapsed", started.elapsed().as_secs()),
            _ => format!("{label}: {}", transferred(&task.progress)),
        });
    }
}

/// The field of a task's result that its operation sets, as a document of its own.
pub(crate) fn part<T: Clone>(
    result: &Document<api::BackupTaskResult>,
    name: &str,
    value: Option<&T>,
) -> Result<Document<T>, Failed> {
    let mut part =
        result.field(name, value.ok_or_else(|| Failed::local(format!("the server's result has no {name}")))?);
    part.annotate("schema", api::SCHEMA);
    Ok(part)
}

pub(crate) fn transferred(progress: &api::BackupProgress) -> String {
    let eta = match progress.eta_seconds {
        None => String::new(),
        Some(seconds @ ..120) => format!(", ETA {seconds}s"),
        Some(seconds) => format!(", ETA {}m", seconds.div_ceil(60)),
    };
    format!("{} of {}{eta}", size(progress.bytes), size(progress.total_bytes))
}

fn size(bytes: u64) -> String {
    let unit = [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(shift, _)| bytes >> shift > 0);
    unit.map_or_else(
        || format!("{bytes} B"),
        |(shift, unit)| format!("{:.1} {unit}", bytes as f64 / f64::from(1 << shift)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_sizes_and_the_remaining_time() {
        let text = |bytes, total_bytes, eta_seconds| {
            transferred(&api::BackupProgress { bytes, total_bytes, eta_seconds })
        };
        assert_eq!(text(0, 1_536, None), "0 B of 1.5 KiB");
        assert_eq!(text(5 << 20, 2 << 30, Some(121)), "5.0 MiB of 2.0 GiB, ETA 3m");
    }
}
