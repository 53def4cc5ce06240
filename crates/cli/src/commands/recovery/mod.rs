//! `outlast recovery`: quorum loss and the recoveries that end it.

mod decide;
mod parked;
mod policy;
mod receipts;
pub(super) mod recover;
pub(super) mod replicas;
mod status;

use clap::Subcommand;

use crate::args::Global;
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
    /// After possible data loss, keep what survived or restore the task hub from its backup
    Decide(decide::Decide),
    /// Show or change a task hub's quorum loss wait and data-loss handler
    Policy(policy::Policy),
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
            Self::Decide(decide) => decide.run(global).await,
            Self::Policy(policy) => policy.run(global).await,
        }
    }
}
