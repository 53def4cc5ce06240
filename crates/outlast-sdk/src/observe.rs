//! Worker events for application metrics.
//!
//! Logs go to `tracing` instead, and the server has its own metrics.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outlast_proto::durable_task as pb;

/// An event passed to the [`Worker::on_event`](crate::Worker::on_event) callback.
///
/// ```
/// # use outlast_sdk::WorkerEvent;
/// fn label(event: &WorkerEvent<'_>) -> &'static str {
///     match event {
///         WorkerEvent::Connected => "connected",
///         WorkerEvent::Disconnected { .. } => "disconnected",
///         WorkerEvent::TurnDone { .. } => "turn",
///         WorkerEvent::ActivityDone { .. } => "activity",
///         WorkerEvent::BatchDone { .. } => "batch",
///         _ => "other",
///     }
/// }
/// ```
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum WorkerEvent<'a> {
    /// The work item stream is open.
    Connected,
    /// The connection failed or was lost. The worker will reconnect.
    Disconnected {
        /// Human-readable cause.
        reason: &'a str,
    },
    /// An orchestration turn finished.
    TurnDone {
        /// Id of the orchestration instance.
        instance_id: &'a str,
        /// How many events were replayed.
        replayed: usize,
        /// Number of actions that the turn produced.
        actions: usize,
        /// How long it took.
        took: Duration,
    },
    /// An activity finished.
    ActivityDone {
        /// Registered name of the activity.
        name: &'a str,
        /// How long it ran.
        took: Duration,
        /// Whether it failed.
        failed: bool,
    },
    /// An entity batch finished.
    BatchDone {
        /// The entity's name.
        name: &'a str,
        /// Number of operations in the batch.
        operations: usize,
        /// How long they took together.
        took: Duration,
    },
}

type EventCallback = dyn Fn(&WorkerEvent<'_>) + Send + Sync;

/// The optional event callback.
#[derive(Clone, Default)]
pub(crate) struct Observer(Option<Arc<EventCallback>>);

impl fmt::Debug for Observer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Observer").field(&self.0.is_some()).finish()
    }
}

impl Observer {
    pub(crate) fn new(observer: impl Fn(&WorkerEvent<'_>) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(observer)))
    }

    pub(crate) fn emit(&self, event: &WorkerEvent<'_>) {
        let Some(observer) = &self.0 else { return };
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| observer(event))).is_err() {
            tracing::warn!("on_event callback panicked; the worker keeps running");
        }
    }

    /// Times a turn if a callback is set.
    pub(crate) fn turn(
        &self,
        request: pb::OrchestratorRequest,
        run: impl FnOnce(pb::OrchestratorRequest) -> pb::OrchestratorResponse,
    ) -> pb::OrchestratorResponse {
        if self.0.is_none() {
            return run(request);
        }
        let (begun, replayed) = (Instant::now(), request.past_events.len());
        let answer = run(request);
        self.emit(&WorkerEvent::TurnDone {
            instance_id: &answer.instance_id,
            replayed,
            actions: answer.actions.len(),
            took: begun.elapsed(),
        });
        answer
    }

    /// Starts timing an activity if a callback is set.
    pub(crate) fn activity_started(&self, name: &str) -> Option<(String, Instant)> {
        self.0.is_some().then(|| (name.to_owned(), Instant::now()))
    }

    pub(crate) fn activity_done(&self, started: Option<(String, Instant)>, failed: bool) {
        if let Some((name, begun)) = started {
            self.emit(&WorkerEvent::ActivityDone { name: &name, took: begun.elapsed(), failed });
        }
    }

    /// Measures a batch.
    pub(crate) async fn batch(
        &self,
        name: &str,
        running: impl Future<Output = pb::EntityBatchResult>,
    ) -> pb::EntityBatchResult {
        let begun = Instant::now();
        let answer = running.await;
        let operations = answer.results.len();
        self.emit(&WorkerEvent::BatchDone { name, operations, took: begun.elapsed() });
        answer
    }
}
