//! Parses a TOML configuration file into keys, values and line numbers.
//!
//! Values are converted to environment variable syntax, so that one parser serves all sources.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::problem::Problem;
use crate::observe::codes;

/// One `key = value` of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// `section.name`.
    pub key: String,
    /// The value in environment variable syntax, or the name of its unsupported TOML type.
    pub text: Result<String, &'static str>,
    /// Counted from 1.
    pub line: usize,
}

/// Parses `text`. `name` identifies the file in errors.
pub(super) fn parse(name: &str, text: &str) -> Result<Vec<Line>, Problem> {
    let table = DeTable::parse(text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_of(text, span.start));
        Problem {
            code: &codes::CONFIG_SYNTAX,
            place: format!("{name}:{line}"),
            detail: error.message().replace('\n', ", "),
        }
    })?;
    let mut lines = Vec::new();
    flatten(text, "", table.get_ref(), &mut lines);
    lines.sort_by_key(|line| line.line);
    Ok(lines)
}

/// Adds a line for each value of `table` and of the tables in it.
fn flatten(text: &str, prefix: &str, table: &DeTable<'_>, lines: &mut Vec<Line>) {
    for (name, value) in table {
        let key = format!("{prefix}{}", name.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) => flatten(text, &format!("{key}."), inner, lines),
            _ => lines.push(line(text, key, name, value)),
        }
    }
}

fn line<K>(text: &str, key: String, name: &Spanned<K>, value: &Spanned<DeValue<'_>>) -> Line {
    Line { key, text: as_text(value.get_ref()), line: line_of(text, name.span().start) }
}

fn as_text(value: &DeValue<'_>) -> Result<String, &'static str> {
    match value {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().replace('_', "")),
        DeValue::Integer(_) => Err("a number that is not decimal"),
        DeValue::Boolean(flag) => Ok(flag.to_string()),
        DeValue::Array(items) => {
            let items: Result<Vec<String>, _> = items.iter().map(|item| as_text(item.get_ref())).collect();
            Ok(items?.join(","))
        }
        DeValue::Float(_) => Err("a number with a decimal point"),
        // An unquoted `00:05:00`.
        DeValue::Datetime(time) if time.date.is_none() => Ok(time.to_string()),
        DeValue::Datetime(_) => Err("a date"),
        DeValue::Table(_) => Err("a table"),
    }
}

fn line_of(text: &str, offset: usize) -> usize {
    text.as_bytes().iter().take(offset).filter(|byte| **byte == b'\n').count() + 1
}
