//! Parsing and formatting of setting values.
//!
//! Durations and sizes carry a unit (`5s`, `64MiB`). Parsing checks bounds, so a [`Value`] is always valid
//! for its setting.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use api::duration;

use crate::values::{show_unit, size};

/// The kind of a setting, with its bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Text,
    /// A list of strings: comma-separated in a variable, an array in the file.
    Texts,
    /// A path of the file system.
    Path,
    /// Addresses `HOST:PORT` with numeric hosts or `localhost`; separated by commas in a variable.
    Addresses,
    /// `true` or `false`.
    Flag,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A plain number.
    Count {
        /// Inclusive lower bound.
        min: u64,
        /// Inclusive upper bound.
        max: u64,
    },
    /// A size in bytes, written with a unit.
    Bytes {
        /// Inclusive lower bound.
        min: u64,
        /// Inclusive upper bound.
        max: u64,
    },
    /// A length of time, written with a unit; bounds in milliseconds.
    Duration {
        /// Inclusive lower bound.
        min: u64,
        /// Inclusive upper bound.
        max: u64,
    },
}

const TIME_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("ms", 1), ("m", 60_000), ("s", 1_000)];

impl fmt::Display for Kind {
    /// The allowed range, as an error and the reference page name it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => f.write_str("string"),
            Self::Texts => f.write_str("list of strings"),
            Self::Path => f.write_str("path"),
            Self::Addresses => f.write_str("list of IP:PORT addresses"),
            Self::Flag => f.write_str("true or false"),
            Self::Choice(words) => write!(f, "one of {}", words.join(", ")),
            Self::Count { min, max } => write!(f, "{min} to {max}"),
            Self::Bytes { min, max } => write!(f, "{} to {}", size::show(*min), size::show(*max)),
            Self::Duration { min, max } => write!(f, "{} to {}", show_millis(*min), show_millis(*max)),
        }
    }
}

/// A value within its setting's bounds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// For [`Kind::Text`], [`Kind::Path`] and [`Kind::Choice`].
    Text(String),
    /// For [`Kind::Texts`].
    Texts(Vec<String>),
    /// For [`Kind::Addresses`].
    Addresses(Vec<SocketAddr>),
    /// For [`Kind::Flag`].
    Flag(bool),
    /// For [`Kind::Count`].
    Count(u64),
    /// For [`Kind::Bytes`].
    Bytes(u64),
    /// For [`Kind::Duration`].
    Duration(Duration),
}

impl Value {
    /// Parses a value in variable or flag syntax. The error does not include the allowed range.
    pub fn parse(kind: Kind, text: &str) -> Result<Self, String> {
        let text = text.trim();
        match kind {
            Kind::Text | Kind::Path if text.is_empty() => Err("the value is empty".to_owned()),
            Kind::Text | Kind::Path => Ok(Self::Text(text.to_owned())),
            Kind::Texts => Ok(Self::Texts(items(text).map(str::to_owned).collect())),
            Kind::Addresses => items(text).map(parse_address).collect::<Result<_, _>>().map(Self::Addresses),
            Kind::Flag => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "on" | "1" => Ok(Self::Flag(true)),
                "false" | "no" | "off" | "0" => Ok(Self::Flag(false)),
                _ => Err(format!("`{text}` is not a boolean")),
            },
            Kind::Choice(words) => match words.iter().find(|word| api::is_keyword(text, word)) {
                Some(word) => Ok(Self::Text((*word).to_owned())),
                None => Err(format!("`{text}` is not a valid choice")),
            },
            Kind::Count { min, max } => {
                let count = text.parse().map_err(|_| format!("`{text}` is not a whole number"))?;
                within(count, min, max, text).map(Self::Count)
            }
            Kind::Bytes { min, max } => {
                let bytes = size::parse(text).map_err(|why| format!("`{text}` {why}"))?;
                within(bytes, min, max, text).map(Self::Bytes)
            }
            Kind::Duration { min, max } => {
                let duration = duration::parse(text).map_err(|why| format!("`{text}` {why}"))?;
                within(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX), min, max, text)?;
                Ok(Self::Duration(duration))
            }
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Texts(texts) => f.write_str(&texts.join(",")),
            Self::Addresses(list) => {
                let list: Vec<String> = list.iter().map(ToString::to_string).collect();
                f.write_str(&list.join(","))
            }
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Count(count) => write!(f, "{count}"),
            Self::Bytes(bytes) => f.write_str(&size::show(*bytes)),
            Self::Duration(duration) => {
                f.write_str(&show_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
            }
        }
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let numeric = text.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
    let numeric = numeric.as_deref().unwrap_or(text);
    numeric.parse().map_err(|_| format!("`{text}` is not an address like 127.0.0.1:4001"))
}

fn within(number: u64, min: u64, max: u64, text: &str) -> Result<u64, String> {
    if number < min {
        return Err(format!("`{text}` is too small"));
    }
    if number > max {
        return Err(format!("`{text}` is too large"));
    }
    Ok(number)
}

fn show_millis(millis: u64) -> String {
    let mut by_size = TIME_UNITS;
    by_size.sort_by_key(|(_, factor)| std::cmp::Reverse(*factor));
    show_unit(millis, &by_size)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: Kind = Kind::Duration { min: 1_000, max: 3_600_000 };

    #[test]
    fn values_round_trip_through_display() {
        let bytes = Kind::Bytes { min: 0, max: u64::MAX };
        let cases =
            [(SPAN, "90s"), (SPAN, "5m"), (bytes, "17MiB"), (bytes, "1GiB"), (bytes, "64MB"), (bytes, "0")];
        for (kind, text) in cases {
            assert_eq!(Value::parse(kind, text).map(|value| value.to_string()), Ok(text.to_owned()));
        }
    }

    #[test]
    fn a_number_without_a_unit_is_refused() {
        let error = Value::parse(SPAN, "5").expect_err("no unit");
        assert_eq!(error, "`5` is not a number with a unit, like `5s`");
    }

    #[test]
    fn values_outside_their_bounds_are_refused() {
        assert_eq!(Value::parse(SPAN, "999ms"), Err("`999ms` is too small".to_owned()));
        assert_eq!(Value::parse(SPAN, "2h"), Err("`2h` is too large".to_owned()));
        let bytes = Kind::Bytes { min: 0, max: u64::MAX };
        assert!(Value::parse(bytes, "99999999999TiB").is_err());
        assert_eq!(SPAN.to_string(), "1s to 1h");
    }

    #[test]
    fn localhost_is_the_loopback_address() {
        let parsed = Value::parse(Kind::Addresses, "localhost:4001, [::1]:4001").expect("both parse");
        assert_eq!(parsed.to_string(), "127.0.0.1:4001,[::1]:4001");
        assert!(Value::parse(Kind::Addresses, "example.org:4001").is_err());
    }

    #[test]
    fn other_spellings_give_the_canonical_value() {
        let cases = [
            (Kind::Flag, "True", "true"),
            (Kind::Flag, "OFF", "false"),
            (Kind::Choice(&["replace_finished"]), "Replace-Finished", "replace_finished"),
        ];
        for (kind, text, canonical) in cases {
            assert_eq!(Value::parse(kind, text).unwrap().to_string(), canonical);
        }
    }
}
