//! Prints data on standard output, and hints on standard error.
//!
//! A command supplies a [`Document`] and its table columns, and gets every `--output` format from them.

pub(crate) mod cell;
mod document;
mod table;
pub(crate) mod tolerant;

use std::io::{IsTerminal as _, Write};

use serde_json::Value;

pub(crate) use self::document::Document;
use crate::args::{Form, Global};
use crate::failed::{Exit, Failed};

/// Formatting options.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FormatOptions {
    pub(crate) form: Form,
    /// Absolute times.
    pub(crate) is_utc: bool,
    /// The time that ages are relative to. `None` is the time of printing, which may follow a long wait.
    pub(crate) now: Option<jiff::Timestamp>,
}

impl FormatOptions {
    pub(crate) fn of(global: &Global) -> Self {
        Self { form: global.output, is_utc: global.utc, now: None }
    }
}

type Cell<T> = fn(&T, &FormatOptions) -> String;

/// A column of a table of `T`.
#[derive(Debug, Clone)]
pub(crate) struct Column<T> {
    pub(crate) title: &'static str,
    /// The format that shows it. Wide tables also show the columns of `Table`.
    pub(crate) form: Form,
    pub(crate) cell: Cell<T>,
}

/// A column of every table.
pub(crate) const fn column<T>(title: &'static str, cell: Cell<T>) -> Column<T> {
    Column { title, form: Form::Table, cell }
}

/// A column of `-o wide` only.
pub(crate) const fn wide<T>(title: &'static str, cell: Cell<T>) -> Column<T> {
    Column { title, form: Form::Wide, cell }
}

/// What `-o ids` prints instead of the first column. If there are several, the last one counts.
pub(crate) const fn id_column<T>(cell: Cell<T>) -> Column<T> {
    Column { title: "", form: Form::Ids, cell }
}

fn id_line<T>(item: &T, columns: &[Column<T>], style: &FormatOptions) -> String {
    let column = columns.iter().rfind(|column| column.form == Form::Ids).or(columns.first());
    column.map(|column| (column.cell)(item, style) + "\n").unwrap_or_default()
}

/// Formats a list: `json` for `-o json`, otherwise one line per item.
pub(crate) fn format_list<T>(
    json: &Value,
    items: &[Document<T>],
    columns: &[Column<T>],
    style: &FormatOptions,
) -> String {
    match style.form {
        Form::Table | Form::Wide => table::rows(items, columns, style),
        Form::Csv => table::csv(items.iter().map(|it| &it.value), columns),
        Form::Json => format!("{json:#}\n"),
        Form::Jsonl | Form::Ids => items.iter().map(|item| format_item(item, columns, style)).collect(),
    }
}

/// Formats one object. Its table has one line per column.
pub(crate) fn format_item<T>(item: &Document<T>, columns: &[Column<T>], style: &FormatOptions) -> String {
    match style.form {
        Form::Table | Form::Wide => table::fields(&item.value, columns, style),
        Form::Csv => table::csv([&item.value], columns),
        Form::Json => format!("{:#}\n", item.json),
        Form::Jsonl => format!("{}\n", item.json),
        Form::Ids => id_line(&item.value, columns, style),
    }
}

/// Prints one object.
pub(crate) fn show<T>(item: &Document<T>, columns: &[Column<T>], global: &Global) -> Result<Exit, Failed> {
    print(&format_item(item, columns, &FormatOptions::of(global))).map(|()| Exit::Done)
}

/// Prints a response whose JSON field `name` holds `items`.
pub(crate) fn show_list<L, T: Clone>(
    list: &Document<L>,
    name: &str,
    items: &[T],
    columns: &[Column<T>],
    global: &Global,
) -> Result<Exit, Failed> {
    print(&format_list(&list.json, &list.items(name, items), columns, &FormatOptions::of(global)))
        .map(|()| Exit::Done)
}

/// Like [`show_list`], for items with a `hub` field. `--hub` selects among them.
pub(crate) fn show_hub_list<L, T: Clone>(
    list: &Document<L>,
    name: &str,
    items: &[T],
    columns: &[Column<T>],
    global: &Global,
) -> Result<Exit, Failed> {
    let mut rows = Document { value: list.items(name, items), json: list.json.clone() };
    rows.value.retain(|it| global.selects(it.json["hub"].as_str()));
    rows.json[name] = rows.value.iter().map(|it| it.json.clone()).collect();
    show_rows(&rows, columns, global)
}

/// Prints a list that the CLI assembled with [`Document::list`].
pub(crate) fn show_rows<T>(
    rows: &Document<Vec<Document<T>>>,
    columns: &[Column<T>],
    global: &Global,
) -> Result<Exit, Failed> {
    print(&format_list(&rows.json, rows, columns, &FormatOptions::of(global))).map(|()| Exit::Done)
}

/// Prints the result of a command that has no table. Only the JSON formats print anything.
pub(crate) fn print_done(json: &Value, global: &Global) -> Result<(), Failed> {
    match global.output {
        Form::Json => print(&format!("{json:#}\n")),
        Form::Jsonl => print(&format!("{json}\n")),
        Form::Table | Form::Wide | Form::Csv | Form::Ids => Ok(()),
    }
}

/// Prints a report that consists of several tables, or else its JSON.
pub(crate) fn print_report(text: &str, json: &Value, global: &Global) -> Result<Exit, Failed> {
    if global.output == Form::Csv {
        return Err(Failed::usage("this report is not a table, so it has no CSV form").next("use -o json"));
    }
    if global.is_table() { print(text) } else { print_done(json, global) }.map(|()| Exit::Done)
}

/// Prints a token without a table around it, so that `$(outlast ...)` captures just the token.
pub(crate) fn print_token(token: Option<&str>, json: &Value, global: &Global) -> Result<(), Failed> {
    match global.output {
        Form::Json | Form::Jsonl => print_done(json, global),
        Form::Table | Form::Wide | Form::Csv if token.is_none() => Ok(()),
        Form::Table | Form::Wide | Form::Csv | Form::Ids => print(&(cell::plain(&token) + "\n")),
    }
}

/// Writes a line to standard error, even with `--quiet`.
pub fn note(text: &str) {
    // A closed standard error is no reason to fail the command.
    let _ = writeln!(std::io::stderr().lock(), "{}", cell::escape_marks(text));
}

/// Writes to standard output. A pipe or file receives the exact text.
pub(crate) fn print(text: &str) -> Result<(), Failed> {
    let mut out = std::io::stdout().lock();
    // Only CSV keeps the control characters of users' text.
    let visible =
        |text: &str| text.replace(|it: char| it.is_control() && !matches!(it, '\n' | '\t'), "\u{fffd}");
    let escaped = out.is_terminal().then(|| cell::escape_marks(&visible(text)));
    match out.write_all(escaped.as_deref().unwrap_or(text).as_bytes()).and_then(|()| out.flush()) {
        // The reader has all it wants, as with `| head`.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(crate::client::after_changes(Failed::local(format!("standard output: {error}")))),
        Ok(()) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const COLUMNS: &[Column<api::Instance>] = &[
        column("ID", |item, _| cell::plain(&item.id)),
        column("AGE", |item, look| cell::time(&item.created_at, look)),
        wide("INPUT", |item, _| cell::plain(&item.input)),
    ];

    fn instance(id: &str, at: &str, input: &str) -> Document<api::Instance> {
        let input = serde_json::from_str(input).unwrap();
        Document::new(api::Instance {
            id: id.to_owned(),
            created_at: at.to_owned(),
            input,
            ..Default::default()
        })
    }

    fn format_options(form: Form) -> FormatOptions {
        FormatOptions { form, is_utc: false, now: "2026-11-21T10:00:00Z".parse().ok() }
    }

    fn list(form: Form) -> String {
        let items = vec![
            instance("a", "2026-11-21T09:59:18Z", r#"{"n": 1}"#),
            instance("long one", "2026-11-18T10:00:00Z", "null"),
        ];
        let list = Document::list("things", items);
        format_list(&list.json, &list, COLUMNS, &format_options(form))
    }

    #[test]
    fn list_as_table_has_one_line_a_row_and_no_trailing_space() {
        assert_eq!(list(Form::Table), "ID        AGE\na         42s\nlong one  3d\n");
    }

    #[test]
    fn list_as_wide_table_has_more_columns() {
        assert_eq!(list(Form::Wide), "ID        AGE  INPUT\na         42s  {\"n\":1}\nlong one  3d   -\n");
    }

    #[test]
    fn list_as_json_is_the_document() {
        let document: Value = serde_json::from_str(&list(Form::Json)).unwrap();
        assert_eq!((&document["schema"], &document["things"][1]["id"]), (&json!(1), &json!("long one")));
    }

    #[test]
    fn list_as_json_lines_is_one_object_a_line() {
        let text = list(Form::Jsonl);
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((lines.len(), &lines[0]["input"]["n"]), (2, &json!(1)));
    }

    #[test]
    fn list_as_ids_is_one_id_a_line() {
        assert_eq!(list(Form::Ids), "a\nlong one\n");
    }

    #[test]
    fn ids_are_exact_and_tables_escape_marks_that_reorder_text() {
        let list = Document::list("things", vec![instance("a\u{202a}1", "", "null")]);
        let text = |form| format_list(&list.json, &list, COLUMNS, &format_options(form));
        assert_eq!(text(Form::Ids), "a\u{202a}1\n");
        assert_eq!(text(Form::Table), "ID        AGE\na\\u202a1  -\n");
    }

    #[test]
    fn empty_list_is_a_header_or_nothing() {
        let text = |form| format_list(&Value::Null, &[], COLUMNS, &format_options(form));
        assert_eq!(text(Form::Table), "ID  AGE\n");
        assert_eq!((text(Form::Jsonl), text(Form::Ids)), (String::new(), String::new()));
    }

    #[test]
    fn single_item_prints_in_every_format() {
        let item = instance("a", "2026-11-21T09:00:00Z", r#""x""#);
        let text = |form| format_item(&item, COLUMNS, &format_options(form));
        assert_eq!(text(Form::Table), "id   a\nage  1h\n");
        assert_eq!(text(Form::Wide), "id     a\nage    1h\ninput  x\n");
        assert_eq!(text(Form::Ids), "a\n");
        assert_eq!(serde_json::from_str::<Value>(&text(Form::Json)).unwrap(), item.json);
        assert_eq!(text(Form::Jsonl).lines().count(), 1);
    }

    #[test]
    fn no_format_prints_user_control_characters() {
        let list = Document::list("things", vec![instance("a\u{1b}[31m\n", "", "null")]);
        for form in [Form::Table, Form::Wide, Form::Json, Form::Jsonl, Form::Ids] {
            let text = format_list(&list.json, &list, COLUMNS, &format_options(form));
            assert!(!text.contains('\u{1b}'), "{text:?}");
        }
    }
}
