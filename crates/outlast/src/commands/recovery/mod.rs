//! `outlast recovery`: quorum loss and the recoveries that end it.

mod parked;
mod receipts;
pub(super) mod recover;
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
    /// List running recoveries and recent receipts
    List,
    /// Show a recovery's progress, or its receipt of what was or may have been lost
    Show {
        /// Recovery id
        id: u32,
    },
    /// List, resend or drop the messages whose delivery a recovery could not confirm
    Parked(parked::Parked),
}

impl Recovery {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Status => status::show(global).await,
            Self::List => receipts::list(global).await,
            Self::Show { id } => receipts::show(id, global).await,
            Self::Parked(parked) => parked.run(global).await,
        }
    }
}
