//! A search runs in steps ahead of its query event.

use engine::partition::search::Search;

use super::*;
use crate::reads::search::SearchProgress;

const INSTANCES: u64 = 200;

/// A partition, and a count of its instances that has run one step.
fn with_begun_count() -> (Solo, Query, Box<SearchProgress>) {
    let mut solo = Solo::start(&Arc::new(SimDisk::new(7)));
    (0..INSTANCES).for_each(|number| solo.start_named(&format!("b{number}")));
    let search = Box::new(Search { roots: true, ..Search::by_status(|_, _| true) });
    let (query, mut ahead) =
        (Query::Search { search, after: None, limit: None }, Box::<SearchProgress>::default());
    assert!(!solo.partition.search_ahead(&query, &mut ahead));
    // It sorts before the instances that the step has read.
    solo.start_named("a");
    (solo, query, ahead)
}

fn count(solo: &mut Solo, query: &Query, ahead: Box<SearchProgress>) -> u64 {
    solo.partition.searched_ahead = Some(ahead);
    let Ok(QueryResult::Search(found)) = solo.partition.answer(query) else { panic!("a search result") };
    found.count
}

#[test]
fn a_search_continues_after_a_command() {
    let (mut solo, query, ahead) = with_begun_count();
    assert_eq!(count(&mut solo, &query, ahead), INSTANCES);
}

#[test]
fn a_search_starts_again_when_its_leadership_has_ended() {
    let (mut solo, query, ahead) = with_begun_count();
    solo.partition.leader = None;
    assert_eq!(count(&mut solo, &query, ahead), INSTANCES + 1);
}
