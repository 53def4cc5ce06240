//! Lets `--hub` stand for a command's hub argument. Arguments that name a hub have the value name `HUB`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command};

use super::guess::is_read_only;
use super::scan::Scan;

/// Commands and groups that use `--hub` without having a positional hub.
const SCOPED: &[&str] = &[
    "instance",
    "entity",
    "schedule",
    "singleton",
    "events",
    "dictionary",
    "queue",
    "chaos",
    "debug",
    "backup restores",
    "credential create",
    "drill run",
    "fault start",
    "lease drain",
    "lease resume",
    "node queued list",
    "recovery list",
    "service create",
    "service list",
];

pub(super) fn is_hub(arg: &Arg) -> bool {
    arg.get_value_names().is_some_and(|names| names[0] == "HUB")
}

pub(super) fn positional(command: &Command) -> Option<&Arg> {
    command.get_positionals().next().filter(|arg| is_hub(arg))
}

pub(super) fn is_scoped(path: &str) -> bool {
    SCOPED.iter().any(|scope| path.starts_with(scope))
}

/// Inserts the positional hub if it is missing. `ambient` is `OUTLAST_HUB`, which only read-only commands take, so
/// that an unset shell variable cannot redirect a change to it.
pub(super) fn complete(root: &mut Command, words: Vec<OsString>, ambient: Option<String>) -> Vec<OsString> {
    let scan = Scan::of(root, &words);
    let (Some(arg), Some(last)) = (positional(scan.command), scan.names.last()) else { return words };
    let first = scan.positionals.first().map(|index| &words[*index]);
    let ambient = ambient.filter(|_| is_read_only(scan.command.get_name()));
    let Some(hub) = scan.hub.clone().or(ambient).filter(|hub| !hub.starts_with('-')) else { return words };
    if first.is_some() && matches!(arg.get_action(), ArgAction::Append) {
        return words;
    }
    let prefers_given = scan.hub.is_none() || first.is_some_and(|it| it.eq_ignore_ascii_case(&hub));
    let mut completed = words.clone();
    completed.insert(last + 1, hub.into());
    let mut error = |words: &[OsString]| root.try_get_matches_from_mut(words).err().map(|it| it.kind());
    let is_missing = match (error(&words), error(&completed)) {
        (Some(_), None) => true,
        (None, Some(_)) => false,
        (Some(given), Some(ErrorKind::UnknownArgument)) if given != ErrorKind::UnknownArgument => false,
        _ => !prefers_given,
    };
    if is_missing { completed } else { words }
}

/// Makes every hub argument replace the names in `spellings`.
pub(super) fn respell(command: Command, spellings: &BTreeMap<String, String>) -> Command {
    let own = spellings.clone();
    let parser =
        move |name: &str| Ok::<_, Infallible>(own.get(name).cloned().unwrap_or_else(|| name.to_owned()));
    command
        .mut_args(|arg| if is_hub(&arg) { arg.value_parser(parser.clone()) } else { arg })
        .mut_subcommands(|child| respell(child, spellings))
}
