//! Confirmation of destructive commands.
//!
//! Prompts on a terminal and requires `--yes` elsewhere, so a script neither hangs nor destroys data by
//! accident. `hub remove` has a stricter check of its own.

use std::io::{BufRead, IsTerminal, Write};

use clap::Args;
use runtime::observe::codes;

use crate::failed::{Exit, Failed};

#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct Consent {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// Whether `--yes` was passed, so that no preview is needed.
    pub(crate) fn is_given(self) -> bool {
        self.yes
    }

    /// Whether [`Self::check`] waits for a person's answer.
    pub(crate) fn asks(self) -> bool {
        !self.yes && std::io::stdin().is_terminal()
    }

    pub(super) fn check_at_terminal(self, what: &str) -> Result<(), Failed> {
        if std::io::stdin().is_terminal() { self.check(what) } else { Ok(()) }
    }

    pub(super) fn check(self, what: &str) -> Result<(), Failed> {
        if self.yes || (self.asks() && asked(what)) {
            return Ok(());
        }
        Err(Failed::new(
            Exit::RefusedForSafety,
            &codes::CONFIRMATION_MISSING,
            format!("confirmation is required to {what}"),
        )
        .next("run the command again with --yes"))
    }
}

fn asked(what: &str) -> bool {
    let mut answer = String::new();
    let prompted = write!(std::io::stderr().lock(), "{what}? [y/N] ");
    prompted.is_ok()
        && std::io::stdin().lock().read_line(&mut answer).is_ok()
        && matches!(answer.trim(), "y" | "Y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_answers_the_question() {
        assert_eq!(Consent { yes: true }.check("purge all"), Ok(()));
    }
}
