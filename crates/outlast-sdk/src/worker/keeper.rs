//! The thread that runs cached (sticky) orchestrations.
//!
//! Orchestration futures need not be `Send`, so they stay on one thread. Each stream has its own, because the
//! server relies on the cache only while that stream lasts. The thread starts at the first sticky turn. All
//! sticky turns of a message cross to it together, and so do their responses, so a turn costs no wake-up of its
//! own. The cache is `orchestration::kept`.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use outlast_proto::{Keep, durable_task as pb};
use tokio::runtime::Handle;

use super::batched::{Answered, Outbox};
use super::perform::{self, InFlightGuard};
use super::session::Shared;
use crate::orchestration::kept::KeptCode;

/// Queue capacity in messages. When it is full, a turn runs on the calling task with a full replay.
const WAITING_MAX: usize = 1_000;
/// How often an idle thread drops expired executions.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// A sticky turn.
pub(super) struct Turn {
    pub(super) request: pb::OrchestratorRequest,
    pub(super) token: String,
    pub(super) in_flight: InFlightGuard,
    /// Set if the history is short.
    pub(super) short: Option<Keep>,
}

/// Handle to the thread, which exits when the last clone is dropped.
#[derive(Clone, Default)]
pub(super) struct StickyThread(Arc<OnceLock<SyncSender<Vec<Turn>>>>);

impl StickyThread {
    /// Runs turns and queues their responses. `outbox` must be the same in every call.
    pub(super) fn run(&self, shared: &Arc<Shared>, outbox: &Outbox, turns: Vec<Turn>) {
        let queue = self.0.get_or_init(|| {
            let (queue, receiver) = sync_channel(WAITING_MAX);
            let (shared, outbox, runtime) = (Arc::clone(shared), outbox.clone(), Handle::current());
            let thread = std::thread::Builder::new().name("outlast-turns".to_owned());
            if let Err(error) = thread.spawn(move || keep(&shared, &outbox, &runtime, &receiver)) {
                tracing::warn!(%error, "cannot start the sticky execution thread; using full replay");
            }
            queue
        });
        if let Err(TrySendError::Full(turns) | TrySendError::Disconnected(turns)) = queue.try_send(turns) {
            let mut code = KeptCode::new(&shared.registry.orchestrations);
            answer(shared, outbox, turns, &mut code);
            code.clear();
        }
    }
}

fn keep(shared: &Arc<Shared>, outbox: &Outbox, runtime: &Handle, queue: &Receiver<Vec<Turn>>) {
    // Large responses are sent by tasks on this runtime.
    let _entered = runtime.enter();
    let mut code = KeptCode::new(&shared.registry.orchestrations);
    loop {
        let received = if code.expire(Instant::now()) {
            queue.recv_timeout(EXPIRY_INTERVAL)
        } else {
            queue.recv().map_err(RecvTimeoutError::from)
        };
        match received {
            Ok(turns) => answer(shared, outbox, turns, &mut code),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return code.clear(),
        }
    }
}

fn answer(shared: &Arc<Shared>, outbox: &Outbox, turns: Vec<Turn>, code: &mut KeptCode<'_>) {
    for Turn { request, token, in_flight, short } in turns {
        let answer = shared.registry.observer.turn(request, |request| code.turn(request, short, token));
        perform::put(shared, outbox, Answered::Turn(answer, in_flight));
    }
    outbox.flush();
}
