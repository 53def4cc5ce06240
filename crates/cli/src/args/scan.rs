//! Finds the command and its positional arguments in a command line that may not parse.

use std::ffi::OsString;

use clap::{Arg, Command};

/// The structure of a command line. Numbers are indexes of its words.
pub(super) struct Scan<'a> {
    /// The innermost command that was recognized.
    pub(super) command: &'a Command,
    /// Its full name without the program, such as `hub show`.
    pub(super) path: String,
    /// The words that name it.
    pub(super) names: Vec<usize>,
    /// If the command has subcommands, the first of these is an unknown one.
    pub(super) positionals: Vec<usize>,
    /// The value of `--hub`.
    pub(super) hub: Option<String>,
}

impl<'a> Scan<'a> {
    pub(super) fn of(root: &'a Command, words: &[OsString]) -> Self {
        let mut scan = Self {
            command: root,
            path: String::new(),
            names: Vec::new(),
            positionals: Vec::new(),
            hub: None,
        };
        let mut words = words.iter().map(|word| word.to_string_lossy().into_owned()).enumerate().skip(1);
        while let Some((index, word)) = words.next() {
            let command = scan.command;
            if word == "--" {
                scan.positionals.extend(words.by_ref().map(|(index, _)| index));
            } else if let Some(hub) = word.strip_prefix("--hub=") {
                scan.hub = Some(hub.to_owned());
            } else if word == "--hub" {
                scan.hub = words.next().map(|(_, hub)| hub);
            } else if word.starts_with('-') && word != "-" {
                if command.get_arguments().chain(root.get_arguments()).any(|arg| takes_next_word(arg, &word))
                {
                    words.next();
                }
            } else if let Some(child) = command.find_subcommand(&word).filter(|_| scan.positionals.is_empty())
            {
                scan.path = join(&scan.path, child.get_name());
                scan.command = child;
                scan.names.push(index);
            } else {
                scan.positionals.push(index);
            }
        }
        scan
    }
}

pub(super) fn join(path: &str, name: &str) -> String {
    format!("{path} {name}").trim().to_owned()
}

fn takes_next_word(arg: &Arg, word: &str) -> bool {
    let is_named = match word.strip_prefix("--") {
        Some(long) => {
            arg.get_long() == Some(long) || arg.get_all_aliases().is_some_and(|it| it.contains(&long))
        }
        None => arg.get_short().is_some_and(|short| word.find(short) == Some(word.len() - 1)),
    };
    is_named && arg.get_action().takes_values()
}
