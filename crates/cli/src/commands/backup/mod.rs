//! `outlast backup`: continuous backup. The commands that restore are in `restore`.

mod config;
pub(crate) mod diff;
mod expire;
pub(crate) mod omissions;
pub(crate) mod progress;
pub(super) mod replay;
mod status;

use api::Operation as _;
use clap::Subcommand;
use runtime::observe::codes;

use super::restore::jobs;
use crate::args::{Confirmed, Global, Op};
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column, wide};

/// Subcommands of `outlast backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Back up a task hub continuously to a directory or an object store
    Enable(config::Enable),
    /// Stop backing up a task hub. Its archive stays in the store
    Disable(config::Disable),
    /// Wait until everything acknowledged so far is restorable, and print the restore point
    Create(Op<api::CreateBackup>),
    /// List the time ranges that can be restored, and the gaps between them
    List(Op<api::ListArchives>),
    /// Show the current RPO, the last verification, freezes and problems
    Status {
        /// Task hub name [default: all hubs]
        #[arg(value_name = "HUB")]
        name: Option<String>,
    },
    /// Read every object of a backup, and restore one point into scratch files on the server
    Verify(Op<api::VerifyBackup>),
    /// Compare a restore point with the live hub, another restore point or another hub
    Diff(Op<api::DiffBackup>),
    /// Resubmit archived client commands, such as those that a restore rolled back
    Replay(replay::Replay),
    /// Delete archives that a task hub no longer writes
    Expire(Confirmed<api::ExpireArchives>),
    /// List running restores and the receipts of recent ones
    Restores {
        /// Show this restore in full
        id: Option<u32>,
    },
    /// Cancel a running restore. A hub that it was to replace is thawed
    Cancel(Op<api::CancelRestore>),
}

const POINT: &[Column<api::RestorePoint>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("RESTORE POINT", |it, _| cell::plain(&it.at)),
    column("LOCATION", |it, _| cell::plain(&it.url)),
    column("ARCHIVE", |it, _| cell::plain(&it.archive)),
    wide("LOG INDEXES", |it, _| cell::list(&it.indexes)),
    id_column(|it, _| cell::plain(&it.at)),
];

impl Backup {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Enable(enable) => enable.run(global).await,
            Self::Disable(disable) => disable.run(global).await,
            Self::Create(op) => show_point(op.request(), "uploading", global).await,
            Self::List(op) => status::list(&op, global).await,
            Self::Status { name } => status::status(name, global).await,
            Self::Verify(op) => {
                let verified = show_point(op.request(), "verifying", global).await;
                verified.map_err(|failed| {
                    let is_damage = failed.is(&codes::BACKUP_DAMAGED);
                    failed.not_happened(if is_damage {
                        "restore points that need the damaged object are unusable; live data is not affected"
                    } else {
                        "the backup was not verified"
                    })
                })
            }
            Self::Replay(replay) => replay.run(global).await,
            Self::Expire(Confirmed { op, consent }) => {
                driver::run(&op.0, op.body.dry_run, consent, global).await
            }
            Self::Diff(op) => diff::run(op.0, global).await,
            Self::Restores { id } => jobs::show(id, global).await,
            Self::Cancel(op) => jobs::cancel(&op, global).await,
        }
    }
}

async fn show_point(
    start: api::Request<api::BackupTask>,
    label: &str,
    global: &Global,
) -> Result<Exit, Failed> {
    let result = progress::run_task(start, label, global).await?;
    let point = progress::part(&result, "point", result.point.as_ref())?;
    output::show(&point, POINT, global)?;
    if let Some(instances) = point.instances {
        global.hint(&format!(
            "verified: checksums, state digests and message cursors match; instances: {instances}"
        ));
    }
    point.warnings.iter().for_each(|it| global.hint(&cell::plain(it)));
    Ok(Exit::Done)
}
