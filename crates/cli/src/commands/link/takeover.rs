//! `outlast link switchover` and `failover`: plan, confirmation, progress and receipt.

use api::{FailoverPlan, HubLink, LinkState, Operation as _};
use clap::Args;
use runtime::observe::codes;

use super::{activity, status, until_ready};
use crate::args::{Global, Op};
use crate::client::Client;
use crate::commands::backup::progress::follow_job;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, cell};

/// Arguments of `outlast link failover`.
#[derive(Debug, Args)]
pub(crate) struct Failover {
    #[command(flatten)]
    op: Op<api::PlanFailover>,
    /// Proceed only if the plan still has this hash, which --dry-run prints
    #[arg(long, value_name = "HASH")]
    plan: Option<String>,
    /// Show the plan without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

impl Change for api::SwitchOver {
    /// The server checks the standby when it is asked to switch over.
    type Plan = ();
    type Started = Document<HubLink>;

    async fn plan(&self, _: &Global) -> Result<(), Failed> {
        Ok(())
    }

    async fn report(&self, (): (), global: &Global) -> Result<Exit, Failed> {
        status::print_link(&Client::of(global).send(self.request()).await?, global)
    }

    fn review(&self, (): &(), _: &Global) -> Result<Review, Failed> {
        let question = "give up any writes that are queued on the owner's unreachable nodes";
        Ok(if self.body.ignore_unreachable { Review::Confirm(question.to_owned()) } else { Review::Proceed })
    }

    async fn apply(&self, (): (), global: &Global) -> Result<Self::Started, Failed> {
        let client = Client::of(global);
        match client.send(self.request()).await {
            Err(failed) if failed.is(&codes::LINK_NOT_READY) => {
                // A first copy is worth waiting for, but not one that has stopped following.
                let link = client.send(api::show_link(&self.hub)).await?;
                if link.state == LinkState::Syncing && link.lag_ms.is_some() && link.problem.is_some() {
                    return Err(failed);
                }
                until_ready(&client, &self.hub, global).await?;
                client.send(self.request()).await
            }
            started => started,
        }
    }

    async fn follow(&self, started: Self::Started, global: &Global) -> Result<Exit, Failed> {
        finish(&Client::of(global), &started, global).await
    }
}

impl Change for Failover {
    type Plan = Document<FailoverPlan>;
    type Started = Document<HubLink>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        Client::of(global).send(self.op.request()).await
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        output::print_report(&text(&plan), &plan.json, global)
    }

    fn review(&self, plan: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        driver::preview(&text(plan), global)?;
        let attestation =
            if plan.lease_wait_ms.is_none() { "attest that the owner is down, and " } else { "" };
        Ok(Review::Confirm(format!("{attestation}fail task hub {:?} over to this cluster", self.op.hub)))
    }

    async fn apply(&self, plan: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let request = api::FailoverRequest {
            attest_owner_down: plan.lease_wait_ms.is_none(),
            plan: self.plan.clone().unwrap_or(plan.value.plan),
            without_store: self.op.query.without_store,
        };
        Client::of(global).send(api::fail_over(&self.op.hub, &request)).await
    }

    async fn follow(&self, started: Self::Started, global: &Global) -> Result<Exit, Failed> {
        let (name, exit) = (&self.op.hub, finish(&Client::of(global), &started, global).await?);
        if self.op.query.without_store {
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
