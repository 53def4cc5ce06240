//! A link's row in the catalog, from standby to owner and back.

use engine::catalog::backup::{ChangeLink, CutPoint, JoinLink, LinkStep, Origin, Promotion, backups};
use engine::catalog::{self, Command, CreateHub, HUB_KEY_BYTES, Refusal, Reply};
use engine::partition::maintenance::LinkConfig;

use crate::catalog::{Line, Machine};

fn step(catalog: &mut Machine, reserved: u32, step: LinkStep) -> Reply {
    catalog.apply(Command::ChangeLink(ChangeLink { hub: "orders".to_owned(), reserved, step: Some(step) }))
}

fn line(catalog: &mut Machine, text: &str) -> Reply {
    catalog.apply(Line::of(text).command())
}

/// Each hub's name, id, and whether it is deleted and linked.
fn hubs(catalog: &Machine) -> Vec<(String, u32, bool, bool)> {
    let hubs = catalog.see(|rows| catalog::list(rows, None, 10));
    hubs.into_iter().map(|it| (it.name, it.id.0, it.deleted.is_some(), it.backup.link.is_some())).collect()
}

#[test]
fn a_link_holds_its_name_and_rejects_the_steps_of_an_earlier_role() {
    let catalog = &mut Machine::default();
    let config = LinkConfig { cluster: "west".to_owned(), lease_ms: 0 };
    let join = LinkStep::Join(JoinLink { url: "s3://b".to_owned(), config, ..JoinLink::default() });
    assert_eq!(step(catalog, 0, join.clone()), Reply::Refused(Refusal::NodesOlder));
    line(catalog, "raise-edition 5");
    assert_eq!(step(catalog, 0, join), Reply::Noted);
    assert_eq!(line(catalog, "create-hub orders partitions=1"), Reply::Refused(Refusal::Exists));

    let promote = LinkStep::Promote(Box::new(Promotion {
        hub: CreateHub { partitions: 1, key: vec![1; HUB_KEY_BYTES].into(), ..CreateHub::default() },
        origin: Origin { lineage: 17, cut: vec![CutPoint::default()], ..Origin::default() },
        ..Promotion::default()
    }));
    assert_eq!(step(catalog, 1, promote.clone()), Reply::Noted);
    assert_eq!(hubs(catalog), [("orders".to_owned(), 1, false, true)]);
    assert_eq!(line(catalog, "delete-hub orders"), Reply::Refused(Refusal::Linked));

    assert_eq!(step(catalog, 0, LinkStep::Retire(1)), Reply::Noted);
    assert_eq!(hubs(catalog), [("orders-retired-1".to_owned(), 1, true, false)]);
    assert_eq!(step(catalog, 1, promote.clone()), Reply::Refused(Refusal::PlanOutdated));
    assert_eq!(step(catalog, 2, promote), Reply::Noted);
    assert_eq!(step(catalog, 0, LinkStep::Retire(1)), Reply::Refused(Refusal::PlanOutdated));

    assert_eq!(step(catalog, 0, LinkStep::Leave(())), Reply::Noted);
    assert_eq!(hubs(catalog)[0], ("orders".to_owned(), 2, false, false));
    assert!(catalog.see(backups).links.is_empty());
}
