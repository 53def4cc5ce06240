//! `outlast recovery`: quorum loss and the recoveries that end it.

mod decide;
mod parked;
mod policy;
mod receipts;
pub(super) mod recover;
pub(super) mod replicas;
pub(super) mod status;

use clap::Subcommand;

use crate::args::{Global, Op};
use crate::failed::{Exit, Failed};

/// Subcommands of `outlast recovery`.
#[derive(Debug, Subcommand)]
pub(crate) enum Recovery {
    /// Diagnose a disaster and print the next command. Works on any running node, and with --config or --from on none
    Status(status::Status),
    /// List running recoveries and recent receipts
    List,
    /// Show a recovery's progress, or its receipt of what was or may have been lost
    Show(Op<api::ShowRecoveryReceipt>),
    /// After possible data loss, keep what survived or restore the task hub from its backup
    Decide(decide::Decide),
    /// Show or change a task hub's quorum loss wait and data-loss handler
    Policy(Op<api::SetRecoveryPolicy>),
    /// List, resend or drop the messages whose delivery a recovery could not confirm
    Parked(parked::Parked),
}

impl Recovery {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Status(status) => status.run(global).await,
            Self::List => receipts::list(global).await,
            Self::Show(op) => receipts::show(op.number, global).await,
            Self::Parked(parked) => parked.run(global).await,
            Self::Decide(decide) => decide.run(global).await,
            Self::Policy(op) => policy::run(&op, global).await,
        }
    }
}
