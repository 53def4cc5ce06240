//! Randomised fault tests of the write queue against a real engine partition: leader changes, lost and late replies,
//! power cuts and elapsed time. Each queued write must be applied once, in order.
//!
//! The `cluster` integration tests cover real nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::event::{EventKind, HistoryEvent};
use engine::id::{Epoch, InstanceId, LogId};
use engine::partition::command::{Command, Entry, RaiseEvent, RequestId, StartOrchestration};
use engine::partition::effect::{Effect, Reply};
use engine::partition::{try_apply, view};
use engine::rows::WorkingSet;
use engine::time::{StoredTimestamp, Timestamp};
use partition::messages::Unavailable;
use platform::Clock as _;
use platform::fault::{Restart, SimClock, SimDisk, SimEntropy};
use prost::Message as _;

use super::store::{Attempt, Ended, LIMITS, Store, Write, WriteStatus};
use crate::queued::outcome::settle;

const SEEDS: u64 = 60;
const STEPS: u64 = 80;
const INSTANCES: [&str; 2] = ["a", "b"];
const PLACE: (u32, u32) = (1, 0);

struct World {
    chance: SimEntropy,
    disk: SimDisk,
    clock: Arc<SimClock>,
    store: Store,
    is_led: bool,
    partition: WorkingSet,
    /// The partition's last log index.
    index: u64,
    /// Requests that may arrive after their senders have timed out.
    late: Vec<Command>,
    /// Names of the events that were acknowledged as raised or queued.
    accepted: BTreeMap<&'static str, Vec<String>>,
    /// Names of the queued events, by write number.
    queued: BTreeMap<u64, String>,
}

impl World {
    fn new(seed: u64) -> Self {
        let (disk, clock) = (SimDisk::new(seed), Arc::new(SimClock::new(Duration::from_secs(1_000_000))));
        let store = open(&disk, &clock);
        let (chance, partition) = (SimEntropy::new(seed), WorkingSet::new());
        let (late, accepted, queued) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let (is_led, index) = (true, 0);
        let mut world = Self { chance, disk, clock, store, is_led, partition, index, late, accepted, queued };
        for instance in INSTANCES {
            let (instance, execution) = (instance.to_owned(), "e".repeat(32));
            let start = StartOrchestration { instance, execution, ..StartOrchestration::default() };
            world.execute(Command::StartOrchestration(start));
        }
        world
    }

    /// Commits a command in the partition.
    fn execute(&mut self, command: Command) -> Reply {
        self.index += 1;
        let id = LogId { term: 1, index: self.index };
        let seconds = i64::try_from(self.clock.wall().as_secs()).expect("a time of day");
        let entry =
            Entry { at: StoredTimestamp { seconds, nanos: 0 }, cluster_version: 0, command: Some(command) };
        loop {
            let needs = match try_apply(&mut self.partition, id, &entry) {
                Ok(effects) => {
                    let mut replies = effects.iter().filter_map(|effect| match effect {
                        Effect::Reply(reply) => Some(reply.clone()),
                        _ => None,
                    });
                    return replies.next().expect("a client's command is answered");
                }
                Err(needs) => needs,
            };
            // All existing rows stay in memory, so these are absent.
            for key in needs.keys {
                self.partition.load(key, None).expect("no row is damaged");
            }
            for range in needs.ranges {
                self.partition.load_range(&range, Vec::new()).expect("no row is damaged");
            }
        }
    }

    /// Sends a command over an unreliable link.
    fn submit(&mut self, command: Command) -> Result<Reply, Unavailable> {
        if !self.is_led {
            return Err(Unavailable::NotLeading);
        }
        match self.chance.below(6) {
            0 => self.late.push(command),
            1 => drop(self.execute(command)),
            _ => return Ok(self.execute(command)),
        }
        Err(Unavailable::Unknown)
    }

    /// Raises an event with queueing enabled.
    fn raise(&mut self, number: u64) {
        let instance = INSTANCES[usize::from(self.chance.chance(500))];
        let name = number.to_string();
        self.accepted.entry(instance).or_default().push(name.clone());
        let request = Some(RequestId { source: format!("{number:032x}"), counter: 0 });
        let command = RaiseEvent {
            instance: instance.to_owned(),
            request,
            name: name.clone(),
            input: None,
            or_start: None,
            caller: String::new(),
        };
        let command = Command::RaiseEvent(command);
        let mut write = Write { hub: PLACE.0, instance: instance.to_owned(), ..Write::default() };
        if !self.store.is_behind(&write, self.is_led) {
            let began = self.store.now_ms();
            match self.submit(command.clone()) {
                Ok(_) => return,
                Err(why) => write.unsure_ms = (why == Unavailable::Unknown).then_some(began),
            }
        }
        let queued = self.store.push(write, command).expect("there is room");
        self.queued.insert(queued, name);
    }

    /// Sends the next queued write. The node may crash before or after.
    fn send(&mut self) {
        let Some(attempt) = self.store.begin(PLACE, &[]).expect("the disk works") else { return };
        let Attempt { number, command, is_first, .. } = attempt;
        if self.chance.chance(100) {
            return self.power_fails();
        }
        let answer = self.submit(command);
        if self.chance.chance(200) {
            return self.power_fails();
        }
        settle(&mut self.store, number, is_first, answer).expect("the disk works");
    }

    fn power_fails(&mut self) {
        self.disk.halt();
        self.disk.restart(Restart::PowerCut);
        self.store = open(&self.disk, &self.clock);
        self.store.trust_clock();
    }

    fn time_passes(&mut self) {
        for command in std::mem::take(&mut self.late) {
            if self.chance.chance(500) {
                self.execute(command);
            }
        }
        let seconds = [1, 30, 200, 2_000][usize::try_from(self.chance.below(4)).expect("is small")];
        self.clock.advance(Duration::from_secs(seconds));
    }

    /// Resolves writes with an unknown outcome by inspecting their instances, as an operator would.
    fn decide(&mut self) {
        for (number, write, status) in self.store.list() {
            if status != WriteStatus::Undecided {
                continue;
            }
            let decided = if self.arrived(&write.instance).contains(&self.queued[&number]) {
                self.store.end(number, Ended::Dropped, String::new())
            } else {
                self.store.decide(number)
            };
            assert_eq!(decided, Ok(true));
        }
    }

    /// An instance's pending events, in order.
    fn arrived(&self, instance: &str) -> Vec<String> {
        let instance = InstanceId::parse(instance).expect("an id");
        let turn = view::turn(&self.partition, &instance, Epoch::default(), Timestamp::ZERO, usize::MAX);
        let events = turn.expect("all rows are in memory").expect("it has a turn").new_events;
        let events = events.into_iter().map(|event| HistoryEvent::decode(event).expect("an event").kind);
        let names = events.filter_map(|kind| match kind {
            Some(EventKind::EventRaised(event)) => Some(event.name),
            _ => None,
        });
        names.collect()
    }
}

fn open(disk: &SimDisk, clock: &Arc<SimClock>) -> Store {
    Store::open(Arc::new(disk.clone()), Path::new("data"), Arc::clone(clock) as _, LIMITS)
}

fn live(seed: u64) {
    let mut world = World::new(seed);
    for number in 0..STEPS {
        match world.chance.below(10) {
            0..3 => world.raise(number),
            3..7 => world.send(),
            7 => world.is_led = !world.is_led,
            8 => world.time_passes(),
            _ => world.decide(),
        }
    }
    world.is_led = true;
    let is_open = |status| !matches!(status, WriteStatus::Ended(_));
    for _ in 0..100 * STEPS {
        if world.store.numbers(is_open).count() == 0 {
            break;
        }
        world.time_passes();
        world.decide();
        world.send();
    }
    for (instance, accepted) in &world.accepted {
        assert_eq!(&world.arrived(instance), accepted, "events of {instance} in seed {seed}");
    }
}

#[test]
fn queued_writes_are_applied_once_and_in_order_under_random_faults() {
    (0..SEEDS).for_each(live);
}

#[cfg(debug_assertions)]
#[test]
fn the_seeded_bugs_of_the_queue_are_found() {
    use partition::mutants;

    for bug in ["queued-write-sent-unmarked", "queued-write-forgets-its-first-attempt"] {
        mutants::set(Some(bug));
        let found = std::panic::catch_unwind(|| (0..SEEDS).for_each(live)).is_err();
        mutants::set(None);
        assert!(found, "{bug}");
    }
}
