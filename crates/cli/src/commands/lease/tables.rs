//! Table columns for leases, handover receipts and preflight results.
//!
//! An owner is shown as `site` or `site/app`.

use crate::output::{Column, Document, cell, column, id_column, wide};

pub(super) const LEASE: &[Column<api::HubLease>] = &[
    column("HUB", |it, _| cell::plain(&it.hub)),
    column("OWNER", |it, _| party(&it.owner, &it.app)),
    column("EPOCH", |it, _| cell::plain(&it.epoch)),
    column("SINCE", |it, look| cell::time(&it.since, look)),
    column("CAUSE", |it, _| cell::plain(&it.cause)),
    column("OWNER DOWN SINCE", |it, look| cell::time(&it.unowned_since, look)),
    column("MOVING TO", |it, _| cell::plain(&it.moving.as_ref().map(|it| party(&it.to, &it.app)))),
    column("REQUESTED BY", |it, _| cell::plain(&it.by)),
    column("WITHOUT THE OWNER", |it, _| {
        let failover = it.outlook.as_ref().and_then(|it| it.failover.as_ref());
        cell::plain(
            &failover
                .map(|it| format!("{}: {}", it.outcome.words(), it.reason).trim_end_matches(": ").to_owned()),
        )
    }),
    column("FAILBACK HELD BY", |it, _| cell::plain(&it.outlook.as_ref().and_then(|it| it.failback.as_ref()))),
    column("PREFERRED SITE", |it, _| cell::plain(&it.preferred)),
    column("FAILBACK AFTER (S)", |it, _| cell::plain(&it.fail_back.as_ref().map(|it| &it.stable_seconds))),
    column("FAILBACK PENDING SINCE", |it, look| {
        cell::time(&it.pending_failback.as_ref().map(|it| &it.since), look)
    }),
    column("APPROVED BY", |it, _| cell::plain(&it.pending_failback.as_ref().map(|it| &it.approved_by))),
    column("FAILOVER PAUSED UNTIL", |it, look| cell::time(&it.failover_paused_until, look)),
    column("DRAINED SITES", |it, _| cell::list(&it.drained)),
    column("FAILOVER TIMEOUT (MS)", |it, _| cell::plain(&it.failure_timeout_ms)),
    column("FOLLOWS WORKERS", |it, _| follows_workers(it)),
    column("STANDBY APP", |it, _| match it.standby_app.as_deref() {
        None => "(any)".to_owned(),
        Some("") => "(unnamed)".to_owned(),
        Some(app) => cell::plain(&app),
    }),
    column("OWNERSHIP", |it, _| cell::plain(&it.ownership)),
    column("OTHER APPS", |it, _| cell::plain(&it.other_apps)),
    column("ACTIVITY PLACEMENT", |it, _| cell::pairs(&it.activities)),
    column("ACTIVITY GRANTS", |it, _| cell::list(it.grants.iter().map(|it| party(&it.site, &it.app)))),
    id_column(|it, _| cell::plain(&it.owner)),
];

pub(super) const RECEIPT: &[Column<api::LeaseReceipt>] = &[
    column("EPOCH", |it, _| cell::plain(&it.epoch)),
    column("FROM", |it, _| party(&it.from, &it.from_app)),
    column("TO", |it, _| party(&it.to, &it.to_app)),
    column("CAUSE", |it, _| cell::plain(&it.cause)),
    column("REASON", |it, _| cell::plain(&it.reason)),
    column("REQUESTED BY", |it, _| cell::plain(&it.by)),
    column("ENDED", |it, look| cell::time(&it.ended_at, look)),
    column("PAUSE (MS)", |it, _| cell::plain(&it.pause_ms)),
    column("DURATION (MS)", |it, _| cell::plain(&it.took_ms)),
    column("OPEN ACTIVITIES", |it, _| cell::plain(&it.activities_open)),
    column("OPEN TIMERS", |it, _| cell::plain(&it.timers_open)),
    column("OUTCOME UNKNOWN", |it, _| {
        cell::list(it.unknown_writes.iter().map(|write| format!("{} {}", write.verb, write.instance)))
    }),
    wide("PREVIOUS EPOCH", |it, _| cell::plain(&it.epoch_before)),
    wide("OPERATION", |it, _| cell::plain(&it.operation)),
];

pub(super) const PLAN: &[Column<api::LeaseMoved>] = &[
    id_column(|it, _| cell::plain(&it.to)),
    column("FROM", |it, _| party(&it.from, &it.lease.app)),
    column("TO", |it, _| party(&it.to, &it.app)),
    column("ALLOWED", |it, _| if it.allowed { "yes" } else { "no" }.to_owned()),
    column("LAG (ENTRIES)", |it, _| cell::plain(&it.preflight.as_ref().map(|it| &it.entries_behind))),
    column("ACTIVITIES", |it, _| cell::plain(&it.preflight.as_ref().map(|it| &it.activities))),
    column("LAST PAUSE (MS)", |it, _| cell::plain(&it.preflight.as_ref().map(|it| &it.pause_ms))),
];

pub(super) fn with_outlook(
    mut lease: Document<api::HubLease>,
    outlook: Option<Document<api::LeaseOutlook>>,
) -> Document<api::HubLease> {
    if let Some(outlook) = outlook {
        lease.annotate("outlook", outlook.json);
        lease.value.outlook = Some(outlook.value);
    }
    lease
}

fn follows_workers(lease: &api::HubLease) -> String {
    match lease.follow_workers {
        Some(true) if lease.awaits_worker => "on, once the owner has had a worker (forced move)".to_owned(),
        Some(true) => "on".to_owned(),
        Some(false) => "off".to_owned(),
        None => cell::plain(&format!(
            "off (hub from an earlier release); opt in with `outlast lease follow-workers {} on`",
            lease.hub
        )),
    }
}

/// Formats a site and an optional app. Nodes without `location.site` form one unnamed site.
pub(crate) fn party(site: &str, app: &str) -> String {
    match (site, app) {
        ("", "") => "(unnamed site)".to_owned(),
        ("", name) | (name, "") => cell::plain(&name),
        _ => cell::plain(&format!("{site}/{app}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_a_site_and_an_app_where_one_is_named() {
        assert_eq!(party("west", ""), "west");
        assert_eq!(party("west", "shop"), "west/shop");
        assert_eq!(party("", "shop"), "shop");
        assert_eq!(party("", ""), "(unnamed site)");
    }
}
