//! `outlast hub freeze` and `outlast hub thaw`.

use std::time::{Duration, Instant};

use clap::Args;

use crate::args::{Global, duration};
use crate::client::Client;
use crate::commands::backup::progress::{POLL_EVERY, ProgressLine};
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Arguments of `outlast hub freeze`.
#[derive(Debug, Args)]
pub(crate) struct Freeze {
    /// Task hub name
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
    name: String,
    /// Do not wait until a restored hub has its minimum number of replicas
    #[arg(long)]
    accept_single_copy: bool,
    /// How long to wait for those replicas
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
        let (name, client) = (&self.name, Client::of(global));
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
            if !self.accept_single_copy {
                self.wait_for_replicas(&client, receipt.under_replicated, global).await?;
            }
            let query = api::ThawQuery {
                dry_run: false,
                force: false,
                attest_source_dead,
                accept_single_copy: self.accept_single_copy,
            };
            receipt = client.send(api::thaw_hub(name, &query)).await?;
        }
        output::show(&receipt, THAWED, global)?;
        hint_dry_run(self.dry_run, global);
        Ok(Exit::Done)
    }

    fn plan(&self) -> api::Request<api::FreezeReceipt> {
        api::thaw_hub(&self.name, &api::ThawQuery { dry_run: true, ..Default::default() })
    }

    /// Also returns after the timeout. The server then refuses the thaw and gives the reason.
    async fn wait_for_replicas(
        &self,
        client: &Client,
        mut lacking: usize,
        global: &Global,
    ) -> Result<(), Failed> {
        let (mut line, started) = (ProgressLine::new(global), Instant::now());
        while lacking > 0 && started.elapsed() < self.timeout {
            line.show(&format!(
                "partitions waiting for replicas: {lacking} (--accept-single-copy skips this)"
            ));
            tokio::time::sleep(POLL_EVERY).await;
            match client.dry_if(true).send(self.plan()).await {
                Ok(plan) => lacking = plan.under_replicated,
                Err(failed) if failed.exit() == Exit::Unavailable => {}
                Err(failed) => return Err(failed),
            }
        }
        Ok(())
    }
}
