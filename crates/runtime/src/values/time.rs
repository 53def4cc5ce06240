//! Points in time: RFC 3339, RFC 1123, common date formats, and times relative to now.
//!
//! A time without a zone is UTC, so that it means the same on every machine.

use std::collections::BTreeSet;
use std::time::Duration;

use api::duration;
use engine::time::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::observe::rfc3339;

const MALFORMED: &str = "is not a time like 2027-01-05T09:00:00Z, 2027-01-05 09:00 or 10m ago";
const RELATIVE_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);
/// `/` and `.` in a numeric date are first replaced by `-`, and commas are removed.
const DATE_FORMATS: [&str; 8] =
    ["%Y-%m-%d", "%d-%m-%Y", "%m-%d-%Y", "%a %d %b %Y", "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y"];
const TIME_FORMATS: [&str; 7] =
    ["", " %H:%M", " %H:%M:%S%.f", "T%H:%M", "T%H:%M:%S%.f", " %I:%M %p", " %I:%M:%S %p"];

/// A parsed time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Time {
    /// It had an offset or a zone.
    Exact(Timestamp),
    /// It had neither.
    AssumedUtc(Timestamp),
    /// Such as `10m ago` or `now`.
    Ago(Duration),
    /// Such as `in 10m`.
    In(Duration),
}

impl Time {
    /// Rejects text that has more than one reading.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(exact) = parse_rfc3339(text.trim()) {
            return Ok(Self::Exact(exact));
        }
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        let lower = text.to_ascii_lowercase();
        let distance = |text| match duration::parse(text) {
            Ok(distance) if distance > RELATIVE_MAX => Err("is more than 100 years from now".to_owned()),
            parsed => parsed.map_err(|why| format!("has a duration that {why}")),
        };
        if lower == "now" {
            Ok(Self::Ago(Duration::ZERO))
        } else if let Some(age) = lower.strip_suffix("ago") {
            distance(text.split_at(age.len()).0).map(Self::Ago)
        } else if lower.starts_with("in ") {
            distance(text.split_at(3).1).map(Self::In)
        } else {
            parse_absolute(&text)
        }
    }

    /// `None` for a relative time.
    pub fn absolute(self) -> Option<Timestamp> {
        match self {
            Self::Exact(at) | Self::AssumedUtc(at) => Some(at),
            Self::Ago(_) | Self::In(_) => None,
        }
    }

    /// The time that is meant at `now`.
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::Exact(at) | Self::AssumedUtc(at) => at,
            Self::Ago(age) => now.minus(age),
            Self::In(delay) => now.plus(delay),
        }
    }
}

fn parse_rfc3339(text: &str) -> Option<Timestamp> {
    rfc3339::parse(text).map(|(seconds, nanos)| Timestamp::new(seconds, nanos))
}

fn parse_absolute(text: &str) -> Result<Time, String> {
    if let Some((seconds, nanos)) = rfc3339::parse_civil(text) {
        return Ok(Time::AssumedUtc(Timestamp::new(seconds, nanos)));
    }
    if let Some(civil) = parse_civil(text)? {
        return in_zone(civil, "UTC").map(Time::AssumedUtc);
    }
    let (local, zone) = text.rsplit_once(' ').ok_or(MALFORMED)?;
    // Digits after a bare date are a mistyped time of day, not an offset.
    let has_zone = local.contains(':') || zone.starts_with(char::is_alphabetic);
    in_zone(parse_civil(local)?.filter(|_| has_zone).ok_or(MALFORMED)?, zone).map(Time::Exact)
}

fn parse_civil(text: &str) -> Result<Option<DateTime>, String> {
    if text.len() > 64 {
        return Ok(None);
    }
    let (date, time) = text.split_at(text.find(':').unwrap_or(text.len()));
    let text = date.replace(['/', '.'], "-").replace(',', "") + time;
    let formats = DATE_FORMATS.iter().flat_map(|date| TIME_FORMATS.map(|time| format!("{date}{time}")));
    let readings: BTreeSet<DateTime> =
        formats.filter_map(|format| DateTime::strptime(format, &text).ok()).collect();
    let mut with_century = readings.iter().filter(|reading| reading.year() >= 1_000);
    match (with_century.next(), with_century.next()) {
        (Some(one), Some(other)) => Err(format!("is ambiguous: write {} or {}", one.date(), other.date())),
        (None, _) if !readings.is_empty() => Err("is ambiguous: write the date as YYYY-MM-DD".to_owned()),
        (reading, _) => Ok(reading.copied()),
    }
}

fn in_zone(civil: DateTime, zone: &str) -> Result<Timestamp, String> {
    let exact = if ["UTC", "GMT", "Z"].iter().any(|name| zone.eq_ignore_ascii_case(name)) {
        format!("{civil}Z")
    } else if zone.starts_with(['+', '-']) {
        format!("{civil}{zone}")
    } else if zone.len() > 2 && zone.starts_with(['0', '1']) {
        // An unescaped `+` in a query arrives as a space.
        format!("{civil}+{zone}")
    } else {
        // Abbreviations such as CST and IST name several zones.
        let zone = TimeZone::get(zone).ok().filter(|_| zone.contains('/'));
        let zone = zone.ok_or("has an unknown or ambiguous zone; use UTC, +01:00 or Europe/Berlin")?;
        let at = zone.to_ambiguous_timestamp(civil).unambiguous();
        at.map_err(|_| "is skipped or repeated when the clocks change; use an offset")?.to_string()
    };
    parse_rfc3339(&exact).ok_or_else(|| MALFORMED.to_owned())
}
