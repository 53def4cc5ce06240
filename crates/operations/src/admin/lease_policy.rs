//! Merges and validates changes to a lease policy.
//!
//! The catalog checks the resulting policy for contradictions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{HubFailBack, HubOtherApps, HubOwnership, HubWorkerGrant, NewLeasePolicy};
use engine::catalog::{
    ActivityPlace, FailBack, Lease, LeasePolicy, NodeView, OtherApps, Ownership, PlaceRule, SetLeasePolicy,
    Window, WorkerGrant,
};
use engine::time::Timestamp;
use node::catalog::layout::Layout;
use node::reports::work_reports::WorkReport;
use partition::dispatch::WorkerFilter;
use runtime::config::parse_receiver;

use super::AdminError;
use super::convert::parse_span;

/// Longest failover pause. A pause is meant for maintenance.
pub const PAUSE_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Matches the OpenAPI schema and the catalog's limit.
const STABLE_SECONDS_MAX: u32 = 7 * 24 * 60 * 60;
const TIMES_MAX: u32 = 24;
/// Matches the limit of the setting `lease.failover_timeout`.
const FAILOVER_TIMEOUT_MAX: Duration = Duration::from_secs(600);

pub(super) fn to_grant(HubWorkerGrant { site, app }: HubWorkerGrant) -> WorkerGrant {
    WorkerGrant { site, app }
}

/// Converts an ownership mode from its API form.
pub fn to_ownership(ownership: HubOwnership) -> Ownership {
    match ownership {
        HubOwnership::OneSite => Ownership::OneSite,
        HubOwnership::EverySite => Ownership::EverySite,
    }
}

/// Rejects a policy that the catalog would reject, and names the setting that is in the way.
pub fn check_policy(hub: &str, policy: &LeasePolicy) -> Result<(), AdminError> {
    let at_owner = policy.activities.iter().find(|it| it.rule() == PlaceRule::Owner);
    if let Some(ActivityPlace { activity, .. }) = at_owner.filter(|_| policy.is_every_sites()) {
        return Err(AdminError::InvalidRequest(format!(
            "the rule `owner` of activity {activity} does not combine with every-site ownership, where every site \
             works; give it `site=NAME` or `every-site` with `outlast lease activity`"
        )));
    }
    let Some(part) = policy.flaw() else { return Ok(()) };
    let failback = policy.fail_back.as_ref().filter(|_| part == "fail_back");
    let never = format!("turn failback off with `outlast lease failback {hub} --never`");
    Err(AdminError::InvalidRequest(match failback {
        Some(_) if policy.is_every_sites() => format!(
            "failback does not combine with every-site ownership, where no site stands by; {never}, or keep \
             `outlast lease ownership {hub} one-site`"
        ),
        Some(_) if policy.preferred.is_none() => {
            format!(
                "failback needs a preferred site; set one with `outlast lease prefer {hub} SITE`, or {never}"
            )
        }
        Some(it) if it.stable_seconds.saturating_mul(1_000) < policy.silence_ms => format!(
            "failback after {} s is sooner than the failover timeout of {} ms, which would cause flapping",
            it.stable_seconds, policy.silence_ms
        ),
        Some(_) => {
            "the failback window must not be empty, and its probe URL must be at most 1,024 bytes".to_owned()
        }
        None if part == "silence_max" => "the failover timeout must be 0, or from 1s to 10m".to_owned(),
        None => format!("the lease's {part} are too many, or one has an invalid name"),
    }))
}

/// Rejects a policy that takes the work from all the workers that have it. Where every site works, a drain does so at
/// once, without the checks of a handover.
pub fn check_workers_remain(
    hub: &str,
    lease: &Lease,
    wanted: &LeasePolicy,
    report: &WorkReport,
) -> Result<(), AdminError> {
    let has_workers = |policy| {
        let workers = WorkerFilter::of_owner(policy, lease.lease_owner());
        report.worker_groups().any(|(site, app)| workers.includes(site, app))
    };
    if has_workers(wanted) || !has_workers(&lease.policy) {
        return Ok(());
    }
    Err(AdminError::InvalidRequest(format!(
        "all workers of task hub {hub} would be at drained sites ({}); first start one at another site",
        wanted.drained.join(", ")
    )))
}

/// Applies a request to a policy. Omitted fields are unchanged.
pub fn merge_policy(
    before: LeasePolicy,
    new: NewLeasePolicy,
    now: Timestamp,
) -> Result<LeasePolicy, AdminError> {
    let pause = |text: String| parse_span("failover_paused_for", &text, PAUSE_MAX);
    let pause = new.failover_paused_for.map(pause).transpose()?;
    let failure_timeout = |text: String| parse_span("failover_timeout", &text, FAILOVER_TIMEOUT_MAX);
    let failure_timeout = new.failure_timeout.map(failure_timeout).transpose()?;
    let other_apps = new.other_apps.map(|other_apps| match other_apps {
        HubOtherApps::Refused => OtherApps::Refused.into(),
        HubOtherApps::StandBy => OtherApps::StandBy.into(),
    });
    let fail_back = match new.fail_back {
        // A limit of zero disables failback, but the other fields must still be valid.
        Some(wanted) => Some(read_fail_back(wanted)?).filter(|wanted| wanted.returns_max > 0),
        None => before.fail_back,
    };
    let mut activities = before.activities;
    for (activity, text) in &new.activities {
        activities.retain(|place| place.activity != *activity);
        activities.push(read_place(activity, text)?);
    }
    Ok(LeasePolicy {
        preferred: match new.preferred {
            Some(site) => Some(site).filter(|site| !site.is_empty()),
            None => before.preferred,
        },
        ownership: new.ownership.map_or(before.ownership, |it| to_ownership(it).into()),
        failover_paused_until: match pause {
            Some(pause) => (!pause.is_zero()).then(|| now.plus(pause).into()),
            None => before.failover_paused_until,
        },
        elsewhere: before.elsewhere,
        follow_workers: new.follow_workers.or(before.follow_workers),
        activities,
        grants: changed(revoked(before.grants, new.revoke.map(to_grant))?, new.grant.map(to_grant), None),
        fail_back,
        other_apps: other_apps.unwrap_or(before.other_apps),
        drained: changed(before.drained, new.drain, new.resume.as_ref()),
        silence_ms: failure_timeout.map_or(before.silence_ms, |failure_timeout| {
            u32::try_from(failure_timeout.as_millis()).unwrap_or(u32::MAX)
        }),
    })
}

/// Rejects an invalid app name. The empty name stands for any app.
pub fn check_app(app: &str) -> Result<(), AdminError> {
    if app.is_empty() || engine::catalog::is_node_name(app) {
        return Ok(());
    }
    let detail = format!("invalid app name {app:?}: use at most 64 letters, digits, '-', '_' or '.'");
    Err(AdminError::InvalidRequest(detail))
}

/// Builds the command that replaces a policy. Sites that have lost their last node do not block it.
pub fn set_policy_command(lease: &Lease, policy: LeasePolicy) -> SetLeasePolicy {
    SetLeasePolicy { hub: lease.hub, version: lease.version, policy, keeps_sites: true }
}

/// Rejects a newly referenced site that has no node able to lead. The catalog would too, but without naming
/// it.
pub fn check_new_sites(
    layout: &Layout,
    before: &LeasePolicy,
    policy: &LeasePolicy,
) -> Result<(), AdminError> {
    let leaders = || layout.nodes.iter().filter(|node| !node.witness);
    policy
        .sites_beyond(Some(before))
        .try_for_each(|site| is_among(leaders(), site, "no node that could lead"))
}

/// Rejects a site without nodes, which is probably a typo.
pub fn check_site(layout: &Layout, site: &str) -> Result<(), AdminError> {
    is_among(layout.nodes.iter(), site, "no node")
}

fn is_among<'a>(nodes: impl Iterator<Item = &'a NodeView>, site: &str, none: &str) -> Result<(), AdminError> {
    let known: BTreeSet<&str> = nodes.map(|node| node.site.as_str()).collect();
    // A single node may never have registered.
    if known.is_empty() || known.contains(site) {
        return Ok(());
    }
    let known: Vec<String> = known.into_iter().map(|site| format!("{site:?}")).collect();
    let detail = format!("{none} is at site {site:?}; known sites: {}", known.join(", "));
    Err(AdminError::InvalidRequest(detail))
}

/// Removes the grants covered by `of`. Fails if a broader grant would still include those workers.
fn revoked(mut grants: Vec<WorkerGrant>, of: Option<WorkerGrant>) -> Result<Vec<WorkerGrant>, AdminError> {
    let Some(of) = of else { return Ok(grants) };
    grants.retain(|grant| !of.includes(&grant.site, &grant.app));
    if grants.iter().any(|grant| grant.includes(&of.site, &of.app)) {
        let detail = "a broader grant includes these workers; revoke it, then grant the other workers again";
        return Err(AdminError::InvalidRequest(detail.to_owned()));
    }
    Ok(grants)
}

/// Adds and removes an item in a sorted set.
fn changed<T: Ord>(mut list: Vec<T>, more: Option<T>, less: Option<&T>) -> Vec<T> {
    list.extend(more);
    list.retain(|one| Some(one) != less);
    list.sort();
    list.dedup();
    list
}

/// Where activities run, by name.
pub fn places(policy: &LeasePolicy) -> BTreeMap<String, String> {
    let names = policy.elsewhere.iter().chain(policy.activities.iter().map(|place| &place.activity));
    let describe = |name: &String| {
        let place = match policy.place_of(name) {
            (PlaceRule::Owner, _) => "owner".to_owned(),
            (PlaceRule::PreferOwner, _) => "prefer-owner".to_owned(),
            (PlaceRule::EverySite, _) => "every-site".to_owned(),
            (PlaceRule::OneSite, site) => format!("site={site}"),
        };
        (name.clone(), place)
    };
    names.map(describe).collect()
}

fn read_place(activity: &str, text: &str) -> Result<ActivityPlace, AdminError> {
    let (rule, site) = match text.split_once('=') {
        None if api::is_keyword(text, "owner") => (PlaceRule::Owner, ""),
        None if api::is_keyword(text, "prefer-owner") => (PlaceRule::PreferOwner, ""),
        None if api::is_keyword(text, "every-site") => (PlaceRule::EverySite, ""),
        Some((key, site)) if api::is_keyword(key, "site") => (PlaceRule::OneSite, site),
        Some(_) | None => {
            let detail = format!(
                "the placement of {activity:?} must be `owner`, `prefer-owner`, `every-site` or `site=NAME`"
            );
            return Err(AdminError::InvalidRequest(detail));
        }
    };
    Ok(ActivityPlace { activity: activity.to_owned(), rule: rule.into(), site: site.to_owned() })
}

/// Converts a failback policy to its API form.
pub fn fail_back(of: &FailBack) -> HubFailBack {
    let minute = |minute: u32| format!("{:02}:{:02}", minute / 60, minute % 60);
    HubFailBack {
        stable_seconds: of.stable_seconds,
        times_a_day: of.returns_max,
        window: of.window.map(|window| format!("{}-{}", minute(window.from), minute(window.to))),
        ask: Some(of.ask.clone()).filter(|url| !url.is_empty()),
        approved_first: of.is_approved_first,
    }
}

fn read_fail_back(of: HubFailBack) -> Result<FailBack, AdminError> {
    let invalid = AdminError::InvalidRequest;
    if of.stable_seconds > STABLE_SECONDS_MAX || of.times_a_day > TIMES_MAX {
        return Err(invalid(
            "a failback can wait at most 7 days, and happen at most 24 times per day".to_owned(),
        ));
    }
    let unreadable = || invalid("`window` must be a daily time range, such as 22:00-04:00".to_owned());
    let window = of.window.map(|text| read_window(&text).ok_or_else(unreadable)).transpose()?;
    let ask = of.ask.unwrap_or_default();
    if !ask.is_empty() {
        parse_receiver(&ask).map_err(|why| invalid(format!("`probe_url` {why}")))?;
    }
    Ok(FailBack {
        stable_seconds: of.stable_seconds,
        returns_max: of.times_a_day,
        window,
        ask,
        is_approved_first: of.approved_first,
    })
}

fn read_window(text: &str) -> Option<Window> {
    let minute = |text: &str| -> Option<u32> {
        let (hours, minutes) = text.trim().split_once(':')?;
        let (hours, minutes): (u32, u32) = (hours.parse().ok()?, minutes.parse().ok()?);
        (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)
    };
    let (from, to) = text.split_once('-')?;
    Some(Window { from: minute(from)?, to: minute(to)? })
}
