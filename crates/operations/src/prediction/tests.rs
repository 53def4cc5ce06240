//! Tests each condition of a prediction. `outlast/tests/it/sites/predictions.rs` compares predictions with outcomes.

use std::time::Duration;

use api::HubOutcome::{AlreadyStopped, KeepsRunning, NoWorkers, Pauses, Stops, Unknown};
use engine::catalog::placement::UnresponsiveNode;
use engine::catalog::{
    ActivityPlace, LeasePolicy, NodeView, Ownership, PlaceRule, PlacementView, ReplicaView,
};
use engine::id::PartitionId;
use engine::time::Timestamp;
use partition::dispatch::{Filter, Names};

use super::*;

/// Two nodes at `west` and one at each of three other sites, all with a replica of the catalog and of the hub.
const SITES: [&str; 5] = ["west", "west", "east", "north", "south"];
const WEST: &[u64] = &[1, 2];

struct Case {
    layout: Layout,
    facts: Facts,
}

impl Case {
    /// `west` owns the hub, and a worker is connected to each of these nodes.
    fn with_workers(at: &[u64]) -> Self {
        let node = |(id, site): (u64, &str)| NodeView {
            name: format!("n{id}"),
            ..node::catalog::layout::alone(NodeId(id), site)
        };
        let mut layout = Layout { nodes: (1..).zip(SITES).map(node).collect(), ..Layout::default() };
        for hub in [CATALOG, HubId(1)] {
            let replicas = (1..=5).map(|id| ReplicaView { replica: id, node: NodeId(id) }).collect();
            layout.placements.push(PlacementView {
                hub,
                partition: PartitionId(0),
                first: Vec::new(),
                replicas,
                version: 1,
                left: Vec::new(),
                fencing: None,
                founded: None,
            });
            layout.voters.insert((hub, PartitionId(0)), (1..=5).collect());
        }
        let worker = |node: &NodeView| {
            (node.id, WorkerGroup { site: node.site.clone(), app: String::new(), filter: Filter::Everything })
        };
        let policy = LeasePolicy { follow_workers: Some(true), ..LeasePolicy::default() };
        let hub = HubFacts {
            id: HubId(1),
            name: "orders".to_owned(),
            lease: Some(Lease { owner: "west".to_owned(), policy, ..Lease::default() }),
            workers: layout.nodes.iter().filter(|it| at.contains(&it.id.0)).map(worker).collect(),
            ..HubFacts::default()
        };
        let answered = layout.nodes.iter().map(|it| it.id).collect();
        let facts = Facts {
            hubs: vec![hub],
            answered,
            failover_timeout: Duration::from_secs(10),
            ..Facts::default()
        };
        Self { layout, facts }
    }

    fn hub(mut self, change: impl FnOnce(&mut HubFacts)) -> Self {
        change(&mut self.facts.hubs[0]);
        self
    }

    fn policy(self, change: impl FnOnce(&mut LeasePolicy)) -> Self {
        self.hub(|hub| change(&mut hub.lease.as_mut().expect("a lease").policy))
    }

    fn down(mut self, nodes: &[u64]) -> Self {
        let silent = UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
        self.layout.absent.nodes.extend(nodes.iter().map(|id| (NodeId(*id), silent)));
        self
    }

    #[track_caller]
    fn losing(self, nodes: &[u64], outcome: HubOutcome, reason: &str) -> Self {
        let lost = nodes.iter().copied().map(NodeId).collect();
        let predicted = Predictor::new(&self.layout, &self.facts).predict(&lost).pop().expect("a hub");
        assert!(predicted.outcome == outcome && predicted.reason.contains(reason), "{predicted:?}");
        self
    }
}

fn pause(policy: &mut LeasePolicy) {
    policy.failover_paused_until = Some(Timestamp::new(60, 0).into());
}

#[test]
fn a_hub_needs_a_worker_on_a_remaining_node() {
    Case::with_workers(&[1]).losing(&[2], KeepsRunning, "").losing(&[1], Stops, "no worker remains");
    Case::with_workers(&[1, 2]).losing(&[1], KeepsRunning, "").losing(WEST, Stops, "could take over");
    Case::with_workers(&[1, 3]).losing(&[1], Pauses, "east after 10s").losing(WEST, Pauses, "east after 10s");
    Case::with_workers(&[]).losing(WEST, NoWorkers, "");
    Case::with_workers(&[1, 3]).losing(&[3, 4, 5], Stops, "the catalog has no quorum");
}

#[test]
fn the_lease_policy_can_hold_a_failover() {
    let both = || Case::with_workers(&[1, 3]);
    both().policy(pause).losing(WEST, Stops, "paused").losing(&[1], Stops, "paused").losing(
        &[3],
        KeepsRunning,
        "",
    );
    both().policy(|it| it.drained = vec!["east".into()]).losing(WEST, Stops, "could take over");
    both()
        .policy(|it| it.follow_workers = None)
        .losing(&[1], Stops, "does not follow")
        .losing(WEST, Pauses, "");
    let pinned = both().hub(|hub| {
        (hub.lease.as_mut().expect("a lease").app, hub.workers[0].1.app) = ("a".into(), "a".into())
    });
    pinned.losing(WEST, Stops, "could take over");
}

#[test]
fn with_every_site_only_quorum_workers_and_rules_count() {
    let every = |at| Case::with_workers(at).policy(|it| it.set_ownership(Ownership::EverySite));
    every(&[1, 3]).policy(pause).losing(WEST, KeepsRunning, "").losing(&[1, 3], Stops, "no worker remains");
    every(&[1, 3]).policy(|it| it.drained = vec!["east".into()]).losing(WEST, Stops, "no remaining worker");
    let rule =
        ActivityPlace { activity: "print".into(), rule: PlaceRule::OneSite.into(), site: "east".into() };
    every(&[1, 3]).policy(|it| it.activities = vec![rule]).losing(
        &[3],
        Stops,
        "print runs only at site east",
    );
}

#[test]
fn the_remaining_workers_must_handle_all_work() {
    let named = |activities: &[&str]| Filter::Named {
        turns: [("order".to_owned(), BTreeSet::new())].into(),
        activities: activities.iter().map(|it| ((*it).to_owned(), BTreeSet::new())).collect(),
        batches: Names::new(),
    };
    let case = Case::with_workers(&[1, 2]).hub(|hub| hub.workers[1].1.filter = named(&[]));
    let case =
        case.losing(&[1], Unknown, "do not declare").hub(|hub| hub.workers[0].1.filter = named(&["charge"]));
    case.losing(&[1], Stops, "activity \"charge\"").losing(&[2], KeepsRunning, "");
}

#[test]
fn what_is_down_already_counts() {
    Case::with_workers(&[3]).policy(pause).down(WEST).losing(&[], AlreadyStopped, "paused");
    Case::with_workers(&[1]).down(&[4, 5]).losing(&[], KeepsRunning, "").losing(&[2], Stops, "quorum");
    Case::with_workers(&[1]).hub(|hub| hub.freezes = vec!["restored".into()]).losing(
        &[5],
        AlreadyStopped,
        "frozen",
    );
}

#[test]
fn a_missing_observation_is_never_good_news() {
    Case::with_workers(&[1]).hub(|hub| hub.lease = None).losing(&[5], Unknown, "could not be read");
    let mut case = Case::with_workers(&[1]);
    case.facts.answered.remove(&NodeId(2));
    let mut case = case.losing(&[1], Unknown, "n2").losing(&[5], KeepsRunning, "");
    case.layout.voters.clear();
    case.losing(&[5], Unknown, "voters");
}

#[test]
fn a_standby_needs_its_catalog_and_a_copy() {
    let mut case = Case::with_workers(&[]);
    case.facts.links =
        vec![LinkRow { hub: "far".into(), reserved: 7, nodes: vec![1, 3], ..LinkRow::default() }];
    case.losing(WEST, KeepsRunning, "standby").losing(&[1, 3], Pauses, "copy").losing(
        &[2, 4, 5],
        Stops,
        "take over",
    );
}
