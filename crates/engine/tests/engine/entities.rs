//! Entities at their limits, in cases too long for a transcript.

use engine::event::*;
use engine::id::{EntityId, Epoch, LeaseEpoch, Lineage};
use engine::limits;
use engine::partition::command::*;
use engine::partition::effect::{Effect, Effects};
use engine::partition::view;

use crate::support::{LEASE, LINEAGE, Machine, Memory};

fn section(number: usize) -> Section {
    Section { instance: format!("holder-{number}"), execution: "e".to_owned(), id: "s".to_owned() }
}

fn request(number: usize) -> LockEntities {
    LockEntities { section: section(number), entities: vec!["@lock@1".to_owned()], ..LockEntities::default() }
}

/// Messages of another partition, in order.
struct Peer {
    machine: Machine,
    sent: u64,
}

impl Peer {
    fn send(&mut self, bodies: impl Iterator<Item = MessageBody>) -> Effects {
        let messages: Vec<Message> = bodies.map(|body| Message { body: Some(body) }).collect();
        let first = self.sent + 1;
        self.sent += u64::try_from(messages.len()).unwrap();
        let command = ReceiveMessages {
            from: 9,
            from_lineage: LINEAGE,
            to_lineage: LINEAGE,
            first,
            messages,
            from_index: 0,
        };
        let effects = self.machine.apply(Command::ReceiveMessages(command)).0;
        self.machine.check();
        effects
    }
}

#[test]
fn cancelled_lock_requests_are_skipped_a_page_at_a_time() {
    let mut peer = Peer { machine: Machine::led(Memory::Forgets), sent: 0 };
    let count = 2 * limits::CASCADE_ROWS_MAX + 5;
    peer.send((0..=count).map(|number| MessageBody::LockEntities(request(number))));
    let cancel = |number| MessageBody::CancelLocks(CancelLocks { request: request(number) });
    peer.send((1..count).map(cancel));
    let unlock = UnlockEntity { entity: "@lock@1".to_owned(), section: section(0) };
    let messages = vec![Message { body: Some(MessageBody::UnlockEntity(unlock.clone())) }];
    let first = peer.sent + 1;
    let page = ReceiveMessages {
        from: 9,
        from_lineage: LINEAGE,
        to_lineage: LINEAGE,
        first,
        messages,
        from_index: 0,
    };
    let rounds = peer.machine.rounds_of(&Command::ReceiveMessages(page));
    assert!(rounds < 20, "{rounds}");
    // Further messages in the same entry skip no more requests.
    let behind = (count + 1..count + 4).map(|number| MessageBody::LockEntities(request(number)));
    let mut effects = peer.send(std::iter::once(MessageBody::UnlockEntity(unlock)).chain(behind));
    let mut pages = 0;
    loop {
        let advance = effects.iter().find_map(|effect| match effect {
            Effect::FollowUp(command) => match &**command {
                Command::AdvanceEntity(advance) => Some(advance.clone()),
                _ => None,
            },
            _ => None,
        });
        let outstanding = peer.machine.outstanding();
        let Some(advance) = advance else { break };
        let again = Effect::follow_up(Command::AdvanceEntity(advance.clone()));
        assert!(outstanding.contains(&again), "a new leader resumes it");
        pages += 1;
        effects = peer.machine.apply(Command::AdvanceEntity(advance)).0;
        peer.machine.check();
    }
    assert_eq!(pages, 2);
    let locks = peer.machine.submit(|rows| view::locks(rows, None, 10));
    assert_eq!(locks.len(), 1);
    assert_eq!(locks[0].holder.section, section(count));
}

#[test]
fn many_locks_are_read_in_as_few_rounds_as_one() {
    let mut peer = Peer { machine: Machine::led(Memory::Forgets), sent: 0 };
    // The first section for each entity gets its lock, and the second waits.
    for (sections, waiters, rounds) in [(0..20, 0, 3), (20..40, 1, 4)] {
        peer.send(sections.map(|number| {
            let entities = vec![format!("@lock@{}", number % 20)];
            MessageBody::LockEntities(LockEntities { entities, ..request(number) })
        }));
        assert_eq!(peer.machine.rounds(|rows| view::locks(rows, None, 100)), rounds);
        let locks = peer.machine.submit(|rows| view::locks(rows, None, 100));
        assert_eq!(locks.iter().map(|lock| lock.waiters.len()).collect::<Vec<_>>(), [waiters; 20]);
    }
}

/// The backlog after each entry, for an entity that gets stuck on the first of its lock holder's `calls`. `then`
/// arrives while that batch is in flight.
fn backlogs_when_stuck(calls: usize, then: Option<MessageBody>) -> Vec<usize> {
    let mut peer = Peer { machine: Machine::led(Memory::Forgets), sent: 0 };
    let id = EntityId::parse("@lock@1").unwrap();
    let entity = id.as_str().to_owned();
    let kind = Some(EventKind::EntityOperationCalled(EntityOperationCalled {
        parent_instance_id: Some(section(0).instance),
        parent_execution_id: Some(section(0).execution),
        ..EntityOperationCalled::default()
    }));
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind });
    let call = MessageBody::EntityOperation(EntityOperation { entity: entity.clone(), event });
    peer.send([MessageBody::LockEntities(request(0)), call.clone()].into_iter());
    let epoch = Epoch { lineage: Lineage(LINEAGE), lease: LeaseEpoch(LEASE), term: 1 };
    let batch = peer.machine.submit(|rows| view::batch(rows, &id, epoch)).unwrap();
    peer.send(std::iter::repeat_n(call, calls - 1).chain(then));
    let (execution, turn, reason) = (batch.execution, batch.turn, "no worker".to_owned());
    let stuck = MarkEntityStuck { entity, execution, turn, delivered: 1, reason };
    let (mut next, mut backlogs) = (Some(Command::MarkEntityStuck(stuck)), Vec::new());
    while let Some(command) = next {
        next = peer.machine.apply(command).0.into_iter().find_map(|effect| match effect {
            Effect::FollowUp(next) if matches!(*next, Command::AdvanceEntity(_)) => Some(*next),
            _ => None,
        });
        peer.machine.check();
        let found = peer.machine.submit(|rows| view::entity(rows, &id, false));
        backlogs.push(found.map_or(0, |found| usize::try_from(found.backlog).unwrap()));
    }
    backlogs
}

#[test]
fn the_calls_of_a_stuck_entitys_holder_fail_a_page_at_a_time() {
    let page = limits::CASCADE_ROWS_MAX;
    assert_eq!(backlogs_when_stuck(1 + 2 * page + 5, None), [page + 5, 5, 0]);
}

#[test]
fn calls_to_a_stuck_entity_fail_even_after_the_caller_unlocks_it() {
    let unlock = UnlockEntity { entity: "@lock@1".to_owned(), section: section(0) };
    assert_eq!(backlogs_when_stuck(2, Some(MessageBody::UnlockEntity(unlock))).last(), Some(&0));
}

fn signal(bytes: usize) -> Command {
    let kind = EventKind::EntityOperationSignaled(EntityOperationSignaled {
        operation: "add".to_owned(),
        input: Some("x".repeat(bytes)),
        ..EntityOperationSignaled::default()
    });
    let event = Box::new(HistoryEvent { event_id: -1, timestamp: None, kind: Some(kind) });
    Command::SignalEntity(SignalEntity {
        entity: "@counter@a".to_owned(),
        request: None,
        event,
        is_call: false,
        caller: String::new(),
    })
}

fn batch_of(machine: &mut Machine) -> usize {
    let epoch = Epoch { lineage: Lineage(LINEAGE), lease: LeaseEpoch(LEASE), term: 1 };
    let id = EntityId::parse("@counter@a").unwrap();
    machine.submit(|rows| view::batch(rows, &id, epoch)).map_or(0, |batch| batch.operations.len())
}

#[test]
fn a_batch_is_bounded_by_operations_and_by_bytes() {
    let mut machine = Machine::led(Memory::Keeps);
    let count = limits::BATCH_OPERATIONS_MAX;
    (1..count).for_each(|_| drop(machine.apply(signal(1))));
    assert_eq!(batch_of(&mut machine), count - 1);
    machine.apply(signal(1));
    assert_eq!(batch_of(&mut machine), count);
    machine.apply(signal(1));
    assert_eq!(batch_of(&mut machine), count);

    let mut machine = Machine::led(Memory::Keeps);
    machine.apply(signal(limits::VALUE_BYTES_MAX));
    machine.apply(signal(1));
    assert_eq!(batch_of(&mut machine), 1, "a large one goes alone");
}

#[test]
fn the_cost_of_a_signal_is_independent_of_the_backlog() {
    let mut machine = Machine::led(Memory::Keeps);
    let written = |machine: &mut Machine| {
        let (_, writes) = machine.apply(signal(100));
        writes.iter().map(|(_, value)| value.as_ref().map_or(0, bytes::Bytes::len)).sum::<usize>()
    };
    let early: usize = (0..500).map(|_| written(&mut machine)).sum();
    (0..2_000).for_each(|_| drop(machine.apply(signal(100))));
    let late: usize = (0..500).map(|_| written(&mut machine)).sum();
    assert!(late < early + early / 5, "{early} bytes for the first 500, {late} for later ones");
}
