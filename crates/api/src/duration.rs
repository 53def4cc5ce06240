//! Durations with units (`1h30m`), in ISO 8601 (`PT5M`) or as a .NET `TimeSpan` (`00:05:00`).
//!
//! A day is 24 hours. Fractions are rounded up to a millisecond, so that no positive value becomes zero.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

const MALFORMED: &str =
    "is not a duration like `0.5s`, `1h30m` (largest unit first), `PT5M` or `00:05:00`, or is too large";

/// Parses a duration. Only zero may lack a unit.
pub fn parse(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|letter| !is_numeric(letter)).unwrap_or(text.len()));
    if unit.trim_start() == "M" {
        return Err("could mean minutes or months; use `min` or days");
    }
    let exact = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" if number.parse() == Ok(0.0) => Duration::ZERO,
        "" => return Err("is not a number with a unit, like `5s`"),
        // `jiff` allows no fraction of a day or a week.
        "d" | "day" | "days" => parse_span(&format!("{number}h"))? * 24,
        "w" | "week" | "weeks" => parse_span(&format!("{number}h"))? * 7 * 24,
        // A `TimeSpan` may start with days and a dot.
        rest if rest.starts_with(':') => parse_span(&format!("{}{rest}", number.replace('.', "d ")))?,
        _ => parse_span(&text.to_ascii_lowercase())?,
    };
    u64::try_from(exact.as_nanos().div_ceil(1_000_000)).map(Duration::from_millis).map_err(|_| MALFORMED)
}

/// Like [`parse`], but a number without a unit is in seconds.
pub fn parse_or_seconds(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    if !text.chars().all(is_numeric) || text.parse::<f64>().is_err() {
        return parse(text);
    }
    // Programs print floating-point numbers with more decimals than the nine that `jiff` allows.
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    parse(&format!("0{whole}.{fraction:0<9.9}s"))
}

fn is_numeric(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

fn parse_span(text: &str) -> Result<Duration, &'static str> {
    if text.contains(',') {
        return Err("has a comma, which could separate decimals or thousands; write `1.5h` or `1500ms`");
    }
    let span: Span = text.parse().map_err(|_| MALFORMED)?;
    let exact = span.to_duration(SpanRelativeTo::days_are_24_hours());
    let exact = exact.map_err(|_| "uses months or years, which have no fixed length; use days")?;
    Duration::try_from(exact).map_err(|_| "is negative")
}
