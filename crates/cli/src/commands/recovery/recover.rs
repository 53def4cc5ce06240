//! `outlast partition recover`: plan, confirmation, progress and receipt.

use std::time::Duration;

use api::RecoveryStage;
use clap::Args;
use runtime::observe::codes;

use super::receipts;
use crate::args::Global;
use crate::client::Client;
use crate::commands::backup::is_table;
use crate::commands::consent::Consent;
use crate::commands::hint_dry_run;
use crate::failed::{Exit, Failed};
use crate::output::{self, cell};

/// Planning waits for every node and for the backup store.
const PLANNING_MAX: Duration = Duration::from_secs(30);

/// Arguments of `outlast partition recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Every partition of the hub that has no quorum, as `outlast recovery status` lists them
    #[arg(value_name = "PARTITION", required = true, value_delimiter = ',')]
    partitions: Vec<u32>,
    /// Attest that these nodes can never run again, and remove them from the cluster
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    dead: Vec<String>,
    /// Accept writes before the partitions have the hub's minimum number of replicas
    #[arg(long)]
    accept_single_copy: bool,
    #[command(flatten)]
    review: Review,
}

#[derive(Debug, Args)]
struct Review {
    /// Proceed only if the plan still has this hash, which --dry-run prints
    #[arg(long, value_name = "HASH")]
    plan: Option<String>,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Recover {
    pub(crate) fn new(name: String, partitions: Vec<u32>, consent: Consent) -> Self {
        Self {
            name,
            partitions,
            dead: Vec::new(),
            accept_single_copy: false,
            review: Review { plan: None, dry_run: false, consent },
        }
    }

    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { name, partitions, dead, accept_single_copy, review } = self;
        let mut request = api::RecoverRequest { partitions, dead, accept_single_copy, plan: review.plan };
        let client = Client::of(global).waiting(PLANNING_MAX);
        let plan = client.dry_if(true).send(api::plan_recovery(&name, &request)).await?;
        if is_table(global) {
            output::print(&text(&plan))?;
        } else if !review.dry_run {
            global.hint(&text(&plan));
        }
        if review.dry_run {
            output::print_done(&plan.json, global)?;
            hint_dry_run(true, global);
            return Ok(Exit::Done);
        }
        let (partitions, loss) = (cell::list(&request.partitions), cell::plain(&plan.data_loss));
        review
            .consent
            .check(&format!("recover partitions {partitions} of {name:?} (data loss is {loss})"))?;
        request.plan = Some(plan.plan.clone());
        let started = client.send(api::start_recovery(&name, &request)).await.map_err(|failed| {
            if failed.is(&codes::OUTCOME_UNKNOWN) {
                failed.next("check `outlast recovery list` before you retry")
            } else {
                failed
            }
        })?;
        let id = started.id;
        global
            .hint(&format!("recovery {id} continues even if this command ends: outlast recovery show {id}"));
        let receipt = receipts::wait(&client, id, global).await?;
        receipts::print(&receipt, global).await?;
        let why = match receipt.stage {
            RecoveryStage::AwaitingApproval => {
                "the sealed replicas or the backup hold less than the plan said"
            }
            RecoveryStage::Superseded => {
                "another recovery took over, or the task hub was replaced or removed"
            }
            _ => return Ok(Exit::Done),
        };
        Err(Failed::new(
            Exit::RefusedForSafety,
            &codes::RECOVERY_PLAN_STALE,
            format!("recovery {id} stopped: {why}"),
        )
        .not_happened("the partitions were not recovered, and their replicas stay sealed")
        .next(receipt.next.as_deref().unwrap_or("outlast recovery status")))
    }
}

fn text(plan: &api::RecoveryPlan) -> String {
    let warnings = plan.warnings.iter().map(|warning| format!("- {}\n", cell::plain(warning)));
    format!(
        "Plan {}: recover {} in lineage {}\nUnreachable nodes: {}\n{}\n{}\n",
        cell::plain(&plan.plan),
        cell::plain(&plan.hub),
        plan.lineage,
        cell::list(&plan.lost_nodes),
        receipts::partitions_text(&plan.partitions),
        Vec::from_iter(warnings).concat()
    )
}
