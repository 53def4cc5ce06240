//! `outlast hub freeze` and `outlast hub thaw`.

use std::time::{Duration, Instant};

use clap::Args;
use runtime::observe::codes;

use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::backup::progress::{POLL_EVERY, ProgressLine};
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// A takeover reads and writes the backup store.
const STORE_WAIT: Duration = Duration::from_secs(60);

/// Arguments of `outlast hub freeze`.
#[derive(Debug, Args)]
pub(crate) struct Freeze {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Check for blockers without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

const FROZEN: &[Column<api::FreezeReceipt>] =
    &[column("HUB", |it, _| cell::plain(&it.hub)), column("FROZEN", |it, _| cell::list(&it.reasons))];

impl Freeze {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, dry_run, consent } = self;
        if !dry_run {
            consent.check(&format!("freeze task hub {name:?}, which stops its writes and work"))?;
        }
        let receipt = Client::of(global)
            .dry_if(dry_run)
            .send(api::freeze_hub(&name, &api::BackupDryRun { dry_run }))
            .await?;
        output::show(&receipt, FROZEN, global)?;
        hint_dry_run(dry_run, global);
        if receipt.applied {
            global.hint(&format!("to resume: outlast hub thaw {name}"));
        }
        Ok(Exit::Done)
    }
}

/// Arguments of `outlast hub thaw`.
#[derive(Debug, Args)]
pub(crate) struct Thaw {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Do not wait until a restored hub has its minimum number of replicas
    #[arg(long)]
    accept_single_copy: bool,
    /// Take over although the source cluster may be running, and give up its later writes. The thaw then waits until
    /// the source must have stopped
    #[arg(long)]
    force: bool,
    /// How long to wait for replicas, and for the source to stay silent
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    timeout: Duration,
    /// Show what the thaw requires without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

const THAWED: &[Column<api::FreezeReceipt>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("FREEZES CLEARED", |it, _| cell::list(&it.reasons)),
    column("UNDER-REPLICATED PARTITIONS", |it, _| cell::plain(&it.under_replicated)),
    column("SUPERSEDED ARCHIVE", |it, _| cell::plain(&it.supersedes)),
];

impl Thaw {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (name, client) = (&self.name, Client::of(global).waiting(STORE_WAIT));
        let mut receipt = client.dry_if(true).send(self.plan()).await?;
        if receipt.reasons.is_empty() {
            global.hint(&format!("task hub {name} is not frozen"));
            return output::print_done(&receipt.json, global).map(|()| Exit::Done);
        }
        if !self.dry_run {
            let attest_source_dead = receipt.supersedes.is_some();
            if attest_source_dead {
                self.consent.check(&format!(
                    "attest that the source cluster of {name:?} is dead, and take over its work"
                ))?;
            } else if receipt.reasons.iter().any(|reason| reason != "manual") {
                self.consent.check(&format!(
                    "thaw task hub {name:?}, which may repeat activities that have already run"
                ))?;
            }
            let started = Instant::now();
            self.wait_until_ready(&client, (receipt.value.clone(), self.force), started, global).await?;
            let query = api::ThawQuery {
                dry_run: false,
                force: self.force,
                attest_source_dead,
                accept_single_copy: self.accept_single_copy,
            };
            let sent = match client.send(api::thaw_hub(name, &query)).await {
                // The takeover is recorded, and the source needs time to read it.
                Err(failed) if self.force && failed.is(&codes::SOURCE_MAY_RUN) => {
                    let plan = client.dry_if(true).send(self.plan()).await?.value;
                    self.wait_until_ready(&client, (plan, false), started, global).await?;
                    client.send(api::thaw_hub(name, &query)).await
                }
                sent => sent,
            };
            receipt = sent.map_err(|failed| {
                let may_be_recorded = failed.is(&codes::SOURCE_MAY_RUN);
                if may_be_recorded { failed.not_happened("the hub is still frozen") } else { failed }
            })?;
        }
        output::show(&receipt, THAWED, global)?;
        if let Some(why) = &receipt.blocker {
            let label = if receipt.applied { "--force has overridden a warning" } else { "warning" };
            global.hint(&format!("{label} about {name}: {}", cell::plain(why)));
        }
        for why in &receipt.warnings {
            global.hint(&format!("warning about {name}: {}", cell::plain(why)));
        }
        hint_dry_run(self.dry_run, global);
        Ok(Exit::Done)
    }

    fn plan(&self) -> api::Request<api::FreezeReceipt> {
        api::thaw_hub(&self.name, &api::ThawQuery { dry_run: true, ..Default::default() })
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
                _ if is_blocked || lacking == 0 || self.accept_single_copy => break,
                _ => format!("partitions waiting for replicas: {lacking} (--accept-single-copy skips this)"),
            });
            tokio::time::sleep(POLL_EVERY).await;
            match client.dry_if(true).send(self.plan()).await {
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
