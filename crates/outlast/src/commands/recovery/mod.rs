//! `outlast recovery`: quorum loss and the recoveries that end it.

pub(super) mod replicas;
mod status;

use clap::Subcommand;

use crate::cli::Global;
use crate::failed::{Exit, Failed};

/// Subcommands of `outlast recovery`.
#[derive(Debug, Subcommand)]
pub(crate) enum Recovery {
    /// Show the partitions without a quorum, what their replicas hold, and what to do. Works on any running node
    Status,
}

impl Recovery {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Status => status::show(global).await,
        }
    }
}
