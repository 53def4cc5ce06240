//! Builds command lines that are safe to paste into a POSIX shell.

use std::fmt;

pub(crate) struct CommandLine {
    verb: String,
    arguments: Vec<String>,
    options: String,
}

impl CommandLine {
    pub(crate) fn new(verb: &str) -> Self {
        Self { verb: verb.to_owned(), arguments: Vec::new(), options: String::new() }
    }

    pub(crate) fn argument(mut self, value: &str) -> Self {
        self.arguments.push(value.to_owned());
        self
    }

    /// Adds `--name value`, unless the value is empty.
    pub(crate) fn option(mut self, name: &str, value: &str) -> Self {
        if !value.is_empty() {
            let separator = if value.starts_with('-') { '=' } else { ' ' };
            self.options += &format!(" --{name}{separator}{}", api::shell_word(value));
        }
        self
    }

    pub(crate) fn flag(mut self, name: &str, is_set: bool) -> Self {
        if is_set {
            self.options += &format!(" --{name}");
        }
        self
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { verb, arguments, options } = self;
        let quoted: String = arguments.iter().map(|it| " ".to_owned() + &api::shell_word(it)).collect();
        if arguments.iter().any(|it| it.starts_with('-')) {
            write!(f, "outlast {verb}{options} --{quoted}")
        } else {
            write!(f, "outlast {verb}{quoted}{options}")
        }
    }
}

impl maud::Render for CommandLine {
    fn render(&self) -> maud::Markup {
        crate::view::command(&self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_become_neither_shell_syntax_nor_options() {
        let line = |id, data| CommandLine::new("x").argument(id).option("data", data).to_string();
        assert_eq!(line("a/b", ""), "outlast x a/b");
        assert_eq!(line("it's $HOME", "[1,\n2]"), r"outlast x 'it'\''s $HOME' --data '[1, 2]'");
        assert_eq!(line("--yes", "-1"), "outlast x --data=-1 -- --yes");
    }
}
