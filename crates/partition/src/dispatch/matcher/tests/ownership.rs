//! Tests that work goes to the owner's workers, including across ownership changes.

use engine::catalog::{ActivityPlace, LeasePolicy, Ownership, PlaceRule, WorkerGrant};

use super::*;

fn owner(epoch: u64, site: &str) -> Owner {
    Owner { epoch: LeaseEpoch(epoch), site: site.into(), app: String::new() }
}

impl Table {
    pub(super) fn worker_at(&mut self, site: &str, turns: u32, activities: u32) -> StreamId {
        self.worker_of((site, ""), turns, activities)
    }

    fn worker_of(&mut self, (site, app): (&str, &str), turns: u32, activities: u32) -> StreamId {
        let profile = Eligibility::new(Filter::Everything, site.into(), app.into());
        self.matcher.connect(profile, slots(turns, activities), u32::MAX)
    }

    pub(super) fn filtered(&mut self, filter: Filter, slots: PerKind<u32>) -> StreamId {
        self.matcher.connect(Eligibility::new(filter, String::new(), String::new()), slots, u32::MAX)
    }

    /// Makes one of two sites the partition's owner, and connects a worker there.
    pub(super) fn change_owner(&mut self, roll: u64) -> StreamId {
        let site = if roll == 0 { "" } else { "elsewhere" };
        self.matcher.owned_by(HOME, owner(0, site));
        self.worker_at(site, 1, 1)
    }
}

/// Grants for the workers at a site.
fn trusts(site: &str) -> Vec<WorkerGrant> {
    vec![WorkerGrant { site: site.to_owned(), app: String::new() }]
}

/// Delivers an assignment whose work was built under this lease.
fn deliver(table: &mut Table, assignment: &Assignment, under: u64) -> bool {
    table.matcher.deliver(assignment.hand_out, Epoch { lease: LeaseEpoch(under), ..epoch(1) })
}

/// The only pending assignment, undelivered.
fn assigned(table: &mut Table) -> Assignment {
    let actions = table.matcher.take_actions();
    let [Action::Assign(assignment)] = actions.as_slice() else { panic!("one is expected: {actions:?}") };
    assignment.clone()
}

#[test]
fn only_workers_at_the_owners_site_receive_work() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    table.worker_at("east", 9, 9);
    table.offer(&turn("a"));
    table.offer(&activity("a", 1));
    assert_eq!(table.works(), []);
    let status = table.matcher.standings(&InstanceId::parse("a").expect("an id"));
    assert!(
        status.iter().all(|work| work.worker_filter.site.as_deref() == Some("west")
            && (work.stage, work.standing_by) == (Stage::NoWorker, 1)),
        "{status:?}"
    );
    table.worker_at("west", 9, 9);
    assert_eq!(table.works(), [turn("a"), activity("a", 1)]);
}

#[test]
fn a_new_owner_takes_over_turns_and_waiting_work_but_no_running_activity() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    let (west, east) = (table.worker_at("west", 1, 1), table.worker_at("east", 9, 9));
    for work in [turn("a"), activity("a", 1), turn("b"), activity("a", 2)] {
        table.offer(&work);
    }
    let old = table.taken();
    assert_eq!(
        old.iter().map(|out| Work::clone(&out.work)).collect::<Vec<_>>(),
        [turn("a"), activity("a", 1)]
    );
    table.matcher.owned_by(HOME, owner(0, "east"));
    let new = table.taken();
    assert!(new.iter().all(|out| out.stream == east), "{new:?}");
    let works: BTreeSet<Work> = new.iter().map(|out| Work::clone(&out.work)).collect();
    assert_eq!(works, BTreeSet::from([turn("a"), turn("b"), activity("a", 2)]));
    // The old owner responds: its turn is refused, and its activity is accepted.
    table.answer(&old[0], Ended::Refused);
    table.answer(&old[1], Ended::Accepted);
    table.offer(&activity("a", 3));
    assert_eq!(table.one().stream, east);
    new.iter().for_each(|out| table.answer(out, Ended::Accepted));
    table.matcher.disconnect(west);
    assert_eq!(table.works(), []);
}

#[test]
fn ten_thousand_activities_running_during_a_move_finish_in_place_exactly_once() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    let (_west, east) = (table.worker_at("west", 1, 10_000), table.worker_at("east", 1, 10_000));
    (0..10_000).for_each(|number| table.offer(&activity("a", number)));
    let running = table.taken();
    assert_eq!(running.len(), 10_000);
    table.matcher.owned_by(HOME, owner(0, "east"));
    assert_eq!(table.works(), [], "no item is dispatched twice");
    running.iter().for_each(|out| table.answer(out, Ended::Accepted));
    assert_eq!(table.works(), []);
    table.offer(&activity("a", 10_000));
    assert_eq!(table.one().stream, east);
    table.matcher.check();
}

#[test]
fn a_policy_lets_workers_of_other_sites_run_what_it_names() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    let east = table.worker_at("east", 9, 9);
    for work in [turn("a"), activity("a", 1)] {
        table.offer(&work);
    }
    assert_eq!(table.works(), []);
    let policy = LeasePolicy { elsewhere: vec!["n".to_owned()], ..LeasePolicy::default() };
    table.matcher.allow(&policy);
    assert_eq!(table.works(), [], "these workers are not yet allowed");
    let status = table.matcher.standings(&InstanceId::parse("a").expect("an id"));
    assert!(
        status.iter().any(|work| work.worker_filter.trusted.is_some() && work.standing_by == 1),
        "{status:?}"
    );
    table.matcher.allow(&LeasePolicy { grants: trusts("north"), ..policy.clone() });
    assert_eq!(table.works(), []);
    table.matcher.allow(&LeasePolicy { grants: trusts("east"), ..policy.clone() });
    assert_eq!(table.works(), [activity("a", 1)]);
    table.matcher.allow(&LeasePolicy { ownership: Ownership::EverySite.into(), ..policy });
    assert_eq!(table.one().stream, east);
}

#[test]
fn only_workers_of_the_owners_app_receive_work() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    let unnamed = table.worker_of(("west", ""), 1, 1);
    table.offer(&turn("a"));
    assert_eq!(table.one().stream, unnamed, "a hub without an app accepts every worker");
    table.matcher.owned_by(HOME, Owner { app: "blue".into(), ..owner(0, "west") });
    table.worker_of(("west", "green"), 9, 9);
    table.offer(&activity("a", 1));
    assert_eq!(table.works(), [], "neither another app's worker nor one of none");
    let worker = table.worker_of(("west", "blue"), 9, 9);
    let works: BTreeSet<StreamId> = table.taken().iter().map(|out| out.stream).collect();
    assert_eq!(works, BTreeSet::from([worker]), "the turn that was out waits again");
    let (elsewhere, grants) = (vec!["*".to_owned()], trusts("west"));
    let policy = LeasePolicy { elsewhere, grants, ..LeasePolicy::default() };
    table.matcher.allow(&policy);
    table.matcher.disconnect(worker);
    assert_eq!(table.works(), [], "what every site may run is still the app's");
    table.matcher.allow(&LeasePolicy { ownership: Ownership::EverySite.into(), ..LeasePolicy::default() });
    assert_eq!(table.works(), [], "also if every site works");
    table.matcher.check();
}

#[test]
fn when_every_site_works_the_leaders_site_goes_first_and_rules_and_drains_hold() {
    let mut table = Table::new();
    table.matcher.locate("east");
    table.matcher.owned_by(HOME, owner(0, "west"));
    let policy = LeasePolicy { ownership: Ownership::EverySite.into(), ..LeasePolicy::default() };
    table.matcher.allow(&policy);
    let (west, east) = (table.worker_at("west", 9, 9), table.worker_at("east", 2, 9));
    for (id, worker) in [("a", east), ("b", east), ("c", west)] {
        table.offer(&turn(id));
        assert_eq!(table.one().stream, worker, "{id}");
    }
    let rule =
        ActivityPlace { activity: "n".to_owned(), rule: PlaceRule::OneSite.into(), site: "west".to_owned() };
    table.matcher.allow(&LeasePolicy { activities: vec![rule], ..policy.clone() });
    table.offer(&activity("a", 1));
    assert_eq!(table.one().stream, west, "without a grant");
    table.matcher.allow(&LeasePolicy { drained: vec!["east".to_owned()], ..policy });
    table.offer(&activity("a", 2));
    assert_eq!(table.one().stream, west);
    table.matcher.check();
}

#[test]
fn a_standby_site_has_only_the_work_that_it_may_run() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(1, "west"));
    for number in 0..10_000 {
        table.offer(&activity("a", number));
    }
    table.offer(&turn("a"));
    let open = |table: &Table, site| {
        let PerKind { turns, activities, .. } = table.matcher.lanes().open_at(site);
        (turns, activities)
    };
    assert_eq!((open(&table, "west"), open(&table, "east")), ((1, 10_000), (0, 0)));
    table.worker_at("west", 1, 100);
    assert_eq!(open(&table, "west"), (1, 10_000), "busy workers are needed");
    let policy = LeasePolicy { elsewhere: vec!["n".to_owned()], ..LeasePolicy::default() };
    table.matcher.allow(&policy);
    assert_eq!((open(&table, "west"), open(&table, "east")), ((1, 10_000), (0, 0)));
    table.matcher.allow(&LeasePolicy { grants: trusts("east"), ..policy });
    assert_eq!((open(&table, "west"), open(&table, "east")), ((1, 10_000), (0, 10_000)));
}

#[test]
fn the_policy_places_activities_by_name() {
    let place = |rule: PlaceRule, site: &str| {
        let (activity, rule, site) = ("n".to_owned(), rule.into(), site.to_owned());
        let activities = vec![ActivityPlace { activity, rule, site }];
        let grants = [trusts("east"), trusts("north")].concat();
        LeasePolicy { activities, grants, ..LeasePolicy::default() }
    };
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(0, "west"));
    let (east, west) = (table.worker_at("east", 0, 2), table.worker_at("west", 0, 1));
    table.matcher.allow(&place(PlaceRule::PreferOwner, ""));
    (1..=4).for_each(|number| table.offer(&activity("a", number)));
    let streams: Vec<StreamId> = table.taken().iter().map(|out| out.stream).collect();
    assert_eq!(streams, [west, east, east], "the owner's workers first, then any free one");
    table.matcher.allow(&place(PlaceRule::OneSite, "north"));
    let north = table.worker_at("north", 1, 1);
    assert_eq!(table.one().stream, north);
    table.offer(&turn("a"));
    assert_eq!(table.works(), [], "turns go to the owner regardless of the activity policy");
    table.matcher.check();
}

#[test]
fn a_disconnected_workers_activity_goes_to_the_current_owner() {
    let mut table = Table::new();
    let (old, new) = (table.worker(1, 1), table.worker_at("east", 1, 1));
    table.offer(&activity("a", 1));
    assert_eq!(table.one().stream, old);
    table.matcher.owned_by(HOME, owner(0, "east"));
    assert_eq!(table.works(), []);
    table.matcher.disconnect(old);
    assert_eq!(table.one().stream, new);
}

#[test]
fn work_built_under_a_lease_that_is_not_yet_known_is_not_delivered() {
    let mut table = Table::new();
    table.matcher.owned_by(HOME, owner(1, "west"));
    let (_west, east) = (table.worker_at("west", 1, 1), table.worker_at("east", 1, 1));
    table.offer(&turn("a"));
    let early = assigned(&mut table);
    assert!(!deliver(&mut table, &early, 2), "the partition has another owner by now");
    let again = assigned(&mut table);
    table.matcher.owned_by(HOME, owner(2, "east"));
    assert!(!deliver(&mut table, &again, 2), "this worker is not the owner's");
    let last = assigned(&mut table);
    assert_eq!((last.stream, deliver(&mut table, &last, 2)), (east, true));
    table.matcher.check();
}
