//! Generates orchestration programs and client scripts from the seed.
//!
//! Every awaited event is sent exactly once, by the client or another orchestration, so the result
//! is known in advance.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::time::Timestamp;
use platform::fault::SimEntropy;

use crate::cluster::node::EPOCH_SECONDS;
use crate::cluster::process::Setup;
use crate::cluster::queue::{MS, Micros};
use crate::{entities, program};

/// One call of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientOp {
    /// Create the instance.
    Start,
    /// Raise an event.
    Raise {
        /// Its name.
        name: String,
        /// Its unique payload.
        payload: String,
    },
    /// Suspend the instance.
    Suspend,
    /// Resume the instance.
    Resume,
    /// Terminate the instance.
    Terminate,
    /// Read its status.
    ReadStatus,
    /// Purge it once it has ended.
    Purge,
    /// Poll until it fails or otherwise ends.
    AwaitFailure,
    /// Fix the cause of its failure and rewind it.
    Rewind,
    /// Poll until it ends.
    AwaitEnd,
    /// Restart the instance.
    Restart,
    /// Reset the instance to the event with this number.
    Reset(u64),
    /// Signal an entity, with this number.
    Signal(u64),
    /// Wait until another orchestration is known to have started.
    Await(String),
}

/// One orchestration and its client's calls.
#[derive(Debug, Clone, Default)]
pub struct Script {
    /// Its id.
    pub instance: String,
    /// Its program.
    pub program: String,
    /// Its expected output.
    pub expected: String,
    /// Its scheduled start time.
    pub scheduled: Option<Timestamp>,
    /// The first attempt to start it has no request id.
    pub known_by_execution: bool,
    /// The calls, each with the pause before it.
    pub client_ops: Vec<(Micros, ClientOp)>,
}

impl ClientOp {
    /// Whether the call has a request id. Without one, every delivery takes effect.
    pub fn is_named(&self) -> bool {
        !matches!(self, Self::Raise { name, .. } if name == UNNAMED)
    }
}

/// Events of this name are raised without a request id. A program waits for the first, and may receive duplicates.
pub const UNNAMED: &str = "w";

/// Payloads by the event's name, in order.
type Events = BTreeMap<String, Vec<String>>;

/// The scripts of a run.
pub fn draw(seed: u64, setup: &Setup) -> Vec<Script> {
    if setup.is_recovery() {
        return Vec::new();
    }
    let random = SimEntropy::new(seed);
    let count = 2 + random.below(5);
    let names: Vec<String> = (0..count).map(|at| format!("order-{at}-{:x}", random.below(0xffff))).collect();
    let mut programs: Vec<Vec<String>> = names.iter().map(|_| words(&random)).collect();
    let mut events: Vec<Events> = vec![BTreeMap::new(); names.len()];
    let ends_early: Vec<bool> = names.iter().map(|_| random.chance(120)).collect();
    use_ledgers(seed, setup, &mut programs, &ends_early);
    // A cut does not preserve an order that passes through clients.
    if setup.backup.is_none() {
        send_one(&random, &names, (&mut programs, &mut events), &ends_early);
    }
    let drawn = names.iter().zip(programs).zip(events).zip(ends_early);
    let scripts =
        drawn.map(|(((name, words), events), early)| script(&random, name, &words, (events, early)));
    // After a restore, only a request id identifies a start that is repeated.
    let scripts = scripts
        .map(|it| Script { known_by_execution: it.known_by_execution && setup.backup.is_none(), ..it });
    let resets = SimEntropy::new(seed ^ RESETS_SEED);
    let has_resets = setup.seed % 5 == 3 && setup.backup.is_none();
    let scripts = scripts.map(|it| if has_resets { with_resets(&resets, it) } else { it });
    scripts.chain(ledgers(seed)).collect()
}

/// Gives resets their own random stream.
const RESETS_SEED: u64 = 0x0072_6573_6574;

/// Resets the orchestration while it runs and after it has ended, which must not change its output.
fn with_resets(random: &SimEntropy, mut script: Script) -> Script {
    // Ledger operations and events for other instances would take effect twice.
    let has_effects = script.program.split(' ').any(|word| word.starts_with(['g', 'k', 'u', 'l', 'y', 'n']));
    let may_not_complete =
        script.client_ops.iter().any(|(_, it)| matches!(it, ClientOp::Terminate | ClientOp::Rewind));
    if !has_effects && !may_not_complete {
        let reset = || (100 + random.below(30 * MS), ClientOp::Reset(1 + random.below(10)));
        script.client_ops.extend([reset(), reset(), (MS, ClientOp::AwaitEnd), reset(), reset()]);
    }
    script
}

/// One client per ledger, which signals it and polls until all operations have arrived.
fn ledgers(seed: u64) -> impl Iterator<Item = Script> {
    let random = SimEntropy::new(seed ^ LEDGERS_SEED);
    let script = move |number| {
        let signals = 1 + random.below(8);
        let client_ops =
            (1..=signals).map(|number| (random.below(30 * MS), ClientOp::Signal(number))).collect();
        let instance = entities::ledger(number);
        Script { instance, client_ops, ..Script::default() }
    };
    (0..entities::LEDGERS).map(script)
}

/// Adds ledger steps to some programs. Those that will be terminated enter no critical section, which they would never
/// leave.
fn use_ledgers(seed: u64, setup: &Setup, programs: &mut [Vec<String>], ends_early: &[bool]) {
    let random = SimEntropy::new(seed ^ (LEDGERS_SEED + 1));
    for (words, early) in programs.iter_mut().zip(ends_early) {
        if random.chance(400) {
            continue;
        }
        for _ in 0..=random.below(3) {
            let (one, other) = (random.below(entities::LEDGERS), random.below(entities::LEDGERS));
            let word = match random.below(8) {
                // The request for the second lock may overtake earlier messages by a shorter route.
                _ if entities::locks_race(setup.seed) && !*early && one != other => {
                    format!("g{0} u{0} l{one}{other}", one.max(other))
                }
                0..2 => format!("g{one}"),
                2..4 => format!("k{one}"),
                4 => format!("u{one}"),
                _ if *early => format!("k{one}"),
                _ if one == other => format!("l{one}"),
                _ => format!("l{one}{other}"),
            };
            let at = usize::try_from(random.below(words.len() as u64 + 1)).unwrap_or(0);
            words.splice(at..at, word.split_whitespace().map(str::to_owned));
        }
        if random.chance(250) {
            words.push(format!("y{}", random.below(entities::LEDGERS)));
            words.push("t20".to_owned());
        }
    }
}

/// Gives ledgers their own random stream.
const LEDGERS_SEED: u64 = 0x6c65_6467_6572;

fn words(random: &SimEntropy) -> Vec<String> {
    let count = 1 + random.below(5);
    let word = |_| match random.below(15) {
        0..4 => format!("a{}", 1 + random.below(3)),
        4 => "b".to_owned(),
        5..7 => format!("t{}", 1 + random.below(200)),
        7..10 => ["ex", "ey"].get(usize::from(random.chance(300))).map_or("ex", |word| word).to_owned(),
        10..13 => format!("s{}", random.below(program::LIBRARY.len() as u64)),
        13 => "c".to_owned(),
        _ => "a1 c ex".to_owned(),
    };
    let mut words: Vec<_> =
        (0..count).flat_map(|at| word(at).split(' ').map(str::to_owned).collect::<Vec<_>>()).collect();
    if random.chance(300) {
        let at = usize::try_from(random.below(words.len() as u64 + 1)).unwrap_or(0);
        words.insert(at, format!("e{UNNAMED}"));
    }
    words
}

/// Sometimes one orchestration sends an event to another, which waits for it at its end.
fn send_one(
    random: &SimEntropy,
    names: &[String],
    (programs, events): (&mut [Vec<String>], &mut [Events]),
    ends_early: &[bool],
) {
    let at = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap_or(0);
    let (from, to) = (at(names.len()), at(names.len()));
    if from == to || !random.chance(500) || ends_early.get(from).is_none_or(|early| *early) {
        return;
    }
    let (Some(sender), Some(target)) = (names.get(from), names.get(to)) else { return };
    if let Some(words) = programs.get_mut(to) {
        words.push("ez".to_owned());
    }
    if let Some(words) = programs.get_mut(from) {
        // The client releases the sender once the target exists, because events for a missing instance are dropped.
        words.splice(0..0, [format!("eg:{target}"), format!("n{target}:z"), "t1".to_owned()]);
    }
    if let Some(events) = events.get_mut(to) {
        events.insert("z".to_owned(), vec![program::sent_payload(sender)]);
    }
}

fn script(
    random: &SimEntropy,
    name: &str,
    words: &[String],
    (mut events, ends_early): (Events, bool),
) -> Script {
    // Some pauses are short enough for the call to arrive mid-turn.
    let pause = || 100 + random.below(if random.chance(400) { 3 * MS } else { 60 * MS });
    let mut client_ops = vec![(random.below(100 * MS), ClientOp::Start)];
    for (number, word) in words.iter().enumerate() {
        let Some(name) = word.strip_prefix('e').filter(|name| *name != "z") else { continue };
        let payload = format!("{name} number {number}");
        events.entry(name.to_owned()).or_default().push(payload.clone());
        if let Some((_, target)) = name.split_once(':') {
            client_ops.push((pause(), ClientOp::Await(target.to_owned())));
        }
        client_ops.push((pause(), ClientOp::Raise { name: name.to_owned(), payload }));
    }
    if random.chance(250) {
        client_ops.push((pause(), ClientOp::Suspend));
        client_ops.push((pause(), ClientOp::Resume));
    }
    if ends_early {
        client_ops.push((pause(), ClientOp::Terminate));
    }
    client_ops.insert(
        1 + usize::try_from(random.below(client_ops.len() as u64)).unwrap_or(0),
        (pause(), ClientOp::ReadStatus),
    );
    let scheduled = random
        .chance(150)
        .then(|| Timestamp::new(EPOCH_SECONDS, 0).plus(Duration::from_micros(random.below(400 * MS))));
    let mut words = words.to_vec();
    add_lifecycles(random, &mut words, ends_early, &mut client_ops);
    let program = words.join(" ");
    let expected = program::expected(&program, &events);
    let known_by_execution = name.len().is_multiple_of(2);
    Script { instance: name.to_owned(), program, expected, scheduled, known_by_execution, client_ops }
}

/// Adds lifecycle variants: failure and rewind, restart, or termination with descendants that never finish on their
/// own.
fn add_lifecycles(
    random: &SimEntropy,
    words: &mut Vec<String>,
    ends_early: bool,
    client_ops: &mut Vec<(Micros, ClientOp)>,
) {
    let pause = || 100 + random.below(20 * MS);
    let awaits_events = words.iter().any(|word| word.starts_with(['e', 'n']));
    // Ledger operations that run again count twice.
    let counts = words.iter().any(|word| word.starts_with(['g', 'k', 'u', 'l', 'y']));
    match random.below(10) {
        _ if ends_early && random.chance(500) => {
            let is_left = words.len().is_multiple_of(2);
            let endless = if is_left { program::CHILD_LEFT_BEHIND } else { program::ENDLESS_CHILD };
            words.push(endless.to_owned());
        }
        _ if ends_early => {}
        0..2 if !counts => {
            let child_program = if random.chance(500) { "r" } else { program::FRAIL_CHILD };
            words.push(child_program.to_owned());
            client_ops.push((pause(), ClientOp::AwaitFailure));
            client_ops.push((pause(), ClientOp::Rewind));
        }
        2..4 if !awaits_events && !counts => {
            client_ops.push((pause(), ClientOp::AwaitEnd));
            client_ops.push((pause(), ClientOp::Restart));
        }
        _ => {}
    }
}
