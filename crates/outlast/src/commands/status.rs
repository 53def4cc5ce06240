//! `outlast status`: one screen that says how the server is.
//!
//! Exit code 6 if it does not answer or is not ready, so that a script can ask with it.

use clap::Args;
use serde_json::Value;

use super::hub;
use crate::cli::{Form, Global};
use crate::client::Api;
use crate::endpoints::marked;
use crate::failed::{Exit, Failed};
use crate::output::{self, List, Look, cell};

/// Arguments of `outlast status`.
#[derive(Debug, Args)]
pub(crate) struct Status {}

impl Status {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let status = Api::of(global).get("/api/v1/status").await?;
        let look = Look::of(global);
        output::print(&text(&status, &look))?;
        Ok(if status["ready"] == Value::Bool(true) { Exit::Done } else { Exit::Unavailable })
    }
}

fn text(status: &Value, look: &Look) -> String {
    let none = Vec::new();
    let hubs = status["hubs"].as_array().unwrap_or(&none);
    let list = List { document: status, items: hubs, columns: hub::COLUMNS, id: "name" }.text(look);
    match look.form {
        Form::Table | Form::Wide => format!("{}\n{list}", head(status, look)),
        Form::Jsonl => format!("{status}\n"),
        Form::Json | Form::Ids => list,
    }
}

fn head(status: &Value, look: &Look) -> String {
    let ready = if status["ready"] == Value::Bool(true) { "ready" } else { "NOT READY" };
    let mut text = format!(
        "outlast {} · node {} · {ready} · started {} · data in {}\ngrpc {} · http {}\n",
        cell::plain(&status["version"]),
        cell::plain(&status["node"]),
        cell::time(&status["started_at"], look),
        cell::plain(&status["data_dir"]),
        joined(status, "grpc"),
        joined(status, "http"),
    );
    let warnings = status["warnings"].as_array().map(Vec::as_slice).unwrap_or_default();
    for warning in warnings {
        let part = |name: &str| cell::plain(&warning[name]);
        text += &format!("warning {}: {} · next: {}\n", part("code"), part("detail"), part("next"));
    }
    for degraded in status["degraded"].as_array().into_iter().flatten() {
        let part = |name: &str| cell::plain(&degraded[name]);
        text += &format!("{} stops {}; what goes on: {}\n", part("because"), part("stops"), part("goes_on"));
    }
    text
}

fn joined(status: &Value, kind: &str) -> String {
    let listed = |name: &str| status[name].as_array().map(Vec::as_slice).unwrap_or_default();
    let shown = |address: &Value| marked(&cell::plain(address), listed("guarded").contains(address));
    let addresses: Vec<String> = listed(kind).iter().map(shown).collect();
    if addresses.is_empty() { "-".to_owned() } else { addresses.join(", ") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn status_fits_a_screen_and_names_what_is_wrong() {
        let status = json!({
            "schema": 1, "node": "n1", "version": "0.1.0", "ready": true, "data_dir": "/d", "as_of": "2026-11-21T10:00:00Z",
            "started_at": "2026-11-21T09:59:00Z", "grpc": ["127.0.0.1:4001", "127.0.0.1:8080"],
            "http": ["127.0.0.1:4002"], "guarded": ["127.0.0.1:8080"],
            "warnings": [{ "code": "OL-1021", "detail": "open to others", "next": "close it" }],
            "degraded": [{ "because": "OL-5031", "stops": "changes", "goes_on": "orchestrations" }],
            "hubs": [{ "name": "default", "state": "active", "partitions": 8, "mode": "conservative",
                       "instances": { "running": 2, "completed": 5 } }],
        });
        let look = Look { form: Form::Table, is_utc: false, now: "2026-11-21T10:00:00Z".parse().ok() };
        assert_eq!(
            text(&status, &look),
            "outlast 0.1.0 · node n1 · ready · started 60s · data in /d\ngrpc 127.0.0.1:4001, 127.0.0.1:8080 (guarded) · http \
             127.0.0.1:4002\nwarning OL-1021: open to others · next: close it\nOL-5031 stops changes; what goes on: orchestrations\n\n\
             HUB      STATE   PARTITIONS  MODE          PENDING  RUNNING  SUSPENDED  COMPLETED  FAILED  \
             TERMINATED\n\
             default  active  8           conservative  -        2        -          5          -       \
             -\n"
        );
        assert_eq!(text(&status, &Look { form: Form::Jsonl, ..look }).lines().count(), 1);
        assert_eq!(text(&status, &Look { form: Form::Ids, ..look }), "default\n");
    }
}
