//! `outlast backup replay`: lists archived client commands and resubmits them.

use std::collections::BTreeMap;

use api::{Omission, ReplayOutcome, ReplayReceipt, ReplayRequest};
use clap::Args;

use super::{omissions, progress};
use crate::args::Global;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// A confirmation names ranges instead of more positions than this.
const POSITIONS_MAX: usize = 10_000;

/// Arguments of `outlast backup replay`.
#[derive(Debug, Args)]
pub(crate) struct Replay {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Only commands after this time [default: what the last restore or recovery rolled back]
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only commands up to this time [default: the end of the archive]
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    #[command(flatten)]
    location: api::ArchiveQuery,
    /// Attest that no node was restored from a copy or snapshot at the restarts that `backup list` reports
    #[arg(long)]
    attest_latest_disk: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Chooses among the commands of a window. `outlast link replay` has the same flags.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    #[command(flatten)]
    request: ReplayRequest,
    #[command(flatten)]
    consent: Consent,
}

const COLUMNS: &[Column<api::ReplayedCommand>] = &[
    column("POSITION", |it, _| cell::plain(&it.position)),
    column("TIME", |it, _| cell::plain(&it.at)),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("ID", |it, _| cell::plain(&it.id)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("OUTCOME", |it, _| cell::plain(&it.outcome)),
    column("ERROR", |it, _| cell::plain(&it.error)),
];

impl Replay {
    pub(super) async fn run(mut self, global: &Global) -> Result<Exit, Failed> {
        self.selection.request = ReplayRequest {
            since: self.since,
            until: self.until,
            from: self.location.from,
            archive: self.location.archive,
            attest_latest_disk: self.attest_latest_disk,
            ..self.selection.request
        };
        self.selection.replay(&self.name, None, global).await
    }
}

impl Selection {
    /// `failover` is the number of the receipt whose lost requests are the window.
    pub(crate) async fn replay(
        self,
        hub: &str,
        failover: Option<u64>,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let Self { request, consent } = self;
        // Only for positions that the operator has named. Those of a confirmation are a filter.
        let allow_newer_targets = request.again
            && !request.positions.is_empty()
            && request.kinds.iter().any(|it| it.controls_instance());
        let request = ReplayRequest { allow_newer_targets, failover, ..request };
        driver::run(&Resubmission { hub, request: &request, consent }, request.dry_run, consent, global).await
    }
}

struct Resubmission<'a> {
    hub: &'a str,
    request: &'a ReplayRequest,
    consent: Consent,
}

impl Change for Resubmission<'_> {
    /// The listing. With `--yes`, nobody reads one.
    type Plan = Option<Document<ReplayReceipt>>;
    type Started = Document<ReplayReceipt>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        if self.consent.is_given() && !self.request.dry_run {
            return Ok(None);
        }
        send(self.hub, &ReplayRequest { dry_run: true, ..self.request.clone() }, global).await.map(Some)
    }

    async fn report(&self, listing: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let exit = listing.map(|it| show(&it, global)).transpose()?;
        Ok(exit.filter(|_| !self.request.dry_run).unwrap_or(Exit::Done))
    }

    fn review(&self, listing: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        let Some(listing) = listing else { return Ok(Review::Proceed) };
        let count = pending(listing).len();
        if count == 0 {
            return Ok(Review::NothingToDo);
        }
        if global.is_table() {
            show(listing, global)?;
        }
        Ok(Review::Confirm(format!("resubmit {count} commands to task hub {:?}", listing.hub)))
    }

    async fn apply(&self, listing: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let Some(first) = listing else { return send(self.hub, self.request, global).await };
        // Submits exactly what the operator saw, although the archive may have grown.
        let positions = match pending(&first) {
            positions if positions.len() <= POSITIONS_MAX => positions,
            positions if self.request.positions.is_empty() => as_ranges(&positions),
            _ => self.request.positions.clone(),
        };
        let confirmed = ReplayRequest { since: first.since.clone(), positions, ..self.request.clone() };
        let mut receipt = send(self.hub, &confirmed, global).await?.value;
        // The positions have hidden what the first listing could not replay.
        receipt.commands.extend(first.commands.iter().filter(|it| it.error.is_some()).cloned());
        receipt.complete &= first.complete;
        receipt.scope = receipt.scope.filter(|_| first.complete);
        (receipt.unsupported, receipt.other_kinds) = (first.value.unsupported, first.value.other_kinds);
        let mut receipt = Document::new(receipt);
        receipt.annotate("schema", api::SCHEMA);
        Ok(receipt)
    }

    async fn follow(&self, receipt: Self::Started, global: &Global) -> Result<Exit, Failed> {
        show(&receipt, global)
    }
}

/// The positions of the commands that a replay would submit.
fn pending(listing: &ReplayReceipt) -> Vec<String> {
    let pending = listing.commands.iter().filter(|it| it.outcome == ReplayOutcome::Pending);
    pending.map(|it| it.position.clone()).collect()
}

/// For each log, the range through its last position.
fn as_ranges(positions: &[String]) -> Vec<String> {
    let last: BTreeMap<_, _> = positions.iter().filter_map(|it| it.rsplit_once('.')).collect();
    last.into_iter().map(|(log, index)| format!("{log}.0-{index}")).collect()
}

async fn send(
    hub: &str,
    request: &ReplayRequest,
    global: &Global,
) -> Result<Document<ReplayReceipt>, Failed> {
    let result = progress::run_task(api::replay_backup(hub, request), "replaying", global).await?;
    progress::part(&result, "replay", result.replay.as_ref())
}

fn show(receipt: &Document<ReplayReceipt>, global: &Global) -> Result<Exit, Failed> {
    output::show_list(receipt, "commands", &receipt.commands, COLUMNS, global)?;
    let unsupported = Vec::from_iter(receipt.unsupported.iter().map(|it| Omission {
        problem: format!("{} {} {} {} {}", it.position, it.at, it.kind, it.id, it.name),
        remedy: None,
    }));
    let left_out = Vec::from_iter(receipt.left_out.iter().map(|it| Omission {
        problem: match it.requests {
            Some(count) => format!("{count} requests in archive {}", it.archive),
            None => format!("an unknown number of requests in archive {}", it.archive),
        },
        remedy: Some(it.remedy.clone()),
    }));
    omissions::print(
        "Left out, because an earlier restore, recovery or failover discarded them",
        &left_out,
        global,
    )?;
    let title =
        format!("Incomplete: {} requests cannot be replayed; send them again yourself", unsupported.len());
    omissions::print(&title, &unsupported, global)?;
    omissions::print("Incomplete: the backup does not account for every request", &receipt.unknown, global)?;
    receipt.warnings.iter().for_each(|it| global.hint(&format!("warning: {}", cell::plain(it))));
    if receipt.unknown.is_empty() && receipt.archived_through != api::UNKNOWN_TIME {
        global.hint(&format!("the replay window is complete through {}", receipt.archived_through));
    }
    receipt.scope.iter().for_each(|it| global.hint(&cell::plain(it)));
    if receipt.other_kinds > 0 {
        global.hint(&format!(
            "commands of other kinds that were left out: {}; select them with --kind",
            receipt.other_kinds
        ));
    }
    if receipt.commands.iter().any(|it| it.error.is_some()) {
        global.hint("not every command was applied; select the remaining ones with --position. A hub repeats its refusals for ten minutes");
        return Ok(if receipt.commands.iter().any(|it| it.outcome == ReplayOutcome::Unknown) {
            Exit::OutcomeUnknown
        } else {
            Exit::Failure
        });
    }
    Ok(if receipt.unknown.is_empty() && unsupported.is_empty() { Exit::Done } else { Exit::Failure })
}
