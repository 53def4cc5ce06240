//! A task hub's retention of finished instances.

use clap::Args;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::operation::operations;

operations! {
    tag = "hubs";

    /// Returns a task hub's retention of finished instances.
    ShowRetention = GET "/api/v1/hubs/{hub}/retention" {
        fn show_retention(hub: String) -> HubRetention;
        need: Need::Hub(Action::Read),
    }

    /// Sets a task hub's retention of finished instances.
    ///
    /// It overrides the node setting `hubs.retention`. Older instances are purged at once, and permanently.
    SetRetention = POST "/api/v1/hubs/{hub}/retention" {
        fn set_retention(hub: String) -> HubRetention, body: RetentionChange, dry_run: |it| it.body.dry_run;
        need: Need::Hub(Action::Administer),
        policy: Policy::PerRequest,
    }
}

/// The most instances that [`HubRetention::expired`] counts.
pub const EXPIRED_COUNT_MAX: usize = 10_000;

/// How long a task hub retains finished instances.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct HubRetention {
    /// Schema version.
    pub schema: u32,
    /// Task hub name.
    pub hub: String,
    /// The hub's own setting: a duration, `forever`, or `inherit` if it has none.
    pub retention: String,
    /// The duration that applies on the responding node, or `forever`.
    pub effective: String,
    /// In the dry run of a change that may shorten the retention: the finished instances that are too old already,
    /// counted up to 10,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
}

/// A change to a task hub's retention.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema, Args)]
#[serde(deny_unknown_fields)]
pub struct RetentionChange {
    /// Hours or days, such as `30d`, at least `1h`; `forever`; or `inherit` to use the node setting.
    #[schema(required = true, nullable = false, example = "30d")]
    pub retention: Option<String>,
    /// Check the change and count the instances that it would purge, but change nothing.
    #[serde(default)]
    #[arg(long, requires = "retention")]
    pub dry_run: bool,
}
