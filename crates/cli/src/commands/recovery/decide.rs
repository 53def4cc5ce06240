//! `outlast recovery decide`: keeps the data that survived, or replaces the hub from its backup.

use api::{DataLossDecision, RecoveryStage};
use clap::{Args, ValueEnum};
use runtime::observe::codes;

use super::receipts;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::omissions;
use crate::commands::backup::source::Source;
use crate::commands::hint_dry_run;
use crate::commands::restore::Review;
use crate::failed::{Exit, Failed};
use crate::output::cell;

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Choice {
    /// Continue with the data that survived
    Keep,
    /// Replace the whole task hub from its backup
    Restore,
}

/// Arguments of `outlast recovery decide`.
#[derive(Debug, Args)]
pub(crate) struct Decide {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// What to do
    #[arg(ignore_case = true)]
    decision: Choice,
    /// With keep: do not wait until the partitions have their minimum number of replicas
    #[arg(long)]
    accept_single_copy: bool,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    review: Review,
}

impl Decide {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, decision, accept_single_copy, source, review } = self;
        let (client, source) = (Client::of(global), source.body());
        let selects_backup = source.at.is_some() || source.from.is_some() || source.archive.is_some();
        let decision = match decision {
            Choice::Keep if selects_backup => {
                return Err(Failed::usage("--at, --from and --archive apply only to restore"));
            }
            Choice::Restore if accept_single_copy => {
                return Err(Failed::usage("--accept-single-copy applies only to keep"));
            }
            Choice::Keep => DataLossDecision::Keep,
            Choice::Restore => DataLossDecision::Restore,
        };
        let job = pending(&client, &name, global).await?;
        let is_open = matches!(job.stage, RecoveryStage::AwaitingDecision | RecoveryStage::Replicating);
        let record = api::decide_recovery(job.id, &api::DecideRequest { decision, accept_single_copy });
        match (decision, job.stage) {
            (DataLossDecision::Restore, _) if is_open => {
                let hubs = vec![api::RestoreTarget { hub: name.clone(), new_name: None, replace: true }];
                let planning = api::plan_restore(&api::RestoreRequest { hubs, source, ..Default::default() });
                review.run(planning, Some(record), global).await.map_err(|it| it.with_hub(Some(&name)))
            }
            (DataLossDecision::Keep, _) if is_open && review.dry_run => {
                receipts::show(job.id, global).await.inspect(|_| hint_dry_run(true, global))
            }
            (DataLossDecision::Keep, _) if is_open => {
                if !review.consent.is_given() {
                    global.hint(
                        &(receipts::partitions_text(&job.partitions)
                            + &omissions::text(omissions::MISSED, &job.missed)),
                    );
                }
                let loss = cell::plain(&job.data_loss);
                review.consent.check(&format!("resume task hub {name:?}, in which data loss is {loss}"))?;
                client.send(record).await?;
                receipts::print(&receipts::wait(&client, job.id, global).await?, global).await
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
