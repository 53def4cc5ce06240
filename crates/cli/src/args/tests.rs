//! Rules that hold for the whole command tree.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _};

use super::guess::{Guess, is_read_only};
use super::scan::{Scan, join};
use super::{Cli, Invocation, help, hub};

fn words(line: &str) -> Vec<OsString> {
    format!("outlast {line}").split_whitespace().map(OsString::from).collect()
}

fn parse(root: &mut Command, line: &str) -> Invocation {
    Invocation::parse(root, words(line), None).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn error(root: &mut Command, line: &str) -> clap::Error {
    Invocation::parse(root, words(line), None).expect_err(line)
}

#[track_caller]
fn assert_same(root: &mut Command, typed: &str, meant: &str) {
    let [one, other] = [typed, meant].map(|line| format!("{:?}", parse(root, line).cli.command));
    assert_eq!(one, other, "{typed}");
}

fn walk<'a>(path: &str, command: &'a Command) -> Vec<(String, &'a Command)> {
    let children = command.get_subcommands().flat_map(|it| walk(&join(path, it.get_name()), it));
    children.chain([(path.to_owned(), command)]).collect()
}

fn sample(arg: &Arg) -> String {
    let flag = arg.get_long().map(|long| format!("--{long}")).unwrap_or_default();
    let value = arg.get_possible_values().first().map_or("1", |it| it.get_name()).to_owned();
    if arg.get_action().takes_values() { format!(" {flag} {value}") } else { format!(" {flag}") }
}

#[test]
fn commands_and_flags_do_not_contradict_each_other() {
    Cli::command().debug_assert();
}

#[test]
fn failback_per_day_must_be_at_least_one() {
    let root = &mut help::command();
    parse(root, "lease failback orders --after 60 --per-day 1");
    assert_eq!(
        error(root, "lease failback orders --after 60 --per-day 0").kind(),
        ErrorKind::ValueValidation
    );
}

#[test]
fn a_missing_choice_names_both_alternatives() {
    let root = &mut help::command();
    for (line, choice) in [
        ("node capacity n1 --reserve 3", "<--replicas <COUNT>|--unlimited>"),
        ("lease failback orders", "<--after <DURATION>|--never>"),
    ] {
        let message = error(root, line).to_string();
        assert!(message.contains(choice), "{message}");
    }
    parse(root, "lease failback orders --never");
    assert_eq!(error(root, "lease failback orders --never --after 1m").kind(), ErrorKind::ArgumentConflict);
}

#[test]
fn the_hub_flag_replaces_every_positional_hub() {
    let (tree, root, mut count) = (Cli::command(), &mut help::command(), 0);
    for (path, command) in walk("", &tree) {
        let is_meant = |it: &Arg| it.get_help().is_some_and(|it| it.to_string().starts_with("Task hub name"));
        if !command.get_positionals().any(|it| is_meant(it) || hub::is_hub(it)) {
            continue;
        }
        let required = command.get_arguments().filter(|it| it.is_required_set() && !hub::is_hub(it));
        let required: String = required.map(sample).collect();
        // Some commands need one of several flags.
        let mut rests = [String::new()]
            .into_iter()
            .chain(command.get_arguments().map(sample))
            .map(|it| format!("{required}{it}"));
        let rest = rests
            .find(|it| root.try_get_matches_from_mut(words(&format!("{path} Shop {it}"))).is_ok())
            .expect(&path);
        for typed in [
            format!("{path} {rest} --hub Shop"),
            format!("--hub=Shop -o json {path} {rest}"),
            format!("{path} Shop {rest} --hub shop"),
        ] {
            assert_same(root, &typed, &format!("{path} Shop {rest}"));
            let parsed = parse(root, &typed);
            assert_eq!(
                (parsed.hubs.contains("Shop"), parsed.notes.len()),
                (path != "hub create", 0),
                "{typed}"
            );
        }
        count += 1;
    }
    assert!(count > 50, "{count} commands");
}

#[test]
fn the_hub_flag_never_adds_or_changes_a_target() {
    let root = &mut help::command();
    for line in [
        "hub delete a",
        "hub restore a --replace",
        "partition recover a 0 1",
        "backup disable --default",
        "node list",
    ] {
        let typed = format!("{line} --hub b");
        assert_same(root, &typed, line);
        assert!(parse(root, &typed).notes[0].contains("ignored"), "{typed}");
    }
    assert_same(root, "partition recover 0 1 --hub a", "partition recover a 0 1");
    assert_same(root, "lease prefer west --hub west", "lease prefer west west");
    let mut ambient = |line| {
        Invocation::parse(root, words(line), Some("a".to_owned())).map(|it| it.hubs.contains("a")).ok()
    };
    assert_eq!(
        ["hub show", "hub show b", "hub delete --yes"].map(&mut ambient),
        [Some(true), Some(false), None]
    );
}

#[test]
fn harmless_guesses_run() {
    let root = &mut help::command();
    for (typed, meant) in [
        ("instance pause a --reason r", "instance suspend a --reason r"),
        ("schedule suspend a", "schedule pause a"),
        ("-o json orchestrations describe A", "instance show A"),
        ("hub describe --hub a", "hub show a"),
        ("entity get @a@b", "entity show @a@b"),
        ("get instances --status failed", "instance list --status failed"),
        ("describe node a", "node show a"),
        ("cluster -q status", "status"),
        ("node queued ls", "node queued list"),
    ] {
        assert_same(root, typed, meant);
    }
    assert_eq!(error(root, "version").kind(), ErrorKind::DisplayVersion);
}

#[test]
fn errors_lead_to_the_right_command_and_to_no_worse_one() {
    let root = &mut help::command();
    for (typed, wanted, unwanted) in [
        ("instance cancel a", "'outlast instance terminate'", "purge"),
        ("pause a", "'outlast instance suspend'", "purge"),
        ("backup restore a", "'outlast hub restore'", "restores"),
        ("worker list", "'outlast hub list -o wide'", "similar"),
        ("delete hub a", "'outlast hub delete'", "hub remove"),
        ("instance termiante a", "'outlast instance terminate'", "purge"),
        ("instance purged", "'outlast instance purges'", "purge'"),
        ("entity undelete a", "--help", " delete"),
        ("hub rename a", "--help", "remove"),
        ("hub restore a --replicas 3", "--replicas", "--replace"),
        ("node drain a --for 1h", "--for", "--force"),
        ("entity stop a --dry-run", "--explain", "as a value"),
        ("hub create a --partition 1", "--partitions", "as a value"),
        ("fault start node-loss", "possible values", "similar"),
        ("instance purge --dry-run", "a filter such as", "--yes"),
    ] {
        let text = error(root, typed).to_string();
        assert!(text.contains(wanted) && !text.contains(unwanted), "{typed}: {text}");
    }
}

#[test]
fn no_word_leads_to_a_more_destructive_command_in_any_group() {
    let harm = |word: &str| match word {
        "delete" | "remove" | "purge" | "drop" | "revoke" | "expire" | "decommission" | "dequeue" => 4,
        "restore" | "recover" | "rebuild" | "restart" | "failover" | "disable" | "finalize" => 3,
        "terminate" | "cancel" | "abort" | "stop" => 2,
        "describe" | "ls" | "--version" => 0,
        word => u8::from(!is_read_only(word)),
    };
    let root = Cli::command();
    let (groups, leaves): (Vec<_>, Vec<_>) =
        walk("", &root).into_iter().partition(|it| it.1.has_subcommands());
    for (path, leaf) in &leaves {
        let confirms = leaf.get_arguments().any(|it| matches!(it.get_long(), Some("yes" | "dry-run")));
        assert!(!(confirms && is_read_only(leaf.get_name())), "{path}");
    }
    let others = ["describe", "ls", "rename", "reload", "move", "prune", "undo", "unpurge", "top", "retry"];
    let typed = std::collections::BTreeSet::from_iter(leaves.iter().map(|it| it.1.get_name()).chain(others));
    for (group, _) in groups {
        for word in &typed {
            let words = words(&format!("{group} {word}"));
            let guess = Guess::of(&root, &Scan::of(&root, &words), &words);
            for path in &guess.paths {
                let found = harm(path.rsplit(' ').next().unwrap());
                assert!(
                    found <= harm(word) && (found < 2 || guess.replaces.is_none()),
                    "{group} {word}: {path}"
                );
            }
        }
    }
}
