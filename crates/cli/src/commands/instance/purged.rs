//! `outlast instance restore --purged-since`: undoes the purges of an interval.

use api::{PurgedRestore, PurgedRestoreRequest};

use crate::args::Global;
use crate::commands::backup::{omissions, progress};
use crate::driver::{self, Change, Consent, Review};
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
    driver::run(&Undo { request: &request, consent }, request.dry_run, consent, global).await
}

struct Undo<'a> {
    request: &'a PurgedRestoreRequest,
    consent: Consent,
}

impl Change for Undo<'_> {
    /// The preview. With `--yes`, nobody reads one.
    type Plan = Option<Document<PurgedRestore>>;
    type Started = Document<PurgedRestore>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        if self.consent.is_given() && !self.request.dry_run {
            return Ok(None);
        }
        send(&PurgedRestoreRequest { dry_run: true, ..self.request.clone() }, global).await.map(Some)
    }

    async fn report(&self, preview: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let exit = preview.map(|it| show(&it, global)).transpose()?;
        Ok(exit.filter(|_| !self.request.dry_run).unwrap_or(Exit::Done))
    }

    fn review(&self, preview: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        let Some(preview) = preview else { return Ok(Review::Proceed) };
        if preview.restored == 0 {
            return Ok(Review::NothingToDo);
        }
        if global.is_table() {
            show(preview, global)?;
        }
        Ok(Review::Confirm(format!("undo {} purges in task hub {:?}", preview.restored, global.hub)))
    }

    async fn apply(&self, preview: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let mut request = self.request.clone();
        // The interval must not move while the operator reads the preview.
        if let Some(Document { value, .. }) = preview {
            (request.since, request.until) = (value.since, Some(value.until));
        }
        send(&request, global).await
    }

    async fn follow(&self, receipt: Self::Started, global: &Global) -> Result<Exit, Failed> {
        show(&receipt, global)
    }
}

async fn send(request: &PurgedRestoreRequest, global: &Global) -> Result<Document<PurgedRestore>, Failed> {
    let result =
        progress::run_task(api::restore_purged(&global.hub, request), "reading the backup", global).await?;
    progress::part(&result, "purged", result.purged.as_ref())
}

fn show(receipt: &Document<PurgedRestore>, global: &Global) -> Result<Exit, Failed> {
    output::show(receipt, FIELDS, global)?;
    omissions::print("Not restored", &receipt.failures, global)?;
    omissions::print("Incomplete: an unknown number of purges is missing", &receipt.unknown, global)?;
    Ok(if receipt.failed == 0 && receipt.unknown.is_empty() { Exit::Done } else { Exit::Failure })
}
