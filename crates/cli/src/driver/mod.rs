//! The driver of every command that asks for confirmation or has a dry run: plan, confirm, apply, follow.
//!
//! Only the driver can ask, so no command applies a change after a dry run or without its confirmation. A command with
//! a plan implements [`Change`]. One that is a single request uses [`send`].

mod consent;
mod request;

pub(crate) use self::consent::Consent;
pub(crate) use self::request::{confirm_and, send};
use crate::args::Global;
use crate::failed::{Exit, Failed};
use crate::output::{self};

/// A change that is planned before it is applied.
pub(crate) trait Change {
    /// What would change.
    type Plan;
    /// The server's response to the change.
    type Started;

    /// Finds out what would change, and changes nothing.
    async fn plan(&self, global: &Global) -> Result<Self::Plan, Failed>;

    /// Prints the plan as the command's result, in a dry run or if there is nothing to do.
    async fn report(&self, plan: Self::Plan, global: &Global) -> Result<Exit, Failed>;

    /// Prints what the operator needs to decide, and says what to ask.
    fn review(&self, plan: &Self::Plan, global: &Global) -> Result<Review, Failed>;

    /// Applies exactly the plan.
    async fn apply(&self, plan: Self::Plan, global: &Global) -> Result<Self::Started, Failed>;

    /// Waits for the outcome if the change takes time, and prints it.
    async fn follow(&self, started: Self::Started, global: &Global) -> Result<Exit, Failed>;
}

/// What a plan needs before it is applied. A question continues "confirmation is required to".
#[derive(Debug, Clone)]
pub(crate) enum Review {
    /// The plan is empty.
    NothingToDo,
    /// No confirmation.
    Proceed,
    /// A person's answer, or `--yes`.
    Confirm(String),
    /// The change is disruptive but loses no data, so a script needs no `--yes`.
    ConfirmAtTerminal(String),
}

/// Runs a change to its end.
pub(crate) async fn run(
    change: &impl Change,
    is_dry_run: bool,
    consent: Consent,
    global: &Global,
) -> Result<Exit, Failed> {
    let plan = Box::pin(change.plan(global)).await?;
    if is_dry_run {
        let exit = Box::pin(change.report(plan, global)).await?;
        hint_dry_run(true, global);
        return Ok(exit);
    }
    match change.review(&plan, global)? {
        Review::NothingToDo => return Box::pin(change.report(plan, global)).await,
        Review::Proceed => {}
        Review::Confirm(question) => consent.check(&question)?,
        Review::ConfirmAtTerminal(question) => consent.check_at_terminal(&question)?,
    }
    let started = Box::pin(change.apply(plan, global)).await?;
    Box::pin(change.follow(started, global)).await
}

/// Asks for a command that works on local files, outside an async runtime.
pub(crate) fn confirm_offline(consent: Consent, question: &str) -> Result<(), Failed> {
    consent.check(question)
}

/// Marks the output of a dry run, which otherwise looks like that of the real change.
pub(crate) fn hint_dry_run(is_dry_run: bool, global: &Global) {
    if is_dry_run {
        global.hint("dry run: nothing was changed");
    }
}

/// Prints a plan before its question. Other formats than tables keep standard output for the result.
pub(crate) fn preview(text: &str, global: &Global) -> Result<(), Failed> {
    if global.is_table() {
        return output::print(text);
    }
    global.hint(text.trim_end());
    Ok(())
}
