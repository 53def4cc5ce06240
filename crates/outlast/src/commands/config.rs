//! `outlast config show`: every setting in force, and where its value came from.
//!
//! Reads what a server would read, starts nothing. Other commands find their settings and their directory here.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use rustix::process::geteuid;
use serde_json::{Value, json};
use server::config::{Loaded, Loader, Origin, Problems, Profile, Setting};
use server::observe::codes;

use crate::cli::{Form, Global};
use crate::endpoints::DATA_DIR_DEFAULT;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, cell, column};

/// The verbs of `outlast config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Show every setting in force
    Show(Show),
}

/// Arguments of `outlast config show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    /// The file that `serve` or `dev` would be given [default: that of `OUTLAST_CONFIG`, but not with --dev]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// With the defaults of `dev`
    #[arg(long)]
    dev: bool,
    /// Say where each value came from: a flag, a variable, a file and line, or the default
    #[arg(long)]
    origin: bool,
}

/// The flags that say which data directory is meant.
#[derive(Debug, Args)]
pub(crate) struct Directory {
    /// The node's data directory [default: node.data_dir if there are settings, else ./.outlast]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The node's configuration file
    #[arg(long, env = "OUTLAST_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Directory {
    /// The one that `serve` would take; where there is no file and nothing names one, that of `dev`.
    pub(crate) fn find(self) -> Result<PathBuf, Failed> {
        // Settings that are wrong do not keep anybody from a directory that is named.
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

    /// The same for a command that adds files, which the node must be able to read: those of root it could not.
    pub(crate) fn find_to_write(self) -> Result<PathBuf, Failed> {
        let data = self.find()?;
        let found = ["cluster", "log", "."].into_iter().find_map(|folder| data.join(folder).metadata().ok());
        match found.map(|folder| folder.uid()).filter(|owner| *owner != 0 && geteuid().is_root()) {
            None => Ok(data),
            Some(owner) => {
                let happened =
                    format!("{} is of user {owner}, who could not read what root writes", data.display());
                Err(Failed::new(Exit::Failure, &codes::DATA_DIR_UNUSABLE, happened)
                    .not_happened("nothing was written")
                    .next(format!("run it as that user: sudo -u '#{owner}' outlast …; if the node runs as root, give it the directory")))
            }
        }
    }
}

const PLAIN: &[Column] = &[
    column("SETTING", |it, _| cell::plain(&it["setting"])),
    column("VALUE", |it, _| cell::plain(&it["value"])),
];

const WITH_ORIGIN: &[Column] = &[
    column("SETTING", |it, _| cell::plain(&it["setting"])),
    column("VALUE", |it, _| cell::plain(&it["value"])),
    column("ORIGIN", |it, _| cell::plain(&it["origin"])),
];

impl Config {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self::Show(show) = self;
        let profile = if show.dev { Profile::Dev } else { Profile::Serve };
        let of_serve = std::env::var_os("OUTLAST_CONFIG").filter(|_| !show.dev).map(PathBuf::from);
        let loaded = load(loader(profile, show.config.or(of_serve).as_deref())?)?;
        let entry = |shown: &server::config::Shown| json!({ "setting": shown.key, "value": shown.value, "origin": shown.origin.to_string() });
        let mut items: Vec<Value> = loaded.shown.iter().map(entry).collect();
        // Scripts look settings up by key, so machine-readable output also lists the aliases.
        if !matches!(Look::of(global).form, Form::Table | Form::Wide) {
            items.extend(loaded.shown.iter().filter_map(|shown| {
                let mut item = entry(shown);
                item["setting"] = Setting::find(shown.key)?.alias()?.into();
                item["alias_of"] = shown.key.into();
                Some(item)
            }));
        }
        let document = json!({ "schema": 1, "settings": items });
        let columns = if show.origin { WITH_ORIGIN } else { PLAIN };
        let list = List { document: &document, items: &items, columns, id: "setting" };
        output::print(&list.text(&Look::of(global)))?;
        Ok(Exit::Done)
    }
}

/// File and environment; a command adds its flags.
pub(crate) fn loader(profile: Profile, file: Option<&Path>) -> Result<Loader, Failed> {
    let loader = Loader::new(profile).environment(std::env::vars_os().filter_map(|(name, value)| {
        // What is not text cannot be a setting's value; its name is what matters to the others.
        Some((name.into_string().ok()?, value.into_string().ok()?))
    }));
    let Some(file) = file else { return Ok(loader) };
    let text = std::fs::read_to_string(file).map_err(|error| {
        let happened = format!("{}: {error}", file.display());
        Failed::new(Exit::Usage, &codes::CONFIG_UNREADABLE, happened).not_happened("nothing was started")
    })?;
    Ok(loader.file(&file.display().to_string(), &text))
}

/// Decides, or tells everything that is wrong.
pub(crate) fn load(loader: Loader) -> Result<Loaded, Failed> {
    loader.load().map_err(|Problems(problems)| {
        let lines: Vec<String> =
            problems.iter().map(|problem| format!("{}: {}", problem.place, problem.detail)).collect();
        let code = problems.first().map_or(&codes::CONFIG_VALUE, |problem| problem.code);
        Failed::new(Exit::Usage, code, lines.join("\n       ")).not_happened("nothing was started")
    })
}
