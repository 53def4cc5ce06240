//! `--queue-when-unreachable`: the contacted node stores a write until a leader is reachable.
//!
//! `outlast node queued` shows what became of it.

use clap::Args;

use super::bulk::Selection;
use crate::failed::Failed;

/// Options of commands whose writes can be queued.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Queue {
    /// If no leader is reachable, queue the write on the contacted node and deliver it later
    #[arg(long)]
    queue_when_unreachable: bool,
}

impl Queue {
    /// A search needs the partition leaders, so an action by filter cannot be queued.
    pub(super) fn reject_for_filter(self, selection: &Selection) -> Result<(), Failed> {
        if self.queue_when_unreachable && selection.is_filter() {
            return Err(Failed::usage("--queue-when-unreachable needs instance ids, not a filter").next(
                "pipe `outlast instance list --local --all -o ids` with the filter into this command",
            ));
        }
        Ok(())
    }

    pub(super) fn reject_for_erasure(self) -> Result<(), Failed> {
        match self.queue_when_unreachable {
            true => Err(Failed::usage("an erasure cannot be queued").next("omit --queue-when-unreachable")),
            false => Ok(()),
        }
    }

    pub(crate) fn apply<T: serde::de::DeserializeOwned>(
        self,
        request: api::Request<T>,
    ) -> api::Request<api::MaybeQueued<T>> {
        request.or_queue(self.queue_when_unreachable)
    }
}
