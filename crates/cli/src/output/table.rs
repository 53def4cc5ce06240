//! Lays out tables with two spaces between columns, no borders and no trailing whitespace.
//!
//! The layout is the same with or without a terminal, so `grep` and `awk` see what the user sees.

use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};

use super::cell::{self, escape_marks};
use super::{Column, Document, FormatOptions};
use crate::args::Form;

/// A table with a row for each item.
pub(super) fn rows<T>(items: &[Document<T>], columns: &[Column<T>], style: &FormatOptions) -> String {
    let columns = shown(columns, style);
    let mut table = empty();
    table.set_header(columns.iter().map(|column| column.title));
    for item in items {
        table.add_row(columns.iter().map(|column| escape_marks(&(column.cell)(item, style))));
    }
    laid_out(&mut table)
}

/// A table with a line for each field of one item.
pub(super) fn fields<T>(item: &T, columns: &[Column<T>], style: &FormatOptions) -> String {
    let mut table = empty();
    for column in shown(columns, style) {
        table.add_row([column.title.to_lowercase(), escape_marks(&(column.cell)(item, style))]);
    }
    laid_out(&mut table)
}

/// CSV with a header, the columns of a wide table, whole values and UTC times.
pub(super) fn csv<'a, T: 'a>(items: impl IntoIterator<Item = &'a T>, columns: &[Column<T>]) -> String {
    let style = FormatOptions { form: Form::Wide, is_utc: true, now: None };
    let columns = shown(columns, &style);
    let row = |item| api::csv_line(columns.iter().map(|column| cell::whole(|| (column.cell)(item, &style))));
    api::csv_line(columns.iter().map(|column| column.title)) + &String::from_iter(items.into_iter().map(row))
}

fn shown<'a, T>(columns: &'a [Column<T>], style: &FormatOptions) -> Vec<&'a Column<T>> {
    columns.iter().filter(|column| [Form::Table, style.form].contains(&column.form)).collect()
}

fn empty() -> Table {
    let mut table = Table::new();
    table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table
}

fn laid_out(table: &mut Table) -> String {
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}
