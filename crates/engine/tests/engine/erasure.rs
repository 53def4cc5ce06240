//! Erasure from any state of a partition, and its transcript verbs.

use std::collections::BTreeSet;

use engine::partition::command::Command;
use engine::partition::effect::{Effect, Effects, Reply};
use engine::partition::erasure::{Erase, ErasedIds};
use engine::partition::maintenance::Operation;

use crate::random::{World, holds_live_state};
use crate::support::Machine;

const INSTANCES: u8 = 0x02;
const ENTITIES: u8 = 0x20;

/// Takes all steps of an erasure.
fn erase<'a>(ids: impl IntoIterator<Item = &'a str>, mut apply: impl FnMut(Command) -> Effects) {
    let mut ids = Some(ErasedIds::new("orders", ids));
    loop {
        let effects = apply(Operation::Erase(Erase { id: 7, ids: ids.take() }).into());
        if effects.iter().any(|it| matches!(it, Effect::Reply(Reply::Purged { .. }))) {
            return;
        }
        assert!(effects.iter().any(|it| *it == Effect::Reply(Reply::Done)), "{effects:?}");
    }
}

/// `erase ID...`
pub(crate) fn erase_words(machine: &mut Machine, line: &str) -> String {
    erase(line.split(' ').skip(1), |command| machine.apply(command).0);
    "erased\n".to_owned()
}

/// `find TEXT`: the tables that hold it.
pub(crate) fn find(machine: &Machine, text: &str) -> String {
    let holds = |bytes: &[u8]| bytes.windows(text.len()).any(|it| it == text.as_bytes());
    let rows = machine.store.iter().filter(|(key, value)| holds(key) || holds(value));
    format!("in tables {:02x?}\n", Vec::from_iter(BTreeSet::from_iter(rows.map(|(key, _)| key[0]))))
}

fn stored_ids(world: &World) -> Vec<String> {
    let keys = world.kept.store.keys().filter(|key| matches!(key[0], INSTANCES | ENTITIES));
    keys.map(|key| String::from_utf8(key[1..].to_vec()).unwrap()).collect()
}

#[test]
fn the_other_instances_run_on_after_an_erasure_at_any_moment() {
    for seed in 0..20 {
        let mut world = World::new(seed);
        for _ in 0..4 {
            (0..60).for_each(|_| world.step());
            let (erased, kept): (Vec<_>, Vec<_>) =
                stored_ids(&world).into_iter().partition(|_| world.dice.chance(50));
            erase(erased.iter().map(String::as_str), |command| world.apply(command));
            world.kept.check();
            let instances =
                |ids: Vec<String>| Vec::from_iter(ids.into_iter().filter(|it| !it.starts_with('@')));
            assert_eq!(instances(stored_ids(&world)), instances(kept), "seed {seed}");
        }
        world.wind_down();
        world.kept.check();
        assert!(!world.kept.store.keys().any(|key| (INSTANCES..=0x0b).contains(&key[0])), "seed {seed}");
    }
}

#[test]
fn erasing_every_id_leaves_no_value_history_task_or_index_row() {
    for seed in 0..20 {
        let (mut world, mut ids) = (World::new(seed), BTreeSet::new());
        for _ in 0..200 {
            world.step();
            ids.extend(stored_ids(&world));
        }
        erase(ids.iter().map(String::as_str), |command| world.apply(command));
        // Messages keep their numbers, and with them calls their inputs. Locks and the feed stay too.
        let may_stay =
            |table| matches!(table, 0x0b | ENTITIES | 0x22..=0x25 | 0x2a | 0x40..=0x42 | 0x50..=0x52);
        let tables = world.kept.store.keys().map(|key| key[0]);
        let left = BTreeSet::from_iter(tables.filter(|it| holds_live_state(*it) && !may_stay(*it)));
        assert!(left.is_empty(), "seed {seed}: {left:02x?}");
    }
}
