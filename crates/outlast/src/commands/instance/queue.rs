//! `--queue-when-unreachable`: the contacted node stores a write until a leader is reachable.
//!
//! `outlast node queued` shows what became of it.

use clap::Args;

/// Options of commands whose writes can be queued.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Queue {
    /// If no leader is reachable, queue the write on the contacted node and deliver it later
    #[arg(long)]
    queue_when_unreachable: bool,
}

impl Queue {
    pub(crate) fn apply<T>(self, request: api::Request<T>) -> api::Request<api::MaybeQueued<T>> {
        request.or_queue(self.queue_when_unreachable)
    }
}
