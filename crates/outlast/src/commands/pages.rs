//! A list that the server gives page by page, read up to a limit, so that no page size shows.
//!
//! Not here: what is in it, and what its columns are.

use clap::builder::RangedU64ValueParser;
use serde_json::{Value, json};

use crate::client::{Api, note, path};
use crate::commands::instance::local::tell_age;
use crate::failed::Failed;
use crate::output::{self, Column, List, Look};

/// The most that one request may ask for.
const PAGE_MAX: usize = 1000;

/// Reads a `--limit`: no page is empty.
pub(crate) fn at_least_one() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

/// Says how a list of one page goes on, if it does. A cursor may have a space in it.
pub(crate) fn tell_cursor(document: &Value, is_quiet: bool) {
    if let Some(next) = document["next"].as_str().filter(|_| !is_quiet) {
        note(&format!("there may be more; see them with --cursor '{next}'"));
    }
}

/// See the file's header.
#[derive(Debug)]
pub(crate) struct Pages<'a> {
    pub(crate) api: &'a Api,
    pub(crate) path: String,
    /// The field of a page that has the items.
    pub(crate) name: &'static str,
    pub(crate) query: &'a [(&'static str, Option<String>)],
}

impl Pages<'_> {
    /// Reads up to the limit and prints what came; where there are more, a note says so.
    pub(crate) async fn print(
        &self,
        limit: usize,
        columns: &[Column],
        (look, is_quiet): (&Look, bool),
    ) -> Result<(), Failed> {
        let document = self.read(limit).await?;
        if !is_quiet && !document["next"].is_null() {
            note(&format!("there are more than {limit}; see them with --all or --limit"));
        }
        tell_age(&document["as_of"], (look, is_quiet));
        let items = document[self.name].as_array().map(Vec::as_slice).unwrap_or_default();
        output::print(&List { document: &document, items, columns, id: "id" }.text(look))
    }

    /// Reads up to the limit, as one document: `next` says where the rest begins, `as_of` how old the oldest
    /// page is, if they are not current.
    pub(crate) async fn read(&self, limit: usize) -> Result<Value, Failed> {
        let mut items = Vec::new();
        let mut document = json!({ "schema": 1 });
        let mut cursor = None;
        loop {
            let mut query = self.query.to_vec();
            query.push(("limit", Some((limit - items.len()).clamp(1, PAGE_MAX).to_string())));
            query.push(("cursor", cursor.take()));
            let mut page = self.api.get(&(self.path.clone() + &path::query(&query))).await?;
            if let Value::Array(more) = page[self.name].take() {
                items.extend(more);
            }
            let age = |as_of: &Value| as_of["age_ms"].as_u64().unwrap_or(u64::MAX);
            if !page["as_of"].is_null()
                && (document["as_of"].is_null() || age(&page["as_of"]) > age(&document["as_of"]))
            {
                document["as_of"] = page["as_of"].take();
            }
            match page["next"].as_str() {
                Some(next) if items.len() < limit => cursor = Some(next.to_owned()),
                next => {
                    document[self.name] = items.into();
                    if let Some(next) = next {
                        document["next"] = next.into();
                    }
                    return Ok(document);
                }
            }
        }
    }
}
