//! A move of a lease as it is asked for and told.
//!
//! Not here: whether it can be made; the server says.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::tables::{LEASE, PLAN, RECEIPT};
use crate::cli::Global;
use crate::client::{Api, note};
use crate::failed::{Exit, Failed};
use crate::output::{self, Look, Single, cell};

/// How long a server may let a move wait for its end, besides what any answer may take.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(60);

/// What all moves can be told.
#[derive(Debug, Args)]
pub(crate) struct Moving {
    /// Change nothing, only say what would be and what speaks against it
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also if something speaks against it
    #[arg(long, conflicts_with = "dry_run")]
    force: bool,
    /// After so many seconds it goes back [default: 30]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=3600))]
    within: Option<u32>,
}

impl Moving {
    /// What a move is asked for with.
    pub(super) fn body(&self, mut body: Value) -> Value {
        body["by"] = std::env::var("USER").unwrap_or_default().into();
        body["mode"] = match (self.dry_run, self.force) {
            (true, _) => "dry_run".into(),
            (false, true) => "forced".into(),
            (false, false) => "checked".into(),
        };
        body["seconds_max"] = self.within.into();
        body
    }

    /// Asks for a move and shows its receipt, or what it would be.
    pub(super) async fn run(
        self,
        api: &Api,
        global: &Global,
        lease: &str,
        body: Value,
    ) -> Result<Exit, Failed> {
        let body = self.body(body);
        let (api, look) = (api.dry_if(self.dry_run), Look::of(global));
        let moved = api.post_within(&format!("{lease}/move"), &body, WAIT_MAX).await?;
        if !global.quiet {
            lines(&moved).iter().for_each(|line| note(line));
        }
        let (item, columns) = match &moved["receipt"] {
            Value::Null if self.dry_run => (&moved, PLAN),
            Value::Null => (&moved["lease"], LEASE),
            receipt => (receipt, RECEIPT),
        };
        output::print(&Single { item, columns, id: "to" }.text(&look))?;
        // A script that asks first can do without reading.
        Ok(match self.dry_run {
            true if moved["go"] != true => Exit::NotPassed,
            false if is_on_its_way(&moved) => Exit::OutcomeUnknown,
            true | false => Exit::Done,
        })
    }
}

/// Whether a move has outlasted the wait for it: it may still end, or go back.
pub(super) fn is_on_its_way(moved: &Value) -> bool {
    moved["receipt"].is_null() && moved["lease"]["moving"].is_object()
}

/// What people are told besides: what speaks against a move, and what will be different.
fn lines(moved: &Value) -> Vec<String> {
    let texts = |field: &str| moved[field].as_array().map_or(&[][..], Vec::as_slice).to_vec();
    let against = texts("against").into_iter().map(|why| format!("against it: {}", cell::plain(&why)));
    let notes = texts("notes").into_iter().map(|what| format!("note: {}", cell::plain(&what)));
    let on_its_way =
        is_on_its_way(moved).then(|| "it is on its way; look with `outlast lease show`".to_owned());
    against.chain(notes).chain(on_its_way).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_speaks_against_a_move_is_told() {
        let moved = json!({ "against": ["it is there"], "notes": ["led elsewhere"], "lease": {} });
        assert_eq!(lines(&moved), ["against it: it is there", "note: led elsewhere"]);
        let moved = json!({ "lease": { "moving": { "to": "west" } } });
        assert_eq!(lines(&moved), ["it is on its way; look with `outlast lease show`"]);
    }
}
