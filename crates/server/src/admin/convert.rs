//! Conversions between API values and engine values.

use std::time::Duration;

use api::{HubMode, HubSurvive};
use engine::catalog::{Mode, Survive};
use engine::time::Timestamp;

use super::AdminError;
use crate::observe::rfc3339;

/// A time of the engine as text.
pub fn time(at: Timestamp) -> String {
    rfc3339::format(at.seconds(), at.nanos())
}

/// The engine's word for a hub's mode.
pub fn mode_of(mode: HubMode) -> Mode {
    match mode {
        HubMode::Conservative => Mode::Conservative,
        HubMode::Speculative => Mode::Speculative,
    }
}

/// The engine's word for the loss that a hub survives.
pub fn survive_of(survive: HubSurvive) -> Survive {
    match survive {
        HubSurvive::Host => Survive::Host,
        HubSurvive::Zone => Survive::Zone,
        HubSurvive::Region => Survive::Region,
    }
}

/// The API's word for it.
pub fn survive(survive: Survive) -> HubSurvive {
    match survive {
        Survive::Host => HubSurvive::Host,
        Survive::Zone => HubSurvive::Zone,
        Survive::Region => HubSurvive::Region,
    }
}

/// A point in time; `field` is what errors call it.
pub fn parse_time(field: &str, text: &str) -> Result<Timestamp, AdminError> {
    let found = rfc3339::parse(text).map(|(seconds, nanos)| Timestamp::new(seconds, nanos));
    found.ok_or_else(|| {
        let detail = format!("{field}: {text:?} is no time like 2026-11-21T12:00:00Z");
        AdminError::InvalidParameter(detail)
    })
}

/// A length of time: seconds, or a number with a unit like `500ms`.
pub fn parse_span(field: &str, text: &str, max: Duration) -> Result<Duration, AdminError> {
    use crate::config::{Kind, Value};

    let with_unit =
        if text.bytes().all(|byte| byte.is_ascii_digit()) { format!("{text}s") } else { text.to_owned() };
    let kind = Kind::Duration { min: 0, max: u64::try_from(max.as_millis()).unwrap_or(u64::MAX) };
    match Value::parse(kind, &with_unit) {
        Ok(Value::Duration(span)) => Ok(span),
        Ok(_) | Err(_) => {
            Err(AdminError::InvalidParameter(format!("{field}: {text:?} is no time; allowed: {kind}")))
        }
    }
}
