//! Dictionaries and queues: their transcript verbs, and a simulation of concurrent transactions.

use engine::partition::collections::{
    ACTIVE_PROCESS, Item, ItemScan, Kind, Operation, Read, ReadResult, Selection, Transact, Verb, Version,
    read,
};
use engine::partition::command::{Command, HoldSingleton, RaiseEpoch, RequestId};
use engine::partition::effect::{Effect, Refusal, Reply};
use engine::partition::singletons::singleton;

use crate::support::{Machine, Memory, TestRng};
use crate::words::Words;

/// `dictionary/key`, or the name of a queue.
fn operation(verb: Verb, target: &str, value: &str, version: Option<Version>) -> Operation {
    let (name, key) = target.split_once('/').unwrap_or((target, ""));
    let kind = if target.contains('/') { Kind::Dictionary } else { Kind::Queue };
    let (collection, key, value) = (name.to_owned(), key.to_owned(), value.to_owned());
    Operation { verb: verb.into(), kind: kind.into(), collection, key, value, version }
}

/// `transact check:stock/bolts:1.2.0 put:stock/bolts:39 remove:jobs:1.3.0 fence=7`
pub(crate) fn transact(words: &Words, request: Option<RequestId>) -> Command {
    let parse = |word: &str| {
        let mut parts = word.split(':');
        let [verb, target, last] = [(); 3].map(|()| parts.next().unwrap_or(""));
        match verb {
            "put" => operation(Verb::Put, target, last, None),
            "remove" => operation(Verb::Remove, target, "", Version::parse(last)),
            _ => operation(Verb::Check, target, "", Version::parse(last)),
        }
    };
    let operations = (1..).map(|at| words.at(at)).take_while(|it| !it.is_empty()).map(parse).collect();
    Command::Transact(Transact {
        operations,
        request,
        fence: words.get("fence").map(|it| it.parse().unwrap()),
    })
}

fn query(machine: &mut Machine, selection: Selection) -> ReadResult {
    let (request, now) = (Read::from(selection), machine.at);
    machine.submit(|rows| read(rows, &request, now))
}

/// The items of `dictionary/prefix` or of a queue, read in small pages.
fn items(machine: &mut Machine, target: &str) -> Vec<Item> {
    let Operation { kind, collection, key, .. } = operation(Verb::Check, target, "", None);
    let mut scan = ItemScan { kind, collection, prefix: key, limit: 3, ..ItemScan::default() };
    let mut all = Vec::new();
    loop {
        let page = query(machine, Selection::Items(scan.clone()));
        all.extend(page.items);
        scan.after = page.next;
        if scan.after.is_none() {
            return all;
        }
    }
}

/// `items stock/`
pub(crate) fn show(machine: &mut Machine, target: &str) -> String {
    let shown = items(machine, target).into_iter().map(|it| format!("{} at {}", it.value, it.version));
    format!("[{}]\n", Vec::from_iter(shown).join(", "))
}

fn commit(machine: &mut Machine, transaction: Transact) -> Reply {
    match machine.apply(Command::Transact(transaction)).0.into_iter().next() {
        Some(Effect::Reply(reply)) => reply,
        other => panic!("expected a reply: {other:?}"),
    }
}

fn acquire(machine: &mut Machine, holder: &str) -> u64 {
    let (name, holder, now) = (ACTIVE_PROCESS.to_owned(), holder.to_owned(), machine.at);
    machine.apply(Command::HoldSingleton(HoldSingleton { name, request: None, holder, seconds: 1 }));
    machine.submit(|rows| singleton(rows, ACTIVE_PROCESS, now)).unwrap().number
}

/// A transfer, an enqueue, or a move from one queue to another, based on the current state.
fn prepare(machine: &mut Machine, rng: &mut TestRng, step: u64) -> Vec<Operation> {
    let mut operations = Vec::new();
    match (rng.below(3), items(machine, "jobs").first()) {
        (0, _) => {
            let from = rng.below(4);
            for (account, amount) in [(from, -5), ((from + 1) % 4, 5)] {
                let target = format!("accounts/{account}");
                let old = items(machine, &target).pop();
                let balance = old.as_ref().map_or(0, |it| it.value.parse::<i64>().unwrap()) + amount;
                operations.push(operation(Verb::Check, &target, "", old.map(|it| it.version)));
                let verb = if balance == 0 { Verb::Remove } else { Verb::Put };
                operations.push(operation(verb, &target, &balance.to_string(), None));
            }
        }
        (1, Some(head)) => operations.extend([
            operation(Verb::Remove, "jobs", "", Some(head.version)),
            operation(Verb::Put, "done", &head.value, None),
        ]),
        _ => operations.push(operation(Verb::Put, "jobs", &step.to_string(), None)),
    }
    operations
}

/// Delays, reorders and duplicates transactions, while leaders and active processes change.
fn simulate(seed: u64) {
    let memory = if seed.is_multiple_of(2) { Memory::Keeps } else { Memory::Forgets };
    let (machine, mut rng) = (&mut Machine::led(memory), TestRng::new(seed));
    let (mut active, mut in_flight, mut enqueued) = (acquire(machine, "first"), Vec::new(), Vec::new());
    for step in 1..300 {
        let request = Some(RequestId { source: "gateway".to_owned(), counter: step });
        in_flight.push(Transact {
            operations: prepare(machine, &mut rng, step),
            request,
            fence: Some(active),
        });
        if rng.chance(3) {
            machine.at = machine.at.plus(std::time::Duration::from_secs(1));
            active = acquire(machine, &step.to_string());
        }
        while in_flight.len() > rng.below(5) {
            let sent = in_flight.swap_remove(rng.below(in_flight.len()));
            let reply = commit(machine, sent.clone());
            assert_eq!(reply == Reply::Refused(Refusal::Fenced), sent.fence != Some(active), "seed {seed}");
            if let ([enqueue], Reply::Done) = (sent.operations.as_slice(), &reply) {
                enqueued.push(enqueue.value.clone());
            }
            if rng.chance(10) {
                machine.fail_over();
                assert_eq!(commit(machine, sent), reply, "seed {seed}");
            }
        }
    }
    let total: i64 = items(machine, "accounts/").iter().map(|it| it.value.parse::<i64>().unwrap()).sum();
    let queued = [items(machine, "done"), items(machine, "jobs")].concat();
    assert_eq!((total, Vec::from_iter(queued.into_iter().map(|it| it.value))), (0, enqueued), "seed {seed}");
    for (kind, suffix) in [(Kind::Dictionary, "/"), (Kind::Queue, "")] {
        let scan = ItemScan { kind: kind.into(), limit: 9, ..ItemScan::default() };
        for summary in query(machine, Selection::Collections(scan)).collections {
            let all = items(machine, &format!("{}{suffix}", summary.name));
            let bytes: usize = all.iter().map(|it| it.value.len()).sum();
            assert_eq!((summary.count, summary.bytes), (all.len() as u64, bytes as u64), "seed {seed}");
        }
    }
    machine.check();
}

#[test]
fn transfers_keep_their_total_and_items_are_consumed_once_in_order() {
    (0..10).for_each(simulate);
}

#[cfg(debug_assertions)]
#[test]
fn the_simulation_finds_each_seeded_bug() {
    use engine::mutants::{
        CONFLICT_KEEPS_EARLIER_WRITES, QUEUE_HEAD_UNCHECKED, STALE_PROCESS_COMMITS, activate,
    };
    for bug in [STALE_PROCESS_COMMITS, CONFLICT_KEEPS_EARLIER_WRITES, QUEUE_HEAD_UNCHECKED] {
        activate(Some(bug)).unwrap();
        assert!(std::panic::catch_unwind(|| (0..10).for_each(simulate)).is_err(), "{bug}");
    }
    activate(None).unwrap();
}

#[test]
fn a_new_lineage_ends_the_active_role() {
    let machine = &mut Machine::led(Memory::Forgets);
    let old = acquire(machine, "a");
    let fenced = Transact { fence: Some(old), ..Transact::default() };
    assert_eq!(commit(machine, fenced.clone()), Reply::Unchanged);
    machine.apply(Command::RaiseEpoch(RaiseEpoch { lineage: 2, lease: 1, ..RaiseEpoch::default() }));
    assert_eq!(commit(machine, fenced), Reply::Refused(Refusal::Fenced));
    assert!(acquire(machine, "a") > old);
}
