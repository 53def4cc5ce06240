//! `outlast instance`: orchestration instances.
//!
//! `start`, `read` and `act` implement the subcommands. `local` and `queue` hold the options for reading and
//! writing without a leader.

mod act;
mod activities;
mod bulk;
mod causes;
mod check_code;
mod filter;
pub(crate) mod local;
mod purged;
pub(super) mod queue;
mod read;
pub(super) mod restore;
mod rewind;
mod start;
mod steps;

use clap::Subcommand;
use engine::limits::VALUE_BYTES_MAX;
use runtime::observe::codes;
use serde_json::value::RawValue;

use crate::args::{Confirmed, Global, MaybeLocal, Op};
use crate::failed::{Exit, Failed};

/// Subcommands of `outlast instance`.
#[derive(Debug, Subcommand)]
pub(crate) enum Instance {
    /// Start an orchestration
    Start(start::Start),
    /// List the instances of the task hub
    List(read::List),
    /// Count the instances that match a filter
    Count(read::Count),
    /// Show an instance with its input, output and open activities
    Show(MaybeLocal<api::ShowInstance>),
    /// Show the history of an instance, as events or as steps
    History(read::History),
    /// Wait for an instance to end. Exits with 0 if completed or terminated, 1 if failed, 7 on timeout
    Wait(read::Wait),
    /// Raise an external event, and with --or-start first start the instance if it does not exist
    Raise(act::Raise),
    /// Replay instances on a candidate worker, without changing anything. Exits with 8 unless all of them replay
    CheckCode(check_code::CheckCode),
    /// Suspend instances. Incoming events are buffered until they resume
    Suspend(act::Suspension),
    /// Resume suspended or stuck instances, or retry held ones now
    Resume(act::Suspension),
    /// Restart ended instances with the same id, name, version, input and tags
    Restart(act::Restart),
    /// Retry the failed steps of failed instances, or reset an instance to a step
    Rewind(rewind::Rewind),
    /// Cancel an activity. Its orchestration sees it fail once it has stopped
    CancelActivity(Confirmed<api::CancelActivity>),
    /// Terminate instances
    Terminate(act::Terminate),
    /// Delete ended instances and their histories
    Purge(act::Purge),
    /// List recent purges by id and entity deletions, with caller and time
    Purges(Op<api::ListPurges>),
    /// List unfinished erasures and the receipts of recent ones
    Erasures,
    /// Restore an instance or entity from the backup, or undo a bulk purge
    Restore(restore::Restore),
}

impl Instance {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        match self {
            Self::Start(start) => start.run(global).await,
            Self::List(list) => list.run(global).await,
            Self::Count(count) => count.run(global).await,
            Self::Show(op) => read::show(op.request(), global).await,
            Self::History(history) => history.run(global).await,
            Self::Wait(wait) => wait.run(global).await,
            Self::Raise(raise) => raise.run(global).await,
            Self::CheckCode(check) => check.run(global).await,
            Self::Suspend(suspension) => suspension.suspend(global).await,
            Self::Resume(suspension) => suspension.resume(global).await,
            Self::Restart(restart) => restart.run(global).await,
            Self::Rewind(rewind) => rewind.run(global).await,
            Self::CancelActivity(op) => activities::cancel(op, global).await,
            Self::Terminate(terminate) => terminate.run(global).await,
            Self::Purge(purge) => purge.run(global).await,
            Self::Purges(op) => restore::purges(op.0, global).await,
            Self::Erasures => super::erase::list(global).await,
            Self::Restore(restore) => restore.run("", global).await,
        }
    }
}

/// Reads a JSON argument: inline, from `@FILE`, or from standard input for `-`. Its text is sent unchanged.
pub(super) fn value(argument: &str) -> Result<Box<RawValue>, Failed> {
    let (text, place) = match argument.strip_prefix('@') {
        Some(file) => (crate::args::text_file::read(file.as_ref()), file),
        None if argument == "-" => (crate::args::text_file::read_stdin(), "standard input"),
        None => (Ok(argument.to_owned()), "the command line"),
    };
    let text = text.map_err(|error| Failed::usage(format!("{place}: {error}")))?;
    let bytes = text.trim().len();
    if bytes > VALUE_BYTES_MAX {
        let happened = format!("the JSON in {place} has {bytes} bytes; the limit is {VALUE_BYTES_MAX}");
        return Err(Failed::new(Exit::Usage, &codes::PAYLOAD_TOO_LARGE, happened));
    }
    serde_json::from_str(&text).map_err(|error| {
        Failed::usage(format!("invalid JSON in {place}: {error}")).next(
            if text.trim_start().starts_with(['{', '[']) {
                "use double quotes around keys and strings, and no comments or trailing commas"
            } else {
                "a JSON string needs its own quotes: '\"like this\"'"
            },
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_keeps_its_order_and_its_digits() {
        let text = r#"{"id":12345678901234567890123, "amount":10.10,"id":"\u00fc"}"#;
        assert_eq!(value(text).unwrap().to_string(), text);
    }

    #[test]
    fn invalid_json_is_a_usage_error() {
        assert_eq!(value("{\"a\": 1}").unwrap().get(), "{\"a\": 1}");
        assert_eq!(value("hello").unwrap_err().exit(), Exit::Usage);
        assert_eq!(value("@/no/such/file").unwrap_err().exit(), Exit::Usage);
    }
}
