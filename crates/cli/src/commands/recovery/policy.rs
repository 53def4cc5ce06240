//! `outlast recovery policy`.

use clap::Args;

use crate::args::Global;
use crate::client::Client;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Arguments of `outlast recovery policy`.
#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Recover partitions automatically after this long without a quorum, such as 30m; or "infinite"
    #[arg(long, value_name = "DURATION")]
    quorum_loss_wait: Option<String>,
    /// Confirm that a finite wait may discard acknowledged writes
    #[arg(long, requires = "quorum_loss_wait")]
    accept_data_loss: bool,
    /// The orchestration in another task hub that decides after data loss; or "none"
    #[arg(long, value_name = "HUB/ORCHESTRATION")]
    handler: Option<String>,
    /// Show the resulting policy without storing it
    #[arg(long)]
    dry_run: bool,
}

const COLUMNS: &[Column<api::RecoveryPolicy>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("QUORUM LOSS WAIT", |it, _| {
        it.quorum_loss_wait_seconds.map_or_else(|| "infinite".to_owned(), |seconds| format!("{seconds}s"))
    }),
    column("DATA-LOSS HANDLER", |it, _| cell::plain(&it.handler)),
];

impl Policy {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, quorum_loss_wait, accept_data_loss, handler, dry_run } = self;
        let request = if quorum_loss_wait.is_none() && handler.is_none() {
            api::show_recovery_policy(&name)
        } else {
            api::set_recovery_policy(
                &name,
                &api::RecoveryPolicyChange { quorum_loss_wait, accept_data_loss, handler, dry_run },
            )
        };
        output::show(&Client::of(global).dry_if(dry_run).send(request).await?, COLUMNS, global)?;
        hint_dry_run(dry_run, global);
        Ok(Exit::Done)
    }
}
