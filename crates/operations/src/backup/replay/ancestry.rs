//! Which parts of which archives a hub's state descends from, and which a restore or recovery rolled back.

use std::collections::{BTreeMap, BTreeSet};

use archive::history::{Cause, Record};
use archive::stage::salvage::LOG_END;
use engine::time::Timestamp;

/// A position in every partition of an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::backup) struct Bound {
    indexes: BTreeMap<u32, u64>,
    /// For the partitions without an index.
    others: u64,
}

impl Bound {
    pub(super) const START: Self = Self { indexes: BTreeMap::new(), others: 0 };
    pub(super) const END: Self = Self { indexes: BTreeMap::new(), others: LOG_END };

    pub(super) fn at(cut: &[engine::catalog::backup::CutPoint]) -> Self {
        Self { indexes: (0..).zip(cut.iter().map(|it| it.index)).collect(), others: LOG_END }
    }

    pub(super) fn of(&self, partition: u32) -> u64 {
        self.indexes.get(&partition).copied().unwrap_or(self.others)
    }

    pub(super) fn merge(&self, other: &Self, pick: fn(u64, u64) -> u64) -> Self {
        let partitions = self.indexes.keys().chain(other.indexes.keys());
        let indexes = partitions.map(|it| (*it, pick(self.of(*it), other.of(*it)))).collect();
        Self { indexes, others: pick(self.others, other.others) }
    }
}

/// The entries of an archive after one bound, through another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::backup) struct Span {
    pub(super) archive: String,
    pub(super) after: Bound,
    pub(super) through: Bound,
}

impl Span {
    pub(super) fn rest(archive: &str, after: Bound) -> Self {
        Self { archive: archive.to_owned(), after, through: Bound::END }
    }

    pub(super) fn contains(&self, (partition, index): (u32, u64)) -> bool {
        self.after.of(partition) < index && index <= self.through.of(partition)
    }

    fn is_empty(&self) -> bool {
        let mut partitions = self.after.indexes.keys().chain(self.through.indexes.keys());
        self.after.others >= self.through.others
            && partitions.all(|it| self.after.of(*it) >= self.through.of(*it))
    }
}

/// How far `spans` reach into an archive.
pub(super) fn reach(spans: &[Span], archive: &str) -> Bound {
    spans
        .iter()
        .filter(|it| it.archive == archive)
        .fold(Bound::START, |bound, it| bound.merge(&it.through, u64::max))
}

/// What precedes `recent` in `spans`. Both lead to the same end.
pub(super) fn preceding(mut spans: Vec<Span>, recent: &[Span]) -> Vec<Span> {
    for span in &mut spans {
        if let Some(read) = recent.iter().find(|it| it.archive == span.archive) {
            span.through = span.through.merge(&read.after, u64::min);
        }
    }
    spans.retain(|it| !it.is_empty());
    spans
}

/// The first record of each archive. A derived one takes its hub from a later record of that archive.
pub(super) fn founding_records(all: &[Record]) -> Vec<Record> {
    let (mut records, mut was_deleted) = (Vec::<Record>::new(), false);
    for record in all.iter().filter(|it| it.cause() != Cause::Expired) {
        if let Some(first) = records.iter_mut().find(|it| it.archive == record.archive) {
            if first.is_derived && first.incarnation.is_empty() {
                first.incarnation.clone_from(&record.incarnation);
            }
        } else {
            // A copy of another hub has nothing to do with the deleted hub that had its name.
            if was_deleted && !record.parent.is_empty() && all.iter().all(|it| it.archive != record.parent) {
                records.clear();
            }
            records.push(record.clone());
        }
        was_deleted = record.cause() == Cause::Deleted;
    }
    records
}

/// What a recovery has kept of one partition in one archive, if it went back to before the archive that it closed.
#[derive(Debug, Clone)]
pub(super) struct DeepRollback {
    /// The archive that the recovery has started.
    pub(super) child: String,
    pub(super) archive: String,
    pub(super) partition: u32,
    pub(super) through: u64,
}

/// The founding records of a hub's archives, oldest first, and the rollbacks that they cannot express.
#[derive(Debug, Default)]
pub(super) struct Ancestry(pub(super) Vec<Record>, pub(super) Vec<DeepRollback>);

impl Ancestry {
    pub(super) fn new(records: Vec<Record>) -> Self {
        Self(records, Vec::new())
    }

    fn position(&self, archive: &str) -> Option<usize> {
        self.0.iter().position(|it| it.archive == archive)
    }

    /// Everything that led to the end of an archive, oldest first.
    pub(super) fn leading_to(&self, archive: &str) -> Vec<Span> {
        let mut spans = vec![Span::rest(archive, Bound::START)];
        while let Some(record) = self.position(&spans[0].archive).map(|at| &self.0[at])
            && !record.parent.is_empty()
            && spans.iter().all(|it| it.archive != record.parent)
        {
            let mut through = Bound::at(&record.cut);
            through.indexes.extend(&record.recovered);
            for rollback in self.1.iter().filter(|it| it.archive == record.parent) {
                if spans.iter().any(|it| it.archive == rollback.child) {
                    let index = through.of(rollback.partition).min(rollback.through);
                    through.indexes.insert(rollback.partition, index);
                }
            }
            spans.insert(0, Span { archive: record.parent.clone(), after: Bound::START, through });
        }
        spans
    }

    /// The archive in which a partition's log ran before `archive`, unless a restore or its recovery lies between them.
    pub(super) fn continued_by(&self, archive: &str, partition: u32) -> Option<&str> {
        let record = &self.0[self.position(archive)?];
        let continues = record.cut.is_empty() && !record.recovered.contains_key(&partition);
        Some(&*record.parent).filter(|it| continues && !it.is_empty())
    }

    /// What `kept` lacks of the archives before `archive`, because the recovery that closed it went back further.
    pub(super) fn rolled_back_before(&self, archive: &str, kept: &[Span]) -> Vec<Span> {
        let mut closing = kept.iter().filter_map(|it| Some(&self.0[self.position(&it.archive)?]));
        let Some(child) = closing.find(|it| it.parent == archive) else { return Vec::new() };
        let is_affected = |it: &&Span| {
            it.archive != archive
                && self.1.iter().any(|deep| deep.child == child.archive && deep.archive == it.archive)
        };
        kept.iter().filter(is_affected).map(|it| Span::rest(&it.archive, it.through.clone())).collect()
    }

    /// The founding record of an archive that a fork has started.
    pub(super) fn fork(&self, archive: &str) -> Option<&Record> {
        self.position(archive).map(|at| &self.0[at]).filter(|it| !it.last_commands.is_empty())
    }

    /// What precedes an archive that a fork has started in its parent, without what `covered` reaches.
    pub(super) fn before_fork(&self, archive: &str, covered: &[Span]) -> Option<Span> {
        let Record { parent, cut, .. } = self.fork(archive)?;
        let span = Span { through: Bound::at(cut), ..Span::rest(parent, reach(covered, parent)) };
        Some(span).filter(|it| (0..).zip(cut).any(|(partition, end)| it.after.of(partition) < end.index))
    }

    /// The archives that may hold the same entry as `archive`, because two copies of a cluster had it. It includes
    /// `archive`.
    fn holders<'a>(&'a self, archive: &'a str, (partition, index): (u32, u64)) -> BTreeSet<&'a str> {
        let inherits = |it: &&Record| {
            let last = it.last_commands.get(partition as usize);
            last.is_some_and(|last| index <= *last && Bound::at(&it.cut).of(partition) < index)
        };
        let (mut holders, mut known) = (BTreeSet::from([archive]), 0);
        while std::mem::replace(&mut known, holders.len()) < known {
            for Record { archive, parent, .. } in self.0.iter().filter(inherits) {
                if holders.contains(archive.as_str()) || holders.contains(parent.as_str()) {
                    holders.extend([archive.as_str(), parent.as_str()]);
                }
            }
        }
        holders
    }

    /// The other [holders](Self::holders) of an entry's position from which `kept` has that position.
    pub(super) fn kept_holders<'a>(
        &'a self,
        kept: &[Span],
        archive: &'a str,
        entry: (u32, u64),
    ) -> BTreeSet<&'a str> {
        let mut holders = self.holders(archive, entry);
        holders.retain(|it| *it != archive && entry.1 <= reach(kept, it).of(entry.0));
        holders
    }

    /// All that `current` has and one of the `branches` lacks.
    ///
    /// A branch may hold a replay of any request that it lacks. One without a common ancestor counts only if it has
    /// the same hub name and is not its own root: a restore of a deleted hub rolls back the re-created one.
    pub(super) fn since_branching(
        &self,
        current: &str,
        branches: &BTreeSet<&str>,
        is_same_name: bool,
    ) -> Vec<Span> {
        let related = branches
            .iter()
            .filter(|it| self.root(it) == self.root(current) || (is_same_name && self.root(it) != **it));
        let branches = Vec::from_iter(related.map(|it| self.leading_to(it)));
        let mut spans = self.leading_to(current);
        for span in &mut spans {
            span.after = branches
                .iter()
                .fold(Bound::END, |bound, it| bound.merge(&reach(it, &span.archive), u64::min));
        }
        spans
    }

    /// The oldest archive that an archive is known to descend from, or else that archive.
    pub(super) fn root(&self, archive: &str) -> String {
        self.leading_to(archive).swap_remove(0).archive
    }

    /// The times of the restores that have branched from an archive at this position.
    pub(super) fn restore_times(&self, archive: &str, at: &Bound) -> impl Iterator<Item = Timestamp> {
        let children = self.0.iter().filter(move |it| it.parent == archive && !it.cut.is_empty());
        children.filter(move |it| Bound::at(&it.cut) == *at).filter_map(|it| it.cut_at).map(Into::into)
    }

    /// What the hub had before its last restore or recovery, and lacks since. `None` if it had neither.
    ///
    /// The hubs of the `unused` archives were replaced before their first thaw, so their restores discarded nothing.
    pub(super) fn rolled_back(&self, current: &str, unused: &[String]) -> Option<Vec<Span>> {
        let kept = self.leading_to(current);
        let mut founders = kept.iter().rev().filter_map(|it| self.position(&it.archive));
        let event = founders.find(|at| !self.0[*at].cut.is_empty() || !self.0[*at].recovered.is_empty())?;
        let parent = &self.0[event].parent;
        if archive::mutants::active("replay-reads-one-archive") {
            return Some(vec![Span::rest(parent, reach(&kept, parent))]);
        }
        let mut earlier = self.0[..event].iter().filter(|it| it.cause() != Cause::Abandoned);
        let before = earlier.rfind(|it| !unused.contains(&it.archive));
        // An archive without a known parent may be the hub's own, from before its backup was enabled again.
        let before =
            before.filter(|it| !it.parent.is_empty() || self.is_relation_known(&it.archive, current));
        let mut spans = self.leading_to(before.map_or(parent, |it| &it.archive));
        if spans.iter().all(|it| it.archive != *parent) {
            spans.insert(0, Span::rest(parent, Bound::START));
        }
        spans.iter_mut().for_each(|it| it.after = reach(&kept, &it.archive));
        spans.retain(|it| !it.is_empty() || it.archive == *parent);
        Some(spans)
    }

    /// Whether requests can precede an archive's log without being in its parent, or in the first state of `current`.
    pub(super) fn may_start_late(&self, archive: &str, current: &str) -> bool {
        let is_root = self.root(current) == archive;
        self.0
            .iter()
            .any(|it| it.archive == archive && (!it.cut.is_empty() || (it.parent.is_empty() && !is_root)))
    }

    /// Whether the records show how much of an archive `current` descends from. Derived ones have no parent.
    pub(super) fn is_relation_known(&self, archive: &str, current: &str) -> bool {
        let kept = self.leading_to(current);
        let mut later = self.0.iter().skip_while(|it| it.archive != archive);
        let is_kept = |archive: &str| kept.iter().any(|it| it.archive == archive);
        is_kept(archive)
            || !(later.any(|it| it.is_derived && is_kept(&it.archive))
                || self.may_have_moved(archive, &kept[0].archive))
    }

    /// Whether a hub may have moved its backup from `archive` to `root`, although no record shows that.
    fn may_have_moved(&self, archive: &str, root: &str) -> bool {
        let Some(at) = self.position(root) else { return false };
        let is_hub_known = |it: usize| it > at || !self.0[it].incarnation.is_empty();
        (self.0[at].is_derived || !self.0[at].former_locations.is_empty())
            && !self.position(archive).is_some_and(is_hub_known)
    }

    /// Whether the records show `archive` before `other`.
    pub(super) fn precedes(&self, archive: &str, other: &str) -> bool {
        self.position(archive).zip(self.position(other)).is_some_and(|(at, other)| at < other)
    }

    /// The first archive whose discarded requests a receipt lists, if its window begins in `first`.
    ///
    /// A cluster that takes a hub back also gives up what it had accepted after it lost the hub.
    pub(super) fn first_affected<'a>(&'a self, first: &'a str, current: &str) -> &'a str {
        let kept = self.leading_to(current);
        let mut founders = kept.iter().rev().filter_map(|it| self.position(&it.archive));
        let event =
            founders.find(|at| !self.0[*at].cut.is_empty()).filter(|at| self.0[*at].cause().is_takeover());
        let is_own =
            |at: usize, it: &Record| it.cluster == self.0[at].cluster && it.cause() != Cause::Abandoned;
        let replaced = event.and_then(|at| self.0[..at].iter().rposition(|it| is_own(at, it)));
        replaced.filter(|at| Some(*at) < self.position(first)).map_or(first, |at| &self.0[at].archive)
    }

    /// A record that makes `root` a child of the last of these archives that it descends from. `root` is among `others`,
    /// in another location. No record names the archive from which a backup has moved.
    pub(super) fn connect(&self, root: &str, others: &Self) -> Option<Record> {
        let child = |parent: &str| Record {
            archive: root.to_owned(),
            parent: parent.to_owned(),
            ..Record::default()
        };
        for span in others.leading_to(root).iter().rev() {
            let record = &others.0[others.position(&span.archive)?];
            let is_same_hub = |it: &Record| match it.is_derived || record.is_derived {
                true => it.cluster == record.cluster && it.lineage == record.lineage,
                false => it.incarnation == record.incarnation,
            };
            let mut earlier =
                self.0.iter().filter(|it| it.cause() != Cause::Abandoned && it.time() <= record.time());
            if let Some(left) = earlier.rfind(|it| is_same_hub(it)) {
                return Some(child(&left.archive));
            }
            if self.position(&record.parent).is_some() {
                let (cut, recovered) = (record.cut.clone(), record.recovered.clone());
                return Some(Record { cut, recovered, tails: record.tails.clone(), ..child(&record.parent) });
            }
        }
        None
    }

    /// The archives from `first` on, without what `covered` reaches.
    pub(super) fn beyond(&self, first: &str, covered: &[Span]) -> Vec<Span> {
        let later = self.0.iter().skip_while(|it| it.archive != first);
        later
            .map(|it| Span::rest(&it.archive, reach(covered, &it.archive)))
            .filter(|it| !it.is_empty())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use engine::catalog::backup::CutPoint;

    use super::*;

    fn restored(archive: &str, parent: &str, index: u64) -> Record {
        let cut = vec![CutPoint { snapshot: 1, index }; if parent.is_empty() { 0 } else { 2 }];
        Record { archive: archive.to_owned(), parent: parent.to_owned(), cut, ..Record::default() }
    }

    fn ranges(spans: &[Span], partition: u32) -> Vec<(&str, u64, u64)> {
        spans.iter().map(|it| (&*it.archive, it.after.of(partition), it.through.of(partition))).collect()
    }

    #[test]
    fn a_second_restore_rolls_back_only_what_the_first_had_kept() {
        let ancestry =
            Ancestry::new(vec![restored("a", "", 0), restored("b", "a", 20), restored("c", "a", 10)]);
        assert_eq!(ancestry.rolled_back("a", &[]), None);
        let window = ancestry.rolled_back("c", &[]).unwrap();
        assert_eq!(ranges(&window, 0), [("a", 10, 20), ("b", 0, LOG_END)]);
        let covered = [window, ancestry.leading_to("c")].concat();
        assert_eq!(ranges(&ancestry.beyond("a", &covered), 0), [("a", 20, LOG_END)]);
        assert_eq!(ranges(&ancestry.rolled_back("c", &["b".to_owned()]).unwrap(), 0), [("a", 10, LOG_END)]);
    }

    #[test]
    fn a_hub_that_has_moved_may_contain_an_archive_whose_history_is_missing() {
        let moved = Record { former_locations: vec!["s3://a".into()], ..restored("b", "", 0) };
        let derived = Record { is_derived: true, ..restored("b", "", 0) };
        for (root, is_known) in [(restored("b", "", 0), true), (moved, false), (derived, false)] {
            let ancestry = Ancestry::new(vec![root, restored("c", "a", 10), restored("d", "b", 20)]);
            assert_eq!(["a", "b", "c"].map(|it| ancestry.is_relation_known(it, "d")), [is_known, true, true]);
        }
    }

    #[test]
    fn a_search_for_repeats_starts_where_the_branches_part() {
        let mut ancestry =
            Ancestry::new(vec![restored("a", "", 0), restored("b", "a", 10), restored("c", "a", 20)]);
        ancestry.0.push(restored("revived", "deleted", 5));
        let recent = [Span::rest("c", Bound::at(&restored("", "c", 30).cut))];
        for (branch, expected) in [
            ("b", vec![("a", 10, 20), ("c", 0, 30)]),
            ("a", vec![("c", 0, 30)]),
            ("c", vec![]),
            ("unrelated", vec![]),
            ("revived", vec![("a", 0, 20), ("c", 0, 30)]),
        ] {
            let older = preceding(ancestry.since_branching("c", &[branch].into(), true), &recent);
            assert_eq!(ranges(&older, 0), expected);
        }
    }

    #[test]
    fn copies_may_share_only_the_entries_that_a_fork_has_inherited() {
        let fork = |archive, last| Record { last_commands: vec![last; 2], ..restored(archive, "a", 10) };
        let (restores, forks) =
            ([restored("x", "b", 30), restored("y", "a", 12)], [fork("b", 15), fork("c", 13)]);
        let ancestry = Ancestry::new([&[restored("a", "", 0)][..], &forks, &restores].concat());
        for (current, archive, expected) in
            [("x", "a", 11..=15), ("x", "c", 11..=13), ("a", "b", 11..=15), ("y", "b", 11..=12)]
        {
            let kept = ancestry.leading_to(current);
            let shared = (1..40).filter(|it| !ancestry.kept_holders(&kept, archive, (1, *it)).is_empty());
            assert_eq!(Vec::from_iter(shared), Vec::from_iter(expected), "{current} and {archive}");
        }
        assert!(ancestry.kept_holders(&ancestry.leading_to("y"), "a", (1, 13)).is_empty());
    }

    #[test]
    fn a_recovery_rolls_back_only_its_partitions() {
        let recovered =
            Record { parent: "b".to_owned(), recovered: [(1, 30)].into(), ..restored("c", "", 0) };
        let ancestry = Ancestry::new(vec![restored("a", "", 0), restored("b", "a", 20), recovered]);
        let window = ancestry.rolled_back("c", &[]).unwrap();
        assert_eq!(ranges(&window, 0), [("b", LOG_END, LOG_END)]);
        assert_eq!(ranges(&window, 1), [("b", 30, LOG_END)]);
    }

    #[test]
    fn a_take_back_lists_what_its_cluster_accepted_after_the_takeover() {
        let of = |cluster: &str, cause: Cause, record| Record {
            cluster: cluster.into(),
            cause: cause.into(),
            ..record
        };
        let mut ancestry = Ancestry::new(vec![
            of("x", Cause::Enabled, restored("a", "", 0)),
            of("y", Cause::TakenOver, restored("b", "a", 20)),
            of("x", Cause::TakenOver, restored("c", "b", 30)),
        ]);
        assert_eq!((ancestry.first_affected("a", "b"), ancestry.first_affected("b", "c")), ("a", "a"));
        ancestry.0[2].cluster = "z".to_owned();
        assert_eq!(ancestry.first_affected("b", "c"), "b");
    }

    #[test]
    fn an_archive_in_another_location_contains_what_preceded_the_move() {
        let of = |hub: &str, second, record| Record {
            incarnation: hub.into(),
            at: Timestamp::new(second, 0).into(),
            ..record
        };
        let here = || {
            let returned = Record { parent: "a".to_owned(), ..restored("b", "", 0) };
            Ancestry::new(vec![
                of("x", 1, restored("a", "", 0)),
                of("x", 5, returned),
                of("z", 9, restored("c", "n", 40)),
            ])
        };
        let moved = of("x", 2, restored("m", "", 0));
        for (last, expected) in [
            (of("y", 3, restored("n", "m", 30)), vec![("n", 40, LOG_END), ("b", 0, LOG_END)]),
            (
                of("y", 3, restored("n", "a", 10)),
                vec![("n", 40, LOG_END), ("a", 10, LOG_END), ("b", 0, LOG_END)],
            ),
            (
                of("y", 3, restored("n", "", 0)),
                vec![("n", 40, LOG_END), ("a", 0, LOG_END), ("b", 0, LOG_END)],
            ),
        ] {
            let mut ancestry = here();
            ancestry.0.extend(here().connect("n", &Ancestry::new(vec![moved.clone(), last])));
            assert_eq!(ranges(&ancestry.rolled_back("c", &[]).unwrap(), 0), expected);
        }
    }
}
