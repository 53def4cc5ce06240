//! `outlast hub backlog`.

use api::Operation as _;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

const COLUMNS: &[Column<api::TenantBacklog>] = &[
    column("TENANT", |it, _| cell::plain(&it.tenant)),
    column("PRIORITY", |it, _| cell::plain(&it.priority)),
    column("TURNS", |it, _| count(it, it.turns)),
    column("ACTIVITIES", |it, _| count(it, it.activities)),
    column("RUNNING", |it, _| cell::plain(&it.running)),
    column("LONGEST WAIT", |it, _| format!("{}s", it.waited_ms / 1_000)),
];

fn count(backlog: &api::TenantBacklog, count: usize) -> String {
    format!("{}{count}", if backlog.estimated && count > 0 { "~" } else { "" })
}

pub(super) async fn run(op: &api::ShowBacklog, global: &Global) -> Result<Exit, Failed> {
    let backlog = Client::of(global).send(op.request()).await?;
    output::show_list(&backlog, "tenants", &backlog.tenants, COLUMNS, global)?;
    if backlog.truncated {
        global.hint("more tenants have work; raise --limit, or select one with --tenant");
    }
    if !backlog.missing_nodes.is_empty() {
        global.hint(&format!("left out, because they did not respond: {}", backlog.missing_nodes.join(", ")));
    }
    Ok(Exit::Done)
}
