//! Tests creating, deleting, undeleting and removing hubs.

use bytes::Bytes;

use super::*;
use crate::cluster_version::CLUSTER_VERSION;
use crate::id::HubId;
use crate::limits::CALL_WINDOW_SECONDS;
use crate::partition::command::RequestId;

pub(super) struct Machine {
    pub(super) rows: WorkingSet,
    index: u64,
}

impl Machine {
    pub(super) fn new() -> Self {
        Self { rows: WorkingSet::new(), index: 0 }
    }

    pub(super) fn apply(&mut self, command: Command) -> Effects {
        self.index += 1;
        let at = Timestamp::new(i64::try_from(self.index).unwrap(), 0);
        loop {
            let needs = needs(&command, at, &self.rows);
            if needs.is_empty() {
                break;
            }
            needs.keys.into_iter().for_each(|key| self.rows.load(key, None).unwrap());
            needs.ranges.iter().for_each(|range| self.rows.load_range(range, Vec::new()).unwrap());
        }
        let id = LogId { term: 1, index: self.index };
        apply(&mut self.rows, id, &Entry { at: at.into(), command: Some(command) })
    }

    fn create(&mut self, name: &str) -> Effects {
        let key = Bytes::from_static(&[1; HUB_KEY_BYTES]);
        self.apply(Command::CreateHub(CreateHub {
            name: name.to_owned(),
            partitions: 8,
            key,
            ..CreateHub::default()
        }))
    }

    fn delete(&mut self, name: &str) -> Effects {
        self.apply(Command::DeleteHub(DeleteHub { name: name.to_owned() }))
    }

    fn undelete(&mut self, name: &str) -> Effects {
        self.apply(Command::UndeleteHub(UndeleteHub { name: name.to_owned(), drained: Vec::new() }))
    }

    fn remove(&mut self, name: &str) -> Effects {
        self.apply(Command::RemoveHub(RemoveHub { name: name.to_owned() }))
    }

    fn list(&mut self) -> Vec<HubView> {
        let all = Range::all(KeyBuilder::table(rows::HUB), 64);
        self.rows.load_range(&all, Vec::new()).unwrap();
        list(&self.rows, None, 64).unwrap()
    }
}

fn refused(refusal: Refusal) -> Effects {
    vec![Effect::Reply(Reply::Refused(refusal))]
}

#[test]
fn a_hub_is_created_once_and_opened() {
    let mut machine = Machine::new();
    let effects = machine.create("orders");
    let hub = hub(&machine.rows, "orders").unwrap().unwrap();
    assert_eq!(effects, [Effect::Open(hub.clone()), Effect::Reply(Reply::Done(hub))]);
    assert_eq!(machine.create("orders"), refused(Refusal::Exists));
    assert_eq!(machine.create("9lives"), refused(Refusal::Invalid));
    assert_eq!(machine.list().len(), 1);
}

#[test]
fn a_deleted_hub_keeps_its_name_until_it_is_permanently_removed() {
    let mut machine = Machine::new();
    machine.create("orders");
    assert_eq!(machine.remove("orders"), refused(Refusal::NotDeleted));
    assert!(matches!(
        machine.delete("orders").as_slice(),
        [Effect::Close(HubId(1)), Effect::Reply(Reply::Done(_))]
    ));
    assert!(matches!(machine.delete("orders").as_slice(), [Effect::Reply(Reply::Unchanged(_))]));
    assert_eq!(machine.create("orders"), refused(Refusal::Deleted));
    let kept_until = machine.list().first().and_then(HubView::retained_until);
    assert_eq!(kept_until, Some(Timestamp::new(3 + 7 * 86_400, 0)));
    assert!(matches!(
        machine.undelete("orders").as_slice(),
        [Effect::Open(_), Effect::Reply(Reply::Done(_))]
    ));
    machine.delete("orders");
    let gone = [Effect::Remove(HubId(1)), Effect::Reply(Reply::Removed(HubId(1)))];
    assert_eq!(machine.remove("orders"), gone);
    assert_eq!(machine.undelete("orders"), refused(Refusal::NotFound));
}

#[test]
fn hub_ids_are_never_reused() {
    let mut machine = Machine::new();
    machine.create("orders");
    machine.delete("orders");
    machine.remove("orders");
    machine.create("orders");
    assert_eq!(hub(&machine.rows, "orders").unwrap().map(|hub| hub.id), Some(HubId(2)));
}

#[test]
fn the_stored_digest_is_the_sum_over_the_hubs() {
    let mut machine = Machine::new();
    machine.create("orders");
    machine.create("billing");
    machine.delete("billing");
    let rows = machine.rows.iter().filter(|(key, _)| key.table() == rows::HUB);
    let sum = rows.fold(0_u64, |sum, (key, value)| sum.wrapping_add(crate::rows::row_digest(key, value)));
    assert_eq!(applied(&machine.rows).unwrap(), (LogId { term: 1, index: 3 }, sum));
}

#[test]
fn outstanding_effects_cover_every_hub() {
    let mut machine = Machine::new();
    machine.create("orders");
    machine.create("billing");
    machine.delete("billing");
    machine.list();
    let (effects, next) = outstanding(&machine.rows, &Cursor::default()).unwrap();
    assert!(matches!(effects.as_slice(), [Effect::Close(HubId(2)), Effect::Open(_)]));
    assert_eq!(next, None);
}

#[test]
fn the_second_of_two_drains_checked_at_the_same_version_is_refused() {
    let mut machine = Machine::new();
    machine
        .apply(Command::RaiseClusterVersion(RaiseClusterVersion { to: CLUSTER_VERSION, nodes: Vec::new() }));
    for number in [1_u8, 2] {
        let (name, address) = (format!("n{number}"), format!("n{number}:4003"));
        let join = Bytes::from(vec![number; 16]);
        machine.apply(Command::RegisterNode(RegisterNode { name, address, join, ..RegisterNode::default() }));
    }
    let version = Some(cluster_settings(&machine.rows).unwrap().version);
    let drain = |node| SetNodeState { node, state: NodeState::Draining.into(), version };
    let first = machine.apply(Command::SetNodeState(drain(1)));
    assert!(matches!(first.as_slice(), [Effect::Reply(Reply::Node(_))]), "{first:?}");
    assert_eq!(machine.apply(Command::SetNodeState(drain(2))), refused(Refusal::PlanOutdated));
}

#[test]
fn placements_by_name_does_not_scan_all_hubs() {
    let mut machine = Machine::new();
    machine.create("orders");
    machine.create("billing");
    let mut partitions = |hub: HubId, name: &str| loop {
        let needs = match placements_by_name(&machine.rows, hub, name) {
            Ok(found) => break found.len(),
            Err(needs) => needs,
        };
        assert!(needs.keys.is_empty() && needs.ranges.iter().all(|range| range.from.table() != rows::HUB));
        needs.ranges.iter().for_each(|range| machine.rows.load_range(range, Vec::new()).unwrap());
    };
    assert_eq!(partitions(HubId(1), "orders"), 8);
    assert_eq!(partitions(HubId(3), "orders"), 0, "the name is another hub's");
}

#[test]
fn a_retried_change_is_audited_once_and_its_reply_is_kept_for_a_minute() {
    let mut machine = Machine::new();
    machine
        .apply(Command::RaiseClusterVersion(RaiseClusterVersion { to: CLUSTER_VERSION, nodes: Vec::new() }));
    let note = |counter| {
        let command = Some(Command::RecordAuditEvent(RecordAuditEvent {
            verb: "look".to_owned(),
            ..RecordAuditEvent::default()
        }));
        let request = Some(RequestId { source: "1.a".to_owned(), counter });
        Command::Audited(Box::new(Audited { by: "ann".to_owned(), command, request }))
    };
    let count =
        |machine: &Machine, table: u8| machine.rows.iter().filter(|(key, _)| key.table() == table).count();
    let counts = |machine: &Machine| {
        [rows::AUDIT_EVENT, rows::REQUEST, rows::REQUEST_AGE].map(|table| count(machine, table))
    };
    machine.apply(note(1));
    // Each entry is a second later than the one before.
    machine.index += CALL_WINDOW_SECONDS - 1;
    machine.apply(note(2));
    assert_eq!(machine.apply(note(1)), [Effect::Reply(Reply::Noted)]);
    assert_eq!(counts(&machine), [2, 2, 2]);
    machine.apply(note(3));
    assert_eq!(counts(&machine), [3, 2, 2]);
}
