//! `--queue-when-unreachable`: the node that is asked keeps a write for which no leader is reached.
//!
//! Not here: what became of it (`outlast node queued`).

use clap::Args;
use serde_json::Value;

use crate::client::{Api, note};

/// Arguments of commands whose writes can wait.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Queue {
    /// Where nobody is reached who can do it now, let the node that is asked keep it and do it later
    #[arg(long)]
    queue_when_unreachable: bool,
}

impl Queue {
    /// A server that is asked so.
    pub(crate) fn asks(self, mut api: Api) -> Api {
        api.queues = self.queue_when_unreachable;
        api
    }
}

/// Says to people which answers stand for writes that have not been carried out yet.
pub(crate) fn tell_queued(answers: &[Value], is_quiet: bool) {
    for answer in answers.iter().filter(|answer| !is_quiet && answer["queued"].is_u64()) {
        let number = &answer["queued"];
        note(&format!("not done yet: queued as number {number}; see `outlast node queued list`"));
    }
}
