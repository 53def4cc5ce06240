//! Parses a command line, after `guess` and `hub` have completed it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command, FromArgMatches as _};

use super::scan::Scan;
use super::{Cli, guess, help, hub, time};

/// A valid command line.
#[derive(Debug)]
pub(crate) struct Invocation {
    pub(crate) cli: Cli,
    /// The command without the program, such as `hub show`.
    pub(crate) path: String,
    /// The command's long flags, without dashes.
    pub(crate) flags: Vec<String>,
    /// Assumptions that the user should know of.
    pub(crate) notes: Vec<String>,
    /// The names that stand for existing hubs.
    pub(crate) hubs: BTreeSet<String>,
    /// Where the command looks for backups, if its hub may exist only there.
    pub(crate) store: Option<api::ArchiveQuery>,
    words: Vec<OsString>,
}

impl Invocation {
    /// Parses the arguments of the process.
    pub(crate) fn read() -> Result<Self, clap::Error> {
        Self::parse(&mut help::command(), std::env::args_os().collect(), std::env::var("OUTLAST_HUB").ok())
    }

    pub(super) fn parse(
        root: &mut Command,
        typed: Vec<OsString>,
        ambient_hub: Option<String>,
    ) -> Result<Self, clap::Error> {
        let typed_path = Scan::of(root, &typed).path;
        let words = guess::rewrite(root, typed);
        let words = hub::complete(root, words, ambient_hub);
        let matches = root.try_get_matches_from_mut(&words).map_err(|it| guess::advise(it, root, &words))?;
        let Scan { command, path, hub: flag, .. } = Scan::of(root, &words);
        let mut cli = Cli::from_arg_matches(&matches)?;
        cli.global.is_hub_typed = flag.is_some();

        let own =
            std::iter::successors(Some(&matches), |it| Some(it.subcommand()?.1)).last().unwrap_or(&matches);
        let positional = hub::positional(command).map(|arg| values(own, arg));
        let is_used = |name: &String| {
            hub::is_scoped(&path) || positional.iter().flatten().any(|it| it.eq_ignore_ascii_case(name))
        };
        let mut notes = time::assumed_zones(command, own)?;
        notes.extend((path != typed_path).then(|| format!("note: running `outlast {path}`")));
        notes.extend(flag.filter(|it| !is_used(it)).map(|name| match &positional {
            Some(_) => format!("note: --hub {name} is ignored, because the arguments name another target"),
            None => format!("note: --hub {name} is ignored: `outlast {path}` is not limited to one task hub"),
        }));

        let mut hubs = BTreeSet::new();
        if hub::is_scoped(&path) || positional.is_some() && path != "hub create" {
            let uses_global = positional.as_ref().is_none_or(Vec::is_empty);
            let named = command.get_arguments().filter(|arg| hub::is_hub(arg) && !arg.is_global_set());
            hubs.extend(
                named.flat_map(|arg| values(own, arg)).chain(uses_global.then(|| cli.global.hub.clone())),
            );
        }
        let option = |long| {
            command.get_arguments().find(|it| it.get_long() == Some(long)).map(|it| values(own, it).pop())
        };
        let store = positional.and(option("from")).map(|from| api::ArchiveQuery {
            from,
            archive: None,
            presence_only: Some(true),
        });
        let flags = command.get_arguments().filter_map(Arg::get_long).map(str::to_owned).collect();
        Ok(Self { cli, path, flags, notes, hubs, store, words })
    }

    /// The command with other names for its hubs.
    pub(crate) fn respell(self, spellings: &BTreeMap<String, String>) -> Result<Cli, clap::Error> {
        if spellings.is_empty() {
            return Ok(self.cli);
        }
        let mut cli = Self::parse(&mut hub::respell(help::command(), spellings), self.words, None)?.cli;
        cli.global.credentials = self.cli.global.credentials;
        Ok(cli)
    }
}

fn values(matches: &ArgMatches, arg: &Arg) -> Vec<String> {
    matches
        .get_raw(arg.get_id().as_str())
        .into_iter()
        .flatten()
        .map(|it| it.to_string_lossy().into_owned())
        .collect()
}
