//! Round-trip tests of every variant, and tests of corrupted input.

use std::collections::BTreeMap;

use ::partition::dispatch::{Filter, Needed, WorkerCoverage};
use ::partition::maintenance::MaintenanceStatus;
use ::partition::messages::{Outcome, Query, QueryResult, ReplicationProgress, Unavailable};
use engine::catalog::backup::{Backups, Origin};
use engine::catalog::recovery::{LineageStart, RecoveryJob};
use engine::catalog::{
    Approval, AuditEventView, AuditPage, ClusterSettings, CredentialView, HubView, Lease, LeaseChange,
    LeaseMove, LeasePolicy, Link, Mode, NodeState, NodeView, PlacementView, ReplicaView, Role, Survive,
};
use engine::event::FailureDetails;
use engine::id::{Epoch, HubId, LeaseEpoch, Lineage, LogId, NodeId, PartitionId};
use engine::partition::StatusName;
use engine::partition::collections::{ItemScan, ReadResult, Selection};
use engine::partition::command::{Command, Parent, Purge, RaiseEvent, RequestId, Section};
use engine::partition::effect::{Refusal, Reply};
use engine::partition::feed::command::{LeaseCursor, LeaseEvent};
use engine::partition::feed::{DeadLetter, FeedStatus, Lifecycle, LifecycleEvent, Subscription};
use engine::partition::maintenance::{BackupConfig, Cursors, ParkedId, ParkedMessage};
use engine::partition::purges::PurgeRecord;
use engine::partition::relations::FactsPage;
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::Spec;
use engine::partition::search::{Matches, Search};
use engine::partition::singletons::Singleton;
use engine::partition::view::{
    Child, Counts, EntitiesFilter, EntitiesKind, EntitiesPage, EntityView, Finished, HistoryPage,
    InstanceView, InstancesFilter, InstancesPage, LockView, LockedEntity, Meta, OpenTasks, RecordedEvent,
    Waiting,
};

use super::*;

fn at(seconds: i64) -> Timestamp {
    Timestamp::new(seconds, 7)
}

fn instance(text: &str) -> InstanceId {
    InstanceId::parse(text).expect("an id")
}

fn entity(text: &str) -> EntityId {
    EntityId::parse(text).expect("an id")
}

fn view(waiting: Waiting) -> InstanceView {
    InstanceView {
        instance: instance("a"),
        name: "order".to_owned(),
        version: Some("2".to_owned()),
        execution: "e".to_owned(),
        first_execution: None,
        status: StatusName::Suspended,
        waiting,
        terminating: true,
        created: at(1),
        updated: at(-2),
        completed: Some(at(3)),
        scheduled_start: Some(at(4)),
        tags: BTreeMap::from([("team".to_owned(), "pay".to_owned())]),
        parent: Some(Parent { instance: "p".to_owned(), task: -1, ..Parent::default() }),
        turn: 5,
        inbox: 6,
        history_events: 7,
        history_bytes: 8,
        input: Some(String::new()),
        output: Some("1".to_owned()),
        custom_status: None,
        failure: Some(FailureDetails::new("t", "m".to_owned())),
        status_changed: None,
    }
}

fn entity_view() -> EntityView {
    let section = Section { instance: "a".to_owned(), execution: "e".to_owned(), id: "s".to_owned() };
    EntityView {
        entity: entity("@counter@x"),
        modified: at(9),
        backlog: 3,
        lock: Some(LockView { section, since: at(2) }),
        state_bytes: Some(0),
        state: Some(String::new()),
        stuck: None,
        is_stopped: true,
        requests: Vec::new(),
    }
}

fn hub() -> HubView {
    HubView {
        limits: Default::default(),
        recovery: None,
        volatile: true,
        drill: 0,
        backup: BackupConfig { generation: 3, ..Default::default() },
        former_locations: vec!["s3://former".to_owned()],
        origin: Some(Origin { lineage: 2, ..Default::default() }),
        key_partitions: 0,
        id: HubId(3),
        name: "pay".to_owned(),
        partitions: 16,
        key: Bytes::from_static(&[7; 32]),
        created: at(1),
        deleted: Some(at(2)),
        mode: Mode::Speculative,
        survive: Survive::try_from(1).expect("the second"),
        replicas_target: 3,
        replicas_min: 2,
        placement: engine::catalog::PlacementPolicy {
            required: vec!["/eu".to_owned()],
            ..Default::default()
        },
    }
}

const CLUSTER_SETTINGS: ClusterSettings = ClusterSettings {
    erasures: 0,
    backup_generation: 3,
    audit_imported: 5,
    encrypts_backups: false,
    upgrades_version: 6,
    recovery_version: 4,
    drills_version: 9,
    services_version: 5,
    agreed: 2,
    version: 7,
    lock: 1,
    needs_approval: true,
    last_node: 9,
    audit_head: None,
};

fn node() -> NodeView {
    NodeView {
        id: NodeId(4),
        name: "four".to_owned(),
        address: "four:1".to_owned(),
        incarnation: 2,
        fault_domain: "/a/b".to_owned(),
        upgrade_domain: "u".to_owned(),
        site: "s".to_owned(),
        labels: BTreeMap::from([("disk".to_owned(), "fast".to_owned())]),
        state: NodeState::try_from(1).expect("the second"),
        joined: at(1),
        witness: true,
        capacity: Some(40),
        reserve: 1,
    }
}

fn placement() -> PlacementView {
    let replica = |replica, node| ReplicaView { replica, node: NodeId(node) };
    PlacementView {
        hub: HubId(3),
        partition: PartitionId(7),
        first: vec![1, 2, 3],
        replicas: vec![replica(1, 4), replica(5, 6)],
        version: 2,
        fencing: None,
        left: vec![NodeId(9)],
        founded: Some(LineageStart { lineage: 2, index: 40 }),
    }
}

fn lease() -> Lease {
    let moving =
        LeaseMove { epoch: 4, to: "east".to_owned(), expires: Some(at(9).into()), ..LeaseMove::default() };
    let policy = LeasePolicy { elsewhere: vec!["mail".to_owned()], ..LeasePolicy::default() };
    Lease { hub: 3, epoch: 2, owner: "west".to_owned(), moving: Some(moving), policy, ..Lease::default() }
}

fn schedule() -> ScheduleView {
    ScheduleView {
        name: "nightly".to_owned(),
        spec: Spec::default(),
        generation: 2,
        paused: Some(String::new()),
        next: Some(at(1)),
        last: None,
        fired: Some(at(2)),
        triggered: Some(at(3)),
        behind_at: Some(at(1)),
        as_of: Some(at(1)),
        unacknowledged: 3..7,
        last_instance: "nightly-1".to_owned(),
        started: 3,
        skipped: 4,
        created: at(5),
        updated: at(6),
    }
}

fn letter() -> DeadLetter {
    let event = LifecycleEvent {
        number: 4,
        what: Lifecycle::Rewound,
        at: at(1),
        instance: "a".to_owned(),
        execution: "e".to_owned(),
        name: "order".to_owned(),
        version: Some(String::new()),
        reason: "because".to_owned(),
        lease: Some(LeaseEvent { from: "west".to_owned(), ..LeaseEvent::default() }),
        carried: Some(Box::default()),
    };
    DeadLetter { event, why: "no".to_owned(), attempts: 2, at: at(3), again: true }
}

fn child() -> Child {
    let mut child = Child { instance: "b".to_owned(), ..Child::default() };
    child.step.index = 7;
    child
}

fn sample_queries() -> Vec<Query> {
    let filter = InstancesFilter {
        statuses: StatusName::ALL.to_vec(),
        created_from: Some(at(1)),
        created_to: None,
        prefix: "or".to_owned(),
    };
    let kind = |kind| EntitiesFilter { kind, modified_to: Some(at(3)), ..EntitiesFilter::default() };
    let entities = |filter| Query::Entities { filter, after: Some(entity("@c@d")), limit: 9 };
    vec![
        Query::Instance { instance: instance("a"), with_values: true },
        Query::Instances { filter, after: Some(instance("b")), limit: 65_536 },
        Query::History { instance: instance("a"), after: u64::MAX, limit: 0 },
        Query::Children { instance: instance("a"), after: Some(child().step), limit: 2 },
        Query::Finished { span: at(1)..at(2), after: Some((at(1), instance("x"))), limit: 1 },
        Query::Finished { span: at(1)..Timestamp::MAX, after: None, limit: 1 },
        Query::Entity { entity: entity("@c@d"), with_state: false },
        entities(kind(EntitiesKind::WithState)),
        entities(kind(EntitiesKind::All)),
        entities(kind(EntitiesKind::Stuck)),
        Query::Locks { after: Some(entity("@c@d")), limit: 3 },
        Query::Counts,
        Query::Within(9, Box::new(Query::Counts)),
        Query::Schedule { name: "nightly".to_owned() },
        Query::Schedules { after: Some(String::new()), limit: 3 },
        Query::DueSchedules { after: Some((Timestamp::new(7, 1), "nightly".to_owned())), limit: 64 },
        Query::Feed,
        Query::FeedEvents { after: 3, limit: 4 },
        Query::FeedLetters { subscription: "mail".to_owned(), after: 3, limit: 4 },
        Query::Meta,
        Query::Hubs,
        Query::Hub { name: "orders".to_owned() },
        Query::Nodes,
        Query::Placements { hub: HubId(3), name: None },
        Query::Placements { hub: HubId(3), name: Some("orders".to_owned()) },
        Query::Leases,
        Query::Lease { hub: HubId(3) },
        Query::LeaseChanges { hub: HubId(3) },
        Query::Members,
        Query::Fitness(worker_coverage()),
        Query::Activities(Box::default()),
        Query::Collections(Box::new(Selection::Items(ItemScan { limit: 3, ..Default::default() }).into())),
        Query::CallResult(RequestId::of_key("k", "0")),
        Query::Singleton { name: "cron".to_owned() },
        Query::Credentials,
        Query::Approvals,
        Query::Maintenance,
        Query::Search { search: Box::new(Search::by_status(|_, _| true)), after: None, limit: None },
        Query::Search { search: Box::default(), after: Some(instance("a")), limit: Some(7) },
        Query::Purges { id: Some("a".to_owned()), limit: 7 },
        Query::Backups,
        Query::Upgrades,
        Query::Recoveries,
        Query::Drills(3),
        Query::Services,
        Query::Relations(vec![8, 1].into()),
        Query::RewindPreview(Box::default()),
        Query::ReceivedEvents(Box::default()),
        Query::Signals(Default::default()),
        Query::Cursors,
        Query::Parked(ParkedId { to: 1, sequence: 2 }),
        Query::Reports,
        Query::AuditEvents { after: 7, limit: 100 },
    ]
}

fn worker_coverage() -> WorkerCoverage {
    let needed = Needed { kind: 1, name: "mail".to_owned(), version: "2".to_owned() };
    WorkerCoverage {
        site: "west".to_owned(),
        replicas: vec![3],
        needed: vec![needed],
        behind: Some(0),
        ..WorkerCoverage::default()
    }
}

fn credential() -> CredentialView {
    CredentialView {
        name: "reports".to_owned(),
        secret_hash: Bytes::from_static(&[7; 32]),
        roles: vec![Role::Viewer, Role::SecurityAdmin],
        hubs: vec!["orders".to_owned()],
        created: at(1),
        expires: Some(at(2)),
        app: "shop".to_owned(),
        oidc_grants: Vec::new(),
    }
}

fn audit_events() -> AuditPage {
    let audit_event = AuditEventView {
        number: 8,
        at: at(1),
        by: "ann".to_owned(),
        verb: "delete-hub".to_owned(),
        on: "orders".to_owned(),
        detail: "how".to_owned(),
        outcome: engine::catalog::Outcome::Refused,
        hash: Bytes::from_static(&[8; 32]),
    };
    AuditPage { last: Link { number: 9, hash: audit_event.hash.clone() }, audit_events: vec![audit_event] }
}

fn standing() -> FeedStatus {
    FeedStatus {
        keep: 1,
        first: 2,
        last: 3,
        lineage: 4,
        lease: Some(LeaseCursor { epoch: 2, stands: 1 }),
        subscriptions: vec![Subscription { name: "m".to_owned(), upto: 1, missed: 2, letters: 3 }],
    }
}

fn members() -> QueryResult {
    let position = storage::Applied { index: 40, term: 2, meta: "timeline".into() };
    let following = ReplicationProgress { lags: [(3, 17)].into(), unresponsive: [3].into(), position };
    QueryResult::Members((replication::Membership::of_voters([replication::ReplicaId(3)]), following))
}

fn lease_change() -> LeaseChange {
    LeaseChange { epoch: 3, from: "west".to_owned(), ..LeaseChange::default() }
}

fn meta() -> Meta {
    Meta {
        partition: Some(PartitionId(0)),
        partitions: 16,
        epoch: Epoch { lineage: Lineage(1), lease: LeaseEpoch(2), term: 3 },
        owner: "here".to_owned(),
        app: "shop".to_owned(),
        applied: LogId { term: 3, index: 9 },
        at: at(1),
        digest: u64::MAX,
        orphans: 1,
    }
}

#[expect(clippy::too_many_lines, reason = "one value of each kind")]
fn answers() -> Vec<QueryResult> {
    let tasks = OpenTasks { activities: 1, children: 2, timers: 3, calls: 4, locks: 5 };
    let reason = || "why".to_owned();
    let waiting = [
        Waiting::Nothing,
        Waiting::Start(at(1)),
        Waiting::Worker,
        Waiting::Resume { reason: reason() },
        Waiting::Stuck { reason: reason() },
        Waiting::Held { reason: reason() },
        Waiting::Tasks(tasks),
    ];
    let views: Vec<InstanceView> = waiting.into_iter().map(view).collect();
    let recorded = RecordedEvent { event: Bytes::from_static(b"event"), visible: true };
    let finished = Finished { at: at(1), instance: instance("a"), status: StatusName::Failed };
    let entity_of = entity_view();
    let lock = entity_of.lock.clone().expect("it is locked");
    let locked =
        LockedEntity { entity: entity("@c@d"), holder: lock.clone(), waiters: vec![lock.clone(), lock] };
    let by_status = [(StatusName::Running, 4)].into();
    vec![
        QueryResult::Instance(None),
        QueryResult::Instance(views.first().cloned().map(Box::new)),
        QueryResult::Instances(InstancesPage { instances: views, next: Some(instance("z")) }),
        QueryResult::History(None),
        QueryResult::History(Some(HistoryPage {
            execution: "e".to_owned(),
            events: vec![recorded],
            next: Some(0),
        })),
        QueryResult::Children(vec![child()]),
        QueryResult::Finished(vec![finished]),
        QueryResult::Entity(None),
        QueryResult::Entity(Some(Box::new(entity_of.clone()))),
        QueryResult::Entities(EntitiesPage { entities: vec![entity_of], next: None }),
        QueryResult::Locks(vec![locked]),
        QueryResult::Counts(Counts {
            by_status,
            stuck: 1,
            held: 3,
            stuck_entities: 2,
            has_locks: true,
            has_unconfirmed: true,
        }),
        QueryResult::Schedule(None),
        QueryResult::Schedule(Some(Box::new(schedule()))),
        QueryResult::Schedules(vec![schedule()]),
        QueryResult::Feed(standing()),
        QueryResult::FeedEvents(vec![letter().event]),
        QueryResult::FeedLetters(vec![letter()]),
        QueryResult::Meta(meta()),
        QueryResult::Hubs(vec![hub()]),
        QueryResult::Nodes((CLUSTER_SETTINGS, vec![node()])),
        QueryResult::Placements(vec![placement()]),
        QueryResult::Leases(vec![lease()]),
        QueryResult::LeaseChanges(vec![lease_change()]),
        QueryResult::Fitness(worker_coverage()),
        QueryResult::Activities(Box::default()),
        QueryResult::Collections(Box::new(ReadResult { next: Some("k".to_owned()), ..Default::default() })),
        QueryResult::CallResult(Some(Default::default())),
        QueryResult::Singleton(Some(Singleton { number: 3, ..Singleton::default() })),
        members(),
        QueryResult::Credentials(vec![credential()]),
        QueryResult::Search(Matches {
            next_position: Some(Default::default()),
            needs_scan: true,
            count: 7,
            page: InstancesPage { instances: Vec::new(), next: Some(instance("z")) },
        }),
        QueryResult::Purges(vec![PurgeRecord { index: 7, ..Default::default() }]),
        QueryResult::Maintenance(Box::new(MaintenanceStatus { last_command: 7, ..Default::default() })),
        QueryResult::Upgrades(vec![Default::default()]),
        QueryResult::Recoveries(vec![RecoveryJob { id: 1, ..Default::default() }]),
        QueryResult::Drills(Default::default()),
        QueryResult::Services(vec![Default::default()]),
        QueryResult::Relations(FactsPage { facts: vec![Default::default()], next: Some(vec![2].into()) }),
        QueryResult::RewindPreview(Default::default()),
        QueryResult::ReceivedEvents(Box::default()),
        QueryResult::Signals(Default::default()),
        QueryResult::Cursors(vec![Cursors { sent: 2, ..Default::default() }]),
        QueryResult::Parked(vec![ParkedMessage { target: "a".to_owned(), ..Default::default() }]),
        QueryResult::Backups(Box::new(Backups { cluster: "c".to_owned(), ..Default::default() })),
        QueryResult::Approvals(vec![Approval { number: 7, by: "ann".to_owned(), ..Approval::default() }]),
        QueryResult::Reports(vec![engine::catalog::health::Report { sequence: 7, ..Default::default() }]),
        QueryResult::AuditEvents(audit_events()),
    ]
}

fn outcomes() -> Vec<Result<Outcome, Unavailable>> {
    use engine::catalog::{Refusal as No, Reply as Told};
    let partition = |reply| Ok(Outcome::Partition(reply));
    let catalog = |reply| Ok(Outcome::Catalog(Box::new(reply)));
    let mut all = vec![
        partition(Reply::Done),
        partition(Reply::Unchanged),
        partition(Reply::Started { instance: instance("a"), by: LogId { term: 1, index: 2 } }),
        partition(Reply::Purged { count: 3 }),
        catalog(Told::Done(hub())),
        catalog(Told::Unchanged(hub())),
        catalog(Told::Removed(HubId(4))),
        catalog(Told::Node(node())),
        catalog(Told::Placement(placement())),
        catalog(Told::Lease(lease())),
        catalog(Told::Noted),
        Err(Unavailable::NotLeading),
        Err(Unavailable::Overloaded),
        Err(Unavailable::Halted("why".to_owned())),
        Err(Unavailable::DiskFull),
        Err(Unavailable::TooLarge { bytes: 9, bytes_max: 8 }),
        Err(Unavailable::Unknown),
    ];
    all.extend((1..).map_while(Refusal::of).map(|refusal| partition(Reply::Refused(refusal))));
    all.extend(
        (1..)
            .map_while(|number: i32| No::try_from(number).ok())
            .map(|refusal| catalog(Told::Refused(refusal))),
    );
    all
}

/// Numbers the variants, to detect one without a sample. A new variant fails to compile here.
fn variant_of_query(query: &Query) -> usize {
    match query {
        Query::Here(_) => unreachable!("no node asks another for it"),
        Query::Within(_, query) => variant_of_query(query),
        Query::Instance { .. } => 0,
        Query::Instances { .. } => 1,
        Query::History { .. } => 2,
        Query::Finished { .. } => 3,
        Query::Entity { .. } => 4,
        Query::Entities { .. } => 5,
        Query::Locks { .. } => 6,
        Query::Counts => 7,
        Query::Schedule { .. } => 8,
        Query::Schedules { .. } => 9,
        Query::DueSchedules { .. } => 10,
        Query::Feed => 11,
        Query::FeedEvents { .. } => 12,
        Query::FeedLetters { .. } => 13,
        Query::Meta => 14,
        Query::Hubs => 15,
        Query::Hub { .. } => 44,
        Query::Nodes => 16,
        Query::Placements { .. } => 17,
        Query::Members => 18,
        Query::Leases => 19,
        Query::LeaseChanges { .. } => 20,
        Query::Credentials => 21,
        Query::AuditEvents { .. } => 22,
        Query::Fitness(_) => 23,
        Query::Activities(_) => 45,
        Query::Collections(_) => 38,
        Query::Singleton { .. } => 24,
        Query::CallResult(_) => 45,
        Query::Approvals => 25,
        Query::Reports => 26,
        Query::Lease { .. } => 27,
        Query::Children { .. } => 28,
        Query::Maintenance => 29,
        Query::Backups => 30,
        Query::Purges { .. } => 31,
        Query::Upgrades => 39,
        Query::Recoveries => 32,
        Query::Drills(_) => 40,
        Query::RewindPreview(_) => 41,
        Query::Signals(_) => 42,
        Query::ReceivedEvents(_) => 43,
        Query::Services => 37,
        Query::Relations(_) => 36,
        Query::Cursors => 33,
        Query::Parked(_) => 34,
        Query::Search { .. } => 35,
    }
}

/// See [`variant_of_query`].
fn variant_of_answer(answer: &QueryResult) -> usize {
    match answer {
        QueryResult::Here(..) => unreachable!("no node asks another for it"),
        QueryResult::Instance(_) => 0,
        QueryResult::Instances(_) => 1,
        QueryResult::History(_) => 2,
        QueryResult::Finished(_) => 3,
        QueryResult::Entity(_) => 4,
        QueryResult::Entities(_) => 5,
        QueryResult::Locks(_) => 6,
        QueryResult::Counts(_) => 7,
        QueryResult::Schedule(_) => 8,
        QueryResult::Schedules(_) => 9,
        QueryResult::Feed(_) => 10,
        QueryResult::FeedEvents(_) => 11,
        QueryResult::FeedLetters(_) => 12,
        QueryResult::Meta(_) => 13,
        QueryResult::Hubs(_) => 14,
        QueryResult::Nodes(..) => 15,
        QueryResult::Placements(_) => 16,
        QueryResult::Members(..) => 17,
        QueryResult::Leases(_) => 18,
        QueryResult::LeaseChanges(_) => 19,
        QueryResult::Credentials(_) => 20,
        QueryResult::AuditEvents(_) => 21,
        QueryResult::Fitness(_) => 22,
        QueryResult::Activities(_) => 42,
        QueryResult::Collections(_) => 36,
        QueryResult::Singleton(_) => 23,
        QueryResult::CallResult(_) => 42,
        QueryResult::Approvals(_) => 24,
        QueryResult::Reports(_) => 25,
        QueryResult::Children(_) => 26,
        QueryResult::Maintenance(_) => 27,
        QueryResult::Backups(_) => 28,
        QueryResult::Purges(_) => 29,
        QueryResult::Upgrades(_) => 37,
        QueryResult::Recoveries(_) => 30,
        QueryResult::Drills(_) => 38,
        QueryResult::RewindPreview(_) => 39,
        QueryResult::Signals(_) => 40,
        QueryResult::ReceivedEvents(_) => 41,
        QueryResult::Services(_) => 35,
        QueryResult::Relations(_) => 34,
        QueryResult::Cursors(_) => 31,
        QueryResult::Parked(_) => 32,
        QueryResult::Search(_) => 33,
    }
}

/// Asserts that the numbers cover `0..count`.
fn assert_no_gap(numbers: impl Iterator<Item = usize>, count: usize) {
    let numbers: std::collections::BTreeSet<usize> = numbers.collect();
    assert_eq!(numbers, (0..count).collect(), "a variant has no sample");
}

#[test]
fn every_query_round_trips() {
    assert_no_gap(sample_queries().iter().map(variant_of_query), 46);
    for original in sample_queries() {
        assert_eq!(decode_query(encode_query(&original)), Ok(original));
    }
}

#[test]
fn every_query_result_round_trips() {
    assert_no_gap(answers().iter().map(variant_of_answer), 43);
    for given in answers() {
        let read = read_answer(answer(&Ok(given.clone()))).expect("it is well formed");
        assert_eq!(format!("{:?}", read.expect("an answer")), format!("{given:?}"));
    }
    let read = read_answer(answer(&Err(Unavailable::Overloaded))).expect("it is well formed");
    assert_eq!(read.expect_err("none"), Unavailable::Overloaded);
}

#[test]
fn every_outcome_round_trips() {
    assert_eq!(Refusal::of(12), Some(Refusal::PayloadMissing));
    assert_eq!(outcomes().len(), 17 + 17 + 30, "each reason and each refusal once");
    for given in outcomes() {
        assert_eq!(read_outcome(outcome(&given)), Ok(given));
    }
}

#[test]
fn commands_round_trip() {
    let command = Command::RaiseEvent(RaiseEvent {
        instance: "a".to_owned(),
        name: "paid".to_owned(),
        input: Some("x".repeat(70_000)),
        ..RaiseEvent::default()
    });
    let remove = engine::catalog::RemoveHub { name: "h".to_owned() };
    let requests = [
        Request::Partition(command),
        Request::Partition(Command::Purge(Purge::default())),
        Request::Catalog(engine::catalog::Command::RemoveHub(remove)),
    ];
    for original in requests {
        assert_eq!(read_request(request(&original)), Ok(original));
    }
}

#[test]
fn filters_round_trip() {
    let names = |name: &str, versions: &[&str]| {
        [(name.to_owned(), versions.iter().map(ToString::to_string).collect())].into()
    };
    let named = Filter::Named {
        turns: names("a", &["1", ""]),
        activities: names("b", &[]),
        batches: BTreeMap::new(),
    };
    for original in [Filter::Everything, named] {
        assert_eq!(read_filter(filter(&original)), Ok(original));
    }
    let many = (0..20_001).map(|name| (format!("n{name}"), Default::default())).collect();
    let many = Filter::Named { turns: many, activities: BTreeMap::new(), batches: BTreeMap::new() };
    assert!(read_filter(filter(&many)).is_err());
}

#[test]
fn decoding_corrupted_input_never_panics() {
    let refused = |bytes: &'static [u8]| {
        let bytes = Bytes::from_static(bytes);
        read_request(bytes.clone()).is_err()
            && decode_query(bytes.clone()).is_err()
            && read_answer(bytes.clone()).is_err()
            && read_outcome(bytes).is_err()
    };
    assert!(refused(b"") && refused(b"\xff\xff\xff\xff\xff\xff") && refused(b"\x82\x01\x7f"));
    let page = Query::DueSchedules { after: None, limit: 65_537 };
    assert!(decode_query(encode_query(&page)).is_err(), "the count exceeds any valid request");
    let mut texts: Vec<Bytes> = sample_queries().iter().map(encode_query).collect();
    texts.extend(answers().into_iter().map(|given| answer(&Ok(given))));
    texts.extend(outcomes().iter().map(outcome));
    for text in texts {
        for index in 0..text.len() {
            for twist in [1_u8, 0x80, 0xff] {
                let mut twisted = text.to_vec();
                twisted[index] ^= twist;
                let twisted = Bytes::from(twisted);
                drop(read_request(twisted.clone()));
                drop(decode_query(twisted.clone()));
                drop(read_filter(twisted.clone()));
                drop(read_outcome(twisted.clone()));
                drop(read_answer(twisted));
            }
            drop(read_answer(text.slice(..index)));
        }
    }
}
