//! `outlast status`: a one-screen summary of a server.
//!
//! Exits with 6 if the server is unreachable or not ready, so scripts can use it as a readiness check.

use clap::Args;

use super::hub;
use super::link::status::LINK;
use crate::args::{Form, Global};
use crate::client::Client;
use crate::endpoints::marked;
use crate::failed::{Exit, Failed};
use crate::output::{self, Document, FormatOptions, cell};

/// Arguments of `outlast status`.
#[derive(Debug, Args)]
pub(crate) struct Status {}

impl Status {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let status = Client::of(global).send(api::status()).await?;
        output::print(&text(&status, &FormatOptions::of(global)))?;
        Ok(if status.ready { Exit::Done } else { Exit::Unavailable })
    }
}

fn text(status: &Document<api::NodeStatus>, style: &FormatOptions) -> String {
    let list = output::format_list(&status.json, &status.items("hubs", &status.hubs), hub::COLUMNS, style);
    match style.form {
        Form::Table | Form::Wide if status.links.is_empty() => format!("{}\n{list}", head(status, style)),
        Form::Table | Form::Wide => {
            let links = output::format_list(&status.json, &status.items("links", &status.links), LINK, style);
            let hubs = if status.hubs.is_empty() { String::new() } else { list + "\n" };
            format!("{}\n{hubs}{links}", head(status, style))
        }
        Form::Jsonl => format!("{}\n", status.json),
        Form::Json | Form::Ids => list,
    }
}

fn head(status: &api::NodeStatus, style: &FormatOptions) -> String {
    let api::NodeStatus { version, node, data_dir, .. } = status;
    let ready = if status.ready { "ready" } else { "NOT READY" };
    let started = cell::time(&status.started_at, style);
    let addresses = |all: &[String]| cell::list(all.iter().map(|it| marked(it, status.guarded.contains(it))));
    let mut lines = vec![
        format!("outlast {version} · node {node} · {ready} · started {started} · data in {data_dir}"),
        format!("grpc {} · http {}", addresses(&status.grpc), addresses(&status.http)),
    ];
    for api::Warning { code, detail, next } in &status.warnings {
        lines.push(format!("warning {code}: {detail} · next: {next}"));
    }
    for api::Degraded { because, stops, goes_on } in &status.degraded {
        lines.push(format!("degraded by {because} · unavailable: {stops} · still working: {goes_on}"));
    }
    for api::Warning { detail, next, .. } in &status.notices {
        lines.push(format!("notice: {detail} · next: {next}"));
    }
    lines.iter().map(|line| cell::plain(line) + "\n").collect()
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
                       "survive": "host", "replicas": 3, "replicas_min": 2,
                       "instances": { "running": 2, "completed": 5 } }],
        });
        let status = Document { value: serde_json::from_value(status.clone()).unwrap(), json: status };
        let style =
            FormatOptions { form: Form::Table, is_utc: false, now: "2026-11-21T10:00:00Z".parse().ok() };
        assert_eq!(
            text(&status, &style),
            "outlast 0.1.0 · node n1 · ready · started 60s · data in /d\ngrpc 127.0.0.1:4001, 127.0.0.1:8080 (TLS) · http \
             127.0.0.1:4002\nwarning OL-1021: open to others · next: close it\n\
             degraded by OL-5031 · unavailable: changes · still working: orchestrations\n\n\
             HUB      STATE   PARTITIONS  MODE          PENDING  RUNNING  SUSPENDED  COMPLETED  FAILED  \
             TERMINATED\n\
             default  active  8           conservative  -        2        -          5          -       \
             -\n"
        );
        assert_eq!(text(&status, &FormatOptions { form: Form::Jsonl, ..style }).lines().count(), 1);
        assert_eq!(text(&status, &FormatOptions { form: Form::Ids, ..style }), "default\n");
    }
}
