//! Time arguments, which have the value name `TIME`. The server validates them.

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};
use jiff::tz::{Offset, TimeZone};
use operations::admin::convert;
use runtime::values::time::Time;

/// A note for each given time that has no zone.
///
/// A command that asks for confirmation refuses such a time, unless it means the same in the machine's zone.
pub(super) fn assumed_zones(command: &Command, given: &ArgMatches) -> Result<Vec<String>, clap::Error> {
    let times = command.get_arguments().filter(|arg| arg.get_value_names().is_some_and(|it| it[0] == "TIME"));
    let texts = times.filter_map(|arg| given.get_raw(arg.get_id().as_str())).flatten();
    let is_destructive = command.get_arguments().any(|arg| arg.get_long() == Some("yes"));
    let mut notes = Vec::new();
    for text in texts.filter_map(|it| it.to_str()) {
        let Ok(Time::AssumedUtc(at)) = Time::parse(text) else { continue };
        let utc = convert::time(at);
        if is_destructive && !utc.parse().is_ok_and(|at| TimeZone::system().to_offset(at) == Offset::UTC) {
            let message = format!(
                "{text:?} has no time zone, and this machine does not use UTC\n  Nothing was changed. Add the \
                 zone, such as \"{text} UTC\" or \"{text} Europe/Berlin\".\n"
            );
            return Err(clap::Error::raw(ErrorKind::ValueValidation, message));
        }
        notes.push(format!("note: {text:?} has no time zone; assuming UTC: {utc}"));
    }
    Ok(notes)
}
