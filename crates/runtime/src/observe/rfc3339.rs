//! Formats and parses RFC 3339 timestamps in UTC, for logs and the HTTP API.

use std::time::Duration;

use jiff::fmt::temporal::Pieces;

/// Formats a Unix time with millisecond precision.
pub fn since_1970(wall: Duration) -> String {
    let seconds = i64::try_from(wall.as_secs()).unwrap_or(i64::MAX);
    format_with(seconds, i32::try_from(wall.subsec_millis()).unwrap_or(0) * 1_000_000, 3)
}

/// Formats a timestamp with microsecond precision, clamped to the years -9999 to 9999.
pub fn format(seconds: i64, nanos: i32) -> String {
    format_with(seconds, nanos / 1_000 * 1_000, 6)
}

/// Formats a timestamp with nanosecond precision.
pub fn format_exact(seconds: i64, nanos: i32) -> String {
    format_with(seconds, nanos, 9)
}

fn format_with(seconds: i64, nanos: i32, digits: usize) -> String {
    let nearest = if seconds < 0 { jiff::Timestamp::MIN } else { jiff::Timestamp::MAX };
    let time = jiff::Timestamp::new(seconds, nanos).unwrap_or(nearest);
    format!("{time:.digits$}")
}

/// Parses a timestamp with an offset. The last 26 hours of the year 9999, which .NET and Python use for
/// "never", are clamped to the latest representable time.
pub fn parse(text: &str) -> Option<(i64, i32)> {
    let is_last = |it: &Pieces<'_>| it.date().year() == 9999 && it.time().is_some() && it.offset().is_some();
    let last = || Pieces::parse(text).ok().filter(is_last).map(|_| jiff::Timestamp::MAX);
    split(text.parse().ok().or_else(last)?)
}

fn split(time: jiff::Timestamp) -> Option<(i64, i32)> {
    // API timestamps have non-negative nanoseconds, even before 1970.
    let nanos = time.as_nanosecond();
    let seconds = i64::try_from(nanos.div_euclid(1_000_000_000)).ok()?;
    Some((seconds, i32::try_from(nanos.rem_euclid(1_000_000_000)).ok()?))
}

/// Parses a date, or a date and time, as UTC.
pub fn parse_civil(text: &str) -> Option<(i64, i32)> {
    // `jiff` would ignore a time zone name.
    let civil: jiff::civil::DateTime = text.parse().ok().filter(|_| !text.contains('['))?;
    let nearest = if civil.year() < 0 { jiff::Timestamp::MIN } else { jiff::Timestamp::MAX };
    split(jiff::tz::Offset::UTC.to_timestamp(civil).unwrap_or(nearest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_and_read_in_utc() {
        assert_eq!(format(1_700_000_000, 123_456_789), "2023-11-14T22:13:20.123456Z");
        assert_eq!(parse("2023-11-14T23:13:20.5+01:00"), Some((1_700_000_000, 500_000_000)));
        assert_eq!(parse("1969-12-31T23:59:59.25Z"), Some((-1, 250_000_000)));
        assert_eq!(parse("yesterday"), None);
        assert_eq!(parse_civil("2023-11-14"), Some((1_699_920_000, 0)));
        assert_eq!(parse_civil("2023-11-14T22:13:20.5"), Some((1_700_000_000, 500_000_000)));
        assert!(format(i64::MAX, 0).starts_with("9999-"));
    }

    #[test]
    fn maximum_timestamps_of_other_languages_sort_last() {
        let earlier = parse("9999-12-30T21:00:00Z").unwrap();
        for never in ["9999-12-31T23:59:59.9999999Z", "9999-12-31T23:59:59-08:00"] {
            assert!(parse(never).unwrap() > earlier, "{never}");
        }
        assert!(parse_civil("9999-12-31").unwrap() > earlier);
        for none in ["9999-12-31T23:59:59", "9999-12-32T00:00:00Z", "9999-01-01"] {
            assert_eq!(parse(none), None, "{none}");
        }
    }
}
