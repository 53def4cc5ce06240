//! Command errors and exit codes.
//!
//! An error states its cause, its effect, the next step and its code. See also `outlast explain EXIT-CODES`.

use std::io::Write;
use std::process::ExitCode;

use runtime::observe::codes::{self, Code};

/// The exit codes; scripts rely on the numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Done = 0,
    /// A failure that no other code describes.
    Failure = 1,
    /// An argument is invalid.
    Usage = 2,
    /// Credentials are missing or invalid.
    NotAuthenticated = 3,
    NotFound = 4,
    /// A destructive command was not confirmed or approved.
    RefusedForSafety = 5,
    /// No server or no quorum. Nothing was changed, so a retry is safe.
    Unavailable = 6,
    /// The change may or may not have been applied.
    OutcomeUnknown = 7,
    /// A drill or check ran and did not pass.
    NotPassed = 8,
    /// Ctrl-C.
    Interrupted = 130,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        let number: u8 = match exit {
            Exit::Done => 0,
            Exit::Failure => 1,
            Exit::Usage => 2,
            Exit::NotAuthenticated => 3,
            Exit::NotFound => 4,
            Exit::RefusedForSafety => 5,
            Exit::Unavailable => 6,
            Exit::OutcomeUnknown => 7,
            Exit::NotPassed => 8,
            Exit::Interrupted => 130,
        };
        Self::from(number)
    }
}

/// An error for the user. `happened` is its cause and `not_happened` its effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed {
    exit: Exit,
    happened: String,
    not_happened: String,
    next: String,
    code: String,
}

impl Failed {
    /// An error with a registered code, which supplies the default next step.
    pub fn new(exit: Exit, code: &Code, happened: impl Into<String>) -> Self {
        Self {
            exit,
            happened: happened.into(),
            not_happened: "nothing was changed".to_owned(),
            next: code.next.to_owned(),
            code: code.id.to_owned(),
        }
    }

    /// An error from a server, whose code this build may not know.
    pub fn from_server(exit: Exit, code: &str, happened: &str, next: &str) -> Self {
        let not_happened = match exit {
            Exit::OutcomeUnknown => "the change may or may not have been applied",
            Exit::Done
            | Exit::Failure
            | Exit::Usage
            | Exit::NotAuthenticated
            | Exit::NotFound
            | Exit::RefusedForSafety
            | Exit::Unavailable
            | Exit::NotPassed
            | Exit::Interrupted => "nothing was changed",
        };
        Self {
            exit,
            happened: happened.to_owned(),
            not_happened: not_happened.to_owned(),
            next: next.to_owned(),
            code: code.to_owned(),
        }
    }

    /// Stops a command at its first write under `--explain`, with exit code 0.
    pub fn explained() -> Self {
        Self::from_server(Exit::Done, "", "", "")
    }

    /// An invalid argument.
    pub fn usage(happened: impl Into<String>) -> Self {
        Self::new(Exit::Usage, &codes::PARAMETER_INVALID, happened)
    }

    /// A failure on this machine, such as an I/O error.
    pub fn local(happened: impl Into<String>) -> Self {
        Self::new(Exit::Failure, &codes::INTERNAL, happened)
            .next("fix the cause above; for more detail, run the command again with -v")
    }

    pub fn not_happened(mut self, text: impl Into<String>) -> Self {
        self.not_happened = text.into();
        self
    }

    /// Records that part of the command was `done`, so that no script assumes nothing was changed.
    pub fn after_change(mut self, done: String) -> Self {
        if self.exit == Exit::Unavailable {
            self.exit = Exit::OutcomeUnknown;
        }
        self.not_happened(done)
    }

    /// Records that a batch of `all` items stopped at `id`, after `done` had succeeded and with `left` to go.
    pub fn after(self, done: usize, left: usize, all: usize, id: &str) -> Self {
        let of_it = &self.not_happened;
        let message = format!("{done} of {all} succeeded; for {id:?}, {of_it}; {left} not attempted");
        self.after_change(message)
    }

    pub fn next(mut self, text: impl Into<String>) -> Self {
        self.next = text.into();
        self
    }

    /// [`Self::with_hub`] for the hub that a request's path names, if any.
    pub(crate) fn with_hub_of(self, path: &str) -> Self {
        self.with_hub(path.split('/').skip_while(|it| *it != "hubs").nth(1))
    }

    /// Puts a hub's name in place of `HUB`, so that the next step runs as printed.
    pub(crate) fn with_hub(mut self, hub: Option<&str>) -> Self {
        if let Some(hub) = hub.filter(|it| api::shell_word(it) == *it) {
            self.next = self.next.replace(" HUB ", &format!(" {hub} ")).replace(" HUB`", &format!(" {hub}`"));
        }
        self
    }

    /// Restates advice about an HTTP request in terms of a command and its `flags`.
    pub(crate) fn for_command(mut self, path: &str, flags: &[String]) -> Self {
        if !self.next.contains("openapi.json") {
            return self;
        }
        if self.is(&codes::ROUTE_NOT_FOUND) {
            return self.next("check --server and that no argument is empty; `outlast status` shows whether the server is older than this command");
        }
        if self.happened.contains("unknown field") && !self.happened.starts_with("cannot read") {
            return self
                .next("the server is older than this command; omit that option, or upgrade the server");
        }
        let field = self.happened.split([' ', ':']).next().unwrap_or_default();
        let (flag, rest) = (field.trim_matches('`').replace('_', "-"), &self.happened[field.len()..]);
        let is_field = field.contains(['_', '`']) || rest.starts_with(':') || rest.starts_with(" must");
        if is_field && flags.contains(&flag) {
            self.happened = format!("--{flag}{rest}");
        }
        self.next(format!("correct this and run the command again; see `outlast {path} --help`"))
    }

    /// What went wrong, in one line.
    pub fn happened(&self) -> &str {
        &self.happened
    }

    /// Whether it has this code.
    pub fn is(&self, code: &Code) -> bool {
        self.code == code.id
    }

    pub fn exit(&self) -> Exit {
        self.exit
    }

    /// Prints the error on standard error and returns the exit code.
    pub fn report(&self) -> ExitCode {
        // There is nowhere to report that standard error is closed.
        let _ =
            std::io::stderr().lock().write_all(crate::output::cell::escape_marks(&self.text()).as_bytes());
        self.exit.into()
    }

    fn text(&self) -> String {
        let Self { exit, happened, not_happened, next, code } = self;
        if *exit == Exit::Done {
            return "--explain: this request was not sent, and the command stops here\n".to_owned();
        }
        format!(
            "error: {happened}\n  effect: {not_happened}\n  next:   {next}\n  code:   {code} (outlast explain {code})\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_states_cause_effect_next_step_and_code() {
        let failed = Failed::new(Exit::NotFound, &codes::INSTANCE_NOT_FOUND, "there is no instance \"x\"")
            .next("outlast instance list");
        assert_eq!(
            failed.text(),
            "error: there is no instance \"x\"\n  effect: nothing was changed\n  next:   outlast instance list\n  \
             code:   OL-2010 (outlast explain OL-2010)\n"
        );
    }

    #[test]
    fn partly_applied_command_does_not_exit_as_safe_to_retry() {
        let second = |exit| Failed::new(exit, &codes::UNAVAILABLE, "no").after(1, 1, 3, "b").exit();
        assert_eq!(second(Exit::Unavailable), Exit::OutcomeUnknown);
        assert_eq!(second(Exit::NotFound), Exit::NotFound);
    }

    #[test]
    fn exit_codes_match_their_documentation() {
        let promised = codes::EXIT_CODES.happened;
        for (exit, word) in [
            (Exit::Failure, "1 failure"),
            (Exit::Usage, "2 wrong usage"),
            (Exit::NotFound, "4 not found"),
            (Exit::Unavailable, "6 unavailable"),
            (Exit::Interrupted, "130 interrupted"),
        ] {
            assert!(promised.contains(word));
            assert!(word.starts_with(&(exit as u8).to_string()));
        }
    }
}
