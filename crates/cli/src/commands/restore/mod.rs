//! `outlast hub restore` and `outlast cluster restore`: plan, confirmation, progress and receipt.
//!
//! The server keeps the plan and starts it by its id, so the restored cut is the one that was shown.

pub(crate) mod freeze;
pub(crate) mod jobs;
mod plan;

use clap::Args;
use runtime::observe::codes;

use super::backup::source::Source;
use super::backup::{is_table, progress};
use super::consent::Consent;
use super::hint_dry_run;
use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, cell};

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
    source: Source,
    /// Skip the preview, which reads the whole backup once more
    #[arg(long)]
    no_preview: bool,
    /// Test the backup: only read the store, never fence the source, and send no webhooks
    #[arg(long)]
    rehearsal: bool,
    #[command(flatten)]
    review: Review,
}

impl RestoreHubs {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { names, new_names, replace, source, no_preview, rehearsal, review } = self;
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
        review
            .run(
                api::plan_restore(&api::RestoreRequest {
                    hubs,
                    source: source.body(),
                    no_preview,
                    rehearsal,
                }),
                None,
                global,
            )
            .await
            .map_err(|it| it.with_hub(only.as_deref()))
    }
}

/// Arguments of `outlast cluster restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreCluster {
    /// Backup location of the lost cluster
    #[arg(long, value_name = "URL")]
    from: String,
    /// Restore point for all hubs, such as 2027-01-05T09:00:00Z or "10m ago" [default: the latest of each hub]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Backup id of the lost cluster, if several clusters use the location
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Leave out this task hub; repeatable. Required for each hub that had no backup
    #[arg(long, value_name = "HUB")]
    skip: Vec<String>,
    /// Import credentials too, including any that were revoked after the last upload
    #[arg(long)]
    with_credentials: bool,
    /// Test the backup: only read the store, never fence the source, and send no webhooks
    #[arg(long)]
    rehearsal: bool,
    #[command(flatten)]
    review: Review,
}

impl RestoreCluster {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { from, at, cluster, skip, with_credentials, rehearsal, review } = self;
        review
            .run(
                api::plan_cluster_restore(&api::ClusterRestoreRequest {
                    from,
                    at,
                    cluster,
                    skip,
                    with_credentials,
                    rehearsal,
                }),
                None,
                global,
            )
            .await
    }
}

#[derive(Debug, Args)]
pub(super) struct Review {
    /// Show the plan without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

impl Review {
    /// `decision` is recorded between the confirmation and the start.
    pub(super) async fn run(
        self,
        planning: api::Request<api::BackupTask>,
        decision: Option<api::Request<api::Recovery>>,
        global: &Global,
    ) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let task = client.dry_if(true).send(planning).await?.value.id;
        let result = progress::follow_task(&client, &task, "planning", global).await?;
        let plan = progress::part(&result, "plan", result.plan.as_ref())?;
        if is_table(global) {
            output::print(&plan::text(&plan))?;
        } else if !self.dry_run {
            global.hint(&plan::text(&plan));
        }
        if self.dry_run {
            output::print_done(
                &serde_json::json!({ "schema": api::SCHEMA, "plan": plan.json, "restores": [] }),
                global,
            )?;
            hint_dry_run(true, global);
            return Ok(Exit::Done);
        }
        let hubs = cell::list(plan.hubs.iter().map(|it| &it.hub));
        self.consent.check(&match &plan.cluster {
            Some(cluster) => format!("restore cluster {} here", cell::plain(&cluster.id)),
            None if plan.hubs.iter().any(|it| it.replaces) => format!("replace {hubs} with the backup"),
            None => format!("create {hubs} from the backup"),
        })?;
        if let Some(decision) = decision {
            client.send(decision).await?;
        }
        // With `--yes`, nobody has decided by the preview.
        let is_unread = self.consent.is_given() && plan.hubs.iter().any(|it| it.replaces);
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
        jobs::finish(&client, &started.restores, plan, global).await
    }
}
