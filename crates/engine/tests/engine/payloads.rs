//! Large payloads in transcripts and random histories, and their cost.
//!
//! In a transcript, `big.a12` is the payload uploaded by `part a 12 …`: the letter 12 times, with a hash of the letter
//! 32 times.

use std::fmt::Write as _;

use bytes::Bytes;
use engine::event::{Action, ActionKind, CompleteOrchestration, ScheduleTask};
use engine::id::{Epoch, InstanceId, LeaseEpoch, Lineage};
use engine::partition::command::*;
use engine::partition::effect::{Effect, Refusal, Reply};
use engine::partition::view::{self, PayloadView};
use engine::payload::{PayloadHash, Reference, packed};
use engine::rows::WriteSet;

use crate::random::World;
use crate::support::{LINEAGE, Machine, Memory};
use crate::words::Words;

fn reference(letter: u8, bytes: u32) -> Reference {
    Reference { hash: PayloadHash([letter; 32]), bytes }
}

/// Replaces a transcript's `big.` placeholder with a reference.
pub(crate) fn name(text: &mut String) {
    let Some(spec) = text.strip_prefix("big.") else { return };
    let (letter, bytes) = spec.split_at(1);
    *text = reference(letter.as_bytes()[0], bytes.parse().unwrap()).to_text();
}

pub(crate) fn store(letter: u8, bytes: u32, range: std::ops::Range<u32>, keep_ms: u64) -> Command {
    Command::StorePayload(StorePayload {
        hash: Bytes::from(vec![letter; 32]),
        bytes,
        offset: range.start,
        part: Bytes::from(vec![letter; range.len()]),
        keep_ms,
    })
}

/// `part a 12 0 5`: letters 0 to 5 of a 12-letter payload.
pub(crate) fn part(words: &Words) -> Command {
    let number = |position| words.at(position).parse::<u32>().unwrap();
    store(words.at(1).as_bytes()[0], number(2), number(3)..number(4), words.number("keep", 1_000))
}

pub(crate) fn list(payloads: &[PayloadView]) -> String {
    let mut output = String::new();
    for payload in payloads {
        let letter = char::from(payload.hash.0[0]);
        let PayloadView { bytes, stored, references, .. } = payload;
        writeln!(output, "{letter}: {stored} of {bytes} bytes, named {references} times").unwrap();
    }
    if output.is_empty() { "no payloads\n".to_owned() } else { output }
}

impl World {
    /// Uploads a large payload, possibly incompletely, and returns its reference.
    pub(crate) fn payload(&mut self) -> String {
        let letter = *self.dice.pick(b"pqrs");
        let bytes = 300;
        let keep = self.dice.next() % 3_000;
        let upto = if self.dice.chance(90) { bytes } else { 200 };
        for from in (0..upto).step_by(100) {
            self.apply(store(letter, bytes, from..from + 100, keep));
        }
        reference(letter, bytes).to_text()
    }
}

const BYTES: u32 = 3 << 20;
const PART_BYTES: u32 = 512 << 10;

fn upload_payloads(machine: &mut Machine) -> usize {
    let mut written = 0;
    for from in (0..BYTES).step_by(usize::try_from(PART_BYTES).unwrap()) {
        written += bytes_of(&machine.apply(store(b'x', BYTES, from..from + PART_BYTES, 0)).1);
    }
    written
}

pub(crate) fn bytes_of(writes: &WriteSet) -> usize {
    writes.iter().map(|(key, value)| key.as_bytes().len() + value.as_ref().map_or(0, Bytes::len)).sum()
}

pub(crate) fn start(instance: &str, input: &str) -> Command {
    Command::StartOrchestration(StartOrchestration {
        instance: instance.to_owned(),
        execution: "0".repeat(32),
        name: "order".to_owned(),
        input: Some(input.to_owned()),
        ..StartOrchestration::default()
    })
}

pub(crate) fn turn(machine: &mut Machine, id: &InstanceId, bytes_max: usize) -> view::Turn {
    let epoch = Epoch { lineage: Lineage(LINEAGE), lease: LeaseEpoch(1), term: machine.id.term };
    let now = machine.at;
    machine.submit(|rows| view::turn(rows, id, epoch, now, bytes_max)).unwrap()
}

pub(crate) fn answer(machine: &mut Machine, turn: &view::Turn, actions: Vec<Action>) -> WriteSet {
    machine.apply(completion(machine, turn, actions)).1
}

/// The command that [`answer`] applies.
pub(crate) fn completion(machine: &Machine, turn: &view::Turn, actions: Vec<Action>) -> Command {
    Command::CompleteOrchestrationTurn(CompleteOrchestrationTurn {
        instance: turn.instance.as_str().to_owned(),
        execution: turn.execution.to_string(),
        epoch: machine.epoch(),
        turn: turn.turn,
        started_at: turn.started_at.into(),
        delivered: turn.delivered,
        actions,
        ..CompleteOrchestrationTurn::default()
    })
}

#[test]
fn each_byte_of_a_large_payload_is_written_once() {
    let mut machine = Machine::led(Memory::Forgets);
    let whole = usize::try_from(BYTES).unwrap();
    let uploaded = upload_payloads(&mut machine);
    assert!((whole..whole + 4_000).contains(&uploaded), "{uploaded} bytes for {whole}");
    let text = reference(b'x', BYTES).to_text();
    let mut after = 0;
    for id in ["a", "b", "c"] {
        after += bytes_of(&machine.apply(start(id, &text)).1);
        let id = InstanceId::parse(id).unwrap();
        let first = turn(&mut machine, &id, 4 << 20);
        assert!(first.bytes > whole, "the worker is given all of it");
        after += bytes_of(&answer(&mut machine, &first, Vec::new()));
    }
    // The inputs, inboxes and histories of three instances reference it, but none contains it.
    assert!(after < 10_000, "{after} bytes for three instances");
    let again = upload_payloads(&mut machine);
    assert!(again < 1_000, "{again} bytes for what is here already");
    machine.check();
}

/// Rows and bytes written by each entry of an orchestration with one activity and only small payloads.
fn hello() -> Vec<(usize, usize)> {
    let mut machine = Machine::led(Memory::Forgets);
    let id = InstanceId::parse("hello").unwrap();
    let mut output = Vec::new();
    let mut count = |writes: &WriteSet| output.push((writes.len(), bytes_of(writes)));
    count(&machine.apply(start("hello", "\"world\"")).1);
    let first = turn(&mut machine, &id, 4 << 20);
    let task = ScheduleTask {
        name: "greet".to_owned(),
        input: first.version.clone().map(String::from),
        ..Default::default()
    };
    count(&answer(&mut machine, &first, vec![Action { id: 1, kind: Some(ActionKind::ScheduleTask(task)) }]));
    let Some(Effect::OfferActivity { activity, .. }) =
        machine.outstanding().into_iter().find(|effect| matches!(effect, Effect::OfferActivity { .. }))
    else {
        panic!("an activity")
    };
    let (epoch, execution, result) =
        (machine.epoch(), first.execution.to_string(), Some("\"Hello\"".to_owned()));
    let outcome =
        CompleteActivity { activity, epoch, execution, task: 1, result, ..CompleteActivity::default() };
    count(&machine.apply(Command::CompleteActivity(outcome)).1);
    let second = turn(&mut machine, &id, 4 << 20);
    let end = CompleteOrchestration { orchestration_status: 1, ..Default::default() };
    let end = Action { id: 2, kind: Some(ActionKind::CompleteOrchestration(end)) };
    count(&answer(&mut machine, &second, vec![end]));
    count(&machine.apply(Command::Purge(Purge { instance: "hello".to_owned(), ..Purge::default() })).1);
    count(&machine.apply(Command::Sweep(Sweep { instance: "hello".to_owned() })).1);
    output
}

#[test]
fn out_of_line_storage_adds_no_cost_to_small_payloads() {
    assert_eq!(
        hello(),
        [(7, 298), (7, 447), (4, 289), (8, 487), (6, 124), (4, 67)],
        "rows and bytes that each entry writes"
    );
}

fn raise(machine: &mut Machine, input: String) {
    let event = RaiseEvent {
        instance: "a".to_owned(),
        name: "go".to_owned(),
        input: Some(input),
        ..RaiseEvent::default()
    };
    machine.apply(Command::RaiseEvent(event));
}

#[test]
fn a_turn_prepares_only_the_end_of_a_long_history() {
    let mut machine = Machine::led(Memory::Keeps);
    let id = InstanceId::parse("a").unwrap();
    machine.apply(start("a", "1"));
    let (mut previous, mut prepared) = (Vec::<Bytes>::new(), Vec::new());
    for step in 0..400 {
        let epoch = Epoch { lineage: Lineage(LINEAGE), lease: LeaseEpoch(1), term: machine.id.term };
        let (now, budget) =
            (machine.at, view::TurnBudget { omits_inputs: true, ..view::TurnBudget::inline(4 << 20) });
        let turn = machine.submit(|rows| view::turn_within(rows, &id, epoch, now, budget)).unwrap();
        let is_new =
            |(at, chunk): &(usize, &Bytes)| previous.get(*at).is_none_or(|it| it.as_ptr() != chunk.as_ptr());
        prepared.push(turn.past.iter().enumerate().filter(is_new).count());
        let task =
            ScheduleTask { name: "step".to_owned(), input: Some("x".repeat(2_000)), ..Default::default() };
        answer(&mut machine, &turn, vec![Action { id: step, kind: Some(ActionKind::ScheduleTask(task)) }]);
        raise(&mut machine, "1".to_owned());
        previous = turn.past;
    }
    assert!(previous.len() > 90 && prepared[100..].iter().all(|it| *it <= 10), "{prepared:?}");
}

#[test]
fn a_turn_stays_packed_unless_it_has_a_large_payload() {
    let (mut machine, value) = (Machine::led(Memory::Forgets), "order ".repeat(2_000));
    let (id, mut text) = (InstanceId::parse("a").unwrap(), value.clone());
    packed::pack(&mut text);
    let written = bytes_of(&machine.apply(start("a", &text)).1);
    let first = turn(&mut machine, &id, 4 << 20);
    assert!(written < 1_000 && first.bytes > value.len() && first.packed.1 > value.len() - 200, "{first:?}");
    answer(&mut machine, &first, Vec::new());
    let shown = machine.submit(|rows| view::instance(rows, &id, true)).unwrap();
    assert_eq!(shown.input.as_ref(), Some(&value));

    upload_payloads(&mut machine);
    raise(&mut machine, reference(b'x', BYTES).to_text());
    let second = turn(&mut machine, &id, 4 << 20);
    assert!(second.packed == (0, 0) && second.past.concat().len() > value.len());
    machine.check();
}

#[test]
fn a_retry_is_recognised_whether_or_not_its_input_was_packed() {
    let (plain, mut text) = ("order ".repeat(2_000), "order ".repeat(2_000));
    packed::pack(&mut text);
    let [before, after] = [plain, text].map(|input| {
        let mut command = start("a", &input);
        *command.request_mut().unwrap() = Some(RequestId::default());
        command.fingerprint()
    });
    assert!(before.is_some() && before == after);
}

#[test]
fn a_long_history_is_measured_without_loading_its_large_payloads() {
    let mut machine = Machine::led(Memory::Forgets);
    upload_payloads(&mut machine);
    machine.apply(start("a", &reference(b'x', BYTES).to_text()));
    let id = InstanceId::parse("a").unwrap();
    let first = turn(&mut machine, &id, 4 << 20);
    answer(&mut machine, &first, Vec::new());
    let event = RaiseEvent { instance: "a".to_owned(), name: "go".to_owned(), ..RaiseEvent::default() };
    machine.apply(Command::RaiseEvent(event));
    let whole = turn(&mut machine, &id, 4 << 20);
    assert_eq!(whole.past.iter().map(Bytes::len).sum::<usize>(), whole.past_bytes);
    assert!(whole.past_bytes > usize::try_from(BYTES).unwrap());
    machine.rows.evict(0);
    let large = turn(&mut machine, &id, 2 << 20);
    assert!(large.past_bytes >= whole.past_bytes && large.bytes > 3 << 20);
    assert!(machine.rows.bytes() < 100_000, "{} bytes are in memory", machine.rows.bytes());
}

#[test]
fn an_entry_that_references_a_missing_payload_changes_nothing() {
    let mut machine = Machine::led(Memory::Forgets);
    let before = machine.store.len();
    let request = Some(RequestId { source: "gateway".to_owned(), counter: 1 });
    let Command::StartOrchestration(mut command) = start("a", &reference(b'x', BYTES).to_text()) else {
        panic!("a start")
    };
    command.request = request;
    let outcome_of = |machine: &mut Machine, command: &StartOrchestration| {
        let effects: Vec<Effect> =
            machine.apply(Command::StartOrchestration(command.clone())).0.into_iter().collect();
        effects.contains(&Effect::Reply(Reply::Refused(Refusal::PayloadMissing)))
    };
    assert!(outcome_of(&mut machine, &command), "nothing of it is here");
    machine.apply(store(b'x', BYTES, 0..PART_BYTES, 60_000));
    assert!(outcome_of(&mut machine, &command), "a part of it is here");
    assert_eq!(machine.store.len(), before + 3, "the text's row, its part and its place on the list");
    upload_payloads(&mut machine);
    assert!(!outcome_of(&mut machine, &command), "all of it is here, and the refusals were not remembered");
    machine.check();
}

#[test]
fn the_large_payloads_of_a_turn_are_loaded_together() {
    let (mut machine, id) = (Machine::led(Memory::Keeps), InstanceId::parse("a").unwrap());
    machine.apply(start("a", "1"));
    for letter in 1..=100 {
        machine.apply(store(letter, 1, 0..1, 60_000));
        let input = Some(reference(letter, 1).to_text());
        machine.apply(Command::RaiseEvent(RaiseEvent { instance: "a".into(), input, ..Default::default() }));
    }
    let (epoch, now) = (Epoch { lineage: Lineage(LINEAGE), lease: LeaseEpoch(1), term: 1 }, machine.at);
    let rounds = machine.rounds(|rows| view::turn(rows, &id, epoch, now, 4 << 20));
    assert!(turn(&mut machine, &id, 4 << 20).delivered == 101 && rounds < 20, "{rounds}");
}
