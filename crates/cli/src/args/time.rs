//! Time arguments, which have the value name `TIME`. The server validates them.

use std::convert::Infallible;

use clap::{ArgMatches, Command};
use operations::admin::convert;
use partition::clock::timestamp;
use runtime::values::time::Time;

/// Replaces a relative time by a fixed one, so that retries and later pages send the same request.
pub(crate) fn fixed(text: &str) -> Result<String, Infallible> {
    let now = timestamp(jiff::Timestamp::now().as_duration().unsigned_abs());
    Ok(match Time::parse(text) {
        Ok(time) if time.absolute().is_none() => convert::time(time.resolve(now)),
        Ok(_) | Err(_) => text.to_owned(),
    })
}

/// A note for each given time that has no zone.
pub(super) fn assumed_zones(command: &Command, given: &ArgMatches) -> Vec<String> {
    if let Some((name, given)) = given.subcommand() {
        return command.find_subcommand(name).map(|it| assumed_zones(it, given)).unwrap_or_default();
    }
    let times = command.get_arguments().filter(|arg| arg.get_value_names().is_some_and(|it| it[0] == "TIME"));
    let texts = times.filter_map(|arg| given.get_raw(arg.get_id().as_str())).flatten();
    texts
        .filter_map(|text| {
            let Time::AssumedUtc(at) = Time::parse(text.to_str()?).ok()? else { return None };
            Some(format!("note: {text:?} has no time zone; assuming UTC: {}", convert::time(at)))
        })
        .collect()
}
