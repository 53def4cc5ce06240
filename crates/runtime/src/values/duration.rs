//! Durations with units (`1h30m`), in ISO 8601 (`PT5M`) or as a .NET `TimeSpan` (`00:05:00`).
//!
//! A day is 24 hours. Fractions are rounded up to a millisecond, so that no positive value becomes zero.

use std::time::Duration;

const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

const MALFORMED: &str = "is not a number with a unit, like `5s`";
pub(super) const TOO_LARGE: &str = "is too large";
const CALENDAR: &str = "uses months or years, which have no fixed length; use days";

/// Parses a duration. Only zero may lack a unit.
pub fn parse(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    if text.strip_suffix('M').is_some_and(|number| is_number(number.trim_end())) {
        return Err("could mean minutes or months; use `min` or days");
    }
    let text = text.to_ascii_lowercase();
    let millis = match text.strip_prefix('p') {
        Some(iso) if iso.split('t').next().is_some_and(|date| date.contains('m')) => Err(CALENDAR),
        Some(iso) => with_units(iso.replacen('t', "", 1).trim()),
        None if text.starts_with('-') => Err("is negative"),
        None if text.contains(':') => time_span(&text),
        None if scale(&text, 1) == Ok(0) => Ok(0),
        None => with_units(&text),
    };
    millis.map(Duration::from_millis)
}

/// Like [`parse`], but a number without a unit is in seconds.
pub fn parse_or_seconds(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    if is_number(text) { scale(text, SECOND).map(Duration::from_millis) } else { parse(text) }
}

pub(super) fn is_numeric(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

fn is_number(text: &str) -> bool {
    text.contains(|letter: char| letter.is_ascii_digit()) && text.chars().all(is_numeric)
}

/// Multiplies a decimal number without floating-point error.
pub(super) fn scale(number: &str, unit: u64) -> Result<u64, &'static str> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if !is_number(number) || fraction.contains('.') {
        return Err(MALFORMED);
    }
    let divisor = fraction.bytes().try_fold(1_u128, |power, _| power.checked_mul(10)).ok_or(MALFORMED)?;
    let digits: u128 = format!("{whole}{fraction}").parse().map_err(|_| TOO_LARGE)?;
    let product = digits.checked_mul(unit.into()).ok_or(TOO_LARGE)?;
    u64::try_from(product.div_ceil(divisor)).map_err(|_| TOO_LARGE)
}

fn unit_millis(name: &str) -> Result<u64, &'static str> {
    match name {
        "ms" | "msec" | "millis" | "millisecond" | "milliseconds" => Ok(1),
        "s" | "sec" | "secs" | "second" | "seconds" => Ok(SECOND),
        "m" | "min" | "mins" | "minute" | "minutes" => Ok(MINUTE),
        "h" | "hr" | "hrs" | "hour" | "hours" => Ok(HOUR),
        "d" | "day" | "days" => Ok(DAY),
        "w" | "wk" | "week" | "weeks" => Ok(7 * DAY),
        "mo" | "month" | "months" | "y" | "yr" | "year" | "years" => Err(CALENDAR),
        _ => Err(MALFORMED),
    }
}

fn with_units(mut text: &str) -> Result<u64, &'static str> {
    let (mut total, mut previous) = (0_u64, u64::MAX);
    loop {
        let (number, rest) = text.split_at(text.find(|letter| !is_numeric(letter)).unwrap_or(text.len()));
        let (name, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let unit = unit_millis(name.trim())?;
        // In `1m 2d`, the `m` was probably meant as a month.
        if unit >= previous {
            return Err("must name each unit once, the largest first");
        }
        total = total.checked_add(scale(number, unit)?).ok_or(TOO_LARGE)?;
        if rest.is_empty() {
            return Ok(total);
        }
        (text, previous) = (rest, unit);
    }
}

/// `[DAYS.]HH:MM:SS[.FRACTION]`
fn time_span(text: &str) -> Result<u64, &'static str> {
    const FORMAT: &str = "must be HH:MM:SS, like `00:05:00`, with minutes and seconds below 60";
    let [hours, minutes, seconds] = Vec::from_iter(text.split(':'))[..] else { return Err(FORMAT) };
    let (days, hours) = hours.split_once('.').unwrap_or(("0", hours));
    let (minutes, seconds) = (scale(minutes, MINUTE)?, scale(seconds, SECOND)?);
    if minutes >= HOUR || seconds > MINUTE {
        return Err(FORMAT);
    }
    [scale(days, DAY)?, scale(hours, HOUR)?]
        .into_iter()
        .try_fold(minutes + seconds, u64::checked_add)
        .ok_or(TOO_LARGE)
}
