//! `outlast config show`, and configuration loading for other commands.
//!
//! It reads the same sources as a server, and starts nothing.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use runtime::config::{Loaded, Loader, Origin, Problems, Profile, Shown};
use runtime::observe::codes;
use rustix::process::geteuid;
use serde::Serialize;

use crate::args::Global;
use crate::endpoints::DATA_DIR_DEFAULT;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Subcommands of `outlast config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Show the effective value of every setting
    Show(Show),
}

/// Arguments of `outlast config show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Configuration file [default: `OUTLAST_CONFIG`, except with --dev]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Use the defaults of `outlast dev`
    #[arg(long)]
    dev: bool,
    /// Show the source of each value: flag, environment variable, file and line, or default
    #[arg(long)]
    origin: bool,
}

/// Options that select a data directory.
#[derive(Debug, Args)]
pub(crate) struct Directory {
    /// Data directory of the node [default: node.data_dir if configured, otherwise ./.outlast]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Configuration file of the node
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
}

impl Directory {
    /// The directory that `serve` would use, or that of `dev` if nothing is configured.
    pub(crate) fn find(self) -> Result<PathBuf, Failed> {
        // An explicit directory works even if the configuration is invalid.
        if let Some(data) = self.data {
            return Ok(data);
        }
        let loaded = load(loader(Profile::Serve, self.config.as_deref())?)?;
        let is_named =
            loaded.shown.iter().any(|it| it.key == "node.data_dir" && it.origin != Origin::Default);
        Ok(if is_named || self.config.is_some() {
            loaded.config.node.data_dir
        } else {
            DATA_DIR_DEFAULT.into()
        })
    }

    /// Like `find`, but refuses to let root create files that the node could not read.
    pub(crate) fn find_to_write(self) -> Result<PathBuf, Failed> {
        let data = self.find()?;
        let found = ["cluster", "log", "."].into_iter().find_map(|folder| data.join(folder).metadata().ok());
        match found.map(|folder| folder.uid()).filter(|owner| *owner != 0 && geteuid().is_root()) {
            None => Ok(data),
            Some(owner) => {
                let happened = format!(
                    "{} belongs to user {owner}, who could not read files written by root",
                    data.display()
                );
                Err(Failed::new(Exit::Failure, &codes::DATA_DIR_UNUSABLE, happened)
                    .not_happened("nothing was written")
                    .next(format!("run `sudo -u '#{owner}' outlast …`; if the node runs as root, chown the directory to root")))
            }
        }
    }
}

#[derive(Serialize)]
struct Entry {
    setting: &'static str,
    value: String,
    origin: String,
}

const PLAIN: &[Column<Entry>] =
    &[column("SETTING", |it, _| cell::plain(&it.setting)), column("VALUE", |it, _| cell::plain(&it.value))];

const WITH_ORIGIN: &[Column<Entry>] = &[
    column("SETTING", |it, _| cell::plain(&it.setting)),
    column("VALUE", |it, _| cell::plain(&it.value)),
    column("ORIGIN", |it, _| cell::plain(&it.origin)),
];

impl Config {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self::Show(show) = self;
        let profile = if show.dev { Profile::Dev } else { Profile::Serve };
        let of_serve = std::env::var_os("OUTLAST_CONFIG").filter(|_| !show.dev).map(PathBuf::from);
        let loaded = load(loader(profile, show.config.or(of_serve).as_deref())?)?;
        let entry =
            |it: &Shown| Entry { setting: it.key, value: it.value.clone(), origin: it.origin.to_string() };
        let list = Document::list("settings", loaded.shown.iter().map(entry).map(Document::new).collect());
        output::show_rows(&list, if show.origin { WITH_ORIGIN } else { PLAIN }, global)
    }
}

/// A loader for the file and the environment. The caller adds its flags.
pub(crate) fn loader(profile: Profile, file: Option<&Path>) -> Result<Loader, Failed> {
    let loader = Loader::new(profile).environment(std::env::vars_os().filter_map(|(name, value)| {
        // A variable that is not UTF-8 cannot be a setting.
        Some((name.into_string().ok()?, value.into_string().ok()?))
    }));
    let Some(file) = file else { return Ok(loader) };
    let text = crate::args::text_file::read(file).map_err(|error| {
        let happened = format!("{}: {error}", file.display());
        Failed::new(Exit::Usage, &codes::CONFIG_UNREADABLE, happened).not_happened("nothing was started")
    })?;
    Ok(loader.file(&file.display().to_string(), &text))
}

/// Resolves the configuration, reporting all problems at once.
pub(crate) fn load(loader: Loader) -> Result<Loaded, Failed> {
    loader.load().map_err(|Problems(problems)| {
        let lines: Vec<String> =
            problems.iter().map(|problem| format!("{}: {}", problem.place, problem.detail)).collect();
        let code = problems.first().map_or(&codes::CONFIG_VALUE, |problem| problem.code);
        Failed::new(Exit::Usage, code, lines.join("\n       ")).not_happened("nothing was started")
    })
}
