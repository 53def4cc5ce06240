//! Tests which state carries over when a replica becomes active leader again.

use engine::catalog::{self, DeleteHub};
use engine::partition::command::RaiseEpoch;
use engine::partition::feed::command::{ConfigureFeed, LeaseCursor, LeaseState};
use platform::fault::SimClock;

use super::*;
use crate::replica::{MembersWanted, Pace};
use crate::serving::Serving;

#[test]
fn a_new_leader_discards_its_cached_desired_membership() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    let has =
        |solo: &Solo| [2, 3].map(|replica| solo.partition.group().members().contains(ReplicaId(replica)));
    let wanted = MembersWanted { replicas: [1, 2, 3].map(ReplicaId).into(), ..MembersWanted::default() };
    solo.feed(Event::DesiredMembers(wanted.clone()));
    assert_eq!(has(&solo), [true, false], "the second step is for the next tick");
    // Suspend and resume leadership.
    solo.feed(Event::TimeSet);
    solo.feed(Event::Ticked(Duration::ZERO));
    assert_eq!(has(&solo), [true, false]);
    solo.feed(Event::DesiredMembers(wanted));
    assert_eq!(has(&solo), [true, true]);
}

#[test]
fn lease_events_start_before_the_first_move_can_complete() {
    let wanted = ConfigureFeed { keep: 10, subscriptions: Vec::new() };
    let begin_after = |before: Option<Command>| {
        let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
        if let Some(command) = before {
            assert_eq!(solo.submit(command), Reply::Done);
        }
        solo.partition.tuning.feed = Some(wanted.clone());
        // Suspend and resume leadership.
        solo.feed(Event::TimeSet);
        solo.feed(Event::Ticked(Duration::ZERO));
        let status = solo.partition.see(engine::partition::feed::standing).expect("healthy rows");
        assert_eq!(status.keep, 10);
        status.lease
    };
    let first = Some(LeaseCursor { epoch: 1, stands: LeaseState::Granted.into() });
    assert_eq!(begin_after(None), first);
    let begun = Command::ConfigureFeed(wanted.clone());
    assert_eq!(begin_after(Some(begun)), first, "the last leader got no further than the feed");
    let moved = RaiseEpoch { lease: 2, owner: "east".to_owned(), ..RaiseEpoch::default() };
    assert_eq!(begin_after(Some(Command::RaiseEpoch(moved))), None, "old moves emit no events");
}

#[test]
fn a_new_subscription_starts_before_the_first_request_and_removes_no_other() {
    let feed = |keep, names: &[&str]| ConfigureFeed {
        keep,
        subscriptions: names.iter().map(|&it| it.into()).collect(),
    };
    let cases = [(feed(20, &["old"]), feed(20, &["new", "old"])), (feed(0, &[]), feed(10, &["new"]))];
    for (before, after) in cases {
        let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
        solo.submit(Command::ConfigureFeed(before));
        solo.partition.tuning.feed = Some(feed(10, &["new"]));
        // Suspend and resume leadership.
        solo.feed(Event::TimeSet);
        solo.feed(Event::Ticked(Duration::ZERO));
        let status = solo.partition.see(engine::partition::feed::standing).expect("healthy rows");
        let subscriptions = status.subscriptions.into_iter().map(|known| known.name).collect();
        assert_eq!(ConfigureFeed { keep: status.keep, subscriptions }, after);
    }
}

#[test]
fn catalog_time_advances_under_a_leader_whose_clock_is_an_hour_behind() {
    let time_of_a_change = |solo: &mut Solo| {
        let request = Request::Catalog(catalog::Command::DeleteHub(DeleteHub { name: "none".to_owned() }));
        solo.feed(Event::asked(request, Some(Ticket(1))));
        catalog::time(&solo.partition.whole().expect("healthy rows")).expect("all rows")
    };
    let disk = Arc::new(SimDisk::new(7));
    let mut first = Solo::start_as(&disk, Machine::Catalog);
    first.now = first.now.plus(Duration::from_secs(3_600));
    let before = time_of_a_change(&mut first);
    drop(first);
    let mut second = Solo::start_as(&disk, Machine::Catalog);
    second.now = second.now.plus(Duration::from_secs(10));
    assert_eq!(time_of_a_change(&mut second).since(before), Duration::from_secs(9));
}

#[test]
fn a_new_leader_wakes_the_reconciler_immediately() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    let (outside, epoch) = (outside(&RunnerHandle::default()), solo.partition.leads().expect("it is alone"));
    outside.perform(&mut solo.partition, ReleasedEffect::Leading(epoch), solo.now);
    assert!(futures_util::FutureExt::now_or_never(outside.follow.notified()).is_some());
}

#[test]
fn a_sole_voter_remains_active_leader_when_its_node_stalls() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.feed(Event::Stalled(true));
    assert!(solo.partition.leads().is_some());
}

#[test]
fn a_sole_voter_detects_a_renewed_node_lease() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.partition.tuning.serving = Serving::not_yet(Arc::new(SimClock::new(Duration::ZERO)));
    solo.feed(Event::Woke);
    assert_eq!((solo.partition.leads(), solo.partition.pace()), (None, Pace::Usual));
    solo.partition.tuning.serving.extend(Duration::MAX);
    solo.feed(Event::Ticked(Duration::ZERO));
    assert!(solo.partition.leads().is_some() && solo.partition.pace() == Pace::None);
}
