//! The transcript verbs for rolling upgrades.

use engine::catalog::services::{AssignService, ChangeService, Definition, ServiceAction, services};
use engine::catalog::upgrade::{
    Baseline, BeginUpgrade, HOLD_VERB, Member, Phase, Progress, RaiseUnlessHeld, Tally, UpdateUpgrade,
    Upgrade, WorkerBaseline,
};
use engine::catalog::{Audited, Command, RaiseClusterVersion, RecordAuditEvent, cluster_settings};

use crate::catalog::{Line, Machine, numbers};

fn change(line: &Line<'_>) -> ChangeService {
    let definition =
        Definition { command: vec!["run".to_owned()], hub: "orders".to_owned(), ..Definition::default() };
    ChangeService {
        name: line.value("service"),
        revision: line.number("revision"),
        action: ServiceAction::Create.into(),
        definition: Some(Box::new(definition)),
        ..ChangeService::default()
    }
}

fn command(line: &Line<'_>) -> Command {
    let (id, revision, service) = (line.small("id"), line.number("revision"), line.value("service"));
    let (needs_work, lacks_evidence) = (line.number("needs_work") != 0, line.number("lacks_evidence") != 0);
    let progress = Progress { needs_work, lacks_evidence, ..Progress::default() };
    match line.word(1).as_str() {
        "create" => Command::ChangeService(change(line)),
        "assign" => Command::AssignService(AssignService { name: service, revision, nodes: vec![1, 2] }),
        "hold" => {
            let event = RecordAuditEvent { verb: HOLD_VERB.to_owned(), ..RecordAuditEvent::default() };
            let command = Some(Command::RecordAuditEvent(event));
            Command::Audited(Box::new(Audited { by: "ann".to_owned(), command, request: None }))
        }
        "raise" => {
            let raise = RaiseClusterVersion { to: line.small("to"), nodes: Vec::new() };
            Command::RaiseUnlessHeld(RaiseUnlessHeld { raise, checked: line.number("checked") })
        }
        "begin" => {
            let change = (!service.is_empty()).then(|| change(line));
            let workers = line.optional("workers").map(|connected| WorkerBaseline {
                connected,
                unconnected: 1,
                results: vec![Tally { received: 9, succeeded: 7, failed: 1 }],
                names: vec!["charge".to_owned()],
                hubs: vec![1],
            });
            let baseline = Baseline { workers: workers.map(Box::new), ..Baseline::default() };
            Command::BeginUpgrade(Box::new(BeginUpgrade {
                upgrade: Upgrade {
                    id,
                    service,
                    group: line.small("group"),
                    baseline,
                    progress,
                    ..Upgrade::default()
                },
                change,
            }))
        }
        name => {
            let phase = (0..6)
                .find(|it| format!("{:?}", Phase::try_from(*it).expect("a phase")) == name)
                .expect("a phase");
            let upgraded = numbers(&line.value("upgraded"));
            let members =
                [1, 2].map(|node| Member { node, upgraded: upgraded.contains(&node), ..Member::default() });
            let progress = Progress { phase, members: members.into(), ..progress };
            Command::UpdateUpgrade(Box::new(UpdateUpgrade { id, revision, progress, summary: String::new() }))
        }
    }
}

/// Applies a line, and returns the reply, the cluster version and the versions of the first service.
pub(crate) fn run(machine: &mut Machine, line: &Line<'_>) -> String {
    let reply = machine.apply(command(line));
    let service = machine.see(services).first().map(|it| {
        let assigned: Vec<u32> = it.assignments.iter().map(|it| it.version).collect();
        format!(" current={} assigned={assigned:?}", it.current)
    });
    format!(
        "{reply:?} edition={}{}\n",
        machine.see(cluster_settings).cluster_version(),
        service.unwrap_or_default()
    )
}
