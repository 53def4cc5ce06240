//! `outlast backup expire`. It names the archives that the plan has shown, so that no other one is deleted.

use clap::Args;

use super::progress;
use crate::args::Global;
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Arguments of `outlast backup expire`.
#[derive(Debug, Args)]
pub(crate) struct Expire {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Backup location [default: the hub's own, or else the cluster default]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Delete this archive whatever its age; repeatable [default: those past the retention and undelete periods]
    #[arg(long, value_name = "ID")]
    archive: Vec<String>,
    /// Show what would be deleted without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

const COLUMNS: &[Column<api::ArchiveExpiry>] = &[
    column("ARCHIVE", |it, _| cell::plain(&it.archive)),
    column("STARTED", |it, _| cell::plain(&it.started_at)),
    column("ENDED", |it, _| cell::plain(&it.ended_at)),
    column("ACTION", |it, _| if it.kept.is_some() { "keep" } else { "delete" }.to_owned()),
    column("REASON", |it, _| cell::plain(&it.kept)),
];

impl Expire {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, from, archive, dry_run, consent } = self;
        let mut request = api::ExpireRequest { from, archives: archive, dry_run: true };
        let mut receipt = send(&name, &request, global).await?;
        request.archives =
            receipt.archives.iter().filter(|it| it.kept.is_none()).map(|it| it.archive.clone()).collect();
        if !dry_run && !request.archives.is_empty() {
            consent.check(&format!(
                "permanently delete these archives of {name:?}: {}",
                cell::list(&request.archives)
            ))?;
            request.dry_run = false;
            receipt = send(&name, &request, global).await?;
        }
        output::show_list(&receipt, "archives", &receipt.archives, COLUMNS, global)?;
        if request.archives.is_empty() {
            global.hint("no archive is due for deletion");
        }
        hint_dry_run(dry_run, global);
        Ok(Exit::Done)
    }
}

async fn send(
    hub: &str,
    request: &api::ExpireRequest,
    global: &Global,
) -> Result<Document<api::ExpiryReceipt>, Failed> {
    let client = Client::of(global).dry_if(request.dry_run);
    let label = if request.dry_run { "planning" } else { "deleting" };
    let result = progress::run_task(&client, api::expire_archives(hub, request), label, global).await?;
    progress::part(&result, "expiry", result.expiry.as_ref())
}
