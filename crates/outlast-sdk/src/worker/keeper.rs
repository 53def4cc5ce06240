//! The thread that runs cached (sticky) orchestrations.
//!
//! Orchestration futures need not be `Send`, so they stay on one thread. Each stream has its own, because the
//! server relies on the cache only while that stream lasts. The thread starts at the first turn worth
//! caching, so most workers have none. The cache is `orchestration::kept`.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};

use outlast_proto::durable_task as pb;
use tokio::runtime::Handle;

use super::batched::{Answered, Outbox};
use super::perform::{self, InHand};
use super::session::Shared;
use crate::orchestration::kept::{KEPT_FOR, KeptCode};

/// Queue capacity. When it is full, a turn runs on the calling task with a full replay.
const WAITING_MAX: usize = 1_000;

/// A turn whose code is kept, or was.
pub(super) struct Turn {
    pub(super) request: pb::OrchestratorRequest,
    pub(super) token: String,
    pub(super) in_hand: InHand,
    pub(super) outbox: Outbox,
}

/// Handle to the thread, which exits when the last clone is dropped.
#[derive(Clone, Default)]
pub(super) struct Keeper(Arc<OnceLock<SyncSender<Turn>>>);

impl Keeper {
    /// Has a turn run and its answer sent.
    pub(super) fn run(&self, shared: &Arc<Shared>, turn: Turn) {
        let turns = self.0.get_or_init(|| {
            let (turns, receiver) = sync_channel(WAITING_MAX);
            let (shared, runtime) = (Arc::clone(shared), Handle::current());
            let thread = std::thread::Builder::new().name("outlast-turns".to_owned());
            if let Err(error) = thread.spawn(move || keep(&shared, &runtime, &receiver)) {
                tracing::warn!(%error, "cannot start the sticky execution thread; using full replay");
            }
            turns
        });
        if let Err(TrySendError::Full(turn) | TrySendError::Disconnected(turn)) = turns.try_send(turn) {
            answer(shared, turn, &mut KeptCode::new(&shared.registry.orchestrations));
        }
    }
}

fn keep(shared: &Arc<Shared>, runtime: &Handle, turns: &Receiver<Turn>) {
    // Answers that are calls are made there.
    let _inside = runtime.enter();
    let mut code = KeptCode::new(&shared.registry.orchestrations);
    loop {
        match turns.recv_timeout(KEPT_FOR) {
            Ok(turn) => answer(shared, turn, &mut code),
            Err(RecvTimeoutError::Timeout) => code.clear(),
            Err(RecvTimeoutError::Disconnected) => return code.clear(),
        }
    }
}

fn answer(shared: &Arc<Shared>, turn: Turn, code: &mut KeptCode<'_>) {
    let Turn { request, token, in_hand, outbox } = turn;
    let answer = shared.registry.observer.turn(request, |request| code.turn(request, token));
    perform::put(shared, &outbox, Answered::Turn(answer, in_hand));
}
