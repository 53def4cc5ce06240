//! `outlast debug bundle`: one archive of a cluster's state, to attach to a bug report.

mod collect;
mod redact;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use node::Platform;
use runtime::config::Profile;
use runtime::observe::rfc3339;
use serde_json::json;

use self::collect::Collected;
use super::config;
use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output;

/// Subcommands of `outlast debug`.
#[derive(Debug, Subcommand)]
pub(crate) enum Diagnostics {
    /// Write status, health, topology, metrics and settings to an archive, without secrets or payloads
    Bundle(Bundle),
}

/// Arguments of `outlast debug bundle`.
#[derive(Debug, Args)]
pub(crate) struct Bundle {
    /// Archive to create [default: outlast-debug-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Also include the settings that result from this configuration file and the environment
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Diagnostics {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self::Bundle(Bundle { out, config }) = self;
        let now = Platform::real().clock.wall();
        let time = rfc3339::since_1970(now);
        let path = out
            .unwrap_or_else(|| format!("outlast-debug-{:.15}Z.tar.gz", time.replace(['-', ':'], "")).into());
        if path.exists() {
            return Err(Failed::usage(format!(
                "{} already exists; choose another file with --out",
                path.display()
            )));
        }
        let mut collected = Collected::from_server(global).await;
        if collected.files.is_empty()
            && let Some(failed) = collected.failures.remove("status.json")
        {
            return Err(failed.not_happened("no bundle was written"));
        }
        if let Some(config) = config {
            collected.add("settings.txt".to_owned(), settings(&config));
        }
        let Collected { mut files, failures } = collected;
        let missing: BTreeMap<_, _> =
            failures.iter().map(|(file, why)| (file, redact::text(why.happened()))).collect();
        let mut manifest = json!({
            "schema": 1,
            "created_at": time,
            "cli_version": env!("CARGO_PKG_VERSION"),
            "platform": format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS),
            "files": Vec::from_iter(files.keys()),
            "missing": missing,
        });
        files.insert("manifest.json".to_owned(), format!("{manifest:#}\n"));
        let shown = path.display().to_string();
        create(&path, &files, now.as_secs()).map_err(|error| {
            Failed::local(format!("cannot write {shown}: {error}")).next("choose another file with --out")
        })?;
        for (file, why) in &missing {
            global.hint(&format!("could not collect {file}: {why}"));
        }
        manifest["path"] = json!(shown);
        output::print_token(Some(&shown), &manifest, global)?;
        global.hint(
            "the bundle contains names, addresses and some instance ids; review it before you share it",
        );
        Ok(Exit::Done)
    }
}

fn settings(file: &Path) -> Result<String, Failed> {
    // The original error may quote a secret.
    let loaded = config::load(config::loader(Profile::Serve, Some(file))?)
        .map_err(|_| Failed::local("the configuration is invalid; run `outlast config show`"))?;
    let lines = loaded
        .shown
        .iter()
        .map(|it| format!("{} = {}  # {}\n", it.key, redact::named(it.key, &it.value), it.origin));
    Ok(lines.collect())
}

/// Leaves no partial archive behind.
fn create(path: &Path, files: &BTreeMap<String, String>, modified: u64) -> std::io::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    write_archive(file, files, modified).inspect_err(|_| drop(std::fs::remove_file(path)))
}

fn write_archive(file: File, files: &BTreeMap<String, String>, modified: u64) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(modified);
        archive.append_data(&mut header, format!("outlast-debug/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
