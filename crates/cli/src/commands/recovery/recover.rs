//! `outlast partition recover`: plan, confirmation, progress and receipt.

use api::RecoveryStage;
use clap::Args;
use runtime::observe::codes;

use super::receipts;
use crate::args::{Global, Op};
use crate::client::Client;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, cell};

/// Arguments of `outlast partition recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    op: Op<api::StartRecovery>,
    /// Show the plan without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Recover {
    pub(crate) fn new(hub: String, partitions: Vec<u32>, consent: Consent) -> Self {
        let body = api::RecoverRequest { partitions, ..Default::default() };
        Self { op: Op(api::StartRecovery { hub, body }), dry_run: false, consent }
    }

    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        driver::run(&self, self.dry_run, self.consent, global).await
    }
}

impl Change for Recover {
    type Plan = Document<api::RecoveryPlan>;
    type Started = Document<api::Recovery>;

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        Client::of(global).send(api::plan_recovery(&self.op.hub, &self.op.body)).await
    }

    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed> {
        output::print_report(&text(&plan), &plan.json, global)
    }

    fn review(&self, plan: &Self::Plan, global: &Global) -> Result<Review, Failed> {
        driver::preview(&text(plan), global)?;
        let (partitions, loss) = (cell::list(&self.op.body.partitions), cell::plain(&plan.data_loss));
        Ok(Review::Confirm(format!(
            "recover partitions {partitions} of {:?} (data loss is {loss})",
            self.op.hub
        )))
    }

    async fn apply(&self, plan: Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let request = api::RecoverRequest { plan: Some(plan.value.plan), ..self.op.body.clone() };
        Client::of(global).send(api::start_recovery(&self.op.hub, &request)).await.map_err(|failed| {
            if failed.is(&codes::OUTCOME_UNKNOWN) {
                failed.next("check `outlast recovery list` before you retry")
            } else {
                failed
            }
        })
    }

    async fn follow(&self, started: Self::Started, global: &Global) -> Result<Exit, Failed> {
        let id = started.id;
        global
            .hint(&format!("recovery {id} continues even if this command ends: outlast recovery show {id}"));
        let receipt = receipts::wait(&Client::of(global), id, global).await?;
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
