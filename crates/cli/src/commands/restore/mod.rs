//! `outlast hub restore` and `outlast cluster restore`: plan, confirmation, progress and receipt.
//!
//! The server keeps the plan and starts it by its id, so the restored cut is the one that was shown.

pub(crate) mod freeze;
pub(crate) mod jobs;
mod plan;

use api::Operation as _;
use clap::Args;
use runtime::observe::codes;

use super::backup::progress;
use crate::args::{Global, Op};
use crate::client::Client;
use crate::driver::{self, Change, Consent, Review};
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, cell};

/// Arguments of `outlast hub restore`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("target").required(true).args(["new_names", "replace"]))]
pub(crate) struct RestoreHubs {
    /// Task hub names. Several hubs are restored to one time
    #[arg(value_name = "HUB", required = true)]
    names: Vec<String>,
    /// Create a new hub with this name and leave the live one alone; give one name per hub
    #[arg(long = "as", value_name = "NEW", value_delimiter = ',')]
    new_names: Vec<String>,
    /// Replace the live hub, which stays soft-deleted under another name
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    request: api::RestoreRequest,
    #[command(flatten)]
    mode: RunMode,
}

impl RestoreHubs {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { names, new_names, replace, request, mode } = self;
        if !replace && new_names.len() != names.len() {
            return Err(Failed::usage("--as needs exactly one name for each task hub")
                .next("name them in the same order: outlast hub restore a b --as old-a,old-b"));
        }
        let only = names.first().filter(|_| names.len() == 1).cloned();
        let mut new_names = new_names.into_iter();
        let hubs = names
            .into_iter()
            .map(|hub| api::RestoreTarget { hub, new_name: new_names.next(), replace })
            .collect();
        let planning = api::plan_restore(&api::RestoreRequest { hubs, ..request });
        Restore { planning, decision: None, mode }
            .run(global)
            .await
            .map_err(|it| it.with_hub(only.as_deref()))
    }
}

/// Arguments of `outlast cluster restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreCluster {
    #[command(flatten)]
    op: Op<api::PlanClusterRestore>,
    #[command(flatten)]
    mode: RunMode,
}

impl RestoreCluster {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        Restore { planning: self.op.request(), decision: None, mode: self.mode }.run(global).await
    }
}

#[derive(Debug, Args)]
pub(super) struct RunMode {
    /// Show the plan without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

/// A restore of task hubs or of a cluster.
pub(super) struct Restore {
    pub(super) planning: api::Request<api::BackupTask>,
    /// Recorded between the confirmation and the start.
    pub(super) decision: Option<api::Request<api::Recovery>>,
    pub(super) mode: RunMode,
}

impl Restore {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        driver::run(&self, self.mode.dry_run, self.mode.consent, global).await
    }
}

impl Change for Restore {
    /// The id of the planning task, and its plan.
    type Plan = (String, Document<api::RestorePlan>);
    type Started = (api::RestoreList, Document<api::RestorePlan>);

    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed> {
        let client = Client::of(global);
        let task = client.send(self.planning.clone()).await?.value.id;
        let result = progress::follow_task(&client, &task, "planning", global).await?;
        Ok((task, progress::part(&result, "plan", result.plan.as_ref())?))
    }

    async fn report(&self, (_, plan): Self::Plan, global: &Global) -> Result<Exit, Failed> {
        let json = serde_json::json!({ "schema": api::SCHEMA, "plan": plan.json, "restores": [] });
        output::print_report(&plan::text(&plan), &json, global)
    }

    fn review(&self, (_, plan): &Self::Plan, global: &Global) -> Result<Review, Failed> {
        driver::preview(&plan::text(plan), global)?;
        let hubs = cell::list(plan.hubs.iter().map(|it| &it.hub));
        Ok(Review::Confirm(match &plan.cluster {
            Some(cluster) => format!("restore cluster {} here", cell::plain(&cluster.id)),
            None if plan.hubs.iter().any(|it| it.replaces) => format!("replace {hubs} with the backup"),
            None => format!("create {hubs} from the backup"),
        }))
    }

    async fn apply(&self, (task, plan): Self::Plan, global: &Global) -> Result<Self::Started, Failed> {
        let client = Client::of(global);
        if let Some(decision) = &self.decision {
            client.send(decision.clone()).await?;
        }
        // With `--yes`, nobody has decided by the preview.
        let is_unread = self.mode.consent.is_given() && plan.hubs.iter().any(|it| it.replaces);
        let start = api::StartRestores { plan: task, discard_later_writes: is_unread.then_some(true) };
        let started = client.send(api::start_restores(&start)).await.map_err(|failed| {
            if plan.cluster.is_some() {
                failed.after_change(
                    "some restores may have started; repeating the command continues them".to_owned(),
                )
            } else if failed.is(&codes::OUTCOME_UNKNOWN) {
                failed.next("check `outlast backup restores` before you retry")
            } else {
                failed
            }
        })?;
        Ok((started.value, plan))
    }

    async fn follow(&self, (started, plan): Self::Started, global: &Global) -> Result<Exit, Failed> {
        jobs::finish(&Client::of(global), &started.restores, plan, global).await
    }
}
