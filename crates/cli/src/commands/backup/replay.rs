//! `outlast backup replay`: lists archived client commands and resubmits them.

use std::collections::BTreeMap;

use api::{Omission, ReplayKind, ReplayOutcome, ReplayReceipt, ReplayRequest};
use clap::Args;

use super::source::Location;
use super::{is_table, omissions, progress};
use crate::args::{Global, choice};
use crate::client::Client;
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const KINDS: &[&str] =
    &["start", "raise", "signal", "suspend", "resume", "terminate", "restart", "rewind", "purge"];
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
    location: Location,
    /// Attest that no node was restored from a copy or snapshot at the restarts that `backup list` reports
    #[arg(long)]
    attest_latest_disk: bool,
    #[command(flatten)]
    selection: Selection,
}

/// Chooses among the commands of a window. `outlast link replay` has the same flags.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Only this instance or entity. Can be repeated
    #[arg(long, value_name = "ID")]
    instance: Vec<String>,
    /// Only these kinds [default: start,raise,signal]
    #[arg(long, value_delimiter = ',', value_parser = choice::<ReplayKind>(KINDS))]
    kind: Vec<ReplayKind>,
    /// Only these positions of an earlier listing
    #[arg(long, value_delimiter = ',')]
    position: Vec<String>,
    /// Also resubmit commands whose original the hub already contains, and with --position those that were refused
    #[arg(long)]
    again: bool,
    /// Submit the commands to another task hub
    #[arg(long, value_name = "HUB")]
    into: Option<String>,
    /// List the commands, and submit none
    #[arg(long)]
    dry_run: bool,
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
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let window = ReplayRequest {
            since: self.since,
            until: self.until,
            from: self.location.from,
            archive: self.location.archive,
            attest_latest_disk: self.attest_latest_disk,
            ..ReplayRequest::default()
        };
        self.selection.replay(&self.name, window, global).await
    }
}

impl Selection {
    pub(crate) async fn replay(
        self,
        hub: &str,
        window: ReplayRequest,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let request = ReplayRequest {
            into: self.into,
            instances: self.instance,
            again: self.again,
            // Only for positions that the operator has named. Those of a confirmation are a filter.
            allow_newer_targets: self.again
                && !self.position.is_empty()
                && self.kind.iter().any(|it| it.controls_instance()),
            kinds: self.kind,
            positions: self.position,
            dry_run: self.dry_run || !self.consent.is_given(),
            ..window
        };
        let first = send(hub, &request, global).await?;
        let pending = first.commands.iter().filter(|it| it.outcome == ReplayOutcome::Pending);
        let positions: Vec<_> = pending.map(|it| it.position.clone()).collect();
        if self.dry_run || !request.dry_run || positions.is_empty() {
            return show(&first, global).map(|exit| if self.dry_run { Exit::Done } else { exit });
        }
        if is_table(global) {
            show(&first, global)?;
        }
        self.consent.check(&format!("resubmit {} commands to task hub {:?}", positions.len(), first.hub))?;
        // Submits exactly what the operator saw, although the archive may have grown.
        let positions = match positions.len() {
            ..=POSITIONS_MAX => positions,
            _ if request.positions.is_empty() => as_ranges(&positions),
            _ => request.positions.clone(),
        };
        let confirmed = ReplayRequest { since: first.since.clone(), positions, dry_run: false, ..request };
        let mut receipt = send(hub, &confirmed, global).await?.value;
        // The positions have hidden what the first listing could not replay.
        receipt.commands.extend(first.commands.iter().filter(|it| it.error.is_some()).cloned());
        receipt.complete &= first.complete;
        receipt.scope = receipt.scope.filter(|_| first.complete);
        (receipt.unsupported, receipt.other_kinds) = (first.value.unsupported, first.value.other_kinds);
        let mut receipt = Document::new(receipt);
        receipt.annotate("schema", api::SCHEMA);
        show(&receipt, global)
    }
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
    let client = Client::of(global).dry_if(request.dry_run);
    let result = progress::run_task(&client, api::replay_backup(hub, request), "replaying", global).await?;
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
