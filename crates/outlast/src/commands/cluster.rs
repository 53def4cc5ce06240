//! `outlast cluster`: begins a cluster in a data directory, and makes tokens that let others join.
//!
//! These work on files of this machine, most with or without a server at work on them. Not here: joining, which
//! `outlast serve --join` does, and what a cluster survives (`plan`), which a server knows.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use server::config::{Kind, Value as Setting, host_of, is_this_machine};
use server::node::Platform;
use server::observe::codes;
use server::peers::Refusal;
use server::peers::identity::files::{Files, NodeRecord};
use server::peers::identity::{bootstrap, ca_rotation, clients, tokens};

use crate::cli::Global;
use crate::client::{Api, note};
use crate::commands::apply::Apply;
use crate::commands::config::Directory;
use crate::commands::{ask, doctor, plan};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Look, Single, cell, column};

/// The verbs of `outlast cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Make the node in a data directory, which may be new, the first one of a cluster; its data stays
    Init(Init),
    /// Make a token that lets one node join, in the data directory in which the cluster began
    Token(Token),
    /// Make a certificate for what clients and workers call a node, signed by the cluster's authority
    Certificate(Certificate),
    /// Make an authority to take the place of one whose key is lost or stolen; no node is changed
    NewAuthority(NewAuthority),
    /// Make a stopped node trust a new authority and no other; its data stays
    TakeAuthority(TakeAuthority),
    /// Which single and double failures the layout survives, and what would be moved next
    Plan,
    /// Say what has to change so that the cluster is as a file says, and then change exactly that
    Apply(Apply),
    /// Let task hubs and nodes of a locked cluster be changed without a plan, in an emergency
    BreakLock {
        /// For the audit log
        #[arg(long, value_name = "WHY")]
        reason: String,
    },
}

/// Arguments of `outlast cluster init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    directory: Directory,
    /// What the node is called
    #[arg(long, default_value = "node-1", value_name = "NAME")]
    name: String,
    /// Where other nodes reach it
    #[arg(long, default_value = "127.0.0.1:4003", value_name = "HOST:PORT")]
    address: String,
}

/// Arguments of `outlast cluster token`.
#[derive(Debug, Args)]
pub(crate) struct Token {
    #[command(flatten)]
    directory: Directory,
    /// How long it is good: `30m`, `24h`
    #[arg(long, default_value = "24h", value_name = "TIME")]
    valid: String,
}

/// Arguments of `outlast cluster certificate`.
#[derive(Debug, Args)]
pub(crate) struct Certificate {
    /// Host names and addresses by which clients and workers reach the node
    #[arg(required = true, value_name = "HOST")]
    names: Vec<String>,
    #[command(flatten)]
    directory: Directory,
    /// Where to put `server.pem`, `server.key` and `ca.pem`
    #[arg(long, default_value = ".", value_name = "DIR")]
    out: PathBuf,
}

/// Arguments of `outlast cluster new-authority`.
#[derive(Debug, Args)]
pub(crate) struct NewAuthority {
    /// Where to put it. Whoever has this file can be any node
    file: PathBuf,
    #[command(flatten)]
    directory: Directory,
}

/// Arguments of `outlast cluster take-authority`.
#[derive(Debug, Args)]
pub(crate) struct TakeAuthority {
    /// What `outlast cluster new-authority` made: the same for all nodes
    file: PathBuf,
    #[command(flatten)]
    directory: Directory,
    /// Keep its key on this node, so that others can join through it
    #[arg(long)]
    keep_key: bool,
}

const FILES: &[Column] = &[
    column("CERTIFICATE", |it, _| cell::plain(&it["certificate"])),
    column("KEY", |it, _| cell::plain(&it["key"])),
    column("AUTHORITY", |it, _| cell::plain(&it["authority"])),
];

const NODE: &[Column] = &[
    column("NODE", |it, _| cell::plain(&it["node"])),
    column("NAME", |it, _| cell::plain(&it["name"])),
    column("ADDRESS", |it, _| cell::plain(&it["address"])),
    column("CLUSTER", |it, _| cell::plain(&it["cluster"])),
];

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;

impl Cluster {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Init(init) => init.run(global),
            Self::Token(token) => token.run(global),
            Self::Certificate(certificate) => certificate.run(global),
            Self::NewAuthority(new) => new.run(global),
            Self::TakeAuthority(take) => take.run(global),
            Self::Plan => ask(plan::run(global)),
            Self::Apply(apply) => ask(apply.run(global)),
            Self::BreakLock { reason } => ask(break_lock(reason, global)),
        }
    }
}

async fn break_lock(reason: String, global: &Global) -> Result<Exit, Failed> {
    let done = Api::of(global).post("/api/v1/cluster/break-lock", Some(&json!({ "reason": reason }))).await?;
    output::print_done(&json!({ "schema": 1, "reason": reason, "changed": done["changed"] }), global)?;
    if !global.quiet {
        note(if done["changed"] == false {
            "the cluster is not locked; nothing was changed"
        } else {
            "the lock is broken; `outlast status` says so until a file is applied that locks or opens the cluster"
        });
    }
    Ok(Exit::Done)
}

impl Init {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { directory, name, address } = self;
        let data = directory.find_to_write()?;
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let files = Files::new(Arc::clone(&disk), &data);
        let kept = bootstrap::found(&files, &name, &address, clock.wall(), &*entropy);
        let kept = kept.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        output::print(&Single { item: &shown(&kept), columns: NODE, id: "node" }.text(&Look::of(global)))?;
        if !global.quiet {
            let data = data.display();
            note(&format!("start it, again if it runs: outlast serve --data {data}"));
            note(&format!("let others join:            outlast cluster token --data {data}"));
            note(&format!("keep a safe copy of:        {data}/cluster/ca.key"));
        }
        Ok(Exit::Done)
    }
}

impl Token {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { directory, valid } = self;
        let data = directory.find_to_write()?;
        let valid = parse_valid(&valid)?;
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let made = tokens::make(&Files::new(disk, &data), valid, clock.wall(), &*entropy);
        let made = made.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        let token = made.encode();
        // A table of one cell would only be in the way of `--join $(outlast cluster token)`.
        let columns: &[Column] = &[];
        let item = json!({ "schema": 1, "token": token, "valid_seconds": valid.as_secs() });
        let look = Look::of(global);
        let text = Single { item: &item, columns, id: "token" }.text(&look);
        output::print(&if text.trim().is_empty() { token + "\n" } else { text })?;
        if !global.quiet {
            note("\nwhoever has it can make one node part of the cluster; on that machine:");
            note("  outlast serve --join TOKEN --address HOST:4003");
            near_only(&made.address).iter().for_each(|line| note(line));
        }
        Ok(Exit::Done)
    }
}

impl Certificate {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { names, directory, out } = self;
        let data = directory.find()?;
        let place = data.display().to_string();
        let Platform { disk, clock, entropy: _, calm: _ } = Platform::real();
        let made = clients::certificate(&Files::new(disk, &data), &names, clock.wall());
        let made = made.map_err(|refusal| failed(&place, &refusal))?;
        let put = |name: &str, text: &str, mode| {
            let path = out.join(name);
            // What is there already may be readable by others, and in use: it is replaced whole.
            let new = out.join(format!("{name}.new"));
            let written = std::fs::create_dir_all(&out).and_then(|()| write_new(&new, text, mode));
            written
                .and_then(|()| std::fs::rename(&new, &path))
                .map_err(|error| Failed::local(format!("{}: {error}", path.display())))?;
            Ok::<String, Failed>(path.display().to_string())
        };
        let item = json!({
            "schema": 1,
            "key": put("server.key", &made.key, 0o600)?,
            "certificate": put("server.pem", &made.certificate, 0o644)?,
            "authority": put("ca.pem", &made.ca, 0o644)?,
        });
        output::print(&Single { item: &item, columns: FILES, id: "certificate" }.text(&Look::of(global)))?;
        if !global.quiet {
            note("the node:              tls.certificate and tls.key");
            note("clients and workers:   ca.pem is the root that they trust; `--ca` of this command line");
        }
        Ok(Exit::Done)
    }
}

impl NewAuthority {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (data, file) = (self.directory.find()?, self.file.display().to_string());
        if self.file.exists() {
            return Err(Failed::usage(format!("{file} is there already, and nodes may have taken it")));
        }
        let Platform { disk, clock, .. } = Platform::real();
        let made = ca_rotation::make(&Files::new(disk, &data), clock.wall());
        let made = made.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        write_new(&self.file, &made, 0o600).map_err(|error| Failed::local(format!("{file}: {error}")))?;
        output::print_done(&json!({ "schema": 1, "authority": file }), global)?;
        if !global.quiet {
            note(&format!(
                "{file} is made; whoever has it can be any node. Stop each node in turn, and run there:"
            ));
            note(&format!(
                "  outlast cluster take-authority {file} --data DIR    (on one or two with --keep-key)"
            ));
        }
        Ok(Exit::Done)
    }
}

impl TakeAuthority {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let data = self.directory.find_to_write()?;
        doctor::check(&data)?;
        let made = std::fs::read_to_string(&self.file);
        let made = made.map_err(|error| Failed::local(format!("{}: {error}", self.file.display())))?;
        let key = if self.keep_key { ca_rotation::Key::Kept } else { ca_rotation::Key::Forgotten };
        let Platform { disk, clock, .. } = Platform::real();
        let kept =
            ca_rotation::take(&Files::new(disk, &data), &made, key, clock.wall()).map_err(|refusal| {
                let failed = failed(&data.display().to_string(), &refusal);
                if refusal.code == &codes::DATA_DIR_UNUSABLE {
                    failed.not_happened("it may be half done: run it again before the node starts")
                } else {
                    failed
                }
            })?;
        output::print(&Single { item: &shown(&kept), columns: NODE, id: "node" }.text(&Look::of(global)))?;
        if !global.quiet {
            note(
                "start it: it speaks only with nodes that have taken the same. Remove the file from this machine",
            );
        }
        Ok(Exit::Done)
    }
}

/// What to know of a token with an address that only this machine reaches.
fn near_only(address: &str) -> Option<String> {
    is_this_machine(host_of(address)).then(|| {
        format!(
            "\nit is good on this machine only: this node is reached at {address}. For others start it once with \
             OUTLAST_PEERS__ADVERTISE=HOST:PORT, then make another token"
        )
    })
}

fn write_new(path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    use std::io::Write as _;
    use std::os::unix::fs::OpenOptionsExt as _;
    if path.exists() {
        std::fs::remove_file(path)?;
    }
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn parse_valid(text: &str) -> Result<Duration, Failed> {
    match Setting::parse(Kind::Duration { min: MINUTE, max: 30 * DAY }, text) {
        Ok(Setting::Duration(valid)) => Ok(valid),
        Ok(_) => Err(Failed::usage("--valid is a time")),
        Err(why) => Err(Failed::usage(format!("--valid {text:?}: {why}"))),
    }
}

/// A node as it is shown.
pub(crate) fn shown(kept: &NodeRecord) -> Value {
    let NodeRecord { cluster, node, name, address, .. } = kept;
    json!({ "schema": 1, "node": node.0, "name": name, "address": address, "cluster": cluster.to_string() })
}

/// A refusal with the place that it is about.
pub(crate) fn failed(place: &str, refusal: &Refusal) -> Failed {
    if refusal.code.id == codes::PARAMETER_INVALID.id {
        return Failed::usage(refusal.text.as_str());
    }
    Failed::new(Exit::Failure, refusal.code, format!("{place}: {}", refusal.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_that_other_machines_cannot_use_says_so() {
        let is_near = |address| near_only(address).is_some();
        assert!(["127.0.0.1:4003", "localhost:4003", "[::1]:4003"].into_iter().all(is_near));
        assert!(!["a.example:4003", "10.0.0.7:4003", "[fd00::1]:4003"].into_iter().any(is_near));
    }

    #[test]
    fn the_time_of_a_token_has_a_unit_and_bounds() {
        assert_eq!(parse_valid("24h"), Ok(Duration::from_secs(86_400)));
        for text in ["24", "1s", "31d", ""] {
            assert_eq!(parse_valid(text).map_err(|failed| failed.exit()), Err(Exit::Usage), "{text}");
        }
    }
}
