//! The records of a takeover without the store, and of a move.

use archive::link::{Heartbeat, LinkStore, Loss, LostRequest, Member, Record, StandbyCut, State};
use engine::time::Timestamp;

use crate::support::{hub, time, wait};

fn member(name: &str) -> Member {
    Member { cluster: name.to_owned(), address: name.to_owned() }
}

fn active() -> Record {
    let (owner, standby) = (member("east"), member("west"));
    Record { owner, standby, lineage: 1, archive: "a".to_owned(), ..Record::default() }.next(State::Active)
}

fn attest(record: &Record, index: u64) -> Record {
    let mut cut = StandbyCut { indexes: vec![index], ..StandbyCut::default() };
    cut.adopted.lineage = 17;
    record.attest(member("west"), ("a".to_owned(), cut), Timestamp::ZERO)
}

#[test]
fn a_fence_follows_records_that_the_standby_missed_and_spares_other_links() {
    let attested = attest(&active(), 9);
    let fence = active().next(State::Frozen).fence(&attested).unwrap();
    assert_eq!((fence.number, fence.permits("east", 1), fence.permits("west", 17)), (3, false, true));
    assert!(fence.contains(&attested.transfers[0]));
    assert_eq!(Record { owner: member("north"), ..active() }.fence(&attested), None);
}

#[test]
fn an_unfinished_takeover_keeps_its_exact_receipt_only_at_the_same_cut() {
    let decided = attest(&active(), 9).amend(|it| it.lost = Some(0));
    for (index, is_exact) in [(9, true), (8, false)] {
        let Record { transfers, standby, .. } = attest(&decided, index);
        assert_eq!((transfers.len(), transfers[0].from_lineage, standby), (1, 1, member("east")));
        assert_eq!(transfers[0].note.is_empty(), is_exact);
    }
}

#[test]
fn the_heartbeat_of_an_older_disk_confirms_no_table_that_lacks_archived_entries() {
    let (store, [mut leader]) = hub();
    let old = leader.work(1).upload().state().0;
    leader.work(2).upload();
    let at = time(9).into();
    let mut beat = Heartbeat {
        at,
        archive: "a".to_owned(),
        indexes: vec![old],
        archived: vec![old],
        archived_through: vec![at],
        ..Heartbeat::default()
    };
    beat.require(&wait(LinkStore::new(store.bucket(), "orders").unrecorded(&beat)).unwrap());
    assert_eq!([old, leader.state().0].map(|index| beat.confirms(0, index)), [Timestamp::ZERO, time(9)]);
}

#[test]
fn a_moved_receipt_stays_open_until_the_old_owner_reports() {
    let attested = attest(&active(), 9);
    let moved = attested.move_to("s3://new", 40, Timestamp::ZERO).continuation("s3://old").unwrap();
    let receipt = &moved.transfers[0];
    assert_eq!((moved.number, receipt.reported(), receipt.location("s3://new")), (41, None, "s3://old"));
    let loss = Loss { requests: vec![LostRequest::default()], ..Loss::default() };
    let reported = moved.with_loss(receipt, &loss).unwrap();
    assert_eq!((reported.transfers[0].reported(), reported.with_loss(receipt, &loss)), (Some(1), None));
}
