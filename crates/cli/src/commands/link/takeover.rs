//! `outlast link switchover` and `failover`: plan, confirmation, progress and receipt.

use std::time::Duration;

use api::{FailoverPlan, HubLink, LinkState};
use clap::Args;
use runtime::observe::codes;

use super::{activity, status, until_ready};
use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::backup::is_table;
use crate::commands::backup::progress::follow_job;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, cell};

/// Arguments of `outlast link switchover`.
#[derive(Debug, Args)]
pub(crate) struct Switchover {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Abort if ownership has not moved after this long [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_limit)]
    abort_after: Option<Duration>,
    /// Proceed although nodes of the owner are unreachable. Writes that are queued on them are lost
    #[arg(long)]
    ignore_unreachable: bool,
    /// Check that the standby is ready, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Arguments of `outlast link failover`.
#[derive(Debug, Args)]
pub(crate) struct Failover {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Take over with this cluster's own copy, because the backup store is lost too. The owner must stay down
    #[arg(long)]
    without_store: bool,
    /// Proceed only if the plan still has this hash, which --dry-run prints
    #[arg(long, value_name = "HASH")]
    plan: Option<String>,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

fn parse_limit(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, 1_000..=3_600_000)
}

impl Switchover {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let Self { name, abort_after, ignore_unreachable, dry_run, consent } = self;
        let timeout_seconds = abort_after.and_then(|limit| u32::try_from(limit.as_secs()).ok());
        let request = api::SwitchoverRequest { timeout_seconds, ignore_unreachable, dry_run };
        if dry_run {
            let link = client.dry_if(true).send(api::switch_over(&name, &request)).await?;
            hint_dry_run(true, global);
            return status::print_link(&link, global);
        }
        if ignore_unreachable {
            consent.check("give up any writes that are queued on the owner's unreachable nodes")?;
        }
        let started = match client.send(api::switch_over(&name, &request)).await {
            Err(failed) if failed.is(&codes::LINK_NOT_READY) => {
                // A first copy is worth waiting for, but not one that has stopped following.
                let link = client.send(api::show_link(&name)).await?;
                if link.state == LinkState::Syncing && link.lag_ms.is_some() && link.problem.is_some() {
                    return Err(failed);
                }
                until_ready(client, &name, global).await?;
                client.send(api::switch_over(&name, &request)).await?
            }
            started => started?,
        };
        finish(client, &started, global).await
    }
}

impl Failover {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<Exit, Failed> {
        let (name, without_store) = (&self.name, self.without_store);
        let plan = client.send(api::plan_failover(name, &api::FailoverQuery { without_store })).await?;
        if is_table(global) {
            output::print(&text(&plan))?;
        } else if !self.dry_run {
            global.hint(&text(&plan));
        }
        if self.dry_run {
            output::print_done(&plan.json, global)?;
            hint_dry_run(true, global);
            return Ok(Exit::Done);
        }
        let attest_owner_down = plan.lease_wait_ms.is_none();
        let attestation = if attest_owner_down { "attest that the owner is down, and " } else { "" };
        self.consent.check(&format!("{attestation}fail task hub {name:?} over to this cluster"))?;
        let request = api::FailoverRequest {
            plan: self.plan.unwrap_or_else(|| plan.plan.clone()),
            attest_owner_down,
            without_store,
        };
        let started = client.send(api::fail_over(name, &request)).await?;
        let exit = finish(client, &started, global).await?;
        if without_store {
            global.hint(&format!(
                "the hub has no backup until the store returns or you run: outlast backup enable {name} --to URL --allow-incomplete-backup"
            ));
        }
        Ok(exit)
    }
}

fn text(plan: &FailoverPlan) -> String {
    let lease = plan
        .lease_wait_ms
        .map(|wait| format!("It waits {} for the owner's lease.", status::seconds(Some(wait))));
    let warnings = lease.iter().chain(&plan.warnings).map(|warning| format!("- {}\n", cell::plain(warning)));
    let through = Some(&*plan.complete_through).filter(|it| *it != api::UNKNOWN_TIME);
    format!(
        "Plan {}: fail {} over to this cluster\nOwner: {} (last heartbeat: {})\nWrites after {} may be lost.\n{}\n",
        cell::plain(&plan.plan),
        cell::plain(&plan.hub),
        cell::plain(&plan.owner_address),
        cell::plain(&plan.owner_seen_at),
        cell::plain(&through.unwrap_or("an unknown time")),
        Vec::from_iter(warnings).concat()
    )
}

/// Waits for the outcome, and prints the receipt.
async fn finish(client: &Client, started: &HubLink, global: &Global) -> Result<Exit, Failed> {
    let hub = &started.hub;
    global.hint(&format!("this continues even if the command ends: outlast link status {hub}"));
    let waiting = |link: &HubLink| {
        let is_moving =
            matches!(link.state, LinkState::SwitchingOver | LinkState::FailingOver | LinkState::Promoting);
        (is_moving || (link.record < started.record && link.role == api::LinkRole::Standby))
            .then(|| activity(link))
    };
    let link = follow_job(client, || api::show_link(hub), waiting, global).await?;
    // A takeover that had stalled already has its receipt.
    let is_resumed = started.role == api::LinkRole::Owner;
    let before = started.receipts.iter().nth_back(usize::from(is_resumed)).map(|receipt| receipt.id);
    if let Some(receipt) = link.receipts.iter().find(|receipt| Some(receipt.id) > before) {
        let shown = client.send(api::show_link_receipt(hub, receipt.id)).await;
        let shown =
            shown.map_err(|failed| failed.after_change(format!("this cluster owns task hub {hub:?}")))?;
        return status::print_receipt(&shown, global);
    }
    let why = cell::plain(&link.aborted.as_deref().unwrap_or("the link was deleted"));
    Err(Failed::new(
        Exit::Failure,
        &codes::SWITCHOVER_ABORTED,
        format!("ownership of {hub:?} has not moved: {why}"),
    ))
}
