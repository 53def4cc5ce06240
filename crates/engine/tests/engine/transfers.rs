//! Records carry a partition's contents to other partitions, in one pass or in several.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use engine::id::{LogId, PartitionId};
use engine::partition::command::{Command, Entry, RaiseEpoch};
use engine::partition::effect::{Effect, Refusal, Reply};
use engine::partition::maintenance::{FROZEN_INCOMING, Operation, Retire};
use engine::partition::relations::{DanglingReference, broken, facts};
use engine::partition::transfer::{self, Body, Install, Installer, Record, Scope, Selection, Source};
use engine::rows::Key;
use engine::time::Timestamp;
use prost::Message as _;

use crate::random::{World, holds_live_state};
use crate::scenarios::transcripts;
use crate::script::Script;
use crate::support::{Machine, Memory, raise_epoch};
use crate::transcript_coverage::Parts;

/// Larger states would make the record of a cluster version too large.
const LOGGED_BYTES_MAX: usize = 8 << 10;

type Rows = BTreeMap<Key, Bytes>;
type Log = Vec<(LogId, Entry)>;

fn rows_of(store: impl IntoIterator<Item = (Bytes, Bytes)>) -> Rows {
    store.into_iter().map(|(key, value)| (Key::from_bytes(key), value)).collect()
}

/// Reads a partition that is alone in its hub, or has sent nothing.
fn read(rows: &Rows, base: Option<&Rows>, scope: Scope) -> Vec<Record> {
    let (summary, mut records) = (transfer::summary(rows).unwrap(), Vec::new());
    let selection =
        Selection { is_resize: true, hub: 1, ..Selection::of(scope, 2, (PartitionId(0), &[summary])) };
    let mut keep = |record| {
        records.push(record);
        Ok(())
    };
    transfer::read(rows, base.map(|it| it as &dyn Source), &selection, &mut keep).unwrap();
    records
}

struct Incoming {
    partitions: Vec<Machine>,
    installer: Installer,
}

fn reply(machine: &mut Machine, command: Install) -> Reply {
    let effects = Vec::from_iter(machine.apply(Command::Install(command)).0);
    let [Effect::Reply(reply)] = &effects[..] else { panic!("a frozen partition has effects: {effects:?}") };
    reply.clone()
}

impl Incoming {
    fn new(partitions: u32, at: Timestamp) -> Self {
        let Command::RaiseEpoch(epoch) = raise_epoch() else { panic!("an epoch") };
        let partition = |partition| {
            let mut machine = Machine { at, ..Machine::new(Memory::Forgets) };
            machine.apply(Command::RaiseEpoch(RaiseEpoch { partition, partitions, ..epoch.clone() }));
            machine.apply(Operation::Freeze(FROZEN_INCOMING.to_owned()).into());
            machine
        };
        let installer = Installer { installed: vec![0; partitions as usize], replaces: true };
        Self { partitions: (0..partitions).map(partition).collect(), installer }
    }

    fn install(&mut self, records: Vec<Record>) {
        for (partition, command) in self.installer.assign(records) {
            let machine = &mut self.partitions[partition.0 as usize];
            assert_eq!(reply(machine, command), Reply::Done);
            machine.check();
        }
    }

    /// Installs what comes after the last pass.
    fn finish(&mut self, rows: &Rows) {
        self.install(read(rows, None, Scope::Events));
        self.install(read(rows, None, Scope::InFlight));
    }

    /// In an order that does not depend on the partitions. What every partition gets a copy of is left out.
    fn contents(&self) -> Vec<String> {
        let rows = Vec::from_iter(self.partitions.iter().map(|it| rows_of(it.store.clone())));
        comparable(rows.iter().flat_map(|it| read(it, None, Scope::Contents)).collect())
    }

    fn broken_references(&self) -> Vec<DanglingReference> {
        let mut all = Vec::new();
        for mut machine in self.partitions.iter().cloned() {
            // The rows of an earlier pass wait for a sweep.
            let sweep = |effect| match effect {
                Effect::FollowUp(command) if matches!(*command, Command::Sweep(_)) => Some(*command),
                _ => None,
            };
            while let Some(command) = machine.outstanding().into_iter().find_map(sweep) {
                machine.apply(command);
            }
            let mut next = Some(Bytes::new());
            while let Some(cursor) = next {
                let page = machine.submit(|rows| facts(rows, &cursor));
                all.extend(page.facts);
                next = page.next;
            }
        }
        // A parent may have been purged or restarted.
        broken(all).into_iter().map(|it| it.kind).filter(|it| *it != DanglingReference::LostParent).collect()
    }
}

fn comparable(mut records: Vec<Record>) -> Vec<String> {
    records.retain(|it| !matches!(it.body, Some(Body::Request(_) | Body::Feed(_))));
    for record in &mut records {
        if let Some(Body::ScheduledOperation(operation)) = &mut record.body {
            operation.source.clear();
        }
    }
    let mut texts = Vec::from_iter(records.iter().map(|it| format!("{it:?}")));
    texts.sort();
    texts
}

/// Visits the state after each block of each transcript, with the state before that block.
fn each_state(mut visit: impl FnMut(String, &Rows, &Rows)) {
    for (file, text) in transcripts() {
        let (mut script, mut before) = (Script::new(), Rows::new());
        for (number, block) in text.trim_end().split("\n\n").enumerate() {
            let (commands, _) = block.split_once("\n----").unwrap_or((block, ""));
            commands.lines().filter(|line| !line.starts_with('#')).for_each(|line| drop(script.run(line)));
            let rows = rows_of(script.rows());
            visit(
                format!("{}, transferred after block {number}", file.file_name().unwrap().display()),
                &before,
                &rows,
            );
            before = rows;
        }
    }
}

fn time_of(rows: &Rows) -> Timestamp {
    transfer::summary(rows).unwrap().at.into()
}

/// The logs of incoming partitions, for those states of the transcripts that set a further field of a record.
pub(crate) static LOGS: LazyLock<Vec<(String, Log)>> = LazyLock::new(|| {
    let (mut logs, mut parts) = (Vec::new(), Parts::default());
    each_state(|name, before, rows| {
        let passes = [
            read(before, None, Scope::Contents),
            read(rows, Some(before), Scope::Contents),
            read(rows, None, Scope::Events),
            read(rows, None, Scope::InFlight),
        ];
        if passes.iter().flatten().map(Record::encoded_len).sum::<usize>() <= LOGGED_BYTES_MAX
            && parts.adds(&passes)
        {
            let mut incoming = Incoming::new(1, time_of(rows));
            passes.into_iter().for_each(|it| incoming.install(it));
            logs.push((name, incoming.partitions.remove(0).log));
        }
    });
    logs
});

#[test]
fn every_state_of_the_transcripts_is_read_back_as_it_was_installed() {
    each_state(|name, before, rows| {
        let mut incoming = Incoming::new(1, time_of(rows));
        incoming.install(read(before, None, Scope::Contents));
        incoming.install(read(rows, Some(before), Scope::Contents));
        assert_eq!(incoming.contents(), comparable(read(rows, None, Scope::Contents)), "{name}");
        incoming.finish(rows);
    });
}

/// Copies a random history in several passes, and checks the result against its last state.
pub(crate) fn passes_agree(seeds: Range<u64>) {
    for seed in seeds {
        let (mut world, mut base) = (World::new(seed), None);
        let mut incoming = Incoming::new(3, world.kept.at);
        for _ in 0..8 {
            (0..30).for_each(|_| world.step());
            let rows = rows_of(world.kept.store.clone());
            incoming.partitions.iter_mut().for_each(|it| it.at = world.kept.at);
            incoming.install(read(&rows, base.as_ref(), Scope::Contents));
            assert_eq!(incoming.contents(), comparable(read(&rows, None, Scope::Contents)), "seed {seed}");
            let channel = transfer::summary(&rows).unwrap().channels[0];
            let in_flight = read(&rows, None, Scope::InFlight);
            let messages =
                in_flight.iter().filter(|it| matches!(it.body, Some(Body::Message(_)))).count() as u64;
            // An unfinished sweep adds those that it would send.
            let has_sweeps = world.kept.outstanding().iter().any(|it| matches!(it, Effect::FollowUp(_)));
            assert!(has_sweeps || messages == channel.sent - channel.received, "seed {seed}");
            base = Some(rows);
        }
        incoming.finish(&base.unwrap());
        assert_eq!(incoming.broken_references(), [], "seed {seed}");
    }
}

#[test]
fn passes_over_a_changing_partition_give_its_last_state() {
    passes_agree(0..20);
}

#[test]
fn an_installed_partition_runs_on_and_leaves_no_rows_behind() {
    for seed in 0..15 {
        let (mut world, mut base) = (World::new(seed), None);
        let mut incoming = Incoming::new(1, world.kept.at);
        for _ in 0..3 {
            (0..50).for_each(|_| world.step());
            let rows = rows_of(world.kept.store.clone());
            incoming.partitions[0].at = world.kept.at;
            incoming.install(read(&rows, base.as_ref(), Scope::Contents));
            base = Some(rows);
        }
        incoming.finish(&base.unwrap());
        let mut machine = incoming.partitions.remove(0);
        machine.apply(
            Operation::Retire(Retire { reason: FROZEN_INCOMING.to_owned(), ..Retire::default() }).into(),
        );
        (world.kept, world.forgotten) = (Machine { memory: Memory::Keeps, ..machine.clone() }, machine);
        world.answered.clear();
        world.fail_over();
        (0..100).for_each(|_| world.step());
        world.kept.check();
        world.wind_down();
        let left =
            Vec::from_iter(world.kept.store.keys().map(|key| key[0]).filter(|it| holds_live_state(*it)));
        assert!(left.is_empty(), "seed {seed} leaves rows of {left:x?}");
    }
}

#[test]
fn each_subscription_awaits_the_same_events_with_the_same_ids_after_two_resizes() {
    let mut script = Script::new();
    script.run("quietly feed keep=9 for=mail,audit / start a / told audit upto=1 / suspend a");
    let mut rows = rows_of(script.rows());
    for resizes in 1..=2 {
        let mut incoming = Incoming::new(1, time_of(&rows));
        incoming.install(read(&rows, None, Scope::Contents));
        incoming.finish(&rows);
        let events = incoming.partitions[0].submit(|rows| engine::partition::feed::events(rows, 0, 9));
        let carried = events.into_iter().map(|it| (it.number, it.carried.unwrap()));
        let found = Vec::from_iter(carried.map(|(now, it)| (now, it.number, it.awaited_by.join(" "))));
        assert_eq!(
            found,
            [(2 * resizes + 1, 1, "mail".to_owned()), (2 * resizes + 2, 2, "audit mail".to_owned())]
        );
        rows = rows_of(incoming.partitions[0].store.clone());
    }
}

#[test]
fn an_open_activity_keeps_its_cancellation_and_predates_every_leader() {
    let mut script = Script::new();
    script.run("quietly start a / turn a / answer a : task 1 pack ; task 2 label / cancel-activity a 1");
    let rows = rows_of(script.rows());
    let mut incoming = Incoming::new(1, time_of(&rows));
    incoming.install(read(&rows, None, Scope::Contents));
    let offers = incoming.partitions[0].outstanding().into_iter().filter_map(|effect| match effect {
        Effect::OfferActivity { activity, is_cancelled, .. } => Some((activity.term, is_cancelled)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(offers), [(0, true), (0, false)]);
}

#[test]
fn a_command_is_installed_once_whole_and_only_while_the_partition_is_incoming() {
    let mut script = Script::new();
    script.run("quietly start a / start b");
    let rows = rows_of(script.rows());
    let records = read(&rows, None, Scope::Contents);
    let install = |before, records: &[Record]| Install { before, records: records.to_vec(), replaces: false };
    let mut incoming = Incoming::new(1, time_of(&rows));
    let machine = &mut incoming.partitions[0];
    assert_eq!(reply(machine, install(1, &records[1..])), Reply::Refused(Refusal::Conflict));
    assert_eq!(reply(machine, install(0, &records[1..])), Reply::Done);
    assert_eq!(reply(machine, install(0, &records[1..])), Reply::Unchanged);
    assert_eq!(reply(machine, install(1, &records)), Reply::Refused(Refusal::InstanceExists));
    assert_eq!(incoming.contents(), comparable(records[1..].to_vec()));
    assert_eq!(
        reply(&mut Machine::led(Memory::Forgets), install(0, &records)),
        Reply::Refused(Refusal::Fenced)
    );
}
