//! `outlast explain`: the meaning of an error code, and what to do about it.
//!
//! Needs no server, so it also explains why a server does not start.

use clap::Args;
use runtime::observe::codes::{self, Code, Weight};
use serde::Serialize;

use crate::args::{Form, Global};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, FormatOptions, cell, column};

/// Arguments of `outlast explain`.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    /// Error code such as OL-2010, or topic such as AT-LEAST-ONCE [default: list all]
    code: Option<String>,
}

#[derive(Serialize)]
struct Entry {
    code: &'static str,
    name: &'static str,
    weight: &'static str,
    title: &'static str,
    happened: &'static str,
    means: &'static str,
    next: &'static str,
}

const COLUMNS: &[Column<Entry>] = &[
    column("CODE", |item, _| cell::plain(&item.code)),
    column("SEVERITY", |item, _| cell::plain(&item.weight)),
    column("TITLE", |item, _| cell::plain(&item.title)),
];

impl Explain {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        let style = FormatOptions::of(global);
        let text = match &self.code {
            None => list(&style),
            Some(code) => one(find(code)?, &style),
        };
        output::print(&text)?;
        Ok(Exit::Done)
    }
}

fn find(code: &str) -> Result<&'static Code, Failed> {
    codes::find(code).ok_or_else(|| {
        Failed::new(Exit::NotFound, &codes::PARAMETER_INVALID, format!("unknown code {code:?}"))
            .next("list all codes with `outlast explain`")
    })
}

fn list(style: &FormatOptions) -> String {
    let list = Document::list("codes", codes::all().map(entry).collect());
    output::format_list(&list.json, &list, COLUMNS, style)
}

fn one(code: &'static Code, style: &FormatOptions) -> String {
    let mut document = entry(code);
    document.annotate("schema", 1);
    match style.form {
        Form::Table | Form::Wide => code.explain(),
        Form::Json | Form::Jsonl | Form::Csv | Form::Ids => output::format_item(&document, COLUMNS, style),
    }
}

fn entry(code: &'static Code) -> Document<Entry> {
    let weight = match code.weight {
        Weight::Error => "error",
        Weight::Warning => "warning",
        Weight::Topic => "topic",
    };
    let Code { id, name, title, happened, means, next, .. } = *code;
    Document::new(Entry { code: id, name, weight, title, happened, means, next })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_found_and_explained_in_every_form() {
        for code in codes::all() {
            assert_eq!(find(code.id).unwrap().id, code.id);
            for form in [Form::Table, Form::Wide, Form::Json, Form::Jsonl, Form::Ids] {
                let style = FormatOptions { form, is_utc: false, now: Some(jiff::Timestamp::UNIX_EPOCH) };
                assert!(one(code, &style).contains(code.id));
            }
        }
    }

    #[test]
    fn unknown_code_is_not_found() {
        assert_eq!(find("OL-0").unwrap_err().exit(), Exit::NotFound);
    }
}
