//! Transcript verbs for replica placement. They run on the machine in `catalog`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use engine::catalog::placement::{
    Cluster, FaultTolerance, Loads, Move, NodeLiveness, Plan, Requirements, UnresponsiveNode,
    UnresponsiveNodes, assess_tolerance, next_moves, place, weakened_by,
};
use engine::catalog::{self, Command, HubView, NodeView, PlaceReplicas, PlacementView, Reply, Survive};
use engine::id::{HubId, NodeId};

use crate::catalog::{Line, Machine, numbers};

struct Layout {
    nodes: Vec<NodeView>,
    hubs: Vec<HubView>,
    placements: Vec<PlacementView>,
}

fn layout(machine: &Machine) -> Layout {
    let nodes = machine.see(|rows| catalog::nodes(rows, None, 100));
    let hubs = machine.see(|rows| catalog::list(rows, None, 100));
    let ids = [HubId(0)].into_iter().chain(hubs.iter().map(|hub| hub.id));
    let placements = ids.flat_map(|id| machine.see(|rows| catalog::placements(rows, id))).collect();
    Layout { nodes, hubs, placements }
}

fn ids(list: &str) -> Vec<NodeId> {
    numbers(list).into_iter().map(NodeId).collect()
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<String>>().join(",")
}

/// The unresponsive nodes, and those among them that are being replaced.
fn absent(words: &Line<'_>) -> UnresponsiveNodes {
    let replaced = ids(&words.value("replaced"));
    let unresponsive = |node: &NodeId| UnresponsiveNode {
        since: Duration::ZERO,
        replaced_at: replaced.contains(node).then_some(Duration::ZERO),
    };
    let silent = ids(&words.value("silent"));
    UnresponsiveNodes {
        at: Duration::ZERO,
        nodes: silent.iter().chain(&replaced).map(|node| (*node, unresponsive(node))).collect(),
        ..UnresponsiveNodes::default()
    }
}

/// The nodes replaced one minute after these become unresponsive, with a one-minute timeout.
fn listen(nodes: &[NodeView], words: &Line<'_>) -> String {
    let silent = ids(&words.value("silent"));
    let reachable = nodes.iter().map(|node| node.id).filter(|node| !silent.contains(node)).collect();
    let mut liveness = NodeLiveness::default();
    (0..=60).for_each(|second| liveness.observe(nodes, &reachable, Duration::from_secs(second)));
    let absent = liveness.absent(Duration::from_secs(60));
    let replaced: Vec<NodeId> = silent.into_iter().filter(|node| absent.is_replaced(*node)).collect();
    format!("replaced {}\n", list(&replaced))
}

/// `choose survive=1 target=3 min=2 now=1,2 fine=1`, `moves limit=2`, `settle`, `outlook down=1`,
/// `listen silent=3`. Moves are made while some are `silent=`, or `replaced=` after that.
pub(crate) fn run(machine: &mut Machine, words: &Line<'_>) -> String {
    let Layout { nodes, hubs, placements } = layout(machine);
    let (changing, absent) = (&BTreeSet::new(), &absent(words));
    match words.word(0).as_str() {
        "choose" => choose(&nodes, words),
        "moves" => {
            let limit = usize::try_from(words.number("limit")).unwrap();
            let (nodes, hubs, placements) = (&nodes, &hubs, &placements);
            format_plan(&next_moves(Cluster { nodes, hubs, placements, changing, absent }, limit))
        }
        "weakened" => {
            let (nodes, hubs, placements) = (&nodes, &hubs, &placements);
            let cluster = Cluster { nodes, hubs, placements, changing, absent };
            let weakened = weakened_by(cluster, NodeId(words.number("by")));
            let describe = |(hub, partition, why)| format!("{hub}/{partition}: {why}\n");
            weakened.into_iter().map(describe).collect()
        }
        "settle" => settle(machine, absent),
        "listen" => listen(&nodes, words),
        "outlook" => {
            let down = ids(&words.value("down")).into_iter().collect();
            seen(&assess_tolerance(&nodes, &hubs, &placements, &down))
        }
        other => panic!("no verb {other:?}"),
    }
}

/// `required=/eu,/us invalid=/eu/b leader=/eu/a`
pub(crate) fn policy(words: &Line<'_>) -> catalog::PlacementPolicy {
    let domains = |key| words.value(key).split_terminator(',').map(str::to_owned).collect::<Vec<String>>();
    let (required, invalid) = (domains("required"), domains("invalid"));
    catalog::PlacementPolicy { required, invalid, preferred_leader: domains("leader").pop() }
}

fn choose(nodes: &[NodeView], words: &Line<'_>) -> String {
    let count = |key: &str| usize::try_from(words.number(key)).unwrap();
    let requirements = Requirements {
        survive: Survive::try_from(i32::try_from(words.number("survive")).unwrap()).unwrap(),
        target: count("target"),
        min: count("min"),
        one_domain_is_fine: words.number("fine") == 1,
        policy: &policy(words),
    };
    match place(nodes, &Loads::new(), requirements, &ids(&words.value("now"))) {
        Err(why) => format!("not placed: {why}\n"),
        Ok(placed) => {
            placed.warnings.iter().fold(format!("on {}\n", list(&placed.nodes)), |mut text, warning| {
                writeln!(text, "  but {warning}").unwrap();
                text
            })
        }
    }
}

fn format_plan(plan: &Plan) -> String {
    let mut text = String::new();
    for Move { hub, partition, nodes, why, .. } in &plan.moves {
        writeln!(text, "{hub}/{partition} to {} ({why:?})", list(nodes)).unwrap();
    }
    for blocked in &plan.blocked {
        let (hub, partition, node) = (blocked.hub, blocked.partition, blocked.node);
        writeln!(text, "{hub}/{partition} stays on {node}: {}", blocked.why).unwrap();
    }
    text
}

/// Applies moves one at a time until none remain.
fn settle(machine: &mut Machine, absent: &UnresponsiveNodes) -> String {
    let mut text = String::new();
    for _ in 0..100 {
        let Layout { nodes, hubs, placements } = layout(machine);
        let (nodes, hubs, placements) = (&nodes, &hubs, &placements);
        let changing = &BTreeSet::new();
        let plan = next_moves(Cluster { nodes, hubs, placements, changing, absent }, 1);
        text.push_str(&format_plan(&plan));
        let Some(step) = plan.moves.into_iter().next() else { return text };
        let command = Command::PlaceReplicas(PlaceReplicas {
            hub: step.hub.0,
            partition: step.partition.0,
            version: step.version,
            nodes: step.nodes.iter().map(|node| node.0).collect(),
        });
        assert!(matches!(machine.apply(command), Reply::Placement(_)));
    }
    panic!("moves do not terminate");
}

fn seen(fault_tolerance: &FaultTolerance) -> String {
    let mut text = String::new();
    for level in &fault_tolerance.levels {
        let fatal = level.domains.iter().filter(|loss| !loss.stops.is_empty());
        let fatal: Vec<&str> = fatal.map(|loss| loss.domain.as_str()).collect();
        let (count, pairs) = (level.domains.len(), level.pairs);
        let (survived, survived_pairs) = (count - fatal.len(), level.pairs_survived);
        write!(text, "{}: {survived} of {count}, of two {survived_pairs} of {pairs}", level.level).unwrap();
        writeln!(text, "{}", if fatal.is_empty() { String::new() } else { format!(", not {fatal:?}") })
            .unwrap();
    }
    for group in &fault_tolerance.groups {
        writeln!(text, "{}/{} stops after {}", group.hub, group.partition, group.losses).unwrap();
    }
    text
}
