//! Tests the service commands and the placement of instances.

use super::placement::{Host, HostState, choose};
use super::*;
use crate::catalog::placement::tests::node;
use crate::catalog::tests::Machine;
use crate::catalog::{Command, Effect, NodeState, NodeView, RaiseClusterVersion, Refusal, Reply};

fn definition() -> Definition {
    Definition { command: vec!["web".to_owned()], hub: "orders".to_owned(), ..Definition::default() }
}

fn service(instances: i32, nodes: &[u64]) -> Service {
    let assignments = nodes.iter().map(|node| Assignment { node: *node, version: 1 }).collect();
    let mut service = Service { name: "web".to_owned(), instances, assignments, ..Service::default() };
    service.current = service.add_version(definition(), Timestamp::ZERO);
    service
}

fn chosen(service: &Service, nodes: &[NodeView], state_of_first: HostState) -> Vec<u64> {
    let state = |node: &NodeView| if node.id.0 == 1 { state_of_first } else { HostState::Available };
    choose(service, &nodes.iter().map(|node| Host { node, state: state(node), load: 0 }).collect::<Vec<_>>())
}

#[test]
fn commands_need_the_cluster_version_and_the_current_revision() {
    let mut machine = Machine::new();
    let (noted, outdated) =
        ([Effect::Reply(Reply::Noted)], [Effect::Reply(Reply::Refused(Refusal::PlanOutdated))]);
    let stored = |machine: &mut Machine| {
        machine.rows.load_range(&all_services(), Vec::new()).unwrap();
        services(&machine.rows).unwrap().remove(0)
    };
    let change = |service: &Service, action| Command::ChangeService(ChangeService::of(service, action));
    let assign = |service: &Service| {
        Command::AssignService(AssignService {
            name: service.name.clone(),
            revision: service.revision,
            nodes: vec![2, 1, 2],
        })
    };
    let import = Command::ChangeService(ChangeService::import(&service(2, &[])).unwrap());
    assert_eq!(machine.apply(import.clone()), [Effect::Reply(Reply::Refused(Refusal::NodesOlder))]);
    machine
        .apply(Command::RaiseClusterVersion(RaiseClusterVersion { to: SERVICES_SINCE, nodes: Vec::new() }));
    assert_eq!(machine.apply(import.clone()), noted);
    assert_eq!(machine.apply(import.clone()), outdated);

    let imported = stored(&mut machine);
    assert_eq!(machine.apply(assign(&imported)), outdated, "an imported service is stopped");
    assert_eq!(machine.apply(change(&imported, ServiceAction::Undelete)), noted);
    let active = stored(&mut machine);
    assert_eq!(machine.apply(assign(&active)), noted);
    assert_eq!(stored(&mut machine).assignments, service(2, &[1, 2]).assignments);

    assert_eq!(machine.apply(change(&active, ServiceAction::Purge)), noted);
    assert_eq!(machine.apply(import), noted);
    assert_eq!(
        machine.apply(change(&imported, ServiceAction::Undelete)),
        outdated,
        "it named the purged service"
    );
}

#[test]
fn old_versions_are_dropped_unless_they_are_in_use() {
    let mut service = service(1, &[1]);
    service.current = service.add_version(definition(), Timestamp::ZERO);
    for _ in 3..=10 {
        service.add_version(definition(), Timestamp::ZERO);
    }
    assert_eq!(service.versions.iter().map(|it| it.number).collect::<Vec<_>>(), [1, 2, 6, 7, 8, 9, 10]);
}

#[test]
fn instances_spread_over_both_kinds_of_domain_and_then_stay() {
    let nodes =
        [node(1, "/a", "u", ""), node(2, "/a", "v", ""), node(3, "/b", "u", ""), node(4, "/b", "v", "")];
    let next = |now: &[u64]| chosen(&service(2, now), &nodes, HostState::Available);
    assert_eq!(next(&[]), [1, 4]);
    assert_eq!(next(&[1, 2]), [1, 4]);
    assert_eq!(next(&[3]), [2, 3]);
    assert_eq!(next(&[2, 3]), [2, 3]);
}

#[test]
fn an_unresponsive_node_keeps_its_instance_until_it_is_unavailable() {
    let nodes = [1, 2, 3].map(|id| node(id, "", "", ""));
    assert_eq!(chosen(&service(2, &[1, 2]), &nodes, HostState::Unresponsive), [1, 2]);
    assert_eq!(chosen(&service(2, &[1, 2]), &nodes, HostState::Unavailable), [2, 3]);
    assert_eq!(chosen(&service(3, &[]), &nodes, HostState::Unresponsive), [2, 3]);
    assert_eq!(chosen(&service(1, &[1, 2]), &nodes, HostState::Unresponsive), [2]);
}

#[test]
fn every_node_includes_new_nodes_but_only_eligible_ones() {
    let labels = BTreeMap::from([("tier".to_owned(), "front".to_owned())]);
    let labelled = |id| NodeView { labels: labels.clone(), ..node(id, "", "", "") };
    let nodes = [
        labelled(1),
        labelled(2),
        node(3, "", "", ""),
        NodeView { witness: true, ..labelled(4) },
        NodeView { state: NodeState::Draining, ..labelled(5) },
    ];
    assert_eq!(
        chosen(&Service { labels, ..service(EVERY_NODE, &[1, 5]) }, &nodes, HostState::Available),
        [1, 2]
    );
}

#[test]
fn a_node_where_the_service_fails_is_the_last_resort() {
    let nodes = [node(1, "/a", "", ""), node(2, "/b", "", ""), node(3, "/b", "", "")];
    assert_eq!(chosen(&service(2, &[1, 2]), &nodes, HostState::Failing), [2, 3]);
    assert_eq!(chosen(&service(2, &[1, 2, 3]), &nodes, HostState::Failing), [2, 3]);
    assert_eq!(chosen(&service(EVERY_NODE, &[]), &nodes, HostState::Failing), [1, 2, 3]);
    let all_failing = nodes.each_ref().map(|node| Host { node, state: HostState::Failing, load: 0 });
    assert_eq!(choose(&service(1, &[2]), &all_failing), [2]);
}

#[test]
fn secrets_are_confined_and_need_the_cluster_version_like_memory() {
    let secret = |file: &str| Definition { secrets: [("KEY".into(), file.into())].into(), ..definition() };
    assert_eq!(secret("shop/key").validate(), Ok(()));
    for file in ["", "/key", "../key", "shop/../../key"] {
        assert!(secret(file).validate().is_err(), "{file}");
    }
    for definition in [secret("key"), Definition { memory_bytes: 1 << 20, ..definition() }] {
        let change = ChangeService { definition: Some(Box::new(definition)), ..ChangeService::default() };
        assert_eq!(Command::ChangeService(change).policy().since, RESOURCES_SINCE);
    }
}
