//! Words the warnings about a hub's workers: none at the owner, several apps at work, or an unfit standby.

use std::collections::BTreeSet;

use api::Warning;
use engine::catalog::Lease;
use node::leases::follow::Hold;
use node::reports::work_reports::{HubDiagnosis, WorkReport, working_apps};
use partition::dispatch::{Needed, NeededKind};
use runtime::observe::codes;

use super::handover::describe_work;
use super::lease_policy;
use super::warnings::warning;

/// Names per message.
const LISTED_MAX: usize = 8;

pub(super) fn warnings(HubDiagnosis { name, lease, report, failover, .. }: &HubDiagnosis) -> Vec<Warning> {
    let Some(lease) = lease else { return Vec::new() };
    let mut found = Vec::from_iter(failover.as_ref().and_then(|next| deserted(name, lease, next)));
    found.extend(several_apps(name, lease, report));
    for (site, missing) in report.gaps.iter().filter(|(_, missing)| !missing.is_empty()) {
        let kind = NeededKind::Orchestration.into();
        let work =
            missing.iter().cloned().map(|(name, version)| describe_work(&Needed { kind, name, version }));
        let detail = format!("hub {name}: no standby worker at site {site:?} handles {}", list(work));
        found.push(warning(&codes::STANDBY_LACKS_VERSIONS, detail));
    }
    found.extend(standby_of_other_app(name, lease, report));
    found.extend(rule_without_grant(name, lease, report));
    found
}

/// Why a hub stays at an owner site that has no workers.
pub(crate) fn describe_hold(hub: &str, lease: &Lease, hold: Hold) -> String {
    match hold {
        Hold::NoStandby => "no other site has a worker".to_owned(),
        Hold::Disabled => {
            format!(
                "the hub does not follow its workers: enable that with `outlast lease follow-workers {hub} on`"
            )
        }
        Hold::Paused => "failover is paused".to_owned(),
        Hold::Forced => "a forced move keeps the hub there".to_owned(),
        Hold::OtherApp => {
            format!("no standby worker belongs to {}", describe_app(lease.standby_app().unwrap_or_default()))
        }
        Hold::Drained => "the sites with standby workers are drained".to_owned(),
        Hold::Budget => "the hub has moved too often and its flap budget is used up".to_owned(),
    }
}

fn deserted(hub: &str, lease: &Lease, next: &Result<String, Hold>) -> Option<Warning> {
    let next_step = match next {
        Ok(site) => format!("the hub fails over to site {site:?} after its failure timeout"),
        Err(Hold::NoStandby) => return None,
        Err(hold) => describe_hold(hub, lease, *hold),
    };
    let detail = format!("hub {hub}: owner site {:?} has no workers; {next_step}", lease.owner);
    Some(warning(&codes::OWNER_WITHOUT_WORKERS, detail))
}

fn several_apps(hub: &str, lease: &Lease, report: &WorkReport) -> Option<Warning> {
    let apps = Some(working_apps(lease, report.worker_groups())).filter(|apps| apps.len() > 1)?;
    let detail = format!(
        "hub {hub}: several apps share its work: {}; pin one with `outlast lease handover {hub} --app APP`",
        list(apps.into_keys().map(describe_app))
    );
    Some(warning(&codes::SEVERAL_APPS, detail))
}

/// A rule lets an activity leave the owner site only together with a grant.
fn rule_without_grant(hub: &str, lease: &Lease, report: &WorkReport) -> Option<Warning> {
    let mut rules = lease_policy::places(&lease.policy);
    rules.retain(|_, place| place != "owner");
    let elsewhere = || report.worker_groups().filter(|(site, _)| *site != lease.owner);
    let is_granted = !lease.policy.grants.is_empty()
        && (elsewhere().next().is_none() || elsewhere().any(|(site, app)| lease.runs_activities(site, app)));
    let is_home = |place: &String| place.strip_prefix("site=") == Some(&lease.owner);
    (!lease.is_every_sites() && !is_granted && !rules.values().all(is_home)).then(|| {
        let site = elsewhere().next().map_or("SITE", |(site, _)| site);
        let detail = format!(
            "hub {hub}: no worker at another site may run {}; grant that with `outlast lease grant {hub} --site {site}`",
            list(rules.into_keys())
        );
        warning(&codes::RULE_WITHOUT_GRANT, detail)
    })
}

/// An app defaults to its credential's name, so one credential per site would disable failover unnoticed.
fn standby_of_other_app(hub: &str, lease: &Lease, report: &WorkReport) -> Option<Warning> {
    let wanted = lease.standby_app().filter(|_| lease.policy.follow_workers() && !lease.is_every_sites())?;
    let apps: BTreeSet<_> =
        report.worker_groups().filter(|(site, _)| *site != lease.owner).map(|(_, app)| app).collect();
    (!apps.is_empty() && !apps.contains(wanted)).then(|| {
        let (found, wanted) = (list(apps.iter().copied().map(describe_app)), describe_app(wanted));
        let detail = format!("hub {hub}: the standby workers belong to {found}, but the owner's to {wanted}");
        warning(&codes::STANDBY_OF_OTHER_APP, detail)
    })
}

fn describe_app(app: &str) -> String {
    if app.is_empty() { "the unnamed app".to_owned() } else { format!("app {app:?}") }
}

fn list(mut names: impl Iterator<Item = String>) -> String {
    let listed = Vec::from_iter(names.by_ref().take(LISTED_MAX)).join(", ");
    match names.count() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}
