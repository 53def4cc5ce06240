//! Formats values as table cells.
//!
//! Names and payloads come from users, so control characters are replaced before they reach a terminal.

use std::cell::Cell;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::FormatOptions;

/// Shown for an absent or empty value.
const NOTHING: &str = "-";
/// Length limit for a payload when one object is shown: about one screen.
const LETTERS_MAX: usize = 2_000;

thread_local! {
    /// Set by [`whole`]. Hundreds of columns call the functions below, and none of them should have to pass a format on.
    static IS_WHOLE: Cell<bool> = const { Cell::new(false) };
}

/// Formats a cell for a file: nothing is cut or replaced, and an absent value is empty.
pub(super) fn whole(format: impl FnOnce() -> String) -> String {
    IS_WHOLE.set(true);
    let text = format();
    IS_WHOLE.set(false);
    text
}

/// Strings without quotes, everything else as JSON.
pub(crate) fn plain(value: &impl Serialize) -> String {
    let nothing = if IS_WHOLE.get() { "" } else { NOTHING };
    match super::tolerant::to_value(value) {
        Ok(Value::Null) => nothing.to_owned(),
        Ok(Value::String(text)) if text.is_empty() => nothing.to_owned(),
        Ok(Value::String(text)) => visible(&text),
        Ok(other) => visible(&other.to_string()),
        // The `Unknown` variant of an API enum, which stands for a newer server's value.
        Err(_) => "unknown".to_owned(),
    }
}

/// A comma-separated list.
pub(crate) fn list(items: impl IntoIterator<Item: ToString>) -> String {
    plain(&items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", "))
}

/// A map, as `name: value, name: value`.
pub(crate) fn pairs(map: &BTreeMap<String, String>) -> String {
    list(map.iter().map(|(name, value)| format!("{name}: {value}")))
}

/// A value truncated to a column width.
pub(crate) fn short(value: &impl Serialize, letters_max: usize) -> String {
    let text = plain(value);
    if IS_WHOLE.get() || text.chars().count() <= letters_max {
        return text;
    }
    text.chars().take(letters_max.saturating_sub(1)).chain(['…']).collect()
}

/// A payload, truncated only if it would fill the screen.
pub(crate) fn value(value: &impl Serialize) -> String {
    let text = plain(value);
    let Some((cut, _)) = text.char_indices().nth(LETTERS_MAX).filter(|_| !IS_WHOLE.get()) else {
        return text;
    };
    let (begin, bytes) = (text.get(..cut).unwrap_or_default(), text.len());
    format!("{begin}… ({bytes} bytes; use -o json for the full value)")
}

/// An optional RFC 3339 time, as an age unless `--utc` is set.
pub(crate) fn time(value: &impl Serialize, style: &FormatOptions) -> String {
    let text = plain(value);
    match text.parse::<jiff::Timestamp>() {
        Ok(time) if !style.is_utc => {
            let now = style.now.unwrap_or_else(jiff::Timestamp::now);
            age(now.as_second() - time.as_second())
        }
        Ok(_) | Err(_) => text,
    }
}

/// Seconds in a single unit. Negative values are in the future.
fn age(seconds: i64) -> String {
    let sign = if seconds < 0 { "in " } else { "" };
    let span = seconds.unsigned_abs();
    let (count, unit) = match span {
        0..120 => (span, "s"),
        120..3_600 => (span / 60, "m"),
        3_600..172_800 => (span / 3_600, "h"),
        _ => (span / 86_400, "d"),
    };
    format!("{sign}{count}{unit}")
}

fn visible(text: &str) -> String {
    if IS_WHOLE.get() { text.to_owned() } else { text.replace(char::is_control, "\u{fffd}") }
}

/// Escapes the marks that reorder text on a screen, as JSON would. Ids may contain them, so cells keep them.
pub(crate) fn escape_marks(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                escaped += &format!("\\u{:04x}", u32::from(letter));
            }
            _ => escaped.push(letter),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_tells_a_dash_from_an_absent_value() {
        assert_eq!([Some("-"), Some(""), None].map(|it| whole(|| plain(&it))), ["-", "", ""]);
        assert_eq!(plain(&None::<&str>), "-");
    }

    #[test]
    fn ages_have_one_unit() {
        let ages = [(5, "5s"), (119, "119s"), (120, "2m"), (3_600, "1h"), (172_800, "2d"), (-30, "in 30s")];
        for (seconds, expected) in ages {
            assert_eq!(age(seconds), expected);
        }
    }

    #[test]
    fn oversized_value_is_truncated_with_a_hint() {
        let whole = "ä".repeat(LETTERS_MAX);
        assert_eq!(value(&Value::from(whole.as_str())), whole);
        let cut = value(&Value::from(whole.clone() + "ä"));
        assert_eq!(cut, whole + "… (4002 bytes; use -o json for the full value)");
    }

    #[test]
    fn time_reached_during_a_wait_is_shown_as_past() {
        let style = FormatOptions { form: crate::args::Form::Table, is_utc: false, now: None };
        let ended = jiff::Timestamp::now().to_string();
        assert!(!time(&ended, &style).starts_with("in "));
    }

    #[test]
    fn long_values_are_truncated_by_characters() {
        assert_eq!(short(&Value::from("äöüäöü"), 4), "äöü…");
        assert_eq!(short(&Value::from("abcd"), 4), "abcd");
    }
}
