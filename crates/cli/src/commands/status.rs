//! `outlast status`: a one-screen summary of a server.
//!
//! Exits with 6 if the server is unreachable or not ready, so scripts can use it as a readiness check.

use clap::Args;
use runtime::observe::codes;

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
        Form::Json | Form::Csv | Form::Ids => list,
    }
}

/// On a node without a quorum, keeps one warning and one impact for that. Returns the number of warnings dropped.
fn fold_quorum_loss(warnings: &mut Vec<api::Warning>, degraded: &mut Vec<api::Degraded>) -> usize {
    let find = |code: &codes::Code| warnings.iter().find(|it| it.code == code.id).cloned();
    let declared = find(&codes::CATALOG_SILENT).and(find(&codes::QUORUM_LOST));
    let impact = if declared.is_some() { codes::QUORUM_LOST.id } else { codes::NOT_SERVING.id };
    // The first names the unreachable nodes.
    let Some(cause) = find(&codes::NOT_SERVING).or(declared) else { return 0 };
    let related = [
        &codes::NOT_SERVING,
        &codes::QUORUM_LOST,
        &codes::CATALOG_SILENT,
        &codes::NODE_SILENT,
        &codes::PARTITION_LEADERLESS,
        &codes::LEASE_UNOWNED,
    ];
    let is_related = |code: &str| related.iter().any(|it| it.id == code);
    let before = warnings.len();
    warnings.retain(|it| !is_related(&it.code));
    warnings.insert(0, cause);
    degraded.retain(|it| it.because == impact || !is_related(&it.because));
    before - warnings.len()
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
    let (mut warnings, mut degraded) = (status.warnings.clone(), status.degraded.clone());
    let folded =
        if matches!(style.form, Form::Wide) { 0 } else { fold_quorum_loss(&mut warnings, &mut degraded) };
    for api::Warning { code, detail, next } in &warnings {
        lines.push(format!("{} {code}: {detail} · next: {next}", super::service::severity(code)));
    }
    for api::Degraded { because, stops, goes_on } in &degraded {
        lines.push(format!("degraded by {because} · unavailable: {stops} · still working: {goes_on}"));
    }
    if folded > 0 {
        lines.push(format!("{folded} more with the same cause: outlast status -o wide"));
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
    fn a_lost_quorum_is_stated_once_and_hides_no_other_problem() {
        let fold = |codes: &str| {
            let warning = |code: &str| api::Warning { code: code.to_owned(), ..Default::default() };
            let mut warnings = Vec::from_iter(codes.split(' ').map(warning));
            fold_quorum_loss(&mut warnings, &mut Vec::new());
            Vec::from_iter(warnings.into_iter().map(|it| it.code)).join(" ")
        };
        assert_eq!(fold("OL-7040 OL-7040 OL-S008 OL-4009 OL-5031 OL-5033 OL-5032"), "OL-4009 OL-S008");
        assert_eq!(fold("OL-7040 OL-5033"), "OL-7040 OL-5033", "only a partition has lost its quorum");
    }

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
