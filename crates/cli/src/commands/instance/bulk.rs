//! Applies an action to the instances that match a filter: preview, confirmation, progress and totals.
//!
//! The preview lists the matches, and only those are sent back to be changed.

use api::{BulkAction, BulkRequest, BulkResult, BulkTarget, InstanceQuery};
use clap::Args;

use super::filter::Filter;
use crate::args::Global;
use crate::client::Client;
use crate::commands::erase;
use crate::commands::{batch, pages};
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Instances per request.
const PAGE: usize = 500;

const FIELDS: &[Column<BulkResult>] = &[
    column("MATCHED", |it, _| cell::plain(&it.matched)),
    column("CHANGED", |it, _| cell::plain(&it.changed)),
    column("FAILED", |it, _| it.failures.len().to_string()),
    column("CREATED BEFORE", |it, _| cell::plain(&it.created_before)),
];

/// The instances that a command changes: either ids or a filter.
#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Instance ids, or - to read them from standard input. Omit them to select by filter
    #[arg(required_unless_present = "filter", conflicts_with = "filter")]
    pub(super) ids: Vec<String>,
    #[command(flatten)]
    filter: Filter,
    /// Only count the instances that would change
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

impl Selection {
    pub(super) fn is_filter(&self) -> bool {
        self.ids.is_empty()
    }

    /// Whether [`Self::apply`] handles it, as opposed to one write per id.
    pub(super) fn needs_preview(&self) -> bool {
        self.is_filter() || self.dry_run
    }

    /// The ids, or all matches of the filter whatever their status.
    pub(super) async fn into_ids(self, global: &Global) -> Result<Vec<String>, Failed> {
        if !self.is_filter() {
            return batch::ids(self.ids);
        }
        let query = InstanceQuery::from(self.filter.with_fixed_times(global).await?);
        let request = |api::PageQuery { limit, cursor }| {
            api::list_instances(&global.hub, &InstanceQuery { limit, cursor, ..query.clone() })
        };
        erase::matches(request, |it| &it.id, global).await
    }

    pub(super) async fn apply(self, request: BulkRequest, global: &Global) -> Result<Exit, Failed> {
        if !self.is_filter() {
            return preview_ids(&batch::ids(self.ids)?, &request, global).await;
        }
        let query = InstanceQuery::from(self.filter.with_fixed_times(global).await?);
        driver::run(&Action { query, request, dry_run: self.dry_run }, self.dry_run, self.consent, global)
            .await
    }
}

/// An action on the matches of a filter whose times are fixed.
struct Action {
    query: InstanceQuery,
    request: BulkRequest,
    dry_run: bool,
}

impl Change for Action {
    /// The totals of the preview, and its matches.
    type Plan = (BulkResult, Vec<BulkTarget>);
    /// The totals, and the number of previewed instances.
    type Started = (BulkResult, u64);

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let plan = preview(self.query.clone(), &self.request, global).await?;
        if self.request.action.is_for_roots() {
            global.hint("only root instances match; their sub-orchestrations run again through them");
        } else if self.request.action == BulkAction::Purge {
            global.hint("sub-orchestrations are left out unless their ancestors match too");
        }
        Ok(plan)
    }

    async fn report(&self, (preview, _): Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let effect = if self.dry_run { "" } else { "; nothing was changed" };
        global.hint(&format!("this would {}{effect}", describe(&self.request, preview.matched, &global.hub)));
        output::show(&Document::new(preview), FIELDS, global)
    }

    fn review(&self, (preview, _): &Self::Plan, global: &Global) -> Result<Review, Failed> {
        Ok(match preview.matched {
            0 => Review::NothingToDo,
            count => Review::Confirm(describe(&self.request, count, &global.hub)),
        })
    }

    async fn apply(&self, (preview, targets): Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let request = &self.request;
        if request.action == BulkAction::Purge {
            let (hub, now) = (&global.hub, Client::of(global).send(api::show_clock()).await?.value.now);
            global.hint(&format!(
                "with a backup, this undoes it and all later purges: outlast instance restore --hub {hub} --purged-since {now}"
            ));
        }
        Ok((apply(self.query.clone(), request, (preview, &targets), global).await?, targets.len() as u64))
    }

    async fn follow(&self, (total, previewed): Self::Started, global: &Global) -> Result<Exit, Failed> {
        let left = previewed.saturating_sub(total.matched);
        if left > 0 {
            global.hint(&format!("{left} of the previewed instances no longer matched"));
        }
        if total.only_replayed > 0 {
            global.hint(&format!(
                "no step runs again in {} of them, so nothing changes unless the code has been fixed or rolled back",
                total.only_replayed
            ));
        }
        let exit = if total.failures.is_empty() { Exit::Done } else { Exit::Failure };
        output::show(&Document::new(total), FIELDS, global).and(Ok(exit))
    }
}

/// What a dry run found for one id.
#[derive(Debug, serde::Serialize)]
struct Previewed {
    id: String,
    status: String,
    would_change: bool,
}

const PREVIEWED: &[Column<Previewed>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("STATUS", |it, _| cell::plain(&it.status)),
    column("WOULD CHANGE", |it, _| cell::plain(&it.would_change)),
];

async fn preview_ids(ids: &[String], request: &BulkRequest, global: &Global) -> Result<Exit, Failed> {
    let (client, mut rows, mut count) = (Client::of(global), Vec::new(), 0);
    let mut missing = None;
    for id in ids {
        let api::Instance { id, status, waiting_for, .. } =
            match client.send(api::show_instance(&global.hub, id)).await {
                Err(failed) if ids.len() > 1 && batch::is_missing(&failed) => {
                    output::note(&format!("not found: {id:?}"));
                    missing.get_or_insert(failed);
                    continue;
                }
                shown => shown?.value,
            };
        let is_blocked =
            waiting_for.is_some_and(|it| matches!(it.kind, api::WaitingKind::Stuck | api::WaitingKind::Held));
        let would_change = request.action.applies_to(status, is_blocked);
        count += u64::from(would_change);
        rows.push(Document::new(Previewed { id, status: status.to_string(), would_change }));
    }
    global.hint(&format!("this would {}; nothing was changed", describe(request, count, &global.hub)));
    if matches!(request.action, BulkAction::Purge | BulkAction::Restart)
        && rows.iter().any(|it| !it.would_change)
    {
        global.hint("the command would stop at the first instance that has not ended");
    }
    output::show_rows(&Document::list("instances", rows), PREVIEWED, global)?;
    missing.map_or(Ok(Exit::Done), Err)
}

fn describe(request: &BulkRequest, count: u64, hub: &str) -> String {
    let noun = if count == 1 { "instance" } else { "instances" };
    let effect = if request.action == BulkAction::Restart {
        ", discarding history and output and terminating running sub-orchestrations"
    } else if request.recursive == Some(true) {
        ", with sub-orchestrations"
    } else {
        ""
    };
    format!("{} {count} {noun} of hub {hub:?}{effect}", request.action)
}

async fn preview(
    mut query: InstanceQuery,
    request: &BulkRequest,
    global: &Global,
) -> Result<(BulkResult, Vec<BulkTarget>), Failed> {
    let (client, request) = (Client::of(global), BulkRequest { dry_run: true, ..request.clone() });
    let (mut matched, mut targets, mut scan) = (0, Vec::new(), None);
    loop {
        let mut part = client.send(api::act_on_instances(&global.hub, &query, &request)).await?.value;
        matched += part.matched;
        targets.append(&mut part.instances);
        pages::add_scan(&mut scan, part.scan.take(), part.next.is_some(), global);
        if part.next.is_none() {
            return Ok((BulkResult { matched, scan, ..part }, targets));
        }
        query.cursor = part.next;
        global.hint(&format!("counted {matched} so far"));
    }
}

async fn apply(
    mut query: InstanceQuery,
    request: &BulkRequest,
    (preview, mut targets): (BulkResult, &[BulkTarget]),
    global: &Global,
) -> Result<BulkResult, Failed> {
    let (client, expected) = (Client::of(global), preview.matched);
    let mut resume = format!("repeat the command with --created-before {}", preview.created_before);
    // A relative time would select other instances by then, and no longer match the approval.
    let times = [
        ("created-from", &query.created_from),
        ("updated-from", &query.updated_from),
        ("updated-before", &query.updated_before),
    ];
    resume.extend(
        times
            .into_iter()
            .filter_map(|(flag, time)| Some(format!(" --{flag} {}", api::shell_word(time.as_ref()?)))),
    );
    global.hint(&format!("if this is interrupted, {resume}"));
    query.created_before = Some(preview.created_before.clone());
    let mut total = BulkResult { matched: 0, ..preview };
    loop {
        let (batch, rest) = targets.split_at(targets.len().min(PAGE));
        targets = rest;
        let request =
            BulkRequest { instances: Some(batch.to_vec()), more: Some(!rest.is_empty()), ..request.clone() };
        let part = match client.send(api::act_on_instances(&global.hub, &query, &request)).await {
            Ok(part) => part.value,
            Err(failed) if failed.exit() == Exit::RefusedForSafety => {
                return Err(failed
                    .next(format!("have a second person run `outlast approval approve`, then {resume}")));
            }
            Err(failed) if total.changed == 0 && failed.exit() != Exit::OutcomeUnknown => return Err(failed),
            Err(failed) => {
                let done = format!("at least {} of {expected} instances were changed", total.changed);
                return Err(failed.after_change(done).next(format!("fix the cause, then {resume}")));
            }
        };
        for failure in &part.failures {
            output::note(&format!("{}: {}", failure.code, cell::plain(&failure.detail)));
        }
        total.matched += part.matched;
        total.changed += part.changed;
        total.only_replayed += part.only_replayed;
        total.failures.extend(part.failures);
        query.cursor = part.next;
        if query.cursor.is_none() {
            return Ok(total);
        }
        global.hint(&format!("processed {} of {expected}", total.matched));
    }
}
