//! Exports recorded spans to an OpenTelemetry collector.
//!
//! One task sends one request at a time. While it waits or retries, new spans fill a bounded queue and are then dropped.

mod client;
mod encode;

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::resource::v1::Resource;
use peers::gateway::Gateway;
use runtime::config::Config;
use runtime::observe::codes;
use runtime::observe::traces::{SpanData, Tracer};
use runtime::retry::RetryPolicy;
use runtime::tasks::{Supervisor, Task};
use tokio::time::{sleep, timeout};

use self::client::{Collector, ExportError};
use crate::Platform;
use crate::catalog::CatalogClient;

/// How long spans accumulate before an export.
const BATCH_DELAY: Duration = Duration::from_millis(200);
const BATCH_SPANS_MAX: usize = 1_024;
const RETRY: RetryPolicy = RetryPolicy::new(Duration::from_millis(400), Duration::from_secs(30));
/// How long the last export may delay shutdown.
const FLUSH_WAIT: Duration = Duration::from_secs(1);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// The task that exports spans.
#[derive(Debug)]
pub(crate) struct TraceExport {
    pub(crate) config: Arc<Config>,
    pub(crate) platform: Platform,
    pub(crate) tracer: Option<Arc<Tracer>>,
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) catalog: Arc<CatalogClient>,
}

/// Starts the export, if tracing is on. Once `producers` is cancelled, the task sends the remaining spans and ends.
pub(crate) fn spawn(export: &Arc<TraceExport>, tasks: &Supervisor, producers: &Supervisor) {
    let producers = producers.clone();
    tasks.spawn("trace export", export, move |export, task| run(export, task, producers.cancelled()));
}

async fn run(export: Arc<TraceExport>, task: Task, stop: impl Future<Output = ()>) {
    let config = &export.config.tracing;
    for variable in &config.ignored_variables {
        tracing::warn!(code = codes::TRACES_NOT_EXPORTED.id, %variable, "ignoring an invalid or unsupported value");
    }
    let (Some(tracer), Some(collector)) = (export.tracer.as_ref(), Collector::new(config)) else { return };
    let mut exporter = Exporter {
        export: &export,
        task,
        tracer,
        collector,
        pending: Vec::new(),
        dropped: 0,
        warned_at: None,
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = Box::pin(exporter.run()) => {}
    }
    let _timed_out = timeout(FLUSH_WAIT, Box::pin(exporter.flush())).await;
}

struct Exporter<'a> {
    export: &'a TraceExport,
    task: Task,
    tracer: &'a Tracer,
    collector: Collector,
    /// Taken from the queue, and not yet accepted by the collector.
    pending: Vec<SpanData>,
    /// Since the node started.
    dropped: usize,
    warned_at: Option<Duration>,
}

impl Exporter<'_> {
    async fn run(&mut self) {
        loop {
            self.tracer.wait_for_spans().await;
            sleep(BATCH_DELAY).await;
            self.flush().await;
        }
    }

    async fn flush(&mut self) {
        let queue = self.tracer.take();
        self.pending.extend(queue.spans);
        if queue.dropped > 0 {
            self.dropped += queue.dropped;
            self.warn("the export queue was full");
        }
        while !self.pending.is_empty() {
            let count = self.pending.len().min(BATCH_SPANS_MAX);
            self.export(count).await;
            self.pending.drain(..count);
        }
    }

    /// Sends the first `count` pending spans until the collector accepts or rejects them.
    async fn export(&mut self, count: usize) {
        let seed = self.export.platform.entropy.next_u64();
        let body = encode::request(self.resource(), &self.pending[..count], seed);
        for failures in 1..u32::MAX {
            let sent = self.collector.send(&body).await;
            match sent {
                Ok(()) => return self.task.succeeded(),
                Err(ExportError::Rejected(why)) => {
                    self.dropped += count;
                    return self.warn(&why);
                }
                Err(ExportError::Retryable(why)) => self.warn(&why),
            }
            sleep(RETRY.delay(failures, self.collector.throttle.remaining())).await;
        }
    }

    fn resource(&self) -> Resource {
        let (layout, id) = (self.export.catalog.cached(), self.export.gateway.me());
        let name = layout.node(id).map_or_else(|| format!("node-{id}"), |it| it.name.clone());
        encode::resource(&self.export.config, &name)
    }

    fn warn(&mut self, why: &str) {
        self.task.failed(&why);
        let now = self.export.platform.clock.monotonic();
        if self.warned_at.is_none_or(|at| now >= at + WARN_INTERVAL) {
            self.warned_at = Some(now);
            tracing::warn!(
                code = codes::TRACES_NOT_EXPORTED.id,
                why,
                dropped = self.dropped,
                "cannot export spans"
            );
        }
    }
}
