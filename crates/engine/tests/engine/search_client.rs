//! Runs searches over a test partition as a node does, and counts what they read.

use bytes::Bytes;
use engine::partition::search::{self, Matches, Position, Progress, Query, Search, Store};
use engine::partition::view::InstanceView;
use engine::rows::{Corrupt, Key, Range};

use crate::support::Machine;

/// A lookup takes about as long as scanning this many rows.
const LOOKUP_ROWS: usize = 8;
/// A step's allowance, and one batch from every section of the indexes.
const STEP_ROWS_MAX: usize = 1_536;
const STEP_LOOKUPS_MAX: usize = 34;
/// A query's allowance, and the choice of its index.
const QUERY_ROWS_MAX: usize = 24_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Reads {
    pub(crate) scanned: usize,
    pub(crate) lookups: usize,
}

impl Reads {
    pub(crate) fn rows(self) -> usize {
        self.scanned + self.lookups
    }

    /// In scanned rows.
    pub(crate) fn cost(self) -> usize {
        self.scanned + LOOKUP_ROWS * self.lookups
    }
}

pub(crate) struct Client<'a> {
    machine: &'a mut Machine,
    pub(crate) reads: Reads,
    /// Newest-first pages and counts for which the partition asked for a scan.
    pub(crate) scans: usize,
}

impl Store for Client<'_> {
    type Error = Corrupt;

    fn scan(&mut self, range: &Range) -> Result<Vec<(Key, Bytes)>, Corrupt> {
        let rows = self.machine.store.range(range.from.clone().into_bytes()..range.to.clone().into_bytes());
        let rows = rows.take(range.limit).map(|(key, row)| (Key::from_bytes(key.clone()), row.clone()));
        let rows = Vec::from_iter(rows);
        self.reads.scanned += rows.len();
        Ok(rows)
    }

    fn get(&mut self, key: &Key) -> Result<Option<Bytes>, Corrupt> {
        self.reads.lookups += 1;
        Ok(self.machine.store.get(key.as_bytes()).cloned())
    }
}

impl<'a> Client<'a> {
    pub(crate) fn of(machine: &'a mut Machine) -> Self {
        Self { machine, reads: Reads::default(), scans: 0 }
    }

    /// Runs one query, and checks that it and each of its steps are bounded.
    pub(crate) fn query(&mut self, query: Query<'_>) -> Matches {
        let (statistics, start) = (self.machine.submit(search::statistics), self.reads);
        let mut progress = Progress::default();
        while !progress.is_done() {
            let before = self.reads;
            search::step(self, &statistics, query, &mut progress).unwrap();
            let (scanned, lookups) =
                (self.reads.scanned - before.scanned, self.reads.lookups - before.lookups);
            assert!(
                scanned <= STEP_ROWS_MAX && lookups <= STEP_LOOKUPS_MAX,
                "{scanned} and {lookups} in {query:?}"
            );
        }
        assert!(self.reads.rows() - start.rows() <= QUERY_ROWS_MAX, "{query:?}");
        let found = progress.into_matches();
        assert!(found.page.instances.len() <= query.limit.unwrap_or(0));
        found
    }

    /// The number of matches, and with a limit for each query the matches themselves.
    pub(crate) fn by_id(&mut self, search: &Search, limit: Option<usize>) -> (u64, Vec<InstanceView>) {
        let (mut count, mut views, mut after) = (0, Vec::new(), None);
        loop {
            let found = self.query(Query { search, after: after.as_ref(), limit });
            count += found.count;
            views.extend(found.page.instances);
            let Some(next) = found.page.next else { return (count, views) };
            assert!(after.replace(next.clone()) < Some(next), "the search advances");
        }
    }

    /// Counts in an index where possible.
    pub(crate) fn count(&mut self, search: &Search) -> u64 {
        let (mut count, mut after) = (0, Some(Position::default()));
        while after.is_some() && search.is_one_index_section() {
            let search = Search { newest_after: after, ..search.clone() };
            let found = self.query(Query { search: &search, after: None, limit: None });
            if found.needs_scan {
                self.scans += 1;
                return self.by_id(&Search { newest_after: None, ..search }, None).0;
            }
            (count, after) = (count + found.count, found.next_position);
        }
        if after.is_none() { count } else { self.by_id(search, None).0 }
    }

    /// The next `size` matches, newest first. Fewer means that none follow.
    pub(crate) fn newest(&mut self, search: &Search, after: Position, size: usize) -> Vec<InstanceView> {
        let (mut views, mut next) = (Vec::new(), Some(after));
        while let Some(after) = next.filter(|_| views.len() < size) {
            let indexed =
                Search { newest_after: Some(after.clone()), scan_work_max: u32::MAX, ..search.clone() };
            let found = self.query(Query { search: &indexed, after: None, limit: Some(size - views.len()) });
            views.extend(found.page.instances);
            next = found.next_position;
            if found.needs_scan {
                self.scans += 1;
                views.extend(
                    self.by_id(search, Some(2_048)).1.into_iter().filter(|it| Position::of(it) > after),
                );
                views.sort_by_key(Position::of);
                views.truncate(size);
            }
        }
        views
    }
}

pub(crate) fn ids(views: &[InstanceView]) -> Vec<String> {
    views.iter().map(|view| view.instance.to_string()).collect()
}
