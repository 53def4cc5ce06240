//! A replica that halts leaves nobody waiting.
//!
//! Not here: why it halts (`storage`), and who leads then (`agreement_tests`).

use super::*;

/// Who is told what when this meets a history that has rotted.
fn told(event: impl Fn(&mut Solo) -> Event) -> Vec<(Ticket, Settled)> {
    let disk = Arc::new(SimDisk::new(7));
    let mut solo = with_stored_history(&disk);
    let event = event(&mut solo);
    rot_history(&disk);
    solo.partition.rows = WorkingSet::new();
    let mut outputs = Outputs::default();
    solo.partition.step(event, solo.now, &mut outputs);
    assert!(outputs.halted.is_some());
    outputs.settled
}

#[test]
fn who_asks_for_what_cannot_be_read_hears_that_the_partition_has_halted() {
    let answers = |solo: &mut Solo| Request::Partition(solo.answer_to_turn(vec![done()]));
    let told = told(|solo| Event::Asked { request: answers(solo), ticket: Some(Ticket(8)) });
    assert!(matches!(told[..], [(Ticket(8), Settled::Reply(Err(Unavailable::Halted(_))))]), "{told:?}");
}

#[test]
fn so_does_who_only_reads() {
    let question = || Question::History { instance: order(), after: 0, limit: 100 };
    let told = told(|_| Event::Questioned { question: question(), ticket: Ticket(8) });
    assert!(matches!(told[..], [(Ticket(8), Settled::Answer(Err(Unavailable::Halted(_))))]), "{told:?}");
}
