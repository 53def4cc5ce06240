//! `outlast recovery decide`: keeps the data that survived, or replaces the hub from its backup.

use api::{DataLossDecision, RecoveryStage};
use clap::Args;
use runtime::observe::codes;

use super::receipts;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::omissions;
use crate::commands::restore::{Restore, RunMode};
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::cell;

/// Arguments of `outlast recovery decide`.
#[derive(Debug, Args)]
pub(crate) struct Decide {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    #[command(flatten)]
    request: api::DecideRequest,
    #[command(flatten)]
    source: api::BackupSource,
    #[command(flatten)]
    mode: RunMode,
}

impl Decide {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, request, source, mode } = self;
        let (client, decision) = (Client::of(global), request.decision);
        let selects_backup = source.at.is_some() || source.from.is_some() || source.archive.is_some();
        match decision {
            DataLossDecision::Keep if selects_backup => {
                return Err(Failed::usage("--at, --from and --archive apply only to restore"));
            }
            DataLossDecision::Restore if request.accept_single_copy => {
                return Err(Failed::usage("--accept-single-copy applies only to keep"));
            }
            DataLossDecision::Keep | DataLossDecision::Restore => {}
        }
        let job = pending(&client, &name, global).await?;
        let is_open = matches!(job.stage, RecoveryStage::AwaitingDecision | RecoveryStage::Replicating);
        let record = api::decide_recovery(job.id, &request);
        match (decision, job.stage) {
            (DataLossDecision::Restore, _) if is_open => {
                let hubs = vec![api::RestoreTarget { hub: name.clone(), new_name: None, replace: true }];
                let planning = api::plan_restore(&api::RestoreRequest { hubs, source, ..Default::default() });
                let restore = Restore { planning, decision: Some(record), mode };
                restore.run(global).await.map_err(|it| it.with_hub(Some(&name)))
            }
            (DataLossDecision::Keep, _) if is_open => {
                driver::run(&Keep { job, record, consent: mode.consent }, mode.dry_run, mode.consent, global)
                    .await
            }
            (DataLossDecision::Keep, RecoveryStage::Done) => {
                global.hint(&format!("recovery {} of task hub {name} has already finished", job.id));
                receipts::show(job.id, global).await
            }
            _ => {
                let why =
                    format!("recovery {} takes no decision in stage {}", job.id, cell::plain(&job.stage));
                let next = job.next.filter(|_| job.stage != RecoveryStage::Done).unwrap_or_else(|| {
                    if job.stage == RecoveryStage::Superseded {
                        return format!(
                            "if a restore has replaced the hub, resume it: outlast hub thaw {name}"
                        );
                    }
                    format!("to go back to the backup: outlast hub restore {name} --replace")
                });
                Err(Failed::new(Exit::RefusedForSafety, &codes::RECOVERY_REFUSED, why).next(next))
            }
        }
    }
}

/// The decision to continue with the data that survived. The recovery's receipt is its plan.
struct Keep {
    job: api::Recovery,
    record: api::Request<api::Recovery>,
    consent: Consent,
}

impl Change for Keep {
    type Plan = ();
    type Started = ();

    async fn plan(&self, _: &Global) -> Result<(), Failed> {
        Ok(())
    }

    async fn report(&self, (): (), global: &Global) -> Result<Exit, Failed> {
        receipts::show(self.job.id, global).await
    }

    fn review(&self, (): &(), global: &Global) -> Result<Review, Failed> {
        let api::Recovery { hub, partitions, missed, data_loss, .. } = &self.job;
        if !self.consent.is_given() {
            global
                .hint(&(receipts::partitions_text(partitions) + &omissions::text(omissions::MISSED, missed)));
        }
        Ok(Review::Confirm(format!(
            "resume task hub {hub:?}, in which data loss is {}",
            cell::plain(data_loss)
        )))
    }

    async fn apply(&self, (): (), global: &Global) -> Result<(), Failed> {
        Client::of(global).send(self.record.clone()).await.map(drop)
    }

    async fn follow(&self, (): (), global: &Global) -> Result<Exit, Failed> {
        receipts::print(&receipts::wait(&Client::of(global), self.job.id, global).await?, global).await
    }
}

/// The hub's oldest undecided recovery, or else its latest. Waits while that one is still selecting its data.
async fn pending(client: &Client, hub: &str, global: &Global) -> Result<api::Recovery, Failed> {
    let mut jobs = client.send(api::list_recoveries()).await?.value.recoveries;
    jobs.retain(|job| job.hub == hub);
    match jobs.iter().find(|job| job.stage == RecoveryStage::AwaitingDecision).or(jobs.last()) {
        Some(job) if job.stage == RecoveryStage::Replicating => Ok(job.clone()),
        Some(job) => Ok(receipts::wait(client, job.id, global).await?.value),
        None => Err(Failed::new(
            Exit::NotFound,
            &codes::RECOVERY_NOT_FOUND,
            format!("task hub {hub:?} has no recovery"),
        )
        .next("outlast recovery status")),
    }
}
