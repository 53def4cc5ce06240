//! Tests of fairness and priority, measured in deliveries.

use super::*;
use crate::dispatch::Tenancy;

const SLOTS: u32 = 4;

/// A matcher with one busy worker, and a model partition that repeats its offers when asked.
struct Hub {
    matcher: Matcher,
    open: BTreeMap<u64, Offer>,
    running: std::collections::VecDeque<Assignment>,
    offers: u64,
    next: u64,
}

fn by_tags(version: u64, activities: Vec<ActivityLimit>) -> HubLimits {
    HubLimits { version, activities, fair_by_tag: "tenant".into(), ..HubLimits::default() }
}

impl Hub {
    fn new(items_max: usize) -> Self {
        let mut table = Table::with(Options { items_max, ..Options::default() });
        table.matcher.set_limits(&by_tags(1, Vec::new()));
        table.worker(0, SLOTS);
        Self { matcher: table.matcher, open: BTreeMap::new(), running: [].into(), offers: 0, next: 0 }
    }

    fn add(&mut self, count: usize, tenant: &str, priority: &str, name: &str) {
        for _ in 0..count {
            self.next += 1;
            let tenancy = Some(Box::new(Tenancy::new(Some(tenant.to_owned()), Some(priority))));
            let offer = Offer { tenancy, ..named(activity(&self.next.to_string(), 0), name, "") };
            self.open.insert(self.next, offer.clone());
            self.matcher.offer(offer);
            self.perform();
        }
    }

    fn perform(&mut self) {
        while self.matcher.has_actions() {
            for action in self.matcher.take_actions() {
                match action {
                    Action::Assign(assignment) => {
                        assert!(self.matcher.deliver(assignment.hand_out, epoch(1)));
                        self.running.push_back(assignment);
                    }
                    Action::Refill(_) => {
                        self.offers += self.open.len() as u64;
                        self.open.values().for_each(|offer| self.matcher.offer(offer.clone()));
                    }
                }
            }
        }
        assert!(self.matcher.items.len() <= self.matcher.options.items_max);
    }

    /// Completes the oldest delivery, and returns its tenant.
    fn complete(&mut self) -> String {
        let out = self.running.pop_front().expect("the worker is busy");
        let offer = self.open.remove(&out.work.name().instance.parse().unwrap()).expect("it runs once");
        self.matcher.answered(out.hand_out, out.work.name(), epoch(1));
        self.matcher.ended(out.work.name(), Ended::Accepted);
        self.perform();
        offer.tenancy.unwrap().tenant
    }

    /// Counts completions by tenant, after those that were already running.
    fn count(&mut self, completions: usize) -> BTreeMap<String, usize> {
        (0..self.running.len()).for_each(|_| drop(self.complete()));
        let mut counts = BTreeMap::new();
        (0..completions).for_each(|_| *counts.entry(self.complete()).or_default() += 1);
        self.matcher.check();
        counts
    }

    /// How many queued items start before a new one of this tenant.
    fn starts_before(&mut self, tenant: &str, priority: &str) -> usize {
        let running = self.running.len();
        self.add(1, tenant, priority, "n");
        std::iter::repeat_with(|| self.complete()).take_while(|it| it != tenant).count() - running
    }
}

#[test]
fn tenants_share_equally_however_many_activity_names_they_use() {
    let mut hub = Hub::new(10_000);
    ["n", "x", "y", "z"].into_iter().for_each(|name| hub.add(200, "wide", "", name));
    hub.add(200, "narrow", "9", "n");
    hub.add(200, "", "first", "x");
    assert_eq!(Vec::from_iter(hub.count(300).into_values()), [100; 3]);
}

#[test]
fn priority_comes_before_fairness_across_activity_names() {
    let mut hub = Hub::new(10_000);
    hub.add(50, "last", "5", "n");
    hub.add(20, "usual", "", "x");
    hub.add(20, "a", "1", "y");
    hub.add(20, "b", "1", "n");
    let order = Vec::from_iter((0..110).map(|_| hub.complete()).skip(SLOTS as usize));
    assert!(order[..40].chunks(2).all(|pair| pair == ["a", "b"] || pair == ["b", "a"]), "{order:?}");
    assert_eq!(order[40..60], ["usual"; 20]);
    assert!(hub.matcher.tenant_backlogs().is_empty());
}

#[test]
fn a_limited_activity_is_shared_beside_a_flood_of_another() {
    let mut hub = Hub::new(10_000);
    let limit = ActivityLimit { name: "x".into(), max_concurrent: Some(1), ..ActivityLimit::default() };
    hub.matcher.set_limits(&by_tags(2, vec![limit]));
    hub.add(1_000, "flood", "", "n");
    ["a", "b", "c"].into_iter().for_each(|tenant| hub.add(100, tenant, "", "x"));
    // Permits follow demand.
    hub.matcher.tick(Duration::ZERO);
    let counts = hub.count(400);
    assert!(
        counts["a"] > 20 && ["b", "c"].iter().all(|it| counts[*it].abs_diff(counts["a"]) <= 1),
        "{counts:?}"
    );
}

#[test]
fn a_change_of_the_tags_reorders_the_backlog() {
    let mut hub = Hub::new(10_000);
    hub.matcher.set_limits(&HubLimits { version: 2, ..HubLimits::default() });
    hub.add(400, "flood", "", "n");
    assert_eq!(hub.starts_before("small", ""), 396);
    hub.add(400, "flood", "", "n");
    hub.add(1, "small", "", "n");
    hub.matcher.set_limits(&by_tags(3, Vec::new()));
    hub.perform();
    assert_eq!(hub.count(2).get("small"), Some(&1));
}

/// Half of the backlog is one tenant's, and the matcher has room for a fifth.
fn drain_a_backlog(tenants: usize) {
    let (each, backlog) = (50, 100 * tenants);
    let mut hub = Hub::new(backlog / 5);
    hub.add(backlog / 2, "flood", "", "n");
    (0..tenants).for_each(|tenant| hub.add(each, &tenant.to_string(), "", "n"));
    let counted = hub.matcher.tenant_backlogs().into_iter().map(|it| it.activities + it.running);
    assert_eq!(counted.sum::<usize>(), backlog);
    for round in 0..3 {
        (0..10).for_each(|step| assert!(hub.starts_before(&format!("small-{round}-{step}"), "") <= 1));
        let counts = hub.count(10 * (tenants + 1));
        assert!(counts.len() == tenants + 1 && counts.values().all(|count| *count == 10), "round {round}");
    }
    while !hub.open.is_empty() {
        hub.complete();
    }
    assert!(hub.offers <= 6 * backlog as u64, "{} offers were repeated", hub.offers);
    assert!(hub.matcher.tenant_backlogs().is_empty());
}

#[test]
fn a_backlog_beyond_capacity_is_served_fairly_and_a_small_tenant_at_once() {
    drain_a_backlog(200);
}

#[test]
fn a_full_matcher_keeps_the_first_priority() {
    let mut hub = Hub::new(100);
    hub.add(500, "bulk", "5", "n");
    hub.add(500, "urgent", "1", "n");
    assert_eq!(hub.count(500), BTreeMap::from([("urgent".to_owned(), 500)]));
    assert_eq!(hub.count(400), BTreeMap::from([("bulk".to_owned(), 400)]));
}
