//! `outlast drill`: arguments, report files and tables. The drills themselves are in `crate::drill`.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::args::duration::{self, MINUTE};
use api::{DrillKind, DrillReport, DrillVerdict};
use clap::{Args, Subcommand};
use serde_json::json;

use super::{ask, run_with_cleanup};
use crate::args::Global;
use crate::client::Client;
use crate::drill::report::{self, Marks, seconds};
use crate::drill::{self, Cluster, Options, Plan};
use crate::driver::{self, Change, Consent, Review};
use crate::endpoints;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, wide};

/// Subcommands of `outlast drill`.
#[derive(Debug, Subcommand)]
pub(crate) enum Drill {
    /// Run sample orders in a scratch hub through a disaster, and measure the recovery. Exits with 8 if it fails
    Run(Box<Run>),
    /// List running and recent drills
    List,
    /// Show a drill and its report
    Show {
        /// Drill id
        id: u64,
        /// Also write the report to this .html or .json file
        #[arg(long, value_name = "FILE", value_parser = report_path)]
        report: Option<PathBuf>,
    },
    /// End a running drill without a verdict. Its faults end even if the catalog has no quorum
    Abort {
        /// Drill id
        id: u64,
    },
}

/// Arguments of `outlast drill run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// The disaster
    #[arg(value_parser = api::args::variant::<DrillKind>())]
    kind: DrillKind,
    /// Write the report to this .html or .json file
    #[arg(long, value_name = "FILE", value_parser = report_path)]
    report: Vec<PathBuf>,
    /// Longest recovery time that passes [default: 2m for quorum-loss, data-loss and restore, otherwise 30s]
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| duration::parse_within(text, 1..=30 * MINUTE))]
    rto: Option<Duration>,
    /// Oldest lost write and longest backup lag that pass [default: 5s for quorum-loss, 30s for data-loss and restore, otherwise 0]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    rpo: Option<Duration>,
    /// The task hub whose partitions, replicas, failover policy and store the scratch hub copies [default: --hub, or the largest]
    #[arg(long, value_name = "HUB")]
    like: Option<String>,
    /// The node, zone or site to lose [default: one that does not include the --server node]
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Object store or shared directory for the scratch hub [default: that of the --like hub, or the cluster's]
    #[arg(long, value_name = "URL")]
    backup_to: Option<String>,
    /// gRPC address of a node, if the one it listens on is not reachable from here
    #[arg(long, value_name = "[NODE=]URL")]
    grpc: Vec<String>,
    #[command(flatten)]
    second: Standby,
    /// How long to wait for a healthy cluster before refusing to start
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    settle: Duration,
    /// Purge one finished order, to see that the drill notices and fails
    #[arg(long)]
    plant_loss: bool,
    /// Show the plan and the pass marks without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Args)]
struct Standby {
    /// For switchover: HTTP address of a node of the second cluster
    #[arg(long, value_name = "URL")]
    standby: Option<String>,
    /// Its gRPC address, if the one it listens on is not reachable from here
    #[arg(long, value_name = "URL", requires = "standby")]
    standby_grpc: Option<String>,
    /// File that contains its bearer token
    #[arg(long, value_name = "FILE", requires = "standby")]
    standby_token_file: Option<PathBuf>,
    /// Its CA certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "standby_token_file")]
    standby_ca: Option<PathBuf>,
}

const COLUMNS: &[Column<api::Drill>] = &[
    column("ID", |it, _| it.id.to_string()),
    column("KIND", |it, _| cell::plain(&it.kind)),
    column("STATE", |it, _| it.state.to_string()),
    column("RTO", |it, _| time(it.rto_ms)),
    column("RPO", |it, _| time(it.rpo_ms)),
    column("STARTED", |it, look| cell::time(&it.started_at, look)),
    column("BY", |it, _| cell::plain(&it.by)),
    column("STEP", |it, _| cell::plain(&it.stage)),
    wide("HUB", |it, _| cell::plain(&it.hub)),
    wide("CLEANED", |it, _| it.cleaned_up.to_string()),
];

fn time(ms: Option<u32>) -> String {
    cell::plain(&ms.map(|it| seconds(Duration::from_millis(it.into()))))
}

impl Drill {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        match self {
            Self::Run(run) => run_with_cleanup(driver::run(&*run, run.dry_run, run.consent, global)),
            Self::List => ask(async {
                let list = client.send(api::list_drills()).await?;
                list.warnings.iter().for_each(|it| global.hint(&format!("warning: {}", it.detail)));
                output::show_list(&list, "drills", &list.drills, COLUMNS, global)
            }),
            Self::Show { id, report } => ask(show(&client, id, report.as_deref(), global)),
            Self::Abort { id } => ask(async {
                let update = api::DrillUpdate {
                    stage: "aborted by an operator".to_owned(),
                    abort: true,
                    report: None,
                };
                client.send(api::update_drill(id, &update)).await?;
                show(&client, id, None, global).await
            }),
        }
    }
}

async fn show(client: &Client, id: u64, file: Option<&Path>, global: &Global) -> Result<Exit, Failed> {
    let drill = client.send(api::show_drill(id)).await?;
    if let Some(path) = file {
        write_report(
            path,
            drill
                .report
                .as_ref()
                .ok_or_else(|| Failed::usage(format!("drill {id} is {} and has no report", drill.state)))?,
        )?;
    }
    output::show(&drill, COLUMNS, global)?;
    if let Some(found) = drill.report.as_ref().filter(|_| global.is_table()) {
        output::print(&format!("\n{}", report::text(found)))?;
    }
    Ok(Exit::Done)
}

impl Run {
    fn options(&self, global: &Global) -> Result<Options, Failed> {
        let (kind, second) = (self.kind, &self.second);
        let defaults = Marks::of(kind);
        let is_switchover = kind == DrillKind::Switchover;
        for (option, is_misplaced) in [
            (
                "different hubs in --hub and --like",
                self.like.is_some() && !global.selects(self.like.as_deref()),
            ),
            (
                "--target",
                self.target.is_some()
                    && !matches!(self.kind, DrillKind::NodeLoss | DrillKind::ZoneLoss | DrillKind::SiteLoss),
            ),
            (
                "--rpo; it must lose nothing",
                defaults.rpo.is_zero() && self.rpo.is_some_and(|it| !it.is_zero()),
            ),
            ("--standby", second.standby.is_some() && !is_switchover),
        ] {
            if is_misplaced {
                return Err(Failed::usage(format!("the {kind} drill does not take {option}"))
                    .next("outlast drill run --help"));
            }
        }
        if is_switchover && second.standby.is_none() {
            return Err(Failed::usage("the switchover drill needs a second cluster")
                .next("pass its HTTP address with --standby URL"));
        }
        let mut options = Options::new(kind, Cluster::of(global), self.settle);
        options.cluster.grpc.clone_from(&self.grpc);
        if global.is_hub_typed {
            global.hint(&format!(
                "note: the drill uses a scratch hub with the settings of {:?}, but not its data",
                global.hub
            ));
        }
        Ok(Options {
            standby: second.cluster(global),
            marks: Marks { rto: self.rto.unwrap_or(defaults.rto), rpo: self.rpo.unwrap_or(defaults.rpo) },
            like: self.like.clone().or_else(|| global.is_hub_typed.then(|| global.hub.clone())),
            target: self.target.clone(),
            backup_to: self.backup_to.clone(),
            plants_loss: self.plant_loss,
            ..options
        })
    }
}

fn describe(plan: &Plan) -> String {
    let Options { kind, marks: Marks { rto, rpo }, .. } = plan.options;
    let mut text = format!(
        "Drill {kind}: {}.\nScratch hub: {}.\nPass marks: RTO {}, RPO {}, no wrong result, and a healthy cluster afterwards.\n",
        plan.summary(),
        plan.scratch_settings(),
        seconds(rto),
        seconds(rpo)
    );
    text.extend(plan.warnings.iter().map(|it| format!("warning: {}\n", cell::plain(it))));
    text
}

impl Change for Run {
    type Plan = Plan;
    type Started = DrillReport;

    async fn plan(&self, global: &Global) -> Result<Plan, Failed> {
        Plan::new(self.options(global)?).await
    }

    async fn report(&self, plan: Plan, global: &Global) -> Result<Exit, Failed> {
        driver::preview(&describe(&plan), global)?;
        let Options { kind, marks: Marks { rto, rpo }, .. } = plan.options;
        let json = json!({
            "schema": api::SCHEMA, "kind": kind, "plan": plan.summary(),
            "marks": { "rto_ms": rto.as_millis(), "rpo_ms": rpo.as_millis() },
            "like": plan.template.as_ref().map(|it| &it.name), "warnings": plan.warnings,
        });
        output::print_done(&json, global).map(|()| Exit::Done)
    }

    fn review(&self, plan: &Plan, global: &Global) -> Result<Review, Failed> {
        driver::preview(&describe(plan), global)?;
        Ok(match plan.affects_other_hubs() {
            true => Review::ConfirmAtTerminal("crash nodes of this cluster".to_owned()),
            false => Review::Proceed,
        })
    }

    async fn apply(&self, plan: Plan, global: &Global) -> Result<DrillReport, Failed> {
        let began = Instant::now();
        let report =
            |step: &str| global.hint(&format!("{:>9}  {}", seconds(began.elapsed()), cell::plain(&step)));
        drill::execute(&plan, &report, super::stop_requested()).await
    }

    async fn follow(&self, result: DrillReport, global: &Global) -> Result<Exit, Failed> {
        if global.is_table() {
            output::print(&report::text(&result))?;
        }
        output::print_done(&json!(result), global)?;
        for path in &self.report {
            write_report(path, &result)?;
            global.hint(&format!("report written to {}", path.display()));
        }
        Ok(if result.verdict == DrillVerdict::Pass { Exit::Done } else { Exit::NotPassed })
    }
}

impl Standby {
    fn cluster(&self, global: &Global) -> Option<Cluster> {
        let global = Global {
            server: Some(self.standby.clone()?),
            ca: self.standby_ca.clone(),
            token_file: self.standby_token_file.clone(),
            credentials: Default::default(),
            ..global.clone()
        };
        // OUTLAST_TOKEN belongs to the first cluster.
        let mut cluster = if global.token_file.is_some() {
            Cluster::of(&global)
        } else {
            Cluster::at(endpoints::server(&global))
        };
        cluster.grpc.extend(self.standby_grpc.clone());
        Some(cluster)
    }
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|it| it.eq_ignore_ascii_case(wanted))
}

/// Rejects a wrong path before the drill, not after it.
fn report_path(text: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(text).map_err(|why| why.to_string())?;
    if !["json", "html", "htm"].iter().any(|it| has_extension(&path, it)) {
        return Err("the name must end in .html or .json".to_owned());
    }
    if path.is_dir() || !path.parent().is_some_and(Path::is_dir) {
        return Err("expected a file in an existing directory".to_owned());
    }
    Ok(path)
}

fn write_report(path: &Path, report: &DrillReport) -> Result<(), Failed> {
    let text = if has_extension(path, "json") {
        format!("{:#}\n", json!(report))
    } else {
        explorer::drill_report(report)
    };
    std::fs::write(path, text).map_err(|why| {
        Failed::local(format!("cannot write {}: {why}", path.display()))
            .not_happened("the cluster has the report")
            .next("outlast drill list; outlast drill show ID --report FILE")
    })
}
