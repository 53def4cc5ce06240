//! Tests that a full matcher loses no work, and that a large backlog blocks no other work.

use super::*;

/// A small matcher, and model partitions that track their outstanding work.
struct Full {
    table: Table,
    open: BTreeMap<Work, Offer>,
    out: Vec<Assignment>,
    refills: usize,
}

impl Full {
    fn new(items_max: usize) -> Self {
        let table = Table::with(Options { items_max, ..Options::default() });
        Self { table, open: BTreeMap::new(), out: Vec::new(), refills: 0 }
    }

    fn offer(&mut self, name: &str, number: u64) {
        let work = turn(&format!("{name}-{number}"));
        let partition = PartitionId(u32::from(number.is_multiple_of(3)));
        let offer = Offer { partition, ..named(work.clone(), name, "") };
        self.open.insert(work, offer.clone());
        self.table.matcher.offer(offer);
        self.perform();
    }

    fn worker(&mut self, name: &str, turns: u32) {
        self.table.filtered(only(Kind::Turn, &[(name, &[])]), slots(turns, 1));
        self.perform();
    }

    fn perform(&mut self) {
        loop {
            let actions = self.table.matcher.take_actions();
            if actions.is_empty() {
                break;
            }
            for action in actions {
                match action {
                    Action::Assign(assignment) => {
                        if self.table.matcher.deliver(assignment.hand_out, epoch(1)) {
                            self.out.push(assignment);
                        }
                    }
                    Action::Refill(partition) => {
                        self.refills += 1;
                        let of = self.open.values().filter(|offer| offer.partition == partition);
                        of.cloned().for_each(|offer| self.table.matcher.offer(offer));
                    }
                }
            }
        }
        self.table.matcher.check();
        assert!(self.table.matcher.items.len() <= self.table.matcher.options.items_max);
    }

    /// Completes the first hand-out with an accepted response.
    fn answer(&mut self) -> Work {
        let out = self.out.remove(0);
        self.open.remove(&*out.work);
        self.table.answer(&out, Ended::Accepted);
        self.perform();
        Work::clone(&out.work)
    }

    /// Completes hand-outs until none remains.
    fn finish(&mut self) {
        while !self.out.is_empty() {
            self.answer();
            self.table.wait(1_000);
            self.perform();
        }
        assert!(self.open.is_empty(), "never handed out: {:?}", self.open.keys());
    }
}

#[test]
fn a_matcher_full_of_unclaimed_work_blocks_no_other_work() {
    let mut full = Full::new(20);
    full.worker("quick", 1);
    (0..100).for_each(|number| full.offer("nobodys", number));
    for number in 0..100 {
        full.offer("quick", number);
        assert_eq!(full.answer(), turn(&format!("quick-{number}")));
    }
    assert_eq!(full.refills, 0, "unmatched items are not rescanned");
    full.worker("nobodys", 3);
    full.finish();
    assert!(full.refills < 40, "{} times for 100 items in 20 places", full.refills);
}

#[test]
fn a_matcher_full_of_work_for_slow_workers_blocks_no_other_work() {
    let mut full = Full::new(20);
    full.worker("slow", 2);
    (0..100).for_each(|number| full.offer("slow", number));
    full.worker("quick", 1);
    (0..30).for_each(|number| full.offer("quick", number));
    let quick = full.out.iter().filter(|out| *out.work == turn("quick-0")).count();
    assert_eq!(quick, 1);
    full.finish();
}

#[test]
fn dropped_offers_are_not_starved_by_a_steady_stream_of_new_work() {
    let mut full = Full::new(20);
    full.worker("steady", 1);
    (0..24).for_each(|number| full.offer("steady", number));
    (0..5).for_each(|_| drop(full.answer()));
    for number in 100..200 {
        full.answer();
        full.offer("steady", number);
    }
    let is_left = |number| full.open.contains_key(&turn(&format!("steady-{number}")));
    assert!(!(0..24).any(is_left), "{:?}", full.open.keys());
    full.finish();
}

#[test]
fn ended_work_frees_capacity() {
    let mut full = Full::new(20);
    (0..30).for_each(|number| full.offer("nobodys", number));
    for number in 0..20 {
        let work = turn(&format!("nobodys-{number}"));
        full.open.remove(&work);
        full.table.matcher.ended(work.name(), Ended::Accepted);
        full.perform();
    }
    assert_eq!(full.table.matcher.items.len(), 10, "those that did not fit");
}

#[test]
fn a_full_matcher_loses_no_work_under_worker_churn() {
    for seed in 0..50 {
        let mut rng = TestRng(seed);
        let mut full = Full::new(6);
        let mut workers = Vec::new();
        for number in 0..300 {
            let name = ["a", "b", "c"][usize::try_from(rng.roll(3)).expect("small")];
            match rng.roll(8) {
                0..4 => full.offer(name, number),
                4 if workers.len() < 3 => {
                    let filter = only(Kind::Turn, &[(name, &[])]);
                    workers.push(full.table.filtered(filter, slots(2, 1)));
                }
                5 if !workers.is_empty() => {
                    let gone = workers.remove(0);
                    full.out.retain(|out| out.stream != gone);
                    full.table.matcher.disconnect(gone);
                }
                6 => full.table.matcher.owned_by(HOME, Owner { site: name.into(), ..Owner::default() }),
                _ if !full.out.is_empty() => drop(full.answer()),
                _ => {}
            }
            full.perform();
        }
        full.table.matcher.owned_by(HOME, Owner::default());
        full.table.worker(3, 1);
        full.perform();
        full.table.wait(60_000);
        full.perform();
        full.finish();
    }
}
