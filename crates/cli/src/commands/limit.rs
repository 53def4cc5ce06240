//! `outlast hub limit`.

use api::Operation as _;

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column};

const COLUMNS: &[Column<api::ActivityLimit>] = &[
    id_column(|it, _| cell::plain(&it.name)),
    column("ACTIVITY", |it, _| cell::plain(&it.name)),
    column("MAX CONCURRENT", |it, _| cell::plain(&it.max_concurrent)),
    column("RATE", |it, _| cell::plain(&it.rate)),
    column("TIMEOUT", |it, _| cell::plain(&it.timeout)),
    column("AFTER BACKUP", |it, _| cell::plain(&it.after_backup.then_some("yes"))),
    column("HEARTBEAT TIMEOUT", |it, _| cell::plain(&it.heartbeat_timeout)),
];

pub(super) async fn run(op: &api::SetLimits, global: &Global) -> Result<Exit, Failed> {
    let is_query = op.body == api::LimitChange::default();
    let request = if is_query { api::show_limits(&op.hub) } else { op.request() };
    let limits = Client::of(global).send(request).await?;
    output::show_list(&limits, "activities", &limits.activities, COLUMNS, global)?;
    let size = limits.max_work_item.as_deref().unwrap_or("not set, so work.item_bytes_max applies");
    global.hint(&format!("work item limit: {size}"));
    global.hint(match limits.id_reuse_policy {
        api::IdReusePolicy::Inherit => "ID reuse policy: not set, so hubs.id_reuse_policy applies",
        api::IdReusePolicy::Reject => "ID reuse policy: reject",
        api::IdReusePolicy::ReplaceFinished => "ID reuse policy: replace_finished",
    });
    global.hint(&format!("on non-determinism: {}", limits.on_nondeterminism));
    for (rule, tag) in [("fair", &limits.fair_by_tag), ("priority", &limits.priority_by_tag)] {
        global.hint(&format!("{rule} by tag: {}", tag.as_deref().unwrap_or("not set")));
    }
    Ok(Exit::Done)
}
