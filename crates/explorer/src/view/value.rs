//! Shows payloads, failures and tags within a size limit.

use std::collections::BTreeMap;

use api::Failure;
use maud::{Markup, html};
use serde_json::value::RawValue;

use super::format::{bytes, clip};
use crate::context::Context;

const BLOCK_CHARACTERS_MAX: usize = 4_000;
/// A surrogate pair.
const ESCAPE_LENGTH_MAX: usize = 12;
const INDENT_MAX: usize = 12;

pub(crate) fn json(value: Option<&RawValue>, download: &str) -> Markup {
    let Some(text) = value.map(RawValue::get) else { return html! { p.muted { "None" } } };
    excerpt(text, false, download)
}

/// JSON text, or only its start if it `is_truncated`.
pub(crate) fn excerpt(text: &str, is_truncated: bool, download: &str) -> Markup {
    let shown = readable(text, BLOCK_CHARACTERS_MAX);
    html! {
        pre tabindex="0" { (indent(&shown)) }
        p.muted {
            @if is_truncated || shown.ends_with('…') { "Truncated. " }
            a href=(download) { "Download" @if !is_truncated { " " (bytes(text.len() as u64)) } }
        }
    }
}

/// The start of a payload, or of a message that may quote one, with its Unicode escapes decoded.
pub(crate) fn readable(text: &str, characters: usize) -> String {
    clip(&api::readable_json(&clip(text, characters * ESCAPE_LENGTH_MAX)), characters)
}

pub(crate) fn failure(failure: &Failure, download: &str, shows_trace: bool) -> Markup {
    html! {
        @for (depth, it) in std::iter::successors(Some(failure), |it| it.cause.as_deref()).enumerate() {
            p {
                @if depth > 0 { "Caused by " } strong { (clip(&it.kind, 200)) } ": " (readable(&it.message, 1_000))
            }
            @if let Some(trace) = &it.stack_trace {
                details open[shows_trace] {
                    summary { "Stack trace" } pre tabindex="0" { (clip(trace, BLOCK_CHARACTERS_MAX)) }
                }
            }
        }
        p.muted { a href=(download) { "Download the whole failure" } }
    }
}

/// Tags that link to a search for themselves.
pub(crate) fn tags(ctx: &Context<'_>, tags: &BTreeMap<String, String>, limit: usize) -> Markup {
    html! {
        @for (key, value) in tags.iter().take(limit) {
            @let tag = format!("{key}={value}");
            @let search = if tag.len() <= 500 { &tag } else { key };
            a.tag href=(ctx.url("instances", &[("tag", search)])) { (clip(&tag, 60)) }
        }
        @if tags.len() > limit { span.muted { "+" (tags.len() - limit) } }
    }
}

/// Indents JSON without parsing it, so that truncated text works and keys and numbers stay as stored.
fn indent(json: &str) -> String {
    let mut output = String::new();
    let (mut depth, mut in_string, mut is_escaped, mut previous) = (0_usize, false, false, ' ');
    for character in json.chars() {
        if in_string {
            in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
        } else if character.is_whitespace() {
            continue;
        } else {
            let (opened, closes) = (matches!(previous, '{' | '['), matches!(character, '}' | ']'));
            depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
            if opened != closes || previous == ',' {
                output += &format!("\n{}", "  ".repeat(depth.min(INDENT_MAX)));
            } else if previous == ':' {
                output.push(' ');
            }
            (in_string, previous) = (character == '"', character);
        }
        output.push(character);
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indentation_keeps_strings_numbers_and_key_order() {
        let expected = "{\n  \"z\": [],\n  \"a\\\", {\": [\n    1.50\n  ]\n}";
        assert_eq!(indent(r#"{"z":[], "a\", {":[1.50]}"#), expected);
    }
}
