//! Tests a change of hub owner on a leader and on a follower.

use engine::partition::command::RaiseEpoch;
use engine::partition::effect::Refusal;

use super::*;

fn owner(epoch: u64, site: &str) -> Owner {
    Owner { epoch: LeaseEpoch(epoch), site: site.to_owned(), app: String::new() }
}

fn raise(epoch: u64, site: &str) -> Command {
    Command::RaiseEpoch(RaiseEpoch { lease: epoch, owner: site.to_owned(), ..RaiseEpoch::default() })
}

#[test]
fn a_lease_move_invalidates_turns_but_not_activities() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    solo.feed(Event::OwnedBy(owner(1, "west")));
    assert_eq!(solo.lease(), (1, "west".to_owned()), "a site was given a name");
    solo.start_order();
    assert_eq!(solo.complete_turn(vec![charge()]), Reply::Done);
    let key = solo.offered_activity();
    let activity = solo.answer_to_activity(key.clone());
    let raised = Command::RaiseEvent(RaiseEvent { instance: "order-1".to_owned(), ..Default::default() });
    assert_eq!(solo.submit(raised), Reply::Done);
    let turn = solo.answer_to_turn(vec![]);

    assert_eq!(solo.submit(raise(2, "east")), Reply::Done);
    assert_eq!(solo.lease(), (2, "east".to_owned()));
    assert_eq!(solo.performed.last(), Some(&ReleasedEffect::OwnedBy(owner(2, "east"))));
    assert_eq!(solo.submit(turn), Reply::Refused(Refusal::StaleWorkItem));
    assert_eq!(solo.submit(activity), Reply::Done, "it has run, regardless of the current owner");
    assert_eq!(solo.complete_turn(vec![done()]), Reply::Done);
    assert_eq!(solo.status(), Some(StatusName::Completed));
}

#[test]
fn an_older_lease_is_refused_and_the_logged_owner_survives_a_restart() {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = Solo::start(&disk);
    assert_eq!(solo.submit(raise(5, "east")), Reply::Done);
    assert_eq!(solo.submit(raise(4, "west")), Reply::Refused(Refusal::EpochOver));
    solo.feed(Event::OwnedBy(owner(3, "west")));
    assert_eq!(solo.lease(), (5, "east".to_owned()));
    assert_eq!(solo.partition.leads().map(|epoch| epoch.lease), Some(LeaseEpoch(5)));
    drop(solo);
    let mut solo = Solo::start(&disk);
    assert_eq!(solo.lease(), (5, "east".to_owned()));
    assert!(
        solo.performed.contains(&ReleasedEffect::OwnedBy(owner(5, "east"))),
        "before anything is offered"
    );
}

#[test]
fn a_pending_reply_survives_a_lease_move() {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    let mut outputs = Outputs::default();
    let start = StartOrchestration {
        instance: "order-1".to_owned(),
        execution: "e".repeat(32),
        name: "order".to_owned(),
        ..Default::default()
    };
    let request = Request::Partition(Command::StartOrchestration(start));
    solo.partition.step(Event::asked(request, Some(Ticket(9))), solo.now, &mut outputs);
    solo.partition.step(Event::OwnedBy(owner(2, "east")), solo.now, &mut outputs);
    solo.partition.settle(solo.now, &mut outputs);
    assert!(outputs.settled.is_empty(), "nothing is durable yet");
    let number = outputs.log.last().expect("records to write").number;
    let mut later = Outputs::default();
    solo.partition.step(Event::Persisted { number }, solo.now, &mut later);
    let outcome = later.settled.first().map(|(ticket, settled)| (*ticket, settled));
    assert!(
        matches!(outcome, Some((Ticket(9), Settled::Reply(Ok(Outcome::Partition(Reply::Started { .. })))))),
        "{outcome:?}"
    );
}
