//! Leads from a guessed command to the real one.
//!
//! A guess runs only if it reads, or is another word for the same operation. Otherwise it is suggested. Similar
//! spelling alone never suggests a change, unless the word is a typo of it.

use std::ffi::OsString;

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::help::GROUPS;
use super::scan::{Scan, join};

const READ_ONLY: &str = "backlog count dead-letters diff dump explain get history list logs peek purges receipt resolve \
    restores show signals status subscriptions verify wait";
/// Changes that run under any of these names.
const EQUIVALENT: [&str; 2] = ["pause suspend", "unpause unsuspend resume"];
/// What people type, and the commands that do it. The first one that a group has is taken.
const SYNONYMS: &[(&str, &str)] = &[
    ("describe get show inspect info view status result", "show get status peek list"),
    ("list ls ps search find query", "list status show"),
    ("log logs events", "logs history"),
    ("pause suspend stop", "suspend pause freeze"),
    ("resume unpause unsuspend unfreeze uncordon continue", "resume thaw"),
    ("cancel abort kill", "cancel abort terminate stop"),
    ("delete remove rm del destroy", "delete remove purge drop revoke"),
    ("create add new", "create start init enqueue put"),
    ("start run", "start run trigger"),
    ("retry rerun reset", "rewind resend"),
    ("compare", "diff"),
    ("raise raise-event signal send", "raise signal"),
    ("set edit update", "put update"),
];
/// Guesses whose command is in another group.
const ELSEWHERE: &[(&[&str], &[&str])] = &[
    (&["version"], &["--version"]),
    (
        &["cluster status", "cluster info", "cluster show", "cluster describe", "cluster get", "info"],
        &["status"],
    ),
    (&["cluster health"], &["health show"]),
    (&["cluster nodes", "cluster members", "cluster list"], &["node list"]),
    (&["cluster version"], &["upgrade status"]),
    (&["cluster join", "node join", "node add"], &["cluster token", "serve --join TOKEN"]),
    (&["backup restore", "restore"], &["hub restore", "instance restore", "cluster restore"]),
    (&["hub backup"], &["backup enable", "backup create"]),
    (&["hub update", "hub set", "hub edit"], &["hub limit", "hub replicate", "hub place"]),
    (&["upgrade start"], &["cluster upgrade", "service upgrade"]),
    (&["start", "run", "server"], &["dev", "serve", "instance start"]),
    (&["worker", "workers"], &["hub list -o wide", "service list"]),
];
/// Other names of groups, besides their plurals.
const NOUNS: &[(&str, &str)] = &[
    ("orchestration", "instance"),
    ("entities", "entity"),
    ("dictionaries dict", "dictionary"),
    ("recoveries", "recovery"),
    ("taskhub task-hub", "hub"),
    ("event", "events"),
];
const SUGGESTIONS_MAX: usize = 4;

fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

pub(super) fn is_read_only(name: &str) -> bool {
    has(READ_ONLY, name)
}

fn group<'a>(parent: &'a Command, word: &str) -> Option<&'a Command> {
    let names = [word, word.strip_suffix('s').unwrap_or(word)];
    let names = names.map(|word| NOUNS.iter().find(|it| has(it.0, word)).map_or(word, |it| it.1));
    names.into_iter().filter_map(|name| parent.find_subcommand(name)).find(|it| it.has_subcommands())
}

fn verb<'a>(group: &'a Command, word: &str) -> Option<&'a Command> {
    let mut synonyms = SYNONYMS.iter().filter(|it| has(it.0, word)).flat_map(|it| it.1.split(' '));
    group.find_subcommand(word).or_else(|| synonyms.find_map(|name| group.find_subcommand(name)))
}

fn elsewhere(path: &str) -> Option<&'static [&'static str]> {
    ELSEWHERE.iter().find(|it| it.0.contains(&path)).map(|it| it.1)
}

/// The commands that an unknown word may mean.
#[derive(Default)]
pub(super) struct Guess {
    pub(super) paths: Vec<String>,
    /// How many positional words the only path replaces, if it is safe to run.
    pub(super) replaces: Option<usize>,
}

impl Guess {
    pub(super) fn of(root: &Command, scan: &Scan<'_>, words: &[OsString]) -> Self {
        let given =
            Vec::from_iter(scan.positionals.iter().map(|it| words[*it].to_string_lossy().to_lowercase()));
        let Some(word) = given.first().filter(|it| scan.command.has_subcommands() && *it != "help") else {
            return Self::default();
        };
        let noun =
            given.get(1).filter(|_| scan.path.is_empty() && scan.positionals[1] == scan.positionals[0] + 1);
        if let Some(group) = group(scan.command, word) {
            return Self { paths: vec![join(&scan.path, group.get_name())], replaces: Some(1) };
        }
        // In `get instances --status failed`, the last word is not an object.
        let has_object = |at: usize| {
            scan.positionals.get(at).is_some_and(|it| !words[*it - 1].to_string_lossy().starts_with("--"))
        };
        // The verb comes first, as in `get instances`.
        if let Some(group) = noun.and_then(|noun| group(root, noun))
            && let Some(guess) = Self::of_verb(group, group.get_name(), word, has_object(2))
        {
            return Self { replaces: guess.replaces.and(Some(2)), ..guess };
        }
        let workers = noun.filter(|it| it.starts_with("worker")).and_then(|it| elsewhere(it));
        if let Some(paths) = workers.or_else(|| elsewhere(&join(&scan.path, word))) {
            let replaces = (paths.len() == 1).then_some(1);
            return Self { paths: paths.iter().map(|it| (*it).to_owned()).collect(), replaces };
        }
        let mut paths = Vec::new();
        if scan.path.is_empty() {
            let groups = GROUPS.iter().flat_map(|it| it.1).filter_map(|name| root.find_subcommand(name));
            paths.extend(groups.filter_map(|it| Some(join(it.get_name(), verb(it, word)?.get_name()))));
        } else if let Some(guess) = Self::of_verb(
            scan.command,
            &scan.path,
            word,
            has_object(1) || scan.path == "hub" && scan.hub.is_some(),
        ) {
            return guess;
        }
        if paths.is_empty() {
            paths.extend(similar(root, scan.command, word).map(|name| join(&scan.path, name)));
        }
        paths.truncate(SUGGESTIONS_MAX);
        Self { paths, replaces: None }
    }

    fn of_verb(group: &Command, path: &str, word: &str, has_object: bool) -> Option<Self> {
        let found = verb(group, word)?;
        let lists = !has_object && has("get status", word) && found.get_name() == "show";
        let name = group.find_subcommand("list").filter(|_| lists).unwrap_or(found).get_name();
        let runs = is_read_only(name) || EQUIVALENT.iter().any(|it| has(it, word) && has(it, name));
        Some(Self { paths: vec![join(path, name)], replaces: runs.then_some(1) })
    }
}

fn is_command(parent: &Command, word: &str) -> bool {
    parent.find_subcommand(word).is_some() || parent.get_subcommands().any(|child| is_command(child, word))
}

fn is_typo(typed: &str, name: &str) -> bool {
    typed.get(..1) == name.get(..1) && strsim::osa_distance(typed, name) <= 1
}

/// The subcommand with the most similar spelling. Of two that are equally close, the harmless one wins.
fn similar<'a>(root: &Command, parent: &'a Command, word: &str) -> Option<&'a str> {
    let is_real_word = is_command(root, word) || SYNONYMS.iter().any(|it| has(it.0, word));
    let candidates = parent.get_subcommands().filter_map(|child| {
        let name = child.get_name();
        let changes = !child.has_subcommands() && !is_read_only(name);
        let is_close = name == word
            || !is_real_word && (is_typo(word, name) || !changes && strsim::jaro(word, name) > 0.8);
        is_close.then(|| (strsim::osa_distance(word, name), changes, name))
    });
    candidates.min().map(|(_, _, name)| name)
}

/// Replaces guessed words that are safe to run by the real command.
pub(super) fn rewrite(root: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    // Once for the group and once for the verb.
    for _ in 0..2 {
        let scan = Scan::of(root, &words);
        let Guess { paths, replaces: Some(count) } = Guess::of(root, &scan, &words) else { break };
        for index in scan.names.iter().chain(&scan.positionals[..count]).rev() {
            words.remove(*index);
        }
        let at = scan.positionals[0] - scan.names.len();
        drop(words.splice(at..at, paths[0].split(' ').map(OsString::from)));
    }
    words
}

/// Replaces clap's suggestions, which consider only spelling.
pub(super) fn advise(mut error: clap::Error, root: &Command, words: &[OsString]) -> clap::Error {
    let scan = Scan::of(root, words);
    let text = |kind| error.get(kind).map(|it| it.to_string().to_lowercase()).unwrap_or_default();
    let (flag, value) = (text(ContextKind::InvalidArg), text(ContextKind::InvalidValue));
    let (other_flag, other_value) = (text(ContextKind::SuggestedArg), text(ContextKind::SuggestedValue));
    let mut tips = Vec::new();
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            error.remove(ContextKind::SuggestedSubcommand);
            tips.extend(Guess::of(root, &scan, words).paths.iter().map(|path| describe(root, path)));
            if tips.is_empty() && !scan.path.is_empty() && !scan.path.contains("help") {
                tips.push(format!("'outlast {} --help' lists the commands", scan.path));
            }
        }
        // This also drops the tip to pass the flag as a value, by which `delete a -- --dry-run` would delete `a`.
        ErrorKind::UnknownArgument if flag.starts_with("--") => {
            if !is_safe_flag(scan.command, &flag, &other_flag) {
                error.remove(ContextKind::SuggestedArg);
                error.remove(ContextKind::Usage);
            }
            tips.extend(flag_tip(scan.command, &flag).map(str::to_owned));
        }
        ErrorKind::InvalidValue if !is_typo(&value, &other_value) => {
            drop(error.remove(ContextKind::SuggestedValue))
        }
        ErrorKind::MissingRequiredArgument if flag.contains("<hub>") => {
            tips.push("name the task hub as an argument, or with --hub".to_owned());
        }
        ErrorKind::MissingRequiredArgument if flag.contains("<ids>") && scan.path.starts_with("instance") => {
            tips.push(
                "give instance ids, or a filter such as --status, --name or --created-before '30d ago'"
                    .to_owned(),
            );
        }
        _ => return error,
    }
    error.remove(ContextKind::Suggested);
    if !tips.is_empty() {
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(tips.into_iter().map(StyledStr::from).collect()),
        );
    }
    error
}

/// Any flag of a command that changes something may widen the change, as `--force` and `--replace` do.
fn is_safe_flag(command: &Command, typed: &str, suggested: &str) -> bool {
    is_read_only(command.get_name())
        || suggested == "--dry-run"
        || is_typo(&typed.replace('_', "-"), suggested)
}

fn flag_tip(command: &Command, flag: &str) -> Option<&'static str> {
    match flag {
        "--json" | "--format" => Some("for JSON output, use '-o json'"),
        "--taskhub" | "--task-hub" | "--namespace" => Some("select the task hub with --hub"),
        "--dry-run" => Some("--explain prints the first write without sending it"),
        _ => command
            .get_positionals()
            .any(clap::Arg::is_last_set)
            .then_some("put the program and its flags after '--'"),
    }
}

fn describe(root: &Command, path: &str) -> String {
    let command = path.split(' ').fold(root, |parent, name| parent.find_subcommand(name).unwrap_or(parent));
    format!("'outlast {path}': {}", command.get_about().map(ToString::to_string).unwrap_or_default())
}
