//! Conversions between API values and engine values.

use std::time::Duration;

use api::duration;
use api::{HubMode, HubSurvive};
use engine::catalog::{Mode, Survive};
use engine::time::Timestamp;
use runtime::config::Kind;
use runtime::observe::rfc3339;
use runtime::values::time::Time;

use super::AdminError;

/// Formats a timestamp as RFC 3339.
pub fn time(at: Timestamp) -> String {
    rfc3339::format(at.seconds(), at.nanos())
}

/// Converts an execution mode to the engine's type.
pub fn mode_of(mode: HubMode) -> Mode {
    match mode {
        HubMode::Conservative => Mode::Conservative,
        HubMode::Speculative => Mode::Speculative,
    }
}

/// Converts a failure level to the engine's type.
pub fn survive_of(survive: HubSurvive) -> Survive {
    match survive {
        HubSurvive::Host => Survive::Host,
        HubSurvive::Zone => Survive::Zone,
        HubSurvive::Region => Survive::Region,
    }
}

/// Converts a failure level to the API's type.
pub fn survive(survive: Survive) -> HubSurvive {
    match survive {
        Survive::Host => HubSurvive::Host,
        Survive::Zone => HubSurvive::Zone,
        Survive::Region => HubSurvive::Region,
    }
}

fn invalid(field: &str, text: &str, why: &str) -> AdminError {
    AdminError::InvalidParameter(format!("{field}: {text:?} {why}"))
}

/// Parses a time that must mean the same in a later request. `field` names it in errors.
pub fn parse_time(field: &str, text: &str) -> Result<Timestamp, AdminError> {
    let time = Time::parse(text).map_err(|why| invalid(field, text, &why))?;
    time.absolute().ok_or_else(|| invalid(field, text, "is relative; use a fixed time here"))
}

/// Parses a time that may be relative to `now`.
pub fn resolve_time(field: &str, text: &str, now: Timestamp) -> Result<Timestamp, AdminError> {
    Time::parse(text).map(|time| time.resolve(now)).map_err(|why| invalid(field, text, &why))
}

/// Parses seconds, or a duration such as `500ms`.
pub fn parse_span(field: &str, text: &str, max: Duration) -> Result<Duration, AdminError> {
    let why = match duration::parse_or_seconds(text) {
        Ok(span) if span <= max => return Ok(span),
        Ok(_) => "is too large",
        Err(why) => why,
    };
    let kind = Kind::Duration { min: 0, max: u64::try_from(max.as_millis()).unwrap_or(u64::MAX) };
    Err(invalid(field, text, &format!("{why}; allowed: {kind}")))
}
