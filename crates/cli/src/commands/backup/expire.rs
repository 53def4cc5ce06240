//! `outlast backup expire`. It names the archives that the plan has shown, so that no other one is deleted.

use super::progress;
use crate::args::Global;
use crate::driver::{Change, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const COLUMNS: &[Column<api::ArchiveExpiry>] = &[
    column("ARCHIVE", |it, _| cell::plain(&it.archive)),
    column("STARTED", |it, _| cell::plain(&it.started_at)),
    column("ENDED", |it, _| cell::plain(&it.ended_at)),
    column("ACTION", |it, _| if it.kept.is_some() { "keep" } else { "delete" }.to_owned()),
    column("REASON", |it, _| cell::plain(&it.kept)),
];

type Receipt = Document<api::ExpiryReceipt>;

impl Change for api::ExpireArchives {
    type Plan = Receipt;
    type Started = Receipt;

    async fn plan(&self, global: &Global) -> Result<Receipt, Failed> {
        send(&self.hub, &api::ExpireRequest { dry_run: true, ..self.body.clone() }, global).await
    }

    async fn report(&self, plan: Receipt, global: &Global) -> Result<Exit, Failed> {
        if due(&plan).is_empty() {
            global.hint("no archive is due for deletion");
        }
        self.follow(plan, global).await
    }

    fn review(&self, plan: &Receipt, _: &Global) -> Result<Review, Failed> {
        Ok(match due(plan).as_slice() {
            [] => Review::NothingToDo,
            due => Review::Confirm(format!(
                "permanently delete these archives of {:?}: {}",
                self.hub,
                cell::list(due)
            )),
        })
    }

    async fn apply(&self, plan: Receipt, global: &Global) -> Result<Receipt, Failed> {
        send(&self.hub, &api::ExpireRequest { archives: due(&plan), ..self.body.clone() }, global).await
    }

    async fn follow(&self, receipt: Receipt, global: &Global) -> Result<Exit, Failed> {
        output::show_list(&receipt, "archives", &receipt.archives, COLUMNS, global)
    }
}

fn due(plan: &Receipt) -> Vec<String> {
    plan.archives.iter().filter(|it| it.kept.is_none()).map(|it| it.archive.clone()).collect()
}

async fn send(hub: &str, request: &api::ExpireRequest, global: &Global) -> Result<Receipt, Failed> {
    let label = if request.dry_run { "planning" } else { "deleting" };
    let result = progress::run_task(api::expire_archives(hub, request), label, global).await?;
    progress::part(&result, "expiry", result.expiry.as_ref())
}
