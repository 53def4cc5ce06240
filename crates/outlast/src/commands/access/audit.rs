//! `outlast audit`: who did what, and whether that was changed afterwards.
//!
//! `verify` computes every hash here and trusts no server. A hash that somebody has kept from an earlier time
//! shows whether the log was written anew since.

use clap::Subcommand;
use ingress::http::{Deed, DeedMark};
use serde_json::{Value, json};
use server::observe::codes;

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// The verbs of `outlast audit`.
#[derive(Debug, Subcommand)]
pub(crate) enum Audit {
    /// What was done, by whom
    List {
        /// Only what came after this number
        #[arg(long, default_value_t = 0, value_name = "NUMBER")]
        after: u64,
        /// At most so many
        #[arg(long, default_value_t = 100, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1_000))]
        limit: u32,
    },
    /// Check that nothing in it was changed, taken away or put in another order
    Verify {
        /// What this command printed earlier, `NUMBER:HASH`: the log must still go through there
        #[arg(long, value_name = "MARK")]
        through: Option<String>,
    },
}

const COLUMNS: &[Column] = &[
    column("NUMBER", |it, _| cell::plain(&it["number"])),
    column("TIME", |it, look| cell::time(&it["at"], look)),
    column("WHO", |it, _| cell::plain(&it["by"])),
    column("WHAT", |it, _| cell::plain(&it["verb"])),
    column("ON", |it, _| cell::plain(it.get("on_name").unwrap_or(&it["on"]))),
    column("OUTCOME", |it, _| cell::plain(&it["outcome"])),
    wide("DETAIL", |it, _| super::detail(it)),
    wide("HASH", |it, _| cell::plain(&it["hash"])),
];

const MARK: &[Column] =
    &[column("DEEDS", |it, _| cell::plain(&it["number"])), column("MARK", |it, _| cell::plain(&it["mark"]))];

impl Audit {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let (api, look) = (Api::of(global), Look::of(global));
        match self {
            Self::List { after, limit } => {
                let document = page(&api, after, limit).await?;
                let items = document["deeds"].as_array().cloned().unwrap_or_default();
                let list = List { document: &document, items: &items, columns: COLUMNS, id: "number" };
                output::print(&list.text(&look))?;
                let shown = items.last().map(|deed| &deed["number"]);
                if let Some(shown) = shown.filter(|it| !global.quiet && **it != document["last"]["number"]) {
                    note(&format!("there are more; see them with --after {shown}"));
                }
            }
            Self::Verify { through } => {
                let through = through.as_deref().map(parse_mark).transpose()?;
                let end = verify(&api, through).await?;
                let mark = format!("{}:{}", end.number, end.hash);
                let item = json!({ "schema": 1, "number": end.number, "hash": end.hash, "mark": mark });
                output::print(&Single { item: &item, columns: MARK, id: "mark" }.text(&look))?;
            }
        }
        Ok(Exit::Done)
    }
}

async fn page(api: &Api, after: u64, limit: u32) -> Result<Value, Failed> {
    let numbers = [("after", Some(after.to_string())), ("limit", Some(limit.to_string()))];
    api.get(&format!("/api/v1/audit{}", path::query(&numbers))).await
}

/// Follows the log from its beginning to the end that the server says it has.
async fn verify(api: &Api, mut through: Option<DeedMark>) -> Result<DeedMark, Failed> {
    let mut mark = DeedMark::default();
    // Every log goes through its beginning.
    through.take_if(|wanted| *wanted == mark);
    loop {
        let mut document = page(api, mark.number, 1_000).await?;
        let unreadable = |error| Failed::local(format!("read the audit log: {error}"));
        let deeds: Vec<Deed> = serde_json::from_value(document["deeds"].take()).map_err(unreadable)?;
        let last: DeedMark = serde_json::from_value(document["last"].take()).map_err(unreadable)?;
        for deed in &deeds {
            mark = mark.follow(deed).map_err(|broken| changed(&broken.to_string()))?;
            if through.as_ref().is_some_and(|wanted| wanted.number == mark.number) {
                let wanted = through.take();
                if wanted.as_ref() != Some(&mark) {
                    return Err(changed(&format!("deed {} is another than it was", mark.number)));
                }
            }
        }
        if mark == last && through.is_none() {
            return Ok(mark);
        }
        if deeds.is_empty() {
            return Err(changed(&format!("it ends with deed {}, before its end", mark.number)));
        }
    }
}

fn parse_mark(text: &str) -> Result<DeedMark, Failed> {
    let parsed = text.split_once(':').and_then(|(number, hash)| Some((number.parse().ok()?, hash)));
    let (number, hash) =
        parsed.ok_or_else(|| Failed::usage(format!("--through {text:?} is no NUMBER:HASH")))?;
    Ok(DeedMark { number, hash: hash.to_owned() })
}

fn changed(why: &str) -> Failed {
    Failed::new(Exit::NotPassed, &codes::AUDIT_CHANGED, format!("the audit log was changed: {why}"))
}
