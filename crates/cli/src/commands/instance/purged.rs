//! `outlast instance restore --purged-since`: undoes the purges of an interval.

use api::{PurgedRestore, PurgedRestoreRequest};

use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::{is_table, omissions, progress};
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const FIELDS: &[Column<PurgedRestore>] = &[
    column("SINCE", |it, _| cell::plain(&it.since)),
    column("UNTIL", |it, _| cell::plain(&it.until)),
    column("PURGED", |it, _| match it.purged {
        count if it.unknown.is_empty() => count.to_string(),
        0 => "unknown".to_owned(),
        count => format!("at least {count}"),
    }),
    column("RESTORED", |it, _| cell::plain(&it.restored)),
    column("ALREADY PRESENT", |it, _| cell::plain(&it.present)),
    column("FAILED", |it, _| cell::plain(&it.failed)),
];

pub(super) async fn run(
    request: PurgedRestoreRequest,
    consent: Consent,
    global: &Global,
) -> Result<Exit, Failed> {
    let dry_run = request.dry_run || !consent.is_given();
    let mut receipt = send(&PurgedRestoreRequest { dry_run, ..request.clone() }, global).await?;
    if dry_run && !request.dry_run && receipt.restored > 0 {
        if is_table(global) {
            show(&receipt, global)?;
        }
        consent.check(&format!("undo {} purges in task hub {:?}", receipt.restored, global.hub))?;
        // The interval must not move while the operator reads the preview.
        let (since, until) = (receipt.since.clone(), Some(receipt.until.clone()));
        receipt = send(&PurgedRestoreRequest { since, until, ..request.clone() }, global).await?;
    }
    show(&receipt, global)?;
    hint_dry_run(request.dry_run, global);
    Ok(if request.dry_run || (receipt.failed == 0 && receipt.unknown.is_empty()) {
        Exit::Done
    } else {
        Exit::Failure
    })
}

async fn send(request: &PurgedRestoreRequest, global: &Global) -> Result<Document<PurgedRestore>, Failed> {
    let (client, start) =
        (Client::of(global).dry_if(request.dry_run), api::restore_purged(&global.hub, request));
    let result = progress::run_task(&client, start, "reading the backup", global).await?;
    progress::part(&result, "purged", result.purged.as_ref())
}

fn show(receipt: &Document<PurgedRestore>, global: &Global) -> Result<(), Failed> {
    output::show(receipt, FIELDS, global)?;
    omissions::print("Not restored", &receipt.failures, global)?;
    omissions::print("Incomplete: an unknown number of purges is missing", &receipt.unknown, global)
}
