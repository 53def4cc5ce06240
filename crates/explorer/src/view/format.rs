//! Formats numbers, times and labels. Times are Unix milliseconds and are shown in the user's zone.

use jiff::Timestamp;
use maud::{Markup, html};

use super::zone;

pub(crate) fn number(value: u64) -> String {
    if value < 1_000 { value.to_string() } else { format!("{},{:03}", number(value / 1_000), value % 1_000) }
}

pub(crate) fn plural(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

pub(crate) fn bytes(count: u64) -> String {
    match count {
        0..1_000 => format!("{count} B"),
        1_000..1_000_000 => format!("{:.1} kB", count as f64 / 1e3),
        _ => format!("{:.1} MB", count as f64 / 1e6),
    }
}

pub(crate) fn millis(ms: u64) -> String {
    let seconds = ms / 1_000;
    let (large, unit, small, small_unit) = match seconds {
        0 => return format!("{ms} ms"),
        1..60 => return format!("{} s", (ms / 10) as f64 / 100.0),
        60..3_600 => (seconds / 60, "min", seconds % 60, "s"),
        3_600..86_400 => (seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => (seconds / 86_400, "d", seconds / 3_600 % 24, "h"),
    };
    if small == 0 { format!("{large} {unit}") } else { format!("{large} {unit} {small} {small_unit}") }
}

pub(crate) fn between(from: i64, to: i64) -> String {
    millis(to.saturating_sub(from).max(0).unsigned_abs())
}

pub(crate) fn parse_time(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}

pub(crate) fn rfc3339(at: i64) -> String {
    Timestamp::from_millisecond(at).map(|at| at.to_string()).unwrap_or_default()
}

/// Such as `2027-01-05 09:00:00 UTC`.
pub(crate) fn exact(at: &str) -> String {
    zone::show(at, "%F %T %Z")
}

/// Like [`exact`], with milliseconds.
pub(crate) fn precise(at: &str) -> String {
    zone::show(at, "%F %T%.3f %Z")
}

/// Such as `5 min ago`, with the exact time as a tooltip.
pub(crate) fn relative(at: &str, now: i64) -> Markup {
    let Some(then) = parse_time(at) else { return html! { "–" } };
    let distance = then.abs_diff(now);
    let precision = if distance < 60_000 { 1_000 } else { 60_000 };
    let text = millis(distance - distance % precision);
    html! {
        time datetime=(at) title=(exact(at)) {
            @if distance < 1_000 { "just now" } @else if then < now { (text) " ago" } @else { "in " (text) }
        }
    }
}

/// The exact time and the distance to it, for a time that the user waits for.
pub(crate) fn deadline(at: &str, now: i64) -> Markup {
    html! { (exact(at)) " (" (relative(at, now)) ")" }
}

pub(crate) fn sentence(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

/// Turns a wire name such as `quorum_lost` into `Quorum lost`.
pub(crate) fn label(name: &str) -> String {
    sentence(&name.replace('_', " "))
}

pub(crate) fn clip(text: &str, characters: usize) -> String {
    text.char_indices()
        .nth(characters)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

pub(crate) fn or<'a>(text: &'a str, fallback: &'a str) -> &'a str {
    if text.is_empty() { fallback } else { text }
}
