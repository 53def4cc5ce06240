//! `outlast cluster recover`: recovery from stopped data directories after the catalog has lost its quorum.

mod apply;
mod text;

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use node::Platform;
use operations::offline::{self, Plan, Report, Request};
use peers::Refusal;
use peers::net::Connector;
use runtime::config::Profile;
use runtime::observe::codes;
use serde_json::json;

use super::config::{self, Directory};
use super::{ask, doctor, runnable};
use crate::args::{Global, text_file};
use crate::failed::{Exit, Failed};

/// Reports and plans hold a copy of the catalog.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Subcommands of `outlast cluster recover`.
#[derive(Debug, Subcommand)]
pub(crate) enum Recover {
    /// Show what a stopped survivor holds, and write a report for planning on another machine
    Inspect(Inspect),
    /// Plan the recovery from all survivors. Changes no data directory
    Plan(MakePlan),
    /// Apply a plan to a stopped survivor. Repeat it to resume after an interruption
    Apply(apply::Apply),
}

/// Arguments of `outlast cluster recover inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    #[command(flatten)]
    directory: Directory,
    /// Report file to write. It contains the catalog's secrets
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Arguments of `outlast cluster recover plan`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("survivors").args(["data", "report", "config"]).required(true).multiple(true)))]
pub(crate) struct MakePlan {
    /// Data directory of a stopped survivor on this machine [default: that of --config, unless there is a --report]
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// Report of a stopped survivor, from `cluster recover inspect --out`
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
    /// Nodes that you attest can never run again, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    dead: Vec<String>,
    /// Accept writes before the recovered partitions have their minimum number of replicas
    #[arg(long)]
    accept_single_copy: bool,
    /// Give up a task hub that cannot be recovered: remove it, and quarantine what is left of it
    #[arg(long, value_name = "HUB")]
    abandon: Vec<String>,
    /// Let nodes without an encryption key continue the backups in plaintext
    #[arg(long)]
    allow_unencrypted: bool,
    /// Plan file to write. It contains the catalog's secrets [default: only show the plan]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Configuration file of a node, for `peers.proxy` and access to the backup stores
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Recover {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Inspect(inspect) => inspect.run(global),
            Self::Plan(plan) => plan.run(global),
            Self::Apply(apply) => apply.run(global),
        }
    }
}

impl Inspect {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let report = inspect(&self.directory.find()?, global)?;
        if let Some(out) = &self.out {
            write(out, &report.encode(), |old| Report::decode(old).is_ok_and(|it| it.node == report.node))?;
        }
        let Report { cluster, node, name, has_ca_key, .. } = &report;
        let json = json!({
            "cluster": cluster, "node": node, "name": name, "has_ca_key": has_ca_key, "replicas": report.replicas(),
        });
        text::show(json, (name, &text::report(&report, global)), global)?;
        global.hint(match self.out {
            Some(_) => "keep the node stopped, copy the report securely, and pass it to `outlast cluster recover plan --report`",
            None => "to plan on another machine, write a report with --out FILE",
        });
        Ok(Exit::Done)
    }
}

impl MakePlan {
    fn run(mut self, global: &Global) -> Result<Exit, Failed> {
        let config = config::load(config::loader(Profile::Serve, self.config.as_deref())?)?.config;
        if self.data.is_empty() && self.report.is_empty() {
            self.data.push(config.node.data_dir);
        }
        let remote = self.report.iter().map(|file| read(file, Report::decode));
        let reports = remote
            .chain(self.data.iter().map(|data| inspect(data, global)))
            .collect::<Result<Vec<_>, _>>()?;
        let backup = config.backup;
        let encryption = if backup.encryption_key_file.is_some() && !self.allow_unencrypted {
            Some(offline::Encryption::Required)
        } else {
            (self.allow_unencrypted || backup.allow_unencrypted).then_some(offline::Encryption::Waived)
        };
        let request = Request {
            dead: self.dead,
            abandon: self.abandon,
            accept_single_copy: self.accept_single_copy,
            encryption,
        };
        let mut plan =
            offline::plan(&reports, &request, &Platform::real()).map_err(|it| refused(None, &it))?;
        if check_dead(&plan, self.config.as_deref(), global)? != Exit::Done
            || compare_with_stores(&mut plan, &backup, global)? != Exit::Done
        {
            return Ok(Exit::Interrupted);
        }
        if let Some(out) = &self.out {
            write(out, &plan.encode(), |old| Plan::decode(old).is_ok())?;
        }
        text::show(json!(plan.summary), (&plan.summary.id, &text::plan(&plan.summary, global)), global)?;
        global.hint(&match &self.out {
            Some(out) => {
                // The file is that of one node.
                let config = self.config.as_ref().filter(|_| self.data.len() == 1);
                let config = config.map(|it| format!(" --config {}", text::quoted(it))).unwrap_or_default();
                let apply = format!("outlast cluster recover apply --plan {}", text::quoted(out));
                let local = self.data.iter().map(|it| format!("{apply} --data {}{config}", text::quoted(it)));
                let remote = self
                    .report
                    .first()
                    .map(|_| format!("{apply}  # on each other machine, with its --config"));
                let lines = local
                    .map(|it| runnable::complete(&it, global))
                    .chain(remote)
                    .map(|it| format!("\n  {it}"));
                format!(
                    "\nnothing was changed yet. Keep the plan secret, and run on every survivor:{}",
                    String::from_iter(lines)
                )
            }
            None => "\nnothing was changed. To use this plan, write it with --out FILE".to_owned(),
        });
        Ok(Exit::Done)
    }
}

fn inspect(data: &Path, global: &Global) -> Result<Report, Failed> {
    doctor::check(data)?;
    global.hint(&format!("inspecting {}", data.display()));
    let progress = |done: usize, total: usize| {
        if done.is_multiple_of(16) {
            global.hint(&format!("  {done} of {total} replicas"));
        }
    };
    offline::inspect(&Platform::real().disk, data, &progress).map_err(|it| refused(Some(data), &it))
}

fn check_dead(plan: &Plan, config: Option<&Path>, global: &Global) -> Result<Exit, Failed> {
    let proxy = config::load(config::loader(Profile::Serve, config)?)?.config.peers.proxy;
    global.hint("checking that no dead node answers");
    ask(async {
        plan.check_dead(&Connector::new(proxy), &Platform::real().clock)
            .await
            .map_err(|it| refused(None, &it))?;
        Ok(Exit::Done)
    })
}

fn compare_with_stores(
    plan: &mut Plan,
    settings: &runtime::config::Backup,
    global: &Global,
) -> Result<Exit, Failed> {
    global.hint("comparing with the backup stores");
    ask(async {
        plan.compare_with_stores(settings, &*Platform::real().disk).await.map_err(|it| refused(None, &it))?;
        Ok(Exit::Done)
    })
}

fn refused(place: Option<&Path>, refusal: &Refusal) -> Failed {
    let unsafe_to_run = [
        &codes::BACKUP_UNENCRYPTED,
        &codes::CLUSTER_HAS_QUORUM,
        &codes::DEAD_NODE_RUNNING,
        &codes::NODES_UNACCOUNTED,
        &codes::CLUSTER_PLAN_STALE,
    ];
    let exit = if unsafe_to_run.contains(&refusal.code) { Exit::RefusedForSafety } else { Exit::Failure };
    let place = place.map(|path| format!("{}: ", path.display())).unwrap_or_default();
    Failed::new(exit, refusal.code, place + &refusal.text)
}

fn read<T>(file: &Path, decode: fn(&[u8]) -> Result<T, Refusal>) -> Result<T, Failed> {
    let text = text_file::read_up_to(file, FILE_BYTES_MAX)
        .map_err(|error| Failed::usage(format!("cannot read {}: {error}", file.display())))?;
    decode(text.as_bytes()).map_err(|it| refused(Some(file), &it))
}

/// Atomically writes a file that only its owner can read. An existing one must be empty or `is_replaceable`.
fn write(file: &Path, text: &str, is_replaceable: impl Fn(&[u8]) -> bool) -> Result<(), Failed> {
    let is_ours = || {
        file.is_file()
            && text_file::read_up_to(file, FILE_BYTES_MAX)
                .is_ok_and(|old| old.is_empty() || is_replaceable(old.as_bytes()))
    };
    if file.exists() && !is_ours() {
        return Err(Failed::usage(format!("{} exists and holds something else", file.display()))
            .next("choose another file for --out"));
    }
    let partial = file.with_extension(format!("{}.partial", std::process::id()));
    let write = || {
        let mut new = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
        let written = new.write_all(text.as_bytes()).and_then(|()| new.sync_all());
        written
            .and_then(|()| std::fs::rename(&partial, file))
            .inspect_err(|_| drop(std::fs::remove_file(&partial)))
    };
    write().map_err(|error| Failed::usage(format!("cannot write {}: {error}", file.display())))
}
