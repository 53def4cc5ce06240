//! `outlast dictionary` and `outlast queue`, and the options and output that they share.

pub(crate) mod dictionary;
pub(crate) mod queue;

use clap::Args;

use super::instance::local::Local;
use super::pages::{self, Page, at_least_one};
use crate::args::{Form, Global};
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column};

/// Characters of a value in a table cell.
const VALUE_CHARS_MAX: usize = 60;

/// Selects a page of the items in the chosen partition.
fn items(
    choice: &api::PartitionChoice,
    api::PageQuery { limit, cursor }: api::PageQuery,
) -> api::CollectionItemQuery {
    let api::PartitionChoice { partition, partition_key } = choice.clone();
    api::CollectionItemQuery { partition, partition_key, limit, cursor, ..Default::default() }
}

/// Options of the `list` commands.
#[derive(Debug, Args)]
pub(crate) struct Listing {
    /// Maximum number of rows [default: 100; all with -o csv, ids or jsonl]
    #[arg(long, value_parser = at_least_one())]
    limit: Option<usize>,
    /// List all rows
    #[arg(long, conflicts_with = "limit")]
    all: bool,
    #[command(flatten)]
    local: Local,
}

impl Listing {
    async fn show<P: Page>(
        &self,
        request: impl Fn(api::PageQuery) -> api::Request<P>,
        columns: &[Column<P::Item>],
        global: &Global,
    ) -> Result<Exit, Failed> {
        let limit = pages::limit(self.limit, self.all, global);
        let rows = pages::read(limit, |page| self.local.apply(request(page)), global).await?;
        output::show_rows(&rows, columns, global)
    }
}

impl Page for api::CollectionList {
    type Item = api::Collection;
    const FIELD: &str = "collections";

    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>) {
        (&self.collections, self.next.as_deref(), self.as_of.as_ref())
    }
}

impl Page for api::CollectionItemList {
    type Item = api::CollectionItem;
    const FIELD: &str = "items";

    fn parts(&self) -> (&[Self::Item], Option<&str>, Option<&api::AsOf>) {
        (&self.items, self.next.as_deref(), self.as_of.as_ref())
    }
}

const COLLECTIONS: &[Column<api::Collection>] = &[
    column("NAME", |it, _| cell::plain(&it.name)),
    column("PARTITION", |it, _| cell::plain(&it.partition)),
    column("COUNT", |it, _| cell::plain(&it.count)),
    column("BYTES", |it, _| cell::plain(&it.bytes)),
    column("MODIFIED", |it, look| cell::time(&it.modified_at, look)),
];

/// Removes the whitespace between the tokens of valid JSON, and keeps the order of its members.
fn compact(json: &str) -> String {
    let (mut in_string, mut is_escaped) = (false, false);
    let is_kept = |letter: &char| {
        in_string ^= *letter == '"' && !is_escaped;
        is_escaped = *letter == '\\' && !is_escaped;
        in_string || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// The value as one line of JSON. The control characters that JSON allows in strings are escaped for the terminal.
fn json_line(item: &api::CollectionItem) -> String {
    let value = api::readable_json(&compact(item.value.get()));
    let escape = |it: char| match it {
        '\u{7f}'..='\u{9f}' => format!("\\u{:04x}", u32::from(it)),
        _ => it.to_string(),
    };
    value.chars().map(escape).collect()
}

/// Prints the bare value, or the whole item in the JSON formats.
fn print_item(item: &Document<api::CollectionItem>, global: &Global) -> Result<Exit, Failed> {
    match global.output {
        Form::Json | Form::Jsonl => output::print_done(&item.json, global)?,
        Form::Csv => output::print(&(api::csv_line(["VALUE"]) + &api::csv_line([json_line(&item.value)])))?,
        Form::Table | Form::Wide | Form::Ids => output::print(&format!("{}\n", json_line(&item.value)))?,
    }
    Ok(Exit::Done)
}

/// Sends a write, and confirms it on standard error.
async fn write(
    request: api::Request<api::TransactionResult>,
    done: &str,
    global: &Global,
) -> Result<Exit, Failed> {
    let result = Client::of(global).send(request).await?;
    let outcome = if result.changed { done } else { "nothing was changed: the key does not exist" };
    global.hint(&format!("{outcome} in partition {}", result.partition));
    output::print_done(&result.json, global).map(|()| Exit::Done)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_value_is_printed_on_one_line_in_its_own_order() {
        let json = "{ \"z\": \"a \\\" b\\\\\",\n  \"a\": [1.50, \" \"] }";
        assert_eq!(super::compact(json), r#"{"z":"a \" b\\","a":[1.50," "]}"#);
    }
}
