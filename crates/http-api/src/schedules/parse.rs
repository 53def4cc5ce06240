//! Converts between API schedules and stored ones.
//!
//! Expressions are validated here, so every stored schedule has ticks.

use std::time::Duration;

use api::{CatchUp, NewSchedule, Overlap, Schedule, ScheduleState};
use engine::catalog::is_node_name;
use engine::partition::schedules::command::Spec;
use engine::partition::schedules::{ScheduleView, command as stored};
use engine::time::Timestamp;
use node::schedules::cron::Cron;
use node::schedules::plan;
use operations::admin::convert::{parse_span, resolve_time, time};
use runtime::observe::codes;

use crate::convert::stored_json;
use crate::extract::{parse_name, parse_tags, parse_value};
use crate::problem::Problem;

/// The input is part of the schedule row, which every tick rewrites.
const INPUT_BYTES_MAX: usize = 64 << 10;
/// The shortest and the longest interval.
const EVERY: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(366 * 24 * 3_600);
/// Bytes of a cron expression, and of a time zone's name.
const CRON_BYTES_MAX: usize = 256;
const ZONE_BYTES_MAX: usize = 64;
const GRACE: Duration = Duration::from_secs(60);
const GRACE_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// Validates a schedule name. It prefixes instance IDs, so it must be short and plain.
pub(super) fn name(text: &str) -> Result<String, Problem> {
    if !is_node_name(text) {
        let detail = "a schedule name must be 1 to 64 letters, digits, `-`, `_` or `.`";
        return Err(Problem::new(&codes::SCHEDULE_INVALID, detail));
    }
    Ok(text.to_owned())
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(&codes::SCHEDULE_INVALID, detail)
}

/// Validates a schedule definition.
pub(super) fn spec(new: NewSchedule, now: Timestamp) -> Result<Spec, Problem> {
    let every = new.every.as_deref().map(interval).transpose()?;
    let cron = new.cron.map(expression).transpose()?;
    if every.is_some() == cron.is_some() {
        return Err(invalid("cron, every: exactly one is required"));
    }
    let zone = plan::iana_zone_name(new.zone.as_deref().unwrap_or_default()).to_owned();
    if !zone.is_empty() && cron.is_none() {
        return Err(invalid("zone: allowed only with cron"));
    }
    if zone.len() > ZONE_BYTES_MAX || plan::zone(&zone).is_none() {
        return Err(invalid("zone: must be an IANA time zone, such as Europe/Berlin, or a Windows one"));
    }
    let input = parse_value("input", new.input)?;
    if input.as_ref().is_some_and(|input| input.len() > INPUT_BYTES_MAX) {
        return Err(Problem::new(&codes::PAYLOAD_TOO_LARGE, "input: must be at most 64 KiB"));
    }
    let moment = |field: &str, text: Option<String>| {
        // Truncate to the displayed precision, so writing back a value changes nothing.
        let as_shown = |at: Timestamp| Timestamp::new(at.seconds(), at.nanos() / 1_000 * 1_000).into();
        text.map(|text| resolve_time(field, &text, now).map(as_shown)).transpose()
    };
    let grace = new.grace.as_deref().map_or(Ok(GRACE), |text| parse_span("grace", text, GRACE_MAX))?;
    if grace.as_secs() == 0 {
        return Err(invalid("grace: with less than 1s every tick would be missed"));
    }
    Ok(Spec {
        orchestration: parse_name("orchestration", &new.orchestration)?,
        version: new.version.map(|version| parse_name("version", &version)).transpose()?,
        input,
        tags: parse_tags(new.tags)?,
        cron,
        zone,
        every,
        start_at: moment("start_at", new.start_at)?,
        end_at: moment("end_at", new.end_at)?,
        catch_up: match new.catch_up {
            CatchUp::Skip => stored::CatchUp::Skip,
            CatchUp::One => stored::CatchUp::One,
            CatchUp::All => stored::CatchUp::All,
        }
        .into(),
        overlap: match new.overlap {
            Overlap::Skip => stored::Overlap::Skip,
            Overlap::Allow => stored::Overlap::Allow,
            Overlap::Wait => stored::Overlap::Wait,
        }
        .into(),
        grace: grace.as_secs(),
    })
}

fn expression(text: String) -> Result<String, Problem> {
    if text.len() > CRON_BYTES_MAX {
        return Err(invalid(format!("cron: must be at most {CRON_BYTES_MAX} bytes")));
    }
    Cron::parse(&text).and(Cron::check_steps(&text)).map_err(|why| invalid(format!("cron: {why}")))?;
    Ok(text)
}

fn interval(text: &str) -> Result<u64, Problem> {
    let span = parse_span("every", text, *EVERY.end())?;
    if !EVERY.contains(&span) || span.subsec_nanos() != 0 {
        return Err(invalid(format!("every: {text:?} must be at least 1s, in whole seconds")));
    }
    Ok(span.as_secs())
}

pub(super) fn shown(view: ScheduleView) -> Schedule {
    let spec = view.spec;
    let state = match (&view.paused, view.next) {
        (Some(_), _) => ScheduleState::Paused,
        (None, Some(_)) => ScheduleState::Active,
        (None, None) => ScheduleState::Over,
    };
    let moment = |moment: Option<engine::time::StoredTimestamp>| moment.map(|at| time(at.into()));
    let next_runs =
        std::iter::successors(view.next, |tick| plan::next_after(&spec, *tick)).take(3).map(time).collect();
    Schedule {
        as_of: None,
        next_runs,
        name: view.name,
        generation: view.generation,
        orchestration: spec.orchestration,
        version: spec.version,
        input: spec.input.map(|text| stored_json(&text)),
        tags: spec.tags,
        cron: spec.cron,
        zone: Some(spec.zone).filter(|zone| !zone.is_empty()),
        every_seconds: spec.every,
        start_at: moment(spec.start_at),
        end_at: moment(spec.end_at),
        catch_up: match stored::CatchUp::try_from(spec.catch_up) {
            Ok(stored::CatchUp::One) => CatchUp::One,
            Ok(stored::CatchUp::All) => CatchUp::All,
            Ok(stored::CatchUp::Skip) | Err(_) => CatchUp::Skip,
        },
        overlap: match stored::Overlap::try_from(spec.overlap) {
            Ok(stored::Overlap::Allow) => Overlap::Allow,
            Ok(stored::Overlap::Wait) => Overlap::Wait,
            Ok(stored::Overlap::Skip) | Err(_) => Overlap::Skip,
        },
        grace_seconds: spec.grace,
        state,
        paused_because: view.paused.filter(|reason| !reason.is_empty()),
        next_at: view.next.map(time),
        last_at: view.last.map(time),
        fired_at: view.fired.map(time),
        last_instance: Some(view.last_instance).filter(|id| !id.is_empty()),
        started: view.started,
        skipped: view.skipped,
        created_at: time(view.created),
        updated_at: time(view.updated),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_time_with_seven_fractional_digits_round_trips() {
        let start = |at: &str| {
            let new = serde_json::json!({ "orchestration": "Report", "every": "1s", "start_at": at });
            spec(serde_json::from_str(&new.to_string()).expect("a schedule"), Timestamp::ZERO)
                .expect("it can be")
                .start_at
        };
        let stored = start("2026-01-01T00:00:00.1234567Z");
        assert_eq!(start(&time(stored.expect("it has one").into())), stored);
    }
}
