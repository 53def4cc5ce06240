//! Released commands, flags and settings are still accepted.
//!
//! A name that the help no longer lists is tried on the binary, so hidden flags count.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use super::{assert_supported, released};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::outlast;

/// Stands for the value of a flag that has no fixed choices.
const ANY: &str = "=VALUE";
const UNKNOWN_SETTING: &str = "OL-1012";

fn run(command: &mut Command) -> Result<String, String> {
    let mut program = Program::start(command);
    if program.ended().success() { Ok(program.so_far()) } else { Err(program.so_far()) }
}

/// Parses a command line without executing it: clap handles `-h` after the arguments before it.
fn help(line: &str) -> Result<String, String> {
    run(outlast().env_clear().args(line.split(' ').skip(1)).arg("-h"))
}

/// Lists `command` and its subcommands, each with its flags and `$VARIABLES` other than the `inherited` ones.
fn command_lines(command: &str, inherited: &[String]) -> BTreeSet<String> {
    let help = help(command).expect("every command has help");
    let mut entries: Vec<String> = Vec::new();
    for line in help.lines() {
        match entries.last_mut() {
            Some(wrapped) if line.starts_with("       ") => wrapped.extend([" ", line.trim()]),
            _ => entries.push(line.to_owned()),
        }
    }
    let options: Vec<String> =
        entries.iter().filter(|entry| entry.starts_with(' ')).flat_map(|entry| spellings(entry)).collect();
    let own = options.iter().filter(|option| !inherited.contains(option));
    let mut lines: BTreeSet<String> = own.map(|option| format!("{command} {option}")).collect();
    lines.insert(command.to_owned());
    // Subcommands stand under "Commands:" or under the headings of their groups, before the first option.
    let subcommands = entries.iter().take_while(|entry| !entry.trim_start().starts_with('-'));
    let names = subcommands.filter_map(|entry| entry.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| name.starts_with(char::is_lowercase) && *name != "help") {
        lines.extend(command_lines(&format!("{command} {name}"), &options));
    }
    lines
}

/// The ways to set the option that a help entry describes.
fn spellings(entry: &str) -> Vec<String> {
    let note = |start, end| Some(entry.split_once(start)?.1.split_once(end)?.0);
    let words: Vec<&str> = entry.split_whitespace().collect();
    let (flags, rest) = words.split_at(words.iter().take_while(|word| word.starts_with('-')).count());
    let values = match note("[possible values: ", ']') {
        Some(choices) => choices.split(", ").map(|choice| format!("={choice}")).collect(),
        None if rest.first().is_some_and(|word| word.contains('<')) => vec![ANY.to_owned()],
        None => vec![String::new()],
    };
    let flags = flags.iter().map(|flag| flag.trim_end_matches([',', '.']));
    let flags = flags.flat_map(|flag| values.iter().map(move |value| format!("{flag}{value}")));
    flags.chain(note("[env: ", '=').map(|variable| format!("${variable}"))).collect()
}

fn is_accepted(line: &str) -> bool {
    if let Some((command, variable)) = line.split_once(" $") {
        return help(command).is_ok_and(|help| help.contains(&format!("{variable}=")));
    }
    help(line).err().is_none_or(|error| line.ends_with(ANY) && error.contains("invalid value"))
}

#[test]
fn released_commands_and_flags_are_accepted() {
    for unknown in ["hub gone", "hub list --gone", "hub list --gone=VALUE", "--utc=VALUE", "-o=gone", "$GONE"]
    {
        assert!(!is_accepted(&format!("outlast {unknown}")), "{unknown}");
    }
    let listed = command_lines("outlast", &[]);
    assert!(
        listed.contains("outlast cluster recover plan --data=VALUE"),
        "the help was not understood: {listed:?}"
    );
    let released = released("commands.txt", || listed.clone());
    assert_supported(&released, |line| listed.contains(line) || is_accepted(line));
}

fn show_config() -> Command {
    let mut command = outlast();
    command.env_clear().args(["config", "show", "-o", "json"]);
    command
}

#[test]
fn released_settings_are_shown_and_accepted_in_files_and_variables() {
    let shown: Value = serde_json::from_str(&run(&mut show_config()).unwrap()).unwrap();
    let settings = shown["settings"].as_array().unwrap().iter();
    let keys: BTreeSet<String> = settings.map(|it| it["setting"].as_str().unwrap().to_owned()).collect();
    let scratch = Scratch::new();
    let file = scratch.join("outlast.toml");
    // The value may be rejected, but not the name.
    let is_known = |key: &str| {
        std::fs::write(&file, format!("{key} = 1")).unwrap();
        let variable = format!("OUTLAST_{}", key.to_uppercase().replace('.', "__"));
        [run(show_config().arg("--config").arg(&file)), run(show_config().env(variable, "1"))]
            .map(|outcome| !outcome.is_err_and(|error| error.contains(UNKNOWN_SETTING)))
    };
    assert_eq!(is_known("node.gone"), [false; 2]);
    assert_supported(&released("settings.txt", || keys.clone()), |key| {
        assert_eq!(is_known(key), [keys.contains(key); 2], "{key}");
        keys.contains(key)
    });
}
