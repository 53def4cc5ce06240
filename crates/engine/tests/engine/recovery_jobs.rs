//! The recovery job in the catalog, and the channel repairs that it applies to partitions.

use engine::catalog::recovery::{
    AdoptedTable, CursorReport, LineageStart, PartitionRecovery, RecoveryJob, RecoveryStage, RecoveryStep,
    SealReport, Selection, Selections, Task, recoveries,
};
use engine::catalog::{self, Refusal, Reply};
use engine::id::{HubId, NodeId, PartitionId};
use engine::partition::command::{AcknowledgeMessages, Command, Message, ReceiveMessages};
use engine::partition::maintenance::{
    self, ChannelRepair, Cursors, Operation, ParkedId, PeerRecovered, RecoverLineage, ResolveParked,
    Sequences,
};
use engine::recovery::{Evidence, Loss, Position};

use crate::catalog::{Line, Machine as Catalog};
use crate::script::Script;
use crate::support::{Machine, Memory};

const OUTDATED: Reply = Reply::Refused(Refusal::PlanOutdated);

fn cluster() -> Catalog {
    let mut catalog = Catalog::default();
    let nodes = ["register a join=1", "register b join=2", "register c join=3"];
    for line in ["raise-edition 5"]
        .into_iter()
        .chain(nodes)
        .chain(["create-hub orders partitions=2 nodes=1,2,3;1,2,3"])
    {
        assert!(!matches!(catalog.apply(Line::of(line).command()), Reply::Refused(_)), "{line}");
    }
    catalog
}

fn selection(founder: u64, index: u64) -> Selection {
    Selection { founder, last: Position { term: 1, index }, ..Selection::default() }
}

fn begin(catalog: &mut Catalog, lineage: u64, partition: u32) -> Reply {
    let partitions = vec![PartitionRecovery::planned(partition, selection(1, 10))];
    let job = RecoveryJob { hub: 1, lineage, partitions, survivors: vec![1], ..RecoveryJob::default() };
    catalog.apply(catalog::Command::BeginRecovery(Box::new(job)))
}

fn advance(catalog: &mut Catalog, steps: impl IntoIterator<Item = RecoveryStep>) -> RecoveryJob {
    for step in steps {
        let update = catalog.see(recoveries).pop().unwrap().update(step);
        assert_eq!(catalog.apply(update.clone().into()), Reply::Noted, "{update:?}");
    }
    catalog.see(recoveries).pop().unwrap()
}

/// A node reports its replica, which ends at `index` and is selected.
fn select(node: u64, index: u64) -> [RecoveryStep; 2] {
    [
        RecoveryStep::Sealed(SealReport { node, replicas: [(0, Evidence::default())].into() }),
        RecoveryStep::Selected(Selections { partitions: vec![selection(node, index)] }),
    ]
}

/// Partition 1 has seen three of its messages acknowledged that the staged partition 0 lacks.
fn stage() -> [RecoveryStep; 3] {
    let cursors = vec![Cursors { sent: 3, acknowledged: 3, ..Cursors::default() }];
    let healthy = CursorReport { partition: 1, cursors, complete_until: None };
    [RecoveryStep::Fenced(()), RecoveryStep::Cursors(healthy), RecoveryStep::Cursors(CursorReport::default())]
}

#[test]
fn a_worse_result_waits_for_a_new_plan_that_covers_the_sealed_partitions() {
    let mut catalog = cluster();
    assert_eq!(begin(&mut catalog, 2, 0), Reply::Noted);
    let job = advance(&mut catalog, select(1, 9));
    assert_eq!((job.stage(), job.tasks(NodeId(1), true)), (RecoveryStage::AwaitingApproval, Vec::new()));
    let place = Line::of("place 1 partition=0 version=1 nodes=1,2").command();
    assert_eq!(catalog.apply(place), Reply::Refused(Refusal::PlacementMoved));
    assert_eq!([begin(&mut catalog, 2, 0), begin(&mut catalog, 3, 1)], [OUTDATED, OUTDATED]);
    assert_eq!(begin(&mut catalog, 3, 0), Reply::Noted);
    let stages = Vec::from_iter(catalog.see(recoveries).iter().map(RecoveryJob::stage));
    assert_eq!(stages, [RecoveryStage::Superseded, RecoveryStage::Sealing]);
}

#[test]
fn a_node_that_returns_before_the_founding_restarts_the_selection() {
    let (mut catalog, adopted) = (cluster(), RecoveryStep::Adopted(AdoptedTable::default()));
    begin(&mut catalog, 2, 0);
    let first = advance(&mut catalog, select(1, 10).into_iter().chain(stage()));
    assert_eq!(first.tasks(NodeId(2), false), [Task::Seal]);
    advance(&mut catalog, select(2, 15).into_iter().chain(stage()));
    assert_eq!(catalog.apply(first.update(adopted.clone()).into()), OUTDATED);

    let job = advance(&mut catalog, [adopted]);
    assert_eq!((job.stage(), job.loss()), (RecoveryStage::AwaitingDecision, Loss::Certain));
    assert_eq!(job.partitions[0].repairs[0].lost, Some(Sequences { first: 1, last: 3 }));
    assert_eq!(catalog.apply(job.update(RecoveryStep::Replicated(())).into()), OUTDATED);
    let placement = catalog.see(|rows| catalog::placement(rows, HubId(1), PartitionId(0)));
    assert_eq!(placement.founded, Some(LineageStart { lineage: 2, index: 16 }));
    assert_eq!(
        (placement.replicas[0].node, placement.first),
        (NodeId(2), vec![placement.replicas[0].replica])
    );
}

/// A partition with four unacknowledged events for itself in its outbox.
fn sender() -> Machine {
    let (mut script, mut machine) = (Script::new(), Machine::new(Memory::Forgets));
    for line in
        ["start a", "turn a", "answer a : send 1 b one ; send 2 c two ; send 3 d three ; send 4 e four"]
    {
        script.run(line);
    }
    (machine.store, machine.id.index) = (script.rows().collect(), 10);
    machine
}

#[test]
fn tail_messages_that_the_peer_may_have_are_parked_until_resent_or_dropped() {
    let mut machine = sender();
    let own = Cursors { committed: 2, ..machine.submit(maintenance::cursors)[0] };
    let peer = |received| Cursors { received, ..Cursors::default() };
    assert_eq!(ChannelRepair::between(own, peer(2), Loss::Possible), None);
    assert_eq!(ChannelRepair::between(own, peer(4), Loss::Impossible), None);
    let repairs = Vec::from_iter(ChannelRepair::between(own, peer(6), Loss::Possible));
    machine.apply(
        Operation::Recover(RecoverLineage { lineage: 2, lineages: vec![2], repairs, ..Default::default() })
            .into(),
    );

    let parked = machine.submit(|rows| maintenance::parked_messages(rows, ParkedId::default()));
    assert_eq!(Vec::from_iter(parked.iter().map(|it| (it.id.sequence, &*it.target))), [(3, "d"), (4, "e")]);
    for (id, resend) in [(parked[0].id, true), (parked[0].id, true), (parked[1].id, false)] {
        machine.apply(Operation::ResolveParked(ResolveParked { id, resend }).into());
        machine.check();
    }
    let cursors = machine.submit(maintenance::cursors)[0];
    assert_eq!((cursors.acknowledged, cursors.sent), (6, 7));
    assert_eq!(machine.submit(|rows| maintenance::parked_messages(rows, ParkedId::default())), []);
}

#[test]
fn only_the_new_lineage_of_a_recovered_peer_moves_the_cursors() {
    let mut machine = sender();
    for lineage in [3, 2] {
        machine.apply(Operation::PeerRecovered(PeerRecovered { peers: vec![0], lineage }).into());
    }
    for (from_lineage, moved) in [(1, 0), (2, 0), (3, 1)] {
        let messages = vec![Message::default()];
        let receive =
            ReceiveMessages { from_lineage, to_lineage: 1, first: 1, messages, ..Default::default() };
        machine.apply(Command::ReceiveMessages(receive));
        machine.apply(Command::AcknowledgeMessages(AcknowledgeMessages {
            from_lineage,
            upto: 1,
            ..Default::default()
        }));
        let cursors = machine.submit(maintenance::cursors)[0];
        assert_eq!((cursors.received, cursors.acknowledged), (moved, moved), "lineage {from_lineage}");
    }
}
