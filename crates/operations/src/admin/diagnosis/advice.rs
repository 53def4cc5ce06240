//! Derives the next steps. Waiting comes first, and a step is offered only if it can work in the current state.

use std::collections::BTreeMap;
use std::path::Path;

use api::NextStep;
use engine::catalog::recovery::{RecoveryJob, RecoveryStage, Trigger};
use engine::catalog::{CATALOG, PlacementView};
use engine::id::{Lineage, PartitionId};
use engine::recovery::{Condition, Refusal, Survivors};
use node::cluster::outages::Quorum;
use runtime::config::Config;

use super::partitions::Survey;
use super::{group_of, is_under_recovery, node_name};
use crate::admin::lookup::hub_name;

const WAIT: &str = "Wait, and bring the missing nodes or the network back. If they return with their data, service \
    resumes and nothing is lost. Ask another node too: this one may be the one that is cut off.";
const INSPECT: &str =
    "Find out why replicas on running nodes have stopped. Repair the cause and restart those nodes.";
const END_RECOVERY: &str = "Enough replicas survive, but some stopped during a write. Only if the missing nodes are \
    permanently lost, stop each node that reports OL-5005 and run this on it. It explains the risk.";
const RECOVER_ALONE: &str = "Only if the missing nodes are permanently lost: stop this node and plan a recovery. The \
    plan changes nothing and shows what may be lost.";
const RECOVER_SEVERAL: &str = "Only if the missing nodes are permanently lost: stop all surviving nodes, inspect each, \
    and pass the reports to `outlast cluster recover plan`.";
const RESTORE_CLUSTER: &str = "No reachable node has a catalog replica. `outlast cluster recover` can rebuild it from \
    the survivors' caches. Otherwise create a new cluster and restore it from a backup.";
const RECOVER_PARTITIONS: &str = "Only if the missing replicas are permanently lost: preview a recovery, then repeat it without --dry-run.";
const NO_LEASE: &str = "The catalog has a leader, but most seed nodes are down, so node leases expire. Bring them back. \
    If a surviving node was being drained, resume it and join a new node.";

fn word(path: &Path) -> String {
    api::shell_word(&std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy())
}

/// The flag that names a node's configuration file, if it has one.
pub(crate) fn config_flag(config: &Config) -> String {
    config.file.as_ref().map(|file| format!("--config {}", word(file))).unwrap_or_default()
}

/// The flags with which a command on a node's machine finds its data and its settings.
pub(crate) fn node_flags(config: &Config) -> String {
    format!("--data {} {}", word(&config.node.data_dir), config_flag(config)).trim_end().to_owned()
}

pub(crate) fn step(advice: &str, command: impl Into<Option<String>>) -> NextStep {
    NextStep { advice: advice.to_owned(), command: command.into() }
}

pub(crate) fn for_removed_node() -> NextStep {
    let advice = "This node was removed, and the cluster continues without it. Ask one of its current nodes.";
    step(advice, "outlast explain OL-5017".to_owned())
}

pub(super) fn for_duplicate() -> NextStep {
    let advice = "The peers are running, but reject this node because another process has its identity. Ask one of them.";
    step(advice, "outlast explain OL-5015".to_owned())
}

pub(super) fn next_steps(
    survey: &Survey<'_>,
    leaderless: &[&PlacementView],
    open: &[RecoveryJob],
    config: &Config,
) -> Vec<NextStep> {
    let (layout, mut steps) = (survey.layout, Vec::from_iter(open.iter().map(of_recovery)));
    let mut lost = leaderless.to_vec();
    lost.retain(|it| survey.quorum(it) == Quorum::Missing && !is_under_recovery(open, group_of(it)));
    let Some(first) = lost.first() else {
        let is_unexplained = steps.is_empty() && (!leaderless.is_empty() || layout.placements.is_empty());
        steps.extend(is_unexplained.then(|| without_quorum_loss(survey)));
        return steps;
    };
    if layout.absent.nodes.is_empty() {
        let dump = hub_name(layout, first.hub)
            .map(|hub| format!("outlast partition dump {hub} {}", first.partition));
        steps.push(step(INSPECT, dump));
    } else {
        steps.push(step(WAIT, None));
    }
    if lost.iter().all(|placement| lacks_only_verified_tails(survey, placement)) {
        steps.push(step(END_RECOVERY, format!("outlast doctor --force-end-recovery {}", node_flags(config))));
    } else if first.hub == CATALOG {
        steps.push(of_catalog(survey, first, config));
    } else if !layout.nodes.is_empty() {
        steps.extend(of_partitions(survey, &lost));
    }
    steps
}

fn without_quorum_loss(survey: &Survey<'_>) -> NextStep {
    let (layout, catalog) = (survey.layout, (CATALOG, PartitionId(0)));
    let seeds = layout.placement(catalog.0, catalog.1).map_or(&[][..], |it| &it.replicas);
    let down = seeds.iter().filter(|seed| layout.absent.is_silent(seed.node)).count();
    if layout.leaders.contains_key(&catalog) && 2 * down >= seeds.len() {
        return step(NO_LEASE, "outlast node list".to_owned());
    }
    let advice =
        "Wait: elections and startup take a few seconds. If this lasts, look for full or stalled disks.";
    step(advice, "outlast health show".to_owned())
}

fn lacks_only_verified_tails(survey: &Survey<'_>, placement: &PlacementView) -> bool {
    let mut replicas = survey.collected.of(group_of(placement)).to_vec();
    for replica in replicas.iter_mut().filter(|it| it.condition() == Condition::Recovering) {
        replica.set_condition(Condition::Intact);
    }
    let lineage = replicas.iter().map(|it| it.lineage).max();
    lineage.is_some_and(|lineage| Survivors::new(Lineage(lineage), &replicas, None).has_quorum())
}

fn has_no_data(survey: &Survey<'_>, placement: &PlacementView) -> bool {
    survey.collected.unanswered.is_empty()
        && matches!(survey.collected.survivors(placement).plan(), Err(Refusal::NoData | Refusal::OnlyWitness))
}

fn of_catalog(survey: &Survey<'_>, catalog: &PlacementView, config: &Config) -> NextStep {
    if has_no_data(survey, catalog) {
        return step(RESTORE_CLUSTER, restore_hint(survey, config));
    }
    let layout = survey.layout;
    let unreachable = layout.absent.nodes.keys().filter(|node| !layout.absent.failed.contains(node));
    recover_catalog(
        config,
        &Vec::from_iter(unreachable.map(|node| node_name(layout, *node))),
        layout.nodes.len(),
    )
}

/// The command that prints the steps of a restore, or that rebuilds the catalog if no backup is known.
fn restore_hint(survey: &Survey<'_>, config: &Config) -> String {
    match survey.layout.hubs.iter().find(|it| it.deleted.is_none() && it.backup.is_enabled()) {
        Some(hub) => format!("outlast cluster restore --from {}", api::shell_word(&hub.backup.url)),
        None => format!("outlast cluster recover inspect {} --out report.json", node_flags(config)),
    }
}

/// The first step of an offline recovery from the loss of the `dead` among so many nodes.
pub(crate) fn recover_catalog(config: &Config, dead: &[String], nodes: usize) -> NextStep {
    let flags = node_flags(config);
    if dead.is_empty() || dead.len() + 1 < nodes {
        return step(RECOVER_SEVERAL, format!("outlast cluster recover inspect {flags} --out report.json"));
    }
    let dead = api::shell_word(&dead.join(","));
    step(
        RECOVER_ALONE,
        format!("outlast cluster recover plan {flags} --dead {dead} --accept-single-copy --out plan.json"),
    )
}

fn of_partitions(survey: &Survey<'_>, lost: &[&PlacementView]) -> Vec<NextStep> {
    let mut hubs: BTreeMap<_, Vec<&PlacementView>> = BTreeMap::new();
    for placement in lost {
        hubs.entry(hub_name(survey.layout, placement.hub).unwrap_or_default()).or_default().push(placement);
    }
    let of_hub = |(hub, lost): (String, Vec<&PlacementView>)| {
        if let Some(empty) = lost.iter().find(|it| has_no_data(survey, it) && !survey.has_backup(it)) {
            let why = "no reachable node has its data and the hub has no backup";
            return step(&format!("{hub}/{} needs one of its nodes back: {why}.", empty.partition), None);
        }
        let numbers = Vec::from_iter(lost.iter().map(|it| it.partition.to_string())).join(" ");
        step(RECOVER_PARTITIONS, format!("outlast partition recover {hub} {numbers} --dry-run"))
    };
    hubs.into_iter().map(of_hub).collect()
}

fn of_recovery(job: &RecoveryJob) -> NextStep {
    let RecoveryJob { id, name: hub, blocked, .. } = job;
    let (state, command) = if job.stage() == RecoveryStage::AwaitingDecision && job.decision.is_some() {
        (
            "is frozen until the hub is restored, as was decided".to_owned(),
            format!("outlast recovery decide {hub} restore"),
        )
    } else if job.stage() == RecoveryStage::AwaitingDecision {
        let other = if job.backup.is_enabled() {
            ", or decide `restore` to replace the hub from its backup"
        } else {
            ""
        };
        let missed = match job.trigger() == Trigger::Offline {
            true => ", which names any newer backup than the survivors' data",
            false => "",
        };
        let state = format!(
            "is frozen because data loss is {}. Read `outlast recovery show {id}`{missed}, then keep what survived{other}",
            job.loss()
        );
        (state, format!("outlast recovery decide {hub} keep"))
    } else if job.stage() == RecoveryStage::AwaitingApproval {
        ("needs a new plan".to_owned(), super::plan_again(job))
    } else {
        ("is running".to_owned(), format!("outlast recovery show {id}"))
    };
    let cause = if blocked.is_empty() { String::new() } else { format!(" Blocked: {blocked}") };
    step(&format!("Recovery {id} of hub {hub} {state}.{cause}"), command)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use engine::catalog::placement::UnresponsiveNode;
    use engine::id::NodeId;
    use engine::recovery::{Evidence, Membership, Position};
    use node::replicas::evidence::Collected;
    use node::testing::layout::layout;
    use runtime::config::{Loader, Profile};

    use super::*;

    /// The step after waiting, if only the first of a group's three replicas survive, in these conditions.
    fn last_resort(group: usize, survivors: &[Condition]) -> NextStep {
        let (mut layout, mut collected) = (layout(), Collected::default());
        layout.placements[0].replicas = layout.placements[1].replicas.clone();
        let absence = UnresponsiveNode { since: Duration::ZERO, replaced_at: None };
        layout.absent.nodes.extend((1..=3).skip(survivors.len()).map(|node| (NodeId(node), absence)));
        let reports = (1..).zip(survivors).map(|(id, condition)| Evidence {
            node: id,
            replica: id,
            lineage: 1,
            last: Position { term: 1, index: 1 },
            condition: (*condition).into(),
            memberships: vec![Membership { voters: vec![1, 2, 3], ..Membership::default() }],
            ..Evidence::default()
        });
        collected.replicas.insert(group_of(&layout.placements[group]), reports.collect());
        let survey = Survey { layout: &layout, collected, lost: BTreeMap::new() };
        let loader = Loader::new(Profile::Serve).flag("--data", "node.data_dir", "/it's data");
        let config = Config { file: Some("/o.toml".into()), ..loader.load().unwrap().config };
        let steps = next_steps(&survey, &[&layout.placements[group]], &[], &config);
        assert_eq!((steps.len(), &steps[0]), (2, &step(WAIT, None)));
        steps[1].clone()
    }

    #[test]
    fn the_last_resort_depends_on_what_survives() {
        use Condition::{Intact, Recovering, Unusable};
        for (group, survivors, command) in [
            (
                0,
                &[Intact][..],
                r"outlast cluster recover plan --data '/it'\''s data' --config /o.toml --dead n2,n3",
            ),
            (0, &[Intact, Unusable], "outlast cluster recover inspect"),
            (0, &[Unusable], "outlast cluster recover inspect"),
            (0, &[Intact, Recovering], "outlast doctor --force-end-recovery"),
            (1, &[Recovering], "outlast partition recover orders 0 --dry-run"),
        ] {
            let step = last_resort(group, survivors);
            assert!(step.command.as_ref().unwrap().starts_with(command), "{survivors:?}: {step:?}");
        }
        assert_eq!(last_resort(1, &[]).command, None, "nothing to recover from");
    }
}
