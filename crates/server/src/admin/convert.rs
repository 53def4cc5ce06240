//! Conversions between API values and engine values.

use std::time::Duration;

use api::{HubMode, HubSurvive};
use engine::catalog::{Mode, Survive};
use engine::time::Timestamp;

use super::AdminError;
use crate::observe::rfc3339;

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

/// Parses an RFC 3339 time. `field` names it in errors.
pub fn parse_time(field: &str, text: &str) -> Result<Timestamp, AdminError> {
    let found = rfc3339::parse(text).map(|(seconds, nanos)| Timestamp::new(seconds, nanos));
    found.ok_or_else(|| {
        let detail = format!("{field}: {text:?} is not an RFC 3339 time such as 2026-11-21T12:00:00Z");
        AdminError::InvalidParameter(detail)
    })
}

/// Parses seconds, or a duration such as `500ms`.
pub fn parse_span(field: &str, text: &str, max: Duration) -> Result<Duration, AdminError> {
    use crate::config::{Kind, Value};

    let with_unit =
        if text.bytes().all(|byte| byte.is_ascii_digit()) { format!("{text}s") } else { text.to_owned() };
    let kind = Kind::Duration { min: 0, max: u64::try_from(max.as_millis()).unwrap_or(u64::MAX) };
    match Value::parse(kind, &with_unit) {
        Ok(Value::Duration(span)) => Ok(span),
        Ok(_) | Err(_) => Err(AdminError::InvalidParameter(format!(
            "{field}: {text:?} is not a valid duration; allowed: {kind}"
        ))),
    }
}
