//! Builds the warnings in a node's status.

use std::cmp::Reverse;
use std::time::Duration;

use api::{Degraded, Warning};
use engine::catalog::health::{self, Health, Report};
use engine::catalog::placement::{UnresponsiveNode, UnresponsiveNodes, all_in_one};
use engine::catalog::{CredentialView, HubView, Lease, LeaseOwner, NodeView};
use engine::id::NodeId;
use engine::time::Timestamp;
use node::Node;
use node::hub::tick_problems::{TickCause, TickProblem};
use node::queued::Queued;
use node::reports::blocked::{Blocked, BlockedWork};
use node::reports::work_reports::HubDiagnosis;
use partition::dispatch::{AbandonedItem, BackupWait, Kind, Queue};
use runtime::config::{Config, Value};
use runtime::observe::{codes, rfc3339};

use super::locks;

/// How long before expiry a credential gets a warning.
const ENDS_SOON: Duration = Duration::from_secs(14 * 24 * 3_600);
/// Maximum warnings per hub and cause. Callers choose work names and must not crowd out other warnings.
const NAMES_MAX: usize = 10;

/// A warning with the recommended action of its code.
pub fn warning(code: &codes::Code, detail: String) -> Warning {
    Warning { code: code.id.to_owned(), detail, next: code.next.to_owned() }
}

/// For each code, what is unavailable and what still works.
const DEGRADED: [(&codes::Code, &str, &str); 4] = [
    (
        &codes::CLOCK_UNCONFIRMED,
        "timers, schedules and retention",
        "requests, work without timers, and backups",
    ),
    (
        &codes::NOT_SERVING,
        "orchestrations that this node leads, and all calls to it",
        "nodes that can reach a quorum of seed nodes",
    ),
    (
        &codes::CATALOG_SILENT,
        "changes to task hubs, nodes, leases and credentials; replacing lost replicas; failover to another site",
        "orchestrations, while a quorum of seed nodes is running",
    ),
    (&codes::PARTITION_LEADERLESS, "instances in the partitions without a leader", "all other instances"),
];

/// Derives the impact of the warnings.
pub fn degraded(warnings: &[Warning]) -> Vec<Degraded> {
    let is_reported = |code: &codes::Code| warnings.iter().any(|warning| warning.code == code.id);
    let now = DEGRADED.into_iter().filter(|(code, ..)| is_reported(code));
    now.map(|(code, stops, available)| Degraded {
        because: code.id.to_owned(),
        stops: stops.to_owned(),
        goes_on: available.to_owned(),
    })
    .collect()
}

/// Warns about work that makes no progress and about the workers that could take it. These affect health.
pub fn of_work(diagnosis: &HubDiagnosis) -> Vec<Warning> {
    let HubDiagnosis { name, report, .. } = diagnosis;
    let untaken = largest(report.untaken.clone(), |queue| queue.waiting, |queue| no_worker(diagnosis, queue));
    let unresponsive = report.unresponsive.iter().take(NAMES_MAX).map(|(worker, time)| {
        let detail = format!("hub {name}: worker {worker} has not responded for {}", span(*time));
        warning(&codes::WORKER_UNRESPONSIVE, detail)
    });
    let returned = largest(report.abandoned.clone(), |work| work.items, |work| abandoned_items(name, work));
    untaken
        .into_iter()
        .chain(returned)
        .chain(of_blocked(name, &diagnosis.blocked))
        .chain(report.backup_wait.iter().map(|wait| of_backup_wait(name, wait)))
        .chain(near_limit(diagnosis))
        .chain(unresponsive)
        .chain(super::workers::warnings(diagnosis))
        .chain(of_webhooks(diagnosis))
        .chain(largest(report.ticks.clone(), |_| 1, |problem| of_schedule(name, problem)))
        .collect()
}

fn of_backup_wait(hub: &str, BackupWait { activities, name, waited, cause }: &BackupWait) -> Warning {
    let what = if *activities == 1 { "activity waits" } else { "activities wait" };
    let cause = cause.as_deref().unwrap_or("an upload has not finished");
    let detail =
        format!("hub {hub}: {activities} {what} for the backup, {name:?} for {}: {cause}", span(*waited));
    warning(&codes::AWAITING_BACKUP, detail)
}

fn of_schedule(hub: &str, TickProblem { schedule, cause, .. }: &TickProblem) -> Warning {
    let dropped = |ticks: &u64| format!("dropped {ticks} {}", if *ticks == 1 { "tick" } else { "ticks" });
    let (code, what) = match cause {
        TickCause::Missed { ticks } => {
            (&codes::TICKS_DROPPED, format!("{} past the grace period", dropped(ticks)))
        }
        TickCause::Overlapped { ticks, run } => {
            (&codes::TICKS_DROPPED, format!("{} while its run {run:?} had not ended", dropped(ticks)))
        }
        TickCause::Blocked { run } => (&codes::TICK_BLOCKED, format!("waits for its run {run:?} to end")),
    };
    warning(code, format!("hub {hub}: schedule {schedule:?} {what}"))
}

fn of_webhooks(HubDiagnosis { name, report, dead_letters, .. }: &HubDiagnosis) -> Vec<Warning> {
    let failing = report.failing_webhooks.iter().map(|(subscription, why)| {
        warning(&codes::POST_FAILED, format!("hub {name}: webhook {subscription} is failing: {why:.300}"))
    });
    let dead = dead_letters.iter().map(|(subscription, count)| {
        let noun = if *count == 1 { "dead letter" } else { "dead letters" };
        let list = format!("outlast events dead-letters {subscription} --hub {name}");
        warning(
            &codes::DEAD_LETTERS,
            format!("hub {name}: webhook {subscription} has {count} {noun}; see `{list}`"),
        )
    });
    failing.chain(dead).collect()
}

/// Warns about rejected workers.
pub fn of_refused(HubDiagnosis { name, lease, report, .. }: &HubDiagnosis) -> Vec<Warning> {
    let owner = lease.as_ref().map_or_else(String::new, |lease| lease.lease_owner().to_string());
    let refused = report.refused.iter().map(|((site, app), ago)| {
        let who = if app.is_empty() { "no app".to_owned() } else { LeaseOwner { site, app }.to_string() };
        let detail =
            format!("hub {name} is owned by {owner}; a worker of {who} was refused {} ago", span(*ago));
        warning(&codes::WORKER_OF_ANOTHER_APP, detail)
    });
    refused.collect()
}

/// Keeps the warnings with the most items. The last one counts the rest.
fn largest<T>(mut all: Vec<T>, items: impl Fn(&T) -> usize, warn: impl Fn(&T) -> Warning) -> Vec<Warning> {
    all.sort_by_key(|work| Reverse(items(work)));
    let rest: usize = all.iter().skip(NAMES_MAX).map(items).sum();
    let mut shown: Vec<_> = all.iter().take(NAMES_MAX).map(warn).collect();
    if let Some(last) = shown.last_mut().filter(|_| rest > 0) {
        last.detail = format!("{}; also affects {rest} more with other names or versions", last.detail);
    }
    shown
}

fn no_worker(HubDiagnosis { name, report, .. }: &HubDiagnosis, queue: &Queue) -> Warning {
    let what = work_of(queue.waiting, queue.kind, &queue.name, &queue.version);
    let refused = format!("; workers of another app are refused ({})", codes::WORKER_OF_ANOTHER_APP.id);
    let cause = if report.refused.is_empty() { "" } else { &refused };
    warning(&codes::NO_WORKER, format!("hub {name}: no worker handles {what}{cause}"))
}

fn abandoned_items(hub: &str, returned: &AbandonedItem) -> Warning {
    let AbandonedItem { kind, name, version, items, most } = returned;
    let what = work_of(*items, *kind, name, version);
    let detail = format!("hub {hub}: workers abandoned {what}, up to {most} times");
    warning(&codes::GIVEN_BACK, detail)
}

/// Warns about errors on other nodes, since a caller behind a load balancer cannot choose the node.
pub fn of_others(reports: &[Report], nodes: &[NodeView], me: NodeId, now: Timestamp) -> Option<Warning> {
    let errors = reports.iter().filter(|report| report.health_at(now) == Health::Error);
    let mut named = errors.filter_map(|Report { key, .. }| {
        let node =
            nodes.iter().find(|node| node.id != me && key.subject.kind() == health::Kind::Node(node.id))?;
        Some(format!("{} ({})", node.name, key.property))
    });
    let first = named.by_ref().take(NAMES_MAX).collect::<Vec<_>>().join(", ");
    let more = if named.next().is_some() { " and more" } else { "" };
    (!first.is_empty())
        .then(|| warning(&codes::OTHERS_IN_ERROR, format!("errors are reported for {first}{more}")))
}

fn near_limit(HubDiagnosis { name, near_limit, .. }: &HubDiagnosis) -> Option<Warning> {
    let limit = near_limit.first()?.limit;
    let shares = near_limit
        .iter()
        .take(NAMES_MAX)
        .map(|it| format!("{:?} at {}%", it.target, it.stored.unwrap_or(0) * 100 / it.limit));
    let list = shares.collect::<Vec<_>>().join(", ");
    Some(warning(
        &codes::NEAR_SIZE_LIMIT,
        format!("hub {name}: near the work item limit of {}: {list}", Value::Bytes(limit)),
    ))
}

/// Warns about held and stuck work.
pub fn of_blocked(hub: &str, work: &BlockedWork) -> Vec<Warning> {
    let (instances, entities) = (("instance is", "instances are"), ("entity is", "entities are"));
    let kinds = [
        (&codes::INSTANCE_HELD, &work.held, instances, "held", "instance list --status held"),
        (&codes::INSTANCE_STUCK, &work.stuck, instances, "stuck", "instance list --status stuck"),
        (&codes::ENTITY_STUCK, &work.entities, entities, "stuck", "entity list --stuck"),
    ];
    let mut warnings = Vec::new();
    for (code, Blocked { count, example }, (one, many), state, list) in
        kinds.into_iter().filter(|it| it.1.count > 0)
    {
        let are = if *count == 1 { one } else { many };
        let mut detail = format!("hub {hub}: {count} {are} {state}; see `outlast {list} --hub {hub}`");
        detail.extend(example.iter().map(|(id, reason)| format!("; for example {id:?}: {reason}")));
        warnings.push(warning(code, detail));
    }
    warnings
}

/// Warns about locks that will never be released.
pub fn of_locks(hub: &api::Hub) -> Vec<Warning> {
    let warnings = locks::describe(hub.locks, &hub.name).into_iter();
    warnings.map(|(code, detail)| warning(code, format!("hub {}: {detail}", hub.name))).collect()
}

/// Warns about a failed owner and drained sites.
pub fn of_ownership(hub: &str, lease: &Lease) -> Vec<Warning> {
    let is_down = (lease.unowned_since.is_some() && !lease.is_every_sites())
        .then(|| warning(&codes::LEASE_UNOWNED, format!("hub {hub}: owner site {:?} is down", lease.owner)));
    let drained = &lease.policy.drained;
    let is_drained = (!drained.is_empty())
        .then(|| warning(&codes::SITE_DRAINED, format!("hub {hub}: drained sites: {}", drained.join(", "))));
    is_down.into_iter().chain(is_drained).collect()
}

/// Warns about settings that name an unknown hub, once any hub exists.
pub fn unknown_hubs(config: &Config, hubs: &[HubView]) -> Vec<Warning> {
    let kept = config.hubs.retention.names().map(|name| ("hubs.retention".to_owned(), name));
    let fed = config.events.hubs.iter().map(|name| ("events.hubs".to_owned(), name));
    let posted = config.events.subscriptions.iter().map(|it| (format!("events.{}.hub", it.name), &it.hub));
    let is_unknown = |name: &str| name != "*" && !hubs.is_empty() && hubs.iter().all(|hub| hub.name != name);
    let unknown = kept.chain(fed).chain(posted).filter(|(_, name)| is_unknown(name));
    unknown.map(|(key, name)| warning(&codes::SETTING_NAMES_NO_HUB, format!("{key} names {name}"))).collect()
}

/// Warns that the catalog is unavailable. `received_at` is the time of the cache, or zero if there is none.
pub fn catalog_unavailable(received_at: Duration) -> Warning {
    let detail = match received_at {
        Duration::ZERO => "no hub is known yet".to_owned(),
        received_at => format!("hubs are shown as of {}", rfc3339::since_1970(received_at)),
    };
    warning(&codes::CATALOG_SILENT, detail)
}

/// Warns if peers report that this node was removed.
pub fn removed(node: &Node) -> Option<Warning> {
    let detail = || "peers report that this node was removed and reject its connections".to_owned();
    node.gateway().is_removed().then(|| warning(&codes::PEER_REMOVED, detail()))
}

/// Warns if peers reject this process as a duplicate.
pub fn contested(node: &Node) -> Option<Warning> {
    let detail = || "peers reject this node because another process has its identity".to_owned();
    node.gateway().links().is_contested().then(|| warning(&codes::PEER_TWICE, detail()))
}

/// Warns about recovering replicas. The state persists only without a leader, and may be the cause.
pub fn recovering_warning(node: &Node) -> Option<Warning> {
    let count = node.metrics().partitions.recovering.get();
    let detail = || format!("{count} replicas on this node are recovering: their votes need a larger quorum");
    (count > 0).then(|| warning(&codes::REPLICA_IN_DOUBT, detail()))
}

/// Warns about a credential that expires soon, unless it was created short-lived.
pub fn ending(credential: &CredentialView, now: Timestamp) -> Option<Warning> {
    let expires = credential.expires.filter(|expires| *expires > now)?;
    let left = expires.since(now);
    let is_short = expires < credential.created.plus(2 * ENDS_SOON);
    let detail = format!("{} expires in {}", credential.name, span(left));
    (left < ENDS_SOON && !is_short).then(|| warning(&codes::CREDENTIAL_ENDS, detail))
}

/// Warns if all nodes share one domain of the level that the hub should survive.
pub fn one_domain(hub: &HubView, nodes: &[NodeView]) -> Option<Warning> {
    let level = all_in_one(nodes, hub.survive).filter(|_| hub.deleted.is_none())?;
    Some(warning(&codes::ONE_DOMAIN, format!("hub {}: all nodes are in one {level}", hub.name)))
}

/// Warns if the node has lost its node lease.
pub fn not_serving(node: &Node) -> Option<Warning> {
    (!node.node_lease().serves())
        .then(|| without_seeds(&node.node_lease().seeds_missing(&node.catalog().cached())))
}

fn without_seeds((missing, seeds): &(Vec<String>, usize)) -> Warning {
    let detail = match seeds {
        0 => "the seed nodes are not known yet".to_owned(),
        seeds => format!("of {seeds} seed nodes, these are unreachable: {}", missing.join(", ")),
    };
    warning(&codes::NOT_SERVING, detail)
}

/// Warns about the clock and log time.
pub fn of_clock(node: &Node) -> impl Iterator<Item = Warning> {
    node.clock_monitor().conditions(Duration::ZERO).into_iter().map(|it| warning(it.code, it.detail))
}

/// Warns about a slow disk or slow links.
pub fn slow(
    NodeView { id, name, .. }: &NodeView,
    absent: &UnresponsiveNodes,
) -> impl Iterator<Item = Warning> {
    let disk = absent.slow.get(id).map(|_| warning(&codes::SYNC_SLOW, format!("the disk of {name} is slow")));
    let links = absent
        .slow_links
        .get(id)
        .map(|_| warning(&codes::LINKS_SLOW, format!("the links of {name} are slow")));
    disk.into_iter().chain(links)
}

/// Warns about an unresponsive node.
pub fn silent(node: &NodeView, absent: &UnresponsiveNodes) -> Option<Warning> {
    let UnresponsiveNode { since, replaced_at } = absent.nodes.get(&node.id)?;
    let then = match replaced_at {
        None => {
            "its replicas are not replaced, because at least half of all nodes are unresponsive".to_owned()
        }
        Some(at) if *at <= absent.at => {
            "its replicas are being replaced where another node is available".to_owned()
        }
        Some(at) => format!("its replicas will be replaced in {}", span(*at - absent.at)),
    };
    let how = if absent.failed.contains(&node.id) { "without a working disk" } else { "unresponsive" };
    let detail = format!("{} {how} for {}, {then}", node.name, span(absent.at - *since));
    Some(warning(&codes::NODE_SILENT, detail))
}

fn span(span: Duration) -> String {
    match span.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn work_of(count: usize, kind: Kind, name: &str, version: &str) -> String {
    let what = match (kind, count) {
        (Kind::Turn, 1) => "turn of orchestration",
        (Kind::Turn, _) => "turns of orchestration",
        (Kind::Activity, 1) => "activity",
        (Kind::Activity, _) => "activities",
        (Kind::Batch, 1) => "batch of entity",
        (Kind::Batch, _) => "batches of entity",
    };
    let version = if version.is_empty() { String::new() } else { format!(" {version:?}") };
    format!("{count} {what} {name:?}{version}")
}

/// Warns about a broken write queue and queued writes with an unknown outcome.
pub fn of_queue(queued: &Queued, hubs: &[HubView]) -> Vec<Warning> {
    let broken = queued.fault().map(|error| warning(&codes::QUEUE_BROKEN, error.to_string()));
    let numbers: Vec<String> = queued.undecided().iter().map(ToString::to_string).collect();
    let to_warning = || {
        warning(
            &codes::QUEUED_UNDECIDED,
            format!("queued writes with an unknown outcome on this node: {}", numbers.join(", ")),
        )
    };
    let mut writes = queued.list();
    writes.retain(|(_, write, _)| write.ended.is_none());
    // A failover or a restore has renamed the hub, and its successor never receives them.
    let stranded = hubs.iter().filter_map(|hub| {
        let count = writes.iter().filter(|(_, it, _)| it.hub == hub.id.0 && it.hub_name != hub.name).count();
        let detail =
            format!("{count} queued writes on this node belong to {}, which was superseded", hub.name);
        let next = "Find them with `outlast node queued list`, send them again if needed, and drop them.";
        (count > 0).then(|| Warning { next: next.to_owned(), ..warning(&codes::QUEUED_REFUSED, detail) })
    });
    broken.into_iter().chain((!numbers.is_empty()).then(to_warning)).chain(stranded).collect()
}

/// A notice that names the hubs without backup. It does not affect health.
pub fn without_backup(hubs: &[api::Hub]) -> Option<Warning> {
    const NAMED_MAX: usize = 5;
    let mut lacking =
        hubs.iter().filter(|hub| hub.backup.is_none() && !hub.volatile && hub.deleted_at.is_none());
    let names = Vec::from_iter(lacking.by_ref().take(NAMED_MAX).map(|hub| hub.name.as_str())).join(", ");
    let detail = match lacking.count() {
        0 => format!("task hubs without backup: {names}"),
        more => format!("task hubs without backup: {names} and {more} more"),
    };
    let next = "outlast backup enable HUB --to URL".to_owned();
    (!names.is_empty()).then(|| Warning { next, ..warning(&codes::BACKUP_DISABLED, detail) })
}

#[cfg(test)]
mod tests {
    use engine::catalog::Ownership;
    use node::testing::layout::layout;
    use runtime::config::{Loader, Profile};

    use super::*;

    #[test]
    fn names_with_most_work_are_listed_and_the_rest_counted() {
        let warnings_of = |names| {
            largest(
                (1..=names).collect(),
                |items| *items,
                |items| warning(&codes::NO_WORKER, items.to_string()),
            )
        };
        assert_eq!(warnings_of(NAMES_MAX)[NAMES_MAX - 1].detail, "1");
        let many = warnings_of(NAMES_MAX + 3);
        assert_eq!(many.len(), NAMES_MAX);
        assert_eq!(many[NAMES_MAX - 1].detail, "4; also affects 6 more with other names or versions");
    }

    #[test]
    fn degraded_status_lists_what_is_unavailable_and_what_works() {
        assert_eq!(degraded(&[]), []);
        let warnings = [&codes::NODE_SILENT, &codes::CATALOG_SILENT].map(|code| warning(code, String::new()));
        let found = degraded(&warnings);
        assert_eq!(
            found.iter().map(|it| it.because.as_str()).collect::<Vec<_>>(),
            [codes::CATALOG_SILENT.id]
        );
        assert!(found[0].goes_on.contains("orchestrations"));
    }

    #[test]
    fn starting_node_reports_that_hubs_and_seed_nodes_are_unknown() {
        assert_eq!(catalog_unavailable(Duration::ZERO).detail, "no hub is known yet");
        let detail = catalog_unavailable(Duration::from_secs(1_700_000_000)).detail;
        assert_eq!(detail, "hubs are shown as of 2023-11-14T22:13:20.000Z");
        assert_eq!(without_seeds(&(vec![], 0)).detail, "the seed nodes are not known yet");
        let missing = vec!["n2".to_owned(), "n3".to_owned()];
        assert_eq!(without_seeds(&(missing, 3)).detail, "of 3 seed nodes, these are unreachable: n2, n3");
    }

    #[test]
    fn credential_warns_two_weeks_before_expiry_unless_short_lived() {
        let day = |day: i64| Timestamp::new(day * 86_400, 0);
        let made_for = |days: i64| CredentialView {
            name: "shop".to_owned(),
            secret_hash: Vec::new().into(),
            roles: Vec::new(),
            hubs: Vec::new(),
            created: day(0),
            expires: Some(day(days)),
            app: "shop".to_owned(),
            oidc_grants: Vec::new(),
        };
        assert_eq!(ending(&made_for(90), day(75)), None);
        let warning = ending(&made_for(90), day(80)).expect("it is soon");
        assert_eq!((warning.code.as_str(), warning.detail.as_str()), ("OL-4023", "shop expires in 10 days"));
        assert_eq!((ending(&made_for(90), day(91)), ending(&made_for(1), day(0))), (None, None));
    }

    #[test]
    fn unresponsive_node_warning_describes_replica_replacement() {
        let minutes = |count: u64| Duration::from_secs(60 * count);
        let warnings_of = |replaced_at: Option<Duration>| {
            let absence = UnresponsiveNode { since: minutes(7), replaced_at };
            let absent = UnresponsiveNodes {
                at: minutes(10),
                nodes: [(NodeId(2), absence)].into(),
                ..UnresponsiveNodes::default()
            };
            let warnings: Vec<Warning> =
                layout().nodes.iter().filter_map(|node| silent(node, &absent)).collect();
            assert_eq!(warnings.len(), 1);
            warnings[0].detail.clone()
        };
        assert_eq!(
            warnings_of(Some(minutes(17))),
            "n2 unresponsive for 3 min, its replicas will be replaced in 7 min"
        );
        assert_eq!(
            warnings_of(Some(minutes(9))),
            "n2 unresponsive for 3 min, its replicas are being replaced where another node is available"
        );
        assert!(
            warnings_of(None).ends_with(
                "its replicas are not replaced, because at least half of all nodes are unresponsive"
            )
        );
    }

    #[test]
    fn every_site_hub_gets_no_missing_owner_warning() {
        let mut lease = Lease { unowned_since: Some(Timestamp::ZERO.into()), ..Lease::default() };
        let warnings_of =
            |lease: &Lease| of_ownership("orders", lease).into_iter().map(|it| it.code).collect::<Vec<_>>();
        assert_eq!(warnings_of(&lease), [codes::LEASE_UNOWNED.id]);
        lease.policy.set_ownership(Ownership::EverySite);
        assert_eq!(warnings_of(&lease), [""; 0]);
    }

    #[test]
    fn setting_for_an_unknown_hub_causes_a_warning() {
        let file = "hubs.retention = ['Orders=forever', 'orders=2d', '*=1h']\nevents.hubs = ['*', 'ordres']";
        let loaded = Loader::new(Profile::Serve).file("o.toml", file).load().expect("it loads");
        let warnings: Vec<String> =
            unknown_hubs(&loaded.config, &layout().hubs).into_iter().map(|it| it.detail).collect();
        assert_eq!(warnings, ["hubs.retention names Orders", "events.hubs names ordres"]);
        assert_eq!(unknown_hubs(&loaded.config, &[]), []);
    }
}
