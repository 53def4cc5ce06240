//! Verdicts on a cluster of three nodes and a hub of two partitions.
//!
//! `tests/scenarios/catalog/health.txt` covers which reports the catalog accepts.

use super::*;
use crate::time::Timestamp;

const NODES: [Kind; 3] = [Kind::Node(NodeId(1)), Kind::Node(NodeId(2)), Kind::Node(NodeId(3))];
const PARTITIONS: [Kind; 2] =
    [Kind::Partition(HubId(1), PartitionId(0)), Kind::Partition(HubId(1), PartitionId(1))];

/// A report that expires at second 60.
fn report(of: Kind, health: Health) -> Report {
    let key = ReportKey { subject: of.into(), source: "dog".to_owned(), property: "disk".to_owned() };
    Report { key, health: health.into(), ttl_seconds: 60, ..Report::default() }
}

fn cluster(reports: &[Report], policy: Policy, second: i64) -> Health {
    let all = [Kind::Cluster, Kind::Catalog, Kind::Hub(HubId(1))].into_iter().chain(NODES).chain(PARTITIONS);
    let found = all.map(|kind| (kind.into(), Vec::new())).collect();
    let verdicts = judge(found, reports.to_vec(), policy, Timestamp::new(second, 0));
    verdicts.get(&Kind::Cluster.into()).unwrap().health
}

#[test]
fn a_parent_has_its_worst_childs_health_and_ignores_removed_subjects() {
    for health in [Health::Ok, Health::Warning, Health::Error] {
        assert_eq!(cluster(&[report(PARTITIONS[1], health)], Policy::default(), 0), health);
    }
    assert_eq!(cluster(&[report(Kind::Node(NodeId(9)), Health::Error)], Policy::default(), 0), Health::Ok);
}

#[test]
fn an_expired_report_is_an_error_unless_it_is_removed_on_expiry() {
    let fine = [report(NODES[0], Health::Ok)];
    let passing = [Report { remove_when_expired: true, ..report(NODES[0], Health::Error) }];
    assert_eq!([59, 60].map(|second| cluster(&fine, Policy::default(), second)), [Health::Ok, Health::Error]);
    assert_eq!(
        [59, 60].map(|second| cluster(&passing, Policy::default(), second)),
        [Health::Error, Health::Ok]
    );
}

#[test]
fn a_percentage_is_rounded_up_and_applies_only_to_its_own_kind() {
    let with_errors = |of: &[Kind]| {
        let reports: Vec<Report> = of.iter().map(|kind| report(*kind, Health::Error)).collect();
        cluster(&reports, Policy { nodes_percent: 10, partitions_percent: 50, ..Policy::default() }, 0)
    };
    assert_eq!(with_errors(&[NODES[0], PARTITIONS[0]]), Health::Warning);
    assert_eq!(with_errors(&[NODES[0], NODES[1]]), Health::Error);
    assert_eq!(with_errors(&PARTITIONS), Health::Error);
    assert_eq!(with_errors(&[Kind::Catalog]), Health::Error);
}

#[test]
fn a_policy_can_treat_warnings_as_errors() {
    let strict = Policy { warning_is_error: true, ..Policy::default() };
    let warned = [report(NODES[0], Health::Warning)];
    assert_eq!(cluster(&warned, strict, 0), Health::Error);
    assert_eq!(cluster(&warned, Policy { nodes_percent: 1, ..strict }, 0), Health::Warning);
}
