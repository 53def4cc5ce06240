//! `outlast hub limit`.

use clap::{ArgGroup, Args};

use crate::args::Global;
use crate::client::Client;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column, id_column};

/// Arguments of `outlast hub limit`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true).args(["max_concurrent", "rate", "timeout", "clear"]))]
pub(crate) struct Limit {
    /// Task hub name
    #[arg(value_name = "HUB")]
    name: String,
    /// Exact name of the activity to limit, in all its versions
    #[arg(long, value_name = "NAME", requires = "change")]
    activity: Option<String>,
    /// Maximum number running at once, across all workers
    #[arg(long, value_name = "COUNT", requires = "activity", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    max_concurrent: Option<u32>,
    /// Maximum starts per s, m, h or d, such as 10/s
    #[arg(long, requires = "activity")]
    rate: Option<String>,
    /// Retry the activity once after it has run this long, and fail it at the second timeout
    #[arg(long, value_name = "DURATION", requires = "activity")]
    timeout: Option<String>,
    /// Largest work item for workers whose own limit is unknown, such as 64MiB. Raise their gRPC limit first
    #[arg(long, value_name = "SIZE", value_parser = size, conflicts_with = "activity")]
    max_work_item: Option<String>,
    /// Starts with the ID of a finished instance: reject, replace_finished, or inherit the node setting
    #[arg(long, value_name = "POLICY", conflicts_with = "activity", value_parser = crate::args::choice::<api::IdReusePolicy>(&["reject", "replace_finished", "inherit"]))]
    id_reuse_policy: Option<api::IdReusePolicy>,
    /// Hold or fail an instance whose code does not match its history. Changing to fail also fails held instances
    #[arg(long, value_name = "POLICY", conflicts_with = "activity", value_parser = crate::args::choice::<api::OnNondeterminism>(&["hold", "fail"]))]
    on_nondeterminism: Option<api::OnNondeterminism>,
    /// First remove the activity's limits or, without --activity, the work item limit
    #[arg(long)]
    clear: bool,
}

const COLUMNS: &[Column<api::ActivityLimit>] = &[
    id_column(|it, _| cell::plain(&it.name)),
    column("ACTIVITY", |it, _| cell::plain(&it.name)),
    column("MAX CONCURRENT", |it, _| cell::plain(&it.max_concurrent)),
    column("RATE", |it, _| cell::plain(&it.rate)),
    column("TIMEOUT", |it, _| cell::plain(&it.timeout)),
];

/// Normalizes a size, because older servers read only whole binary units.
fn size(text: &str) -> Result<String, String> {
    let bytes = runtime::values::size::parse(text).map_err(|why| format!("`{text}` {why}"))?;
    Ok(if bytes.is_multiple_of(1 << 20) { format!("{}MiB", bytes >> 20) } else { format!("{bytes}B") })
}

impl Limit {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let Self {
            name,
            activity,
            max_concurrent,
            rate,
            timeout,
            max_work_item,
            id_reuse_policy,
            on_nondeterminism,
            clear,
        } = self;
        let change = api::LimitChange {
            activity,
            max_concurrent,
            rate,
            timeout,
            max_work_item,
            id_reuse_policy,
            on_nondeterminism,
            clear,
        };
        let is_query = change == api::LimitChange::default();
        let request = if is_query { api::show_limits(&name) } else { api::set_limits(&name, &change) };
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
        Ok(Exit::Done)
    }
}
