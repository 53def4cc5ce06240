//! `outlast cluster`: cluster creation, join tokens and certificates.
//!
//! These commands work on local files, and most can run while the node is up. A node joins with `outlast
//! serve --join`. `plan`, `apply`, `restore` and `break-lock` call a server.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::Operation as _;
use api::args::duration;
use clap::{Args, Subcommand};
use node::Platform;
use operations::offline::LostCluster;
use peers::Refusal;
use peers::identity::files::{Files, NodeRecord};
use peers::identity::{bootstrap, ca_rotation, clients, tokens};
use runtime::config::{Profile, host_of, is_this_machine};
use runtime::observe::codes;
use serde::Serialize;
use serde_json::json;

use crate::args::{Global, Op};
use crate::client::Client;
use crate::commands::apply::Apply;
use crate::commands::cluster_recover::Recover;
use crate::commands::config::{self, Directory};
use crate::commands::recovery::status::unreadable;
use crate::commands::restore::RestoreCluster;
use crate::commands::{ask, doctor, plan};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, note};

/// Subcommands of `outlast cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// Create a cluster with this data directory as its first node, keeping any existing data
    Init(Init),
    /// Create a cluster on the running nodes in `bootstrap.peers`, if all are empty. Waits for them
    Bootstrap(super::cluster_bootstrap::Bootstrap),
    /// Create a token that lets one node join. Run it on a node that has the CA key
    Token(Token),
    /// Issue a server certificate for client and worker connections, signed by the cluster CA
    Certificate(Certificate),
    /// Create a CA to replace one whose key is lost or stolen. Changes no node
    CreateCa(CreateCa),
    /// Replace the CA of a stopped node, keeping its data
    InstallCa(InstallCa),
    /// Show what the loss of each node, zone or site would stop, and pending replica moves
    Plan(Op<api::ShowClusterPlan>),
    /// Compare the cluster with a specification file, and apply the resulting plan
    Apply(Apply),
    /// Upgrade Outlast one upgrade domain at a time, and roll back if it fails
    Upgrade(super::upgrade::UpgradeCluster),
    /// Restore the task hubs and settings of a lost cluster into this new, empty one
    Restore(RestoreCluster),
    /// Recover from the permanent loss of most nodes, using the data directories of the stopped survivors
    #[command(subcommand)]
    Recover(Recover),
    /// Allow direct changes to the task hubs and nodes of a locked cluster, in an emergency
    BreakLock(Op<api::BreakLock>),
}

/// Arguments of `outlast cluster init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    #[command(flatten)]
    directory: Directory,
    /// Node name
    #[arg(long, default_value = "node-1", value_name = "NAME")]
    name: String,
    /// Address at which other nodes reach this node
    #[arg(long, default_value = "127.0.0.1:4003", value_name = "HOST:PORT")]
    address: String,
    /// Take the CA from the encrypted backup of a lost cluster, so that its clients trust this one. Also issues
    /// `tls.certificate` and `tls.key` if both are missing
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Backup ID of that cluster, if several use the location
    #[arg(long, value_name = "ID", requires = "from")]
    cluster: Option<String>,
}

/// Arguments of `outlast cluster token`.
#[derive(Debug, Args)]
pub(crate) struct Token {
    #[command(flatten)]
    directory: Directory,
    /// Lifetime of the token, from 1m to 30d
    #[arg(long = "ttl", default_value = "24h", value_name = "DURATION")]
    valid: String,
    /// Create a token that only replaces this member, which has lost its data (see `outlast serve --rejoin`)
    #[arg(long, value_name = "NAME")]
    rejoin: Option<String>,
}

/// Arguments of `outlast cluster certificate`.
#[derive(Debug, Args)]
pub(crate) struct Certificate {
    /// Host names and addresses by which clients and workers reach the node
    #[arg(required = true, value_name = "HOST")]
    names: Vec<String>,
    #[command(flatten)]
    directory: Directory,
    /// Directory for `server.pem`, `server.key` and `ca.pem`
    #[arg(long, default_value = ".", value_name = "DIR")]
    out: PathBuf,
}

/// Arguments of `outlast cluster create-ca`.
#[derive(Debug, Args)]
pub(crate) struct CreateCa {
    /// File to create. It contains the CA key, which can impersonate any node
    file: PathBuf,
    #[command(flatten)]
    directory: Directory,
}

/// Arguments of `outlast cluster install-ca`.
#[derive(Debug, Args)]
pub(crate) struct InstallCa {
    /// File from `outlast cluster create-ca`. Use the same file on all nodes
    file: PathBuf,
    #[command(flatten)]
    directory: Directory,
    /// Keep the CA key on this node, so that new nodes can join through it
    #[arg(long)]
    keep_key: bool,
}

/// The paths that `cluster certificate` wrote.
#[derive(Serialize)]
struct CertificateFiles {
    schema: u32,
    key: String,
    certificate: String,
    authority: String,
}

/// The identity of the node in a data directory.
#[derive(Serialize)]
struct LocalNode {
    schema: u32,
    node: u64,
    name: String,
    address: String,
    cluster: String,
}

const FILES: &[Column<CertificateFiles>] = &[
    column("CERTIFICATE", |it, _| cell::plain(&it.certificate)),
    column("KEY", |it, _| cell::plain(&it.key)),
    column("CA", |it, _| cell::plain(&it.authority)),
];

const NODE: &[Column<LocalNode>] = &[
    column("NODE", |it, _| cell::plain(&it.node)),
    column("NAME", |it, _| cell::plain(&it.name)),
    column("ADDRESS", |it, _| cell::plain(&it.address)),
    column("CLUSTER", |it, _| cell::plain(&it.cluster)),
];

impl Cluster {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Init(init) => init.run(global),
            Self::Bootstrap(bootstrap) => ask(Box::pin(bootstrap.run(global))),
            Self::Token(token) => token.run(global),
            Self::Certificate(certificate) => certificate.run(global),
            Self::CreateCa(new) => new.run(global),
            Self::InstallCa(take) => take.run(global),
            Self::Recover(recover) => recover.run(global),
            Self::Upgrade(upgrade) => ask(upgrade.run(global)),
            Self::Plan(op) => ask(plan::run(op.request(), global)),
            Self::Restore(restore) => ask(restore.run(global)),
            Self::Apply(apply) => ask(apply.run(global)),
            Self::BreakLock(op) => ask(break_lock(&op, global)),
        }
    }
}

async fn break_lock(op: &api::BreakLock, global: &Global) -> Result<Exit, Failed> {
    let (reason, done) = (&op.body.reason, Client::of(global).send(op.request()).await?);
    output::print_done(&json!({ "schema": 1, "reason": reason, "changed": done.changed }), global)?;
    if !global.quiet {
        note(if !done.changed {
            "the cluster is not locked; nothing was changed"
        } else {
            "lock broken; `outlast status` warns until you apply a file that locks or unlocks the cluster"
        });
    }
    Ok(Exit::Done)
}

impl Init {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { directory, name, address, from, cluster } = self;
        let (file, data) = (directory.config.clone(), directory.find_to_write()?);
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let mut source = None;
        if let Some(from) = &from {
            let config = config::load(config::loader(Profile::Serve, file.as_deref())?)?.config;
            let read = ask(async {
                let lost = LostCluster::find((from, cluster.as_deref()), &config, &*disk).await;
                source = Some((lost.map_err(|it| unreadable(&it))?, config.tls.clone()));
                Ok(Exit::Done)
            })?;
            if read != Exit::Done {
                return Ok(read);
            }
        }
        let no_ca = || {
            let why =
                "the backup holds no CA: it is not encrypted, or no node with the CA key has uploaded to it";
            Failed::new(Exit::Failure, &codes::RESTORE_REFUSED, why)
                .next("omit --from; clients then need the new ca.pem")
        };
        let ca = source.as_ref().map(|(lost, _)| lost.ca().ok_or_else(no_ca)).transpose()?;
        let files = Files::new(Arc::clone(&disk), &data);
        let kept = bootstrap::found_with(&files, (&name, &address), ca, clock.wall(), &*entropy);
        let kept = kept.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        output::show(&shown(kept), NODE, global)?;
        if let Some((lost, Some(tls))) = &source
            && !(tls.certificate.exists() || tls.key.exists() || lost.hosts().is_empty())
        {
            issue(&data, &lost.hosts(), (&tls.certificate, &tls.key)).map_err(|it| {
                it.not_happened("the cluster exists, but has no server certificate")
                    .next("outlast cluster certificate --help")
            })?;
            global.hint(&format!("issued {} for {}", tls.certificate.display(), cell::list(lost.hosts())));
        }
        let word = |path: &Path| api::shell_word(&path.to_string_lossy());
        let flags = format!(
            "--data {}{}",
            word(&data),
            file.map(|it| format!(" --config {}", word(&it))).unwrap_or_default()
        );
        global.hint(&format!("start or restart the node:  outlast serve {flags}"));
        global.hint(&format!("create a join token:        outlast cluster token {flags}"));
        global.hint(&format!("back up the CA key:         {}/cluster/ca.key", data.display()));
        Ok(Exit::Done)
    }
}

impl Token {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { directory, valid, rejoin } = self;
        let data = directory.find_to_write()?;
        let valid = parse_valid(&valid)?;
        let Platform { disk, clock, entropy, calm: _ } = Platform::real();
        let created =
            tokens::make_for(&Files::new(disk, &data), rejoin.as_deref(), valid, clock.wall(), &*entropy);
        let created = created.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        let token = created.encode();
        let json = json!({ "schema": 1, "token": token, "valid_seconds": valid.as_secs() });
        output::print_token(Some(&token), &json, global)?;
        if !global.quiet {
            note("\nkeep the token secret: it lets one node join the cluster. On the new machine, run:");
            let flags = rejoin.map(|name| format!(" --name {name} --rejoin")).unwrap_or_default();
            note(&format!("  outlast serve --join TOKEN --address HOST:4003{flags}"));
            near_only(&created.address).iter().for_each(|line| note(line));
        }
        Ok(Exit::Done)
    }
}

impl Certificate {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self { names, directory, out } = self;
        let data = directory.find()?;
        let [key, certificate, authority] = ["server.key", "server.pem", "ca.pem"].map(|name| out.join(name));
        put(&authority, &issue(&data, &names, (&certificate, &key))?, 0o644, &data)?;
        let [key, certificate, authority] = [key, certificate, authority].map(|it| it.display().to_string());
        let files = CertificateFiles { schema: 1, key, certificate, authority };
        output::show(&Document::new(files), FILES, global)?;
        if !global.quiet {
            note("on the node:             set tls.certificate and tls.key");
            note("on clients and workers:  trust ca.pem (for this CLI, pass it with --ca)");
        }
        Ok(Exit::Done)
    }
}

/// Writes a server certificate and its key, and returns the CA's certificate.
fn issue(data: &Path, names: &[String], (certificate, key): (&Path, &Path)) -> Result<String, Failed> {
    let Platform { disk, clock, .. } = Platform::real();
    let created = clients::certificate(&Files::new(disk, data), names, clock.wall());
    let created = created.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
    put(key, &created.key, 0o600, data)?;
    put(certificate, &created.certificate, 0o644, data).map(|()| created.ca)
}

/// Replaces a file atomically: the old one may be in use, or have looser permissions.
fn put(path: &Path, text: &str, mode: u32, data: &Path) -> Result<(), Failed> {
    let new = path.with_added_extension("new");
    path.parent()
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| write_new(&new, text, mode, data))
        .and_then(|()| std::fs::rename(&new, path))
        .map_err(|error| Failed::local(format!("{}: {error}", path.display())))
}

impl CreateCa {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (data, file) = (self.directory.find()?, self.file.display().to_string());
        if self.file.exists() {
            return Err(Failed::usage(format!("{file} already exists, and may be installed on nodes")));
        }
        let Platform { disk, clock, .. } = Platform::real();
        let created = ca_rotation::make(&Files::new(disk, &data), clock.wall());
        let created = created.map_err(|refusal| failed(&data.display().to_string(), &refusal))?;
        write_new(&self.file, &created, 0o600, &data)
            .map_err(|error| Failed::local(format!("{file}: {error}")))?;
        output::print_done(&json!({ "schema": 1, "authority": file }), global)?;
        if !global.quiet {
            note(&format!(
                "created {file}; keep it secret, as it can impersonate any node. Stop each node in turn and run:"
            ));
            note(&format!(
                "  outlast cluster install-ca {} --data DIR    (add --keep-key on one or two nodes)",
                api::shell_word(&file)
            ));
        }
        Ok(Exit::Done)
    }
}

impl InstallCa {
    fn run(self, global: &Global) -> Result<Exit, Failed> {
        let data = self.directory.find_to_write()?;
        doctor::check(&data)?;
        let created = crate::args::text_file::read(&self.file);
        let created = created.map_err(|error| Failed::local(format!("{}: {error}", self.file.display())))?;
        let key = if self.keep_key { ca_rotation::Key::Kept } else { ca_rotation::Key::Forgotten };
        let Platform { disk, clock, .. } = Platform::real();
        let kept =
            ca_rotation::take(&Files::new(disk, &data), &created, key, clock.wall()).map_err(|refusal| {
                let failed = failed(&data.display().to_string(), &refusal);
                if refusal.code == &codes::DATA_DIR_UNUSABLE {
                    failed.not_happened(
                        "the CA may be partly installed: run this again before starting the node",
                    )
                } else {
                    failed
                }
            })?;
        output::show(&shown(kept), NODE, global)?;
        if !global.quiet {
            note(
                "delete the file from this machine and start the node; it connects only to nodes with the same CA",
            );
        }
        Ok(Exit::Done)
    }
}

/// A warning for a token that contains a loopback address.
fn near_only(address: &str) -> Option<String> {
    is_this_machine(host_of(address)).then(|| {
        format!(
            "\nthis token works only on this machine, because the node advertises {address}. For other \
             machines, start the node once with OUTLAST_PEERS__ADVERTISE=HOST:PORT and create a new token"
        )
    })
}

/// Root gives the file to the owner of the data directory, because the server must be able to read it.
fn write_new(path: &Path, text: &str, mode: u32, data: &Path) -> std::io::Result<()> {
    use std::io::Write as _;
    use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
    if path.exists() {
        std::fs::remove_file(path)?;
    }
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    if rustix::process::geteuid().is_root() {
        let owner = data.join("cluster").metadata()?;
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

fn parse_valid(text: &str) -> Result<Duration, Failed> {
    duration::parse_within(text, duration::MINUTE..=30 * duration::DAY)
        .map_err(|why| Failed::usage(format!("--ttl must be from 1m to 30d: {why}")))
}

fn shown(kept: NodeRecord) -> Document<LocalNode> {
    let NodeRecord { cluster, node, name, address, .. } = kept;
    Document::new(LocalNode { schema: 1, node: node.0, name, address, cluster: cluster.to_string() })
}

/// Converts a refusal into an error about `place`.
pub fn failed(place: &str, refusal: &Refusal) -> Failed {
    if refusal.code.id == codes::PARAMETER_INVALID.id {
        return Failed::usage(refusal.text.as_str());
    }
    Failed::new(Exit::Failure, refusal.code, format!("{place}: {}", refusal.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_with_a_loopback_address_gets_a_warning() {
        let is_near = |address| near_only(address).is_some();
        assert!(["127.0.0.1:4003", "localhost:4003", "[::1]:4003"].into_iter().all(is_near));
        assert!(!["a.example:4003", "10.0.0.7:4003", "[fd00::1]:4003"].into_iter().any(is_near));
    }

    #[test]
    fn token_lifetime_has_a_unit_and_bounds() {
        assert_eq!(parse_valid("24h"), Ok(Duration::from_secs(86_400)));
        for text in ["24", "1s", "31d", ""] {
            assert_eq!(parse_valid(text).map_err(|failed| failed.exit()), Err(Exit::Usage), "{text}");
        }
    }
}
