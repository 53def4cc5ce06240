//! Checks that every `outlast` command in the documentation parses.
//!
//! The black-box tests in `tests/it` check what the commands do.

use std::path::{Path, PathBuf};

use clap::Command;
use clap::error::ErrorKind;

use super::Invocation;

/// Collects the pages in a folder, recursively.
fn pages(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("the folder is there").flatten() {
        let path = entry.path();
        if path.is_dir() {
            pages(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
}

/// A command as a page shows it.
struct DocumentedCommand<'a> {
    text: &'a str,
    /// In a code block, meant to be copied, as opposed to inline.
    is_whole: bool,
}

/// Extracts a page's commands. If it uses prompts, block lines without one are output, except in `sh` blocks.
fn commands(page: &str) -> Vec<DocumentedCommand<'_>> {
    let has_prompts = page.lines().any(|line| line.trim_start().starts_with("$ "));
    let (mut in_block, mut is_script) = (false, false);
    let mut found = Vec::new();
    for line in page.lines().map(str::trim_start) {
        if line.starts_with("```") {
            in_block = !in_block;
            is_script = line == "```sh";
        } else if in_block {
            let typed = if has_prompts && !is_script { line.strip_prefix("$ ") } else { Some(line) };
            found.extend(typed.map(|text| DocumentedCommand { text, is_whole: true }));
        } else {
            found.extend(
                line.split('`').skip(1).step_by(2).map(|text| DocumentedCommand { text, is_whole: false }),
            );
        }
    }
    found.retain(|shown| shown.text.starts_with("outlast "));
    found
}

/// Splits a command like a shell, and substitutes values for placeholders.
pub(super) fn words(command: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quote = None;
    for character in command.chars() {
        match (quote, character) {
            (None, '\'' | '"') => quote = Some(character),
            (None, ' ') => words.push(String::new()),
            (Some(open), _) if open == character => quote = None,
            _ => words.last_mut().expect("the list starts with one word").push(character),
        }
    }
    words.retain(|word| !word.is_empty());
    words.iter_mut().filter(|word| word.as_str() == "SIZE").for_each(|word| *word = "1MiB".into());
    let stands_for_number = ["ID", "NUMBER", "SECONDS", "DURATION", "PARTITION"];
    words
        .iter_mut()
        .filter(|word| stands_for_number.contains(&word.as_str()))
        .for_each(|word| *word = "1".into());
    words
}

impl DocumentedCommand<'_> {
    /// The parse error, if any.
    fn complaint(&self, tree: &mut Command) -> Option<String> {
        // The command ends at a comment, a remark after spaces, or the next program.
        let end = [" #", "   ", " |", " >", " &", " --plan $("]
            .iter()
            .filter_map(|mark| self.text.find(mark))
            .min();
        let command = &self.text[..end.unwrap_or(self.text.len())];
        let error =
            Invocation::parse(tree, words(command).into_iter().map(Into::into).collect(), None).err()?;
        let is_begun = matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument
                | ErrorKind::MissingSubcommand
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        );
        let is_help = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
        let message = || format!("{command}: {}", error.to_string().lines().next().unwrap_or_default());
        (!is_help && (self.is_whole || !is_begun)).then(message)
    }
}

#[test]
fn every_documented_command_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = vec![root.join("README.md")];
    pages(&root.join("docs"), &mut found);
    let (mut count, mut wrong) = (0, Vec::new());
    let mut tree = super::help::command();
    for page in found {
        let text = std::fs::read_to_string(&page).expect("a page is text");
        let shown = commands(&text);
        count += shown.len();
        let problems = shown.iter().filter_map(|it| it.complaint(&mut tree));
        wrong.extend(problems.map(|problem| format!("{}: {problem}", page.display())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count > 100, "{count} commands");
}
