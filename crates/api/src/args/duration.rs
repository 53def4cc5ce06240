//! Duration arguments.
//!
//! They use the parser of the server's settings, and also accept a bare number of seconds.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Units for the bounds of [`parse_within`], in milliseconds.
pub const SECOND: u64 = 1_000;
pub const MINUTE: u64 = 60 * SECOND;
pub const HOUR: u64 = 60 * MINUTE;
pub const DAY: u64 = 24 * HOUR;

/// Parses a duration such as `30`, `500ms`, `30s`, `5m`, `2h` or `7d`.
pub fn parse(text: &str) -> Result<Duration, String> {
    parse_within(text, 0..=u64::MAX)
}

pub fn parse_within(text: &str, millis: RangeInclusive<u64>) -> Result<Duration, String> {
    let (min, max) = millis.into_inner();
    let why = match crate::duration::parse_or_seconds(text) {
        Ok(duration) if duration < Duration::from_millis(min) => "is too small",
        Ok(duration) if duration > Duration::from_millis(max) => "is too large",
        Ok(duration) => return Ok(duration),
        Err(why) => why,
    };
    Err(format!("`{text}` {why}"))
}

/// Parses a duration for an API field in whole seconds, rounding up.
pub fn seconds(text: &str) -> Result<u32, String> {
    u32::try_from(parse(text)?.as_millis().div_ceil(1_000)).map_err(|_| format!("`{text}` is too large"))
}

/// Like [`seconds`], within bounds.
pub(crate) fn seconds_within(bounds: RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> + Clone {
    let (min, max) = bounds.into_inner();
    move |text| {
        let checked = parse_within(text, u64::from(min) * SECOND..=u64::from(max) * SECOND);
        let [min, max] = [min, max].map(|it| jiff::SignedDuration::from_secs(it.into()));
        checked.map_err(|why| format!("{why}; use {min:#} to {max:#}")).and_then(|_| seconds(text))
    }
}

/// Parses a duration for an API field in whole days.
pub fn days(text: &str) -> Result<u32, String> {
    let (millis, day) = (parse(text)?.as_millis(), u128::from(DAY));
    let days = u32::try_from(millis / day).ok().filter(|days| *days > 0 && millis % day == 0);
    days.ok_or_else(|| "use a whole number of days, such as 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_or_is_in_seconds() {
        let cases = [
            ("30", 30 * SECOND),
            ("0", 0),
            ("500ms", 500),
            ("5 m", 5 * MINUTE),
            ("2h", 2 * HOUR),
            ("7d", 7 * DAY),
        ];
        for (text, millis) in cases {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "s", "3x", "-1", "99999999999999999999", "99999999999999999h"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
