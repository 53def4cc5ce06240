//! Whether a service fits on a node beside the others: its fixed port and its memory.
//!
//! The scheduler asks before it assigns a node, and the node again before each start. An upgrade to a version that
//! does not fit therefore fails and rolls back. Among assigned instances the older version wins.

use engine::catalog::services::{Service, ServiceVersion};
use engine::id::NodeId;
use engine::time::Timestamp;
use runtime::config::Value;

struct Demand<'a> {
    service: &'a str,
    ports: Vec<u32>,
    memory: u64,
}

impl<'a> Demand<'a> {
    fn of(service: &'a Service, versions: &[&ServiceVersion]) -> Self {
        let ports = versions.iter().map(|it| it.definition.port).filter(|port| *port != 0).collect();
        let memory = versions.iter().map(|it| it.definition.memory_bytes).max().unwrap_or(0);
        Self { service: &service.name, ports, memory }
    }

    /// Covers both ends of an upgrade, so that it can complete and roll back.
    fn at_most(service: &'a Service) -> Self {
        let target = service.versions.last().filter(|_| service.upgrading);
        Self::of(service, &service.version(service.current).into_iter().chain(target).collect::<Vec<_>>())
    }

    fn shortage(&self, others: &[Self], capacity: Option<u64>) -> Option<String> {
        for other in others {
            if let Some(port) = self.ports.iter().find(|port| other.ports.contains(port)) {
                return Some(format!("has given port {port} to service {}", other.service));
            }
        }
        let free = others.iter().fold(capacity?, |free, it| free.saturating_sub(it.memory));
        (self.memory > free).then(|| {
            format!("has {}MiB of memory left for services, not {}", free >> 20, Value::Bytes(self.memory))
        })
    }
}

/// What the node lacks, as a phrase to follow its name. `capacity` is its memory for services, if known.
pub(super) fn shortage(
    service: &Service,
    all: &[Service],
    node: NodeId,
    capacity: Option<u64>,
) -> Option<String> {
    let others = all.iter().filter(|it| it.name != service.name);
    let mut assigned: Vec<_> = others.filter_map(|it| Some((it, it.version_on(node)?))).collect();
    let Some(own) = service.version_on(node) else {
        let others: Vec<_> = assigned.into_iter().map(|(it, _)| Demand::at_most(it)).collect();
        return Demand::at_most(service).shortage(&others, capacity);
    };
    assigned.push((service, own));
    assigned.sort_by_key(|&(it, version)| (Timestamp::from(version.created), it.name.as_str()));
    let mut admitted = Vec::new();
    for (older, version) in assigned.into_iter().take_while(|(it, _)| it.name != service.name) {
        let demand = Demand::of(older, &[version]);
        if demand.shortage(&admitted, capacity).is_none() {
            admitted.push(demand);
        }
    }
    Demand::of(service, &[own]).shortage(&admitted, capacity)
}

#[cfg(test)]
mod tests {
    use engine::catalog::services::{Assignment, Definition};

    use super::*;

    fn service(name: &str, port: u32, mib: u64, node: u64) -> Service {
        let assignments = vec![Assignment { node, version: 1 }];
        let mut service = Service { name: name.to_owned(), current: 1, assignments, ..Service::default() };
        service.add_version(
            Definition { port, memory_bytes: mib << 20, ..Definition::default() },
            Timestamp::ZERO,
        );
        service
    }

    fn fit(all: &[Service]) -> Vec<bool> {
        all.iter().map(|it| shortage(it, all, NodeId(1), Some(100 << 20)).is_none()).collect()
    }

    #[test]
    fn a_newcomer_displaces_nothing_and_one_of_two_rivals_stays() {
        assert_eq!(fit(&[service("a", 80, 0, 2), service("b", 80, 0, 1)]), [false, true]);
        assert_eq!(fit(&[service("a", 80, 0, 1), service("b", 80, 0, 1)]), [true, false]);
        assert_eq!(
            fit(&[service("a", 0, 41, 2), service("b", 0, 40, 2), service("c", 0, 60, 1)]),
            [false, true, true]
        );
        assert_eq!(fit(&[service("a", 0, 101, 1), service("b", 0, 100, 1)]), [false, true]);
    }

    #[test]
    fn an_upgrade_reserves_the_ports_of_both_versions() {
        let mut moving = Service { upgrading: true, ..service("a", 80, 0, 1) };
        moving.add_version(Definition { port: 81, ..Definition::default() }, Timestamp::ZERO);
        assert_eq!(fit(&[moving, service("b", 80, 0, 2), service("c", 81, 0, 2)]), [true, false, false]);
    }
}
