//! `outlast hub freeze` and `outlast hub thaw`.

use std::time::{Duration, Instant};

use api::Operation as _;
use api::args::duration;
use clap::Args;
use runtime::observe::codes;

use crate::args::{Confirmed, Global, Op};
use crate::client::Client;
use crate::commands::backup::progress::{POLL_EVERY, ProgressLine};
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

const FROZEN: &[Column<api::FreezeReceipt>] =
    &[column("HUB", |it, _| cell::plain(&it.hub)), column("FROZEN", |it, _| cell::list(&it.reasons))];

pub(crate) async fn freeze(freeze: Confirmed<api::FreezeHub>, global: &Global) -> Result<Exit, Failed> {
    let Confirmed { op, consent } = freeze;
    let show = async |receipt: Document<api::FreezeReceipt>| {
        output::show(&receipt, FROZEN, global)?;
        if receipt.applied {
            global.hint(&format!("to resume: outlast hub thaw {}", op.hub));
        }
        Ok(Exit::Done)
    };
    let question = format!("freeze task hub {:?}, which stops its writes and work", op.hub);
    driver::send(op.request()).confirm(consent, question).then(global, show).await
}

/// Arguments of `outlast hub thaw`.
#[derive(Debug, Args)]
pub(crate) struct Thaw {
    #[command(flatten)]
    op: Op<api::ThawHub>,
    /// How long to wait for replicas, and for the source to stay silent
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    consent: Consent,
}

const THAWED: &[Column<api::FreezeReceipt>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("FREEZES CLEARED", |it, _| cell::list(&it.reasons)),
    column("UNDER-REPLICATED PARTITIONS", |it, _| cell::plain(&it.under_replicated)),
    column("SUPERSEDED ARCHIVE", |it, _| cell::plain(&it.supersedes)),
];

impl Change for Thaw {
    type Plan = Document<api::FreezeReceipt>;
    type Started = Document<api::FreezeReceipt>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        Client::of(global).send(self.planning()).await
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        if plan.reasons.is_empty() {
            global.hint(&format!("task hub {} is not frozen", self.op.hub));
            return output::print_done(&plan.json, global).map(|()| Exit::Done);
        }
        self.follow(plan, global).await
    }

    fn review(&self, plan: &Self::Plan, _: &Global) -> Result<Review, Failed> {
        let name = &self.op.hub;
        Ok(if plan.reasons.is_empty() {
            Review::NothingToDo
        } else if plan.supersedes.is_some() {
            Review::Confirm(format!(
                "attest that the source cluster of {name:?} is dead, and take over its work"
            ))
        } else if plan.reasons.iter().any(|reason| reason != "manual") {
            Review::Confirm(format!(
                "thaw task hub {name:?}, which may repeat activities that have already run"
            ))
        } else {
            Review::Proceed
        })
    }

    async fn apply(&self, plan: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let (client, started) = (Client::of(global), Instant::now());
        let query = api::ThawQuery { attest_source_dead: plan.supersedes.is_some(), ..self.op.query };
        let thaw = || client.send(api::thaw_hub(&self.op.hub, &query));
        self.wait_until_ready(&client, (plan.value, query.force), started, global).await?;
        let sent = match thaw().await {
            // The takeover is recorded, and the source needs time to read it.
            Err(failed) if query.force && failed.is(&codes::SOURCE_MAY_RUN) => {
                let plan = client.send(self.planning()).await?.value;
                self.wait_until_ready(&client, (plan, false), started, global).await?;
                thaw().await
            }
            sent => sent,
        };
        sent.map_err(|failed| {
            let may_be_recorded = failed.is(&codes::SOURCE_MAY_RUN);
            if may_be_recorded { failed.not_happened("the hub is still frozen") } else { failed }
        })
    }

    async fn follow(&self, receipt: Self::Started, global: &Global) -> Result<Exit, Failed> {
        let name = &self.op.hub;
        output::show(&receipt, THAWED, global)?;
        if let Some(why) = &receipt.blocker {
            let label = if receipt.applied { "--force has overridden a warning" } else { "warning" };
            global.hint(&format!("{label} about {name}: {}", cell::plain(why)));
        }
        for why in &receipt.warnings {
            global.hint(&format!("warning about {name}: {}", cell::plain(why)));
        }
        Ok(Exit::Done)
    }
}

impl Thaw {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        driver::run(&self, self.op.query.dry_run, self.consent, global).await
    }

    fn planning(&self) -> api::Request<api::FreezeReceipt> {
        api::thaw_hub(&self.op.hub, &api::ThawQuery { dry_run: true, ..Default::default() })
    }

    /// Also returns after the timeout. The server then refuses the thaw and gives the reason.
    async fn wait_until_ready(
        &self,
        client: &Client,
        (mut plan, skips_source): (api::FreezeReceipt, bool),
        started: Instant,
        global: &Global,
    ) -> Result<(), Failed> {
        let mut line = ProgressLine::new(global);
        while started.elapsed() < self.timeout {
            let (is_blocked, lacking) = (plan.blocker.is_some() && !skips_source, plan.under_replicated);
            line.show(&match plan.blocker_ends_in_ms {
                Some(left) if is_blocked => {
                    format!("waiting until the source must have stopped: {}s", left.div_ceil(1_000))
                }
                _ if is_blocked || lacking == 0 || self.op.query.accept_single_copy => break,
                _ => format!("partitions waiting for replicas: {lacking} (--accept-single-copy skips this)"),
            });
            tokio::time::sleep(POLL_EVERY).await;
            match client.send(self.planning()).await {
                // The source has uploaded again, so waiting does not help.
                Ok(next) if is_blocked && next.value.blocker_ends_in_ms > plan.blocker_ends_in_ms => break,
                Ok(next) => plan = next.value,
                Err(failed) if failed.exit() == Exit::Unavailable => {}
                Err(failed) => return Err(failed),
            }
        }
        Ok(())
    }
}
