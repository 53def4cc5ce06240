//! A working set, an overlay and checkpoints against a plain map that encodes and hashes every entry at once.

use std::collections::BTreeMap;

use bytes::Bytes;
use engine::id::LogId;
use engine::partition::command::Entry;
use engine::partition::try_apply;
use engine::rows::{Change, Found, Key, Needs, Overlay, Range, WorkingSet, WriteSet};

use crate::random::World;
use crate::support::{Machine, Memory, TestRng};

type Rows = BTreeMap<Key, Bytes>;

fn write(rows: &mut Rows, writes: impl IntoIterator<Item = (Key, Option<Bytes>)>) {
    for (key, value) in writes {
        match value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
    }
}

fn rows_of(model: &Machine) -> Rows {
    model.store.iter().map(|(key, value)| (Key::from_bytes(key.clone()), value.clone())).collect()
}

fn key(bytes: &[u8]) -> Key {
    Key::from_bytes(Bytes::copy_from_slice(bytes))
}

struct Replica {
    rows: WorkingSet,
    overlay: Overlay,
    tables: Rows,
    /// The checkpoint in flight.
    storing: Option<(usize, WriteSet)>,
    /// The model after each entry, by index.
    models: Vec<Machine>,
    committed: usize,
    stored: usize,
}

impl Replica {
    fn new() -> Self {
        Self {
            rows: WorkingSet::over_overlay(),
            overlay: Overlay::new(engine::partition::DIGEST_ROW),
            tables: Rows::new(),
            storing: None,
            models: vec![Machine::new(Memory::Keeps)],
            committed: 0,
            stored: 0,
        }
    }

    fn scan(&mut self, range: &Range) -> Vec<(Key, Bytes)> {
        let from = self.overlay.skip_gap(&range.from).clone();
        let stored = self.tables.range(&from..).take_while(|(key, _)| **key < range.to);
        let mut rows: Rows = stored.map(|(key, value)| (key.clone(), value.clone())).collect();
        write(
            &mut rows,
            self.overlay.range(&from, &range.to).map(|(key, value)| (key.clone(), value.cloned())),
        );
        self.overlay.note_gap(range, rows.keys().next());
        rows.into_iter().take(range.limit).collect()
    }

    fn load(&mut self, needs: Needs) {
        for key in needs.keys {
            let value = match self.overlay.get(&key) {
                Found::Value(value) => Some(value),
                Found::Deleted => None,
                Found::Unknown => self.tables.get(&key).cloned(),
            };
            self.rows.load(key, value).unwrap();
        }
        for range in needs.ranges {
            let found = self.scan(&range);
            self.rows.load_range(&range, found).unwrap();
        }
    }

    fn apply(&mut self, term: u64, entry: &Entry) {
        let mut model = self.models.last().unwrap().clone();
        (model.id.term, model.at, model.cluster_version) = (term, entry.at.into(), entry.cluster_version);
        let (expected, _) = model.apply(entry.command.clone().unwrap());
        let effects = loop {
            match try_apply(&mut self.rows, model.id, entry) {
                Ok(effects) => break effects,
                Err(needs) => self.load(needs),
            }
        };
        assert_eq!(effects, expected);
        self.overlay.push(model.id, self.rows.take_changes());
        self.models.push(model);
    }

    fn commit(&mut self, upto: usize) {
        self.committed = upto.min(self.models.len() - 1);
        self.overlay.commit(self.committed as u64);
    }

    /// Begins a checkpoint, or writes the one in flight without telling the overlay yet.
    fn advance_checkpoint(&mut self) {
        if let Some((upto, writes)) = &self.storing {
            assert!(writes.is_sorted_by(|one, other| one.0 < other.0));
            write(&mut self.tables, writes.iter().cloned());
            assert_eq!(self.tables, rows_of(&self.models[*upto]));
            self.stored = *upto;
        } else {
            self.storing = Some((self.committed, self.overlay.checkpoint(self.committed as u64)));
        }
    }

    fn finish_checkpoint(&mut self) {
        if self.storing.is_some() {
            self.advance_checkpoint();
            self.storing = None;
            self.overlay.stored(self.stored as u64);
            assert_eq!(self.overlay.has_committed(), self.committed > self.stored);
        }
    }

    fn undo(&mut self) {
        self.rows.clear();
        self.overlay.drop_tail();
        self.models.truncate(self.committed + 1);
    }

    fn restart(&mut self) {
        (self.overlay, self.storing, self.committed) =
            (Overlay::new(engine::partition::DIGEST_ROW), None, self.stored);
        self.undo();
    }

    fn check_table(&mut self, tag: u8) {
        let range = Range { from: key(&[tag]), to: key(&[tag + 1]), limit: usize::MAX };
        let mut expected = rows_of(self.models.last().unwrap());
        expected.retain(|key, _| key.as_bytes()[0] == tag);
        assert_eq!(self.scan(&range), Vec::from_iter(expected));
    }

    fn check_all_rows(&self) {
        let mut rows = self.tables.clone();
        write(&mut rows, self.overlay.upto(u64::MAX));
        assert_eq!(rows, rows_of(self.models.last().unwrap()));
    }
}

/// Replays a random history between commits, undos, evictions, checkpoints and restarts.
fn replay(seed: u64) {
    let mut world = World::new(seed);
    (0..200).for_each(|_| world.step());
    let (log, mut rng, mut replica) = (world.kept.log, TestRng::new(seed), Replica::new());
    while let Some((id, entry)) = log.get(replica.models.len() - 1) {
        match rng.below(200) {
            0..80 => replica.apply(id.term, entry),
            80..115 => replica.commit(replica.committed + 3),
            115..127 => replica.advance_checkpoint(),
            127..133 => replica.finish_checkpoint(),
            // A failed checkpoint, which may have been written.
            133..135 => replica.storing = None,
            135..139 => {
                // An entry that the next leader's log does not have.
                replica.apply(replica.models.last().unwrap().id.term, &rng.pick(&log).1);
                replica.undo();
            }
            139 => replica.restart(),
            140..148 => replica.rows.evict(replica.rows.bytes() / 3),
            148..154 => {
                let expected = replica.models.last_mut().unwrap().digest();
                assert!(replica.overlay.digest().map_or(replica.overlay.is_empty(), |it| it == expected));
            }
            154..160 => replica.check_all_rows(),
            _ => replica.check_table(*rng.pick(&[0x02, 0x05, 0x06, 0x09, 0x18])),
        }
    }
    replica.finish_checkpoint();
    replica.commit(usize::MAX);
    replica.advance_checkpoint();
    replica.finish_checkpoint();
    assert!(replica.overlay.is_empty() && replica.overlay.bytes() == 0);
}

#[test]
fn checkpoints_and_digests_match_a_plain_map() {
    for seed in 0..8 {
        assert!(std::panic::catch_unwind(|| replay(seed)).is_ok(), "seed {seed}");
    }
}

/// Commits an entry that creates or removes row `a`.
fn commit(overlay: &mut Overlay, index: u64, exists: bool) {
    let change = Change::new(key(b"a"), (!exists).then(Bytes::new), exists.then(Bytes::new));
    overlay.push(LogId { term: 1, index }, [change]);
    overlay.commit(index);
}

#[test]
fn a_row_created_and_removed_between_checkpoints_never_reaches_the_tables() {
    let mut overlay = Overlay::new(engine::partition::DIGEST_ROW);
    commit(&mut overlay, 1, true);
    commit(&mut overlay, 2, false);
    assert_eq!((overlay.bytes(), overlay.checkpoint(2)), (0, vec![]));
}

/// The rules that seeded bugs break.
pub(crate) fn basic_rules() {
    let mut overlay = Overlay::new(engine::partition::DIGEST_ROW);
    commit(&mut overlay, 1, true);
    assert_eq!(overlay.checkpoint(1), [(key(b"a"), Some(Bytes::new()))]);
    commit(&mut overlay, 2, false);
    overlay.stored(1);
    assert_eq!(overlay.checkpoint(2), [(key(b"a"), None)]);

    let range = Range { from: key(b"a"), to: key(b"b"), limit: 1 };
    overlay.note_gap(&range, None);
    assert_eq!(*overlay.skip_gap(&range.from), range.to);
    commit(&mut overlay, 3, true);
    assert_eq!(*overlay.skip_gap(&range.from), range.from);
}

#[test]
fn a_row_removed_during_its_checkpoint_leaves_a_tombstone_that_scans_skip() {
    basic_rules();
}
