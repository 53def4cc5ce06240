//! A small language for simulated orchestrations, with its replay interpreter and expected results.
//!
//! | Step | Meaning |
//! |---|---|
//! | `a3` | three parallel activities |
//! | `b` | a failing activity |
//! | `t50` | a 50 ms timer |
//! | `ex` | wait for event `x` |
//! | `s1`, `d1` | run program 1 as a sub-orchestration; start it without waiting |
//! | `nI:x` | send event `x` to instance `I` |
//! | `g1`, `k1`, `u1` | signal ledger 1; call it; call it without waiting |
//! | `l01` | use ledgers 0 and 1 in a critical section |
//! | `y1` | lock ledger 1 and never unlock it |
//! | `c` | continue as new |
//! | `r` | two activities, one of which fails the orchestration until it is fixed |
//! | `w` | wait for an event that never arrives |
//!
//! The output is a checksum of all step results, so any loss, duplication or reordering changes it.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::event::{
    Action, ActionKind, CompleteOrchestration, CreateSubOrchestration, CreateTimer, EntityLockRequested,
    EntityMessage, EntityOperationCalled, EntityOperationSignaled, EntityUnlockSent, EventKind,
    FailureDetails, HistoryEvent, OrchestrationInstance, ScheduleTask, SendEntityMessage, SendEvent,
};
use engine::time::{StoredTimestamp, Timestamp};

use crate::entities;

/// Programs that others run as sub-orchestrations, by number. They run none themselves.
pub const LIBRARY: &[&str] = &["a1", "t5 a2", "a1 c a1", "b a1 t3"];

/// Special sub-orchestrations: one that fails until it is fixed, one that never finishes, and one that waits for the
/// latter. They are numbered after [`LIBRARY`].
const APART: &[&str] = &["a1 r", "w", "s5"];
/// A child that fails until it is fixed.
pub const FRAIL_CHILD: &str = "s4";
/// A child whose own child never finishes.
pub const ENDLESS_CHILD: &str = "s6";
/// A child that never finishes, started by an execution that then continues as new.
pub const CHILD_LEFT_BEHIND: &str = "d5 c w";

/// Wire numbers of `OrchestrationStatus`.
pub const COMPLETED: i32 = 1;
const CONTINUED_AS_NEW: i32 = 2;
const FAILED: i32 = 3;
const TERMINATED: i32 = 5;

/// One step of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Word {
    /// This many parallel activities.
    Activities(u64),
    /// An activity that fails.
    Failing,
    /// A timer, in milliseconds.
    Timer(u64),
    /// Wait for an event of this name.
    Event(String),
    /// A sub-orchestration, by number in [`LIBRARY`].
    Child(usize),
    /// As [`Word::Child`], and do not wait for it.
    ChildOnly(usize),
    /// Send an event of this name to this instance.
    Send(String, String),
    /// Signal a ledger.
    Signal(u64),
    /// Call a ledger.
    Call(u64),
    /// Call a ledger and do not wait.
    CallOnly(u64),
    /// Use these ledgers in a critical section.
    Section(Vec<u64>),
    /// Lock a ledger until the end of the execution.
    Keep(u64),
    /// Continue as new with the rest.
    Again,
    /// An activity that fails until the instance is fixed, in parallel with a slower one.
    Frail,
    /// Wait for an event that never arrives.
    Never,
}

/// Parses a program. Invalid steps are skipped, because the simulator generates all programs.
pub fn parse(text: &str) -> Vec<Word> {
    text.split_whitespace().filter_map(parse_word).collect()
}

fn parse_word(word: &str) -> Option<Word> {
    let (head, rest) = word.split_at_checked(1)?;
    Some(match head {
        "a" => Word::Activities(rest.parse().ok()?),
        "b" => Word::Failing,
        "t" => Word::Timer(rest.parse().ok()?),
        "e" => Word::Event(rest.to_owned()),
        "s" => Word::Child(rest.parse().ok()?),
        "d" => Word::ChildOnly(rest.parse().ok()?),
        "n" => {
            let (instance, name) = rest.split_once(':')?;
            Word::Send(instance.to_owned(), name.to_owned())
        }
        "g" => Word::Signal(rest.parse().ok()?),
        "k" => Word::Call(rest.parse().ok()?),
        "u" => Word::CallOnly(rest.parse().ok()?),
        "l" => Word::Section(rest.chars().filter_map(|digit| digit.to_digit(10).map(u64::from)).collect()),
        "y" => Word::Keep(rest.parse().ok()?),
        "c" => Word::Again,
        "r" => Word::Frail,
        "w" => Word::Never,
        _ => return None,
    })
}

/// The running checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sum(u64);

impl Sum {
    const START: Self = Self(0xcbf2_9ce4_8422_2325);

    fn add(&mut self, outcome: &str) {
        for byte in outcome.bytes().chain([0]) {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

/// The input that starts a program.
pub fn input(program: &str) -> String {
    format!("{:016x} {program}", Sum::START.0)
}

/// An activity's result for this input. The worker may append a mark after `#`.
pub fn activity_result(input: &str, is_repaired: bool) -> Result<String, FailureDetails> {
    if input.starts_with("fail") || (input.starts_with("frail") && !is_repaired) {
        return Err(FailureDetails::new("Simulated", format!("{input} fails")));
    }
    Ok(format!("did {input}"))
}

fn without_mark(result: &str) -> &str {
    result.split_once('#').map_or(result, |(result, _)| result)
}

/// A program's expected output, given its event payloads by name and in order.
pub fn expected(program: &str, events: &BTreeMap<String, Vec<String>>) -> String {
    let mut sum = Sum::START;
    let mut taken: BTreeMap<&str, usize> = BTreeMap::new();
    for word in &parse(program) {
        match word {
            Word::Activities(count) => {
                let before = sum;
                (0..*count).for_each(|at| sum.add(&format!("did {:x}.{at}", before.0)));
            }
            Word::Failing => sum.add("failed"),
            Word::Timer(_) => sum.add("fired"),
            Word::Event(name) => {
                let at = taken.entry(name).or_default();
                sum.add(events.get(name).and_then(|payloads| payloads.get(*at)).map_or("", |text| text));
                *at += 1;
            }
            Word::Child(number) => sum.add(&expected(library(*number), &BTreeMap::new())),
            Word::Frail => {
                let before = sum;
                for input in frail_inputs(before) {
                    sum.add(&format!("did {input}"));
                }
            }
            Word::Call(_) => sum.add("called"),
            Word::Section(_) => sum.add("alone"),
            Word::Keep(_) => sum.add("held"),
            Word::Send(..)
            | Word::Signal(_)
            | Word::CallOnly(_)
            | Word::ChildOnly(_)
            | Word::Again
            | Word::Never => {}
        }
    }
    format!("{:016x}", sum.0)
}

/// How often a program adds to a ledger.
pub fn additions(program: &str, ledger: u64) -> u64 {
    let adds =
        |word: &Word| matches!(word, Word::Signal(to) | Word::Call(to) | Word::CallOnly(to) if *to == ledger);
    u64::try_from(parse(program).iter().filter(|word| adds(word)).count()).unwrap_or(0)
}

/// An entity's reply to a call that this execution did not make, if any.
pub fn unasked_reply(events: &[HistoryEvent]) -> Option<String> {
    let execution = HistoryTasks::of(events).execution;
    let request = |event: &HistoryEvent| match &event.kind {
        Some(EventKind::EntityOperationCompleted(done)) => Some(done.request_id.clone()),
        Some(EventKind::EntityOperationFailed(failed)) => Some(failed.request_id.clone()),
        _ => None,
    };
    events.iter().filter_map(request).find(|request| !request.starts_with(execution))
}

fn library(number: usize) -> &'static str {
    LIBRARY.iter().chain(APART).nth(number).copied().unwrap_or("a1")
}

/// The activity inputs of a [`Word::Frail`] step.
fn frail_inputs(sum: Sum) -> [String; 2] {
    [format!("frail {:x}", sum.0), format!("beside {:x}", sum.0)]
}

/// The scheduled tasks and their outcomes, according to the history.
#[derive(Debug, Default)]
struct HistoryTasks<'a> {
    input: &'a str,
    instance: &'a str,
    execution: &'a str,
    now: Timestamp,
    asked: BTreeMap<i32, ()>,
    outcomes: BTreeMap<i32, &'a str>,
    raised: Vec<(&'a HistoryEvent, &'a str, &'a str)>,
    terminated: Option<Option<String>>,
}

impl<'a> HistoryTasks<'a> {
    fn of(events: &'a [HistoryEvent]) -> Self {
        let mut seen = Self::default();
        events.iter().for_each(|event| seen.take(event));
        seen
    }

    fn take(&mut self, event: &'a HistoryEvent) {
        match &event.kind {
            Some(EventKind::OrchestratorStarted(_)) => {
                self.now = event.timestamp.map_or(Timestamp::ZERO, Timestamp::from);
            }
            Some(EventKind::ExecutionStarted(started)) => {
                self.input = started.input.as_deref().unwrap_or_default();
                if let Some(own) = &started.orchestration_instance {
                    self.instance = &own.instance_id;
                    self.execution = own.execution_id.as_deref().unwrap_or_default();
                }
            }
            Some(EventKind::ExecutionTerminated(terminated)) => {
                self.terminated = Some(terminated.input.clone());
            }
            Some(
                EventKind::TaskScheduled(_)
                | EventKind::TimerCreated(_)
                | EventKind::SubOrchestrationInstanceCreated(_)
                | EventKind::EventSent(_)
                | EventKind::EntityOperationSignaled(_)
                | EventKind::EntityOperationCalled(_)
                | EventKind::EntityLockRequested(_)
                | EventKind::EntityUnlockSent(_),
            ) => drop(self.asked.insert(event.event_id, ())),
            Some(EventKind::TaskCompleted(done)) => {
                let result = without_mark(done.result.as_deref().unwrap_or_default());
                self.outcomes.insert(done.task_scheduled_id, result);
            }
            Some(EventKind::TaskFailed(failed)) => {
                self.outcomes.insert(failed.task_scheduled_id, "failed");
            }
            Some(EventKind::SubOrchestrationInstanceCompleted(done)) => {
                self.outcomes.insert(done.task_scheduled_id, done.result.as_deref().unwrap_or_default());
            }
            Some(EventKind::SubOrchestrationInstanceFailed(failed)) => {
                self.outcomes.insert(failed.task_scheduled_id, "failed");
            }
            Some(EventKind::EntityOperationCompleted(done)) => self.answered(&done.request_id, "called"),
            Some(EventKind::EntityOperationFailed(failed)) => self.answered(&failed.request_id, "failed"),
            Some(EventKind::EntityLockGranted(granted)) => {
                self.answered(&granted.critical_section_id, "held");
            }
            Some(EventKind::TimerFired(fired)) => drop(self.outcomes.insert(fired.timer_id, "fired")),
            Some(EventKind::EventRaised(raised)) => {
                self.raised.push((event, &raised.name, raised.input.as_deref().unwrap_or_default()));
            }
            _ => {}
        }
    }
}

impl<'a> HistoryTasks<'a> {
    /// A request id consists of the execution id and the action's id.
    fn answered(&mut self, request: &str, outcome: &'a str) {
        if let Some(id) = request.rsplit('/').next().and_then(|id| id.parse().ok()) {
            self.outcomes.insert(id, outcome);
        }
    }
}

/// One replay: the history so far and the new actions.
struct Replay<'a> {
    seen: HistoryTasks<'a>,
    sum: Sum,
    next_id: i32,
    actions: Vec<Action>,
    /// Additions to each ledger so far.
    added: BTreeMap<u64, u64>,
}

/// The actions of a turn, given all events of the execution, past and new.
pub fn turn(events: &[HistoryEvent]) -> Vec<Action> {
    let seen = HistoryTasks::of(events);
    if let Some(reason) = seen.terminated.clone() {
        return vec![complete(0, TERMINATED, reason, Vec::new())];
    }
    let (sum, words) = seen.input.split_once(' ').unwrap_or((seen.input, ""));
    let sum = Sum(u64::from_str_radix(sum, 16).unwrap_or(Sum::START.0));
    Replay { seen, sum, next_id: 0, actions: Vec::new(), added: BTreeMap::new() }.run(words)
}

impl Replay<'_> {
    fn run(mut self, text: &str) -> Vec<Action> {
        let words: Vec<&str> = text.split_whitespace().collect();
        for (at, word) in words.iter().enumerate() {
            let Some(word) = parse_word(word) else { continue };
            if word == Word::Again {
                return self.again(&words[at + 1..]);
            }
            let Some(outcomes) = self.step(&word) else { return self.actions };
            if matches!(word, Word::Frail | Word::Child(_))
                && outcomes.iter().any(|outcome| outcome == "failed")
            {
                self.actions.push(complete(self.next_id, FAILED, None, Vec::new()));
                return self.actions;
            }
            outcomes.iter().for_each(|outcome| self.sum.add(outcome));
        }
        let output = format!("{:016x}", self.sum.0);
        self.actions.push(complete(self.next_id, COMPLETED, Some(output), Vec::new()));
        self.actions
    }

    fn again(mut self, rest: &[&str]) -> Vec<Action> {
        let input = format!("{:016x} {}", self.sum.0, rest.join(" "));
        let carried = self.seen.raised.iter().map(|(event, ..)| (*event).clone()).collect();
        self.actions.push(complete(self.next_id, CONTINUED_AS_NEW, Some(input), carried));
        self.actions
    }

    /// The outcomes of one step, or `None` while some are outstanding.
    fn step(&mut self, word: &Word) -> Option<Vec<String>> {
        match word {
            Word::Activities(count) => {
                let sum = self.sum.0;
                let inputs: Vec<_> = (0..*count).map(|at| format!("{sum:x}.{at}")).collect();
                let outcomes: Vec<_> = inputs.into_iter().map(|input| self.activity(input)).collect();
                outcomes.into_iter().collect()
            }
            Word::Failing => self.activity(format!("fail {:x}", self.sum.0)).map(|outcome| vec![outcome]),
            Word::Timer(ms) => {
                let fire_at = StoredTimestamp::from(self.seen.now.plus(Duration::from_millis(*ms)));
                self.task(ActionKind::CreateTimer(CreateTimer { fire_at: Some(fire_at) }))
                    .map(|outcome| vec![outcome])
            }
            Word::Event(name) => {
                let at = self.seen.raised.iter().position(|(_, raised, _)| raised == name)?;
                Some(vec![self.seen.raised.remove(at).2.to_owned()])
            }
            Word::Child(number) => self.child(*number).map(|outcome| vec![outcome]),
            Word::ChildOnly(number) => {
                self.child(*number);
                Some(Vec::new())
            }
            Word::Send(target, name) => {
                let instance = OrchestrationInstance { instance_id: target.clone(), execution_id: None };
                let data = Some(sent_payload(self.seen.instance));
                let send = SendEvent { instance: Some(instance), name: name.clone(), data };
                let sent = self.task(ActionKind::SendEvent(send));
                debug_assert!(sent.is_none(), "a sent event has no outcome");
                Some(Vec::new())
            }
            Word::Frail => {
                let outcomes = frail_inputs(self.sum).map(|input| self.activity(input));
                // Fail at once, even if the parallel activity is still running.
                match outcomes.iter().flatten().any(|outcome| outcome == "failed") {
                    true => Some(vec!["failed".to_owned()]),
                    false => outcomes.into_iter().collect(),
                }
            }
            Word::Never => None,
            Word::Signal(to) => {
                let signal = EntityOperationSignaled {
                    operation: "add".to_owned(),
                    input: Some(self.addition(*to)),
                    target_instance_id: Some(entities::ledger(*to)),
                    ..EntityOperationSignaled::default()
                };
                self.entity(EntityMessage::EntityOperationSignaled(signal));
                Some(Vec::new())
            }
            Word::Call(to) => {
                let input = self.addition(*to);
                self.call(*to, "add", input).map(|outcome| vec![outcome])
            }
            Word::CallOnly(to) => {
                let input = self.addition(*to);
                self.call(*to, "add", input);
                Some(Vec::new())
            }
            Word::Section(ledgers) => self.section(ledgers),
            Word::Keep(ledger) => self.lock(&[*ledger]).map(|outcome| vec![outcome]),
            Word::Again => Some(Vec::new()),
        }
    }

    fn addition(&mut self, to: u64) -> String {
        let number = self.added.entry(to).or_default();
        *number += 1;
        entities::addition(self.seen.execution, *number, self.seen.instance)
    }

    /// The id of the next entity request.
    fn request(&self) -> String {
        format!("{}/{}", self.seen.execution, self.next_id)
    }

    fn entity(&mut self, message: EntityMessage) -> Option<String> {
        self.task(ActionKind::SendEntityMessage(SendEntityMessage { kind: Some(message) }))
    }

    fn call(&mut self, to: u64, operation: &str, input: String) -> Option<String> {
        let call = EntityOperationCalled {
            request_id: self.request(),
            operation: operation.to_owned(),
            input: Some(input),
            target_instance_id: Some(entities::ledger(to)),
            ..EntityOperationCalled::default()
        };
        self.entity(EntityMessage::EntityOperationCalled(call))
    }

    fn lock(&mut self, ledgers: &[u64]) -> Option<String> {
        let request = EntityLockRequested {
            critical_section_id: self.request(),
            lock_set: ledgers.iter().map(|ledger| entities::ledger(*ledger)).collect(),
            ..EntityLockRequested::default()
        };
        self.entity(EntityMessage::EntityLockRequested(request))
    }

    /// Locks the ledgers, enters each, waits briefly, leaves each and unlocks.
    fn section(&mut self, ledgers: &[u64]) -> Option<Vec<String>> {
        let section = self.request();
        self.lock(ledgers)?;
        let who = self.seen.instance.to_owned();
        self.each(ledgers, "enter", &who)?;
        self.step(&Word::Timer(5))?;
        self.each(ledgers, "leave", &who)?;
        for ledger in ledgers {
            let unlock = EntityUnlockSent {
                critical_section_id: section.clone(),
                target_instance_id: Some(entities::ledger(*ledger)),
                ..EntityUnlockSent::default()
            };
            self.entity(EntityMessage::EntityUnlockSent(unlock));
        }
        Some(vec!["alone".to_owned()])
    }

    fn each(&mut self, ledgers: &[u64], operation: &str, who: &str) -> Option<()> {
        let answers: Vec<_> =
            ledgers.iter().map(|ledger| self.call(*ledger, operation, who.to_owned())).collect();
        answers.into_iter().all(|answer| answer.is_some()).then_some(())
    }

    fn child(&mut self, number: usize) -> Option<String> {
        let child = CreateSubOrchestration {
            instance_id: format!("{}/{}", self.seen.instance, self.next_id),
            name: "program".to_owned(),
            input: Some(input(library(number))),
            ..CreateSubOrchestration::default()
        };
        self.task(ActionKind::CreateSubOrchestration(child))
    }

    fn activity(&mut self, input: String) -> Option<String> {
        let name = "work".to_owned();
        self.task(ActionKind::ScheduleTask(ScheduleTask {
            name,
            input: Some(input),
            ..ScheduleTask::default()
        }))
    }

    /// Schedules a task unless the history has it, and returns its outcome if known.
    fn task(&mut self, kind: ActionKind) -> Option<String> {
        let id = self.next_id;
        self.next_id += 1;
        if !self.seen.asked.contains_key(&id) {
            self.actions.push(Action { id, kind: Some(kind) });
        }
        self.seen.outcomes.get(&id).map(|outcome| (*outcome).to_owned())
    }
}

/// Whether this first turn follows a continue-as-new that carried external events over.
pub fn went_on_with_events(events: &[HistoryEvent]) -> bool {
    let seen = HistoryTasks::of(events);
    !seen.raised.is_empty() && !seen.input.starts_with(&format!("{:016x}", Sum::START.0))
}

/// The payload of an event that an orchestration sends.
pub fn sent_payload(from: &str) -> String {
    format!("sent by {from}")
}

fn complete(id: i32, status: i32, result: Option<String>, carryover_events: Vec<HistoryEvent>) -> Action {
    let complete = CompleteOrchestration {
        orchestration_status: status,
        result,
        carryover_events,
        ..CompleteOrchestration::default()
    };
    Action { id, kind: Some(ActionKind::CompleteOrchestration(complete)) }
}
