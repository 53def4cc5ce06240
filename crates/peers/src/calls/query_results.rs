//! Wire encoding of query results.

use std::collections::BTreeMap;

use bytes::Bytes;
use engine::catalog::backup::Backups;
use engine::catalog::encoding::{WireHub, WireNode, WirePlacement};
use engine::catalog::health::Report;
use engine::catalog::recovery::RecoveryJob;
use engine::catalog::{Approval, ClusterSettings, Lease, LeaseChange, PlacementView};
use engine::partition::collections;
use engine::partition::feed::FeedStatus;
use engine::partition::maintenance::{Cursors, ParkedMessage};
use engine::partition::purges::PurgeRecord;
use engine::partition::schedules::ScheduleView;
use engine::partition::search::{Matches, Position};
use engine::partition::singletons::Singleton;
use engine::partition::view::{Child, HistoryPage, Meta};
use partition::activity_probe::ActivityProbe;
use partition::dispatch::WorkerCoverage;
use partition::maintenance::MaintenanceStatus;
use partition::messages::{QueryResult, ReplicationProgress, Unavailable};
use prost::Message;

use super::access::{WireAuditPage, WireCredential};
use super::entities::{WireEntities, WireEntity, WireLocked};
use super::feeds::{WireDeadLetter, WireFeedStatus, WireLifecycle, WireSchedule};
use super::instances::{WireCounts, WireFinished, WireHistory, WireInstance, WireInstances, WireMeta};
use super::outcomes::WireUnavailable;
use super::{Malformed, Read, all};

#[derive(Clone, PartialEq, Message)]
struct WireQueryResult {
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 30, 31, 40, 50, 70, 71, 75, 100, 101, 102, 135, 120, 140, 160, 150, 190, 260, 261, 262, 267, 271"
    )]
    kind: Option<Kind>,
    /// With `Members`: each member's lag in entries. Older nodes omit it.
    #[prost(btree_map = "uint64, uint64", tag = "60")]
    lags: BTreeMap<u64, u64>,
    /// With `Members`: the unresponsive members. Older nodes omit it.
    #[prost(uint64, repeated, tag = "61")]
    unresponsive: Vec<u64>,
    /// With `Members`: the leader's last committed entry and its timeline. Older nodes omit them.
    #[prost(uint64, tag = "62")]
    index: u64,
    #[prost(uint64, tag = "63")]
    term: u64,
    #[prost(bytes = "bytes", tag = "64")]
    meta: Bytes,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Unavailable(WireUnavailable),
    #[prost(message, tag = "2")]
    Instance(Found<WireInstance>),
    #[prost(message, tag = "3")]
    Instances(WireInstances),
    #[prost(message, tag = "135")]
    Search(WireMatches),
    #[prost(message, tag = "4")]
    History(Found<WireHistory>),
    #[prost(message, tag = "5")]
    Finished(List<WireFinished>),
    #[prost(message, tag = "6")]
    Entity(Found<WireEntity>),
    #[prost(message, tag = "7")]
    Entities(WireEntities),
    #[prost(message, tag = "8")]
    Locks(List<WireLocked>),
    #[prost(message, tag = "9")]
    Counts(WireCounts),
    #[prost(message, tag = "10")]
    Schedule(Found<WireSchedule>),
    #[prost(message, tag = "11")]
    Schedules(List<WireSchedule>),
    #[prost(message, tag = "12")]
    Feed(WireFeedStatus),
    #[prost(message, tag = "13")]
    FeedEvents(List<WireLifecycle>),
    #[prost(message, tag = "14")]
    FeedLetters(List<WireDeadLetter>),
    #[prost(message, tag = "15")]
    Meta(WireMeta),
    #[prost(message, tag = "16")]
    Hubs(List<WireHub>),
    #[prost(message, tag = "17")]
    Nodes(WireNodes),
    #[prost(message, tag = "18")]
    Placements(List<WirePlacement>),
    /// A `replication::Membership`.
    #[prost(bytes = "bytes", tag = "19")]
    Members(Bytes),
    #[prost(message, tag = "20")]
    Leases(List<Lease>),
    #[prost(message, tag = "21")]
    LeaseChanges(List<LeaseChange>),
    #[prost(message, tag = "22")]
    Fitness(WorkerCoverage),
    #[prost(message, tag = "267")]
    Activities(Box<ActivityProbe>),
    #[prost(message, tag = "23")]
    Singleton(Found<Singleton>),
    #[prost(message, tag = "160")]
    Collections(Box<collections::ReadResult>),
    #[prost(message, tag = "24")]
    Children(List<Child>),
    #[prost(message, tag = "30")]
    Credentials(List<WireCredential>),
    #[prost(message, tag = "31")]
    AuditEvents(WireAuditPage),
    #[prost(message, tag = "40")]
    Approvals(List<Approval>),
    #[prost(message, tag = "50")]
    Reports(List<Report>),
    #[prost(message, tag = "70")]
    Maintenance(Box<MaintenanceStatus>),
    #[prost(message, tag = "71")]
    Backups(Box<Backups>),
    #[prost(message, tag = "75")]
    Purges(List<PurgeRecord>),
    #[prost(message, tag = "150")]
    Upgrades(List<engine::catalog::upgrade::Upgrade>),
    #[prost(message, tag = "100")]
    Recoveries(List<RecoveryJob>),
    #[prost(message, tag = "140")]
    Services(List<engine::catalog::services::Service>),
    #[prost(message, tag = "190")]
    Drills(engine::catalog::drills::Drills),
    #[prost(message, tag = "120")]
    Relations(engine::partition::relations::FactsPage),
    #[prost(message, tag = "260")]
    RewindPreview(engine::partition::rewind_preview::Preview),
    #[prost(message, tag = "261")]
    Signals(engine::partition::entities::signals::SignalsPage),
    #[prost(message, tag = "262")]
    ReceivedEvents(engine::partition::reset_descendants::Received),
    #[prost(message, tag = "271")]
    CallResult(Found<engine::partition::command::OperationResult>),
    #[prost(message, tag = "101")]
    Cursors(List<Cursors>),
    #[prost(message, tag = "102")]
    Parked(List<ParkedMessage>),
}

/// A message that can be nested in others.
trait Wire: Message + Default + std::fmt::Debug {}

impl<T: Message + Default + std::fmt::Debug> Wire for T {}

/// An optional value.
#[derive(Clone, PartialEq, Message)]
struct Found<T: Wire> {
    #[prost(message, optional, tag = "1")]
    found: Option<T>,
}

#[derive(Clone, PartialEq, Message)]
struct List<T: Wire> {
    #[prost(message, repeated, tag = "1")]
    items: Vec<T>,
}

#[derive(Clone, PartialEq, Message)]
struct WireMatches {
    #[prost(uint64, tag = "1")]
    count: u64,
    #[prost(message, required, tag = "2")]
    page: WireInstances,
    #[prost(message, optional, tag = "3")]
    next_position: Option<Position>,
    #[prost(bool, tag = "4")]
    needs_scan: bool,
}

impl WireMatches {
    fn of(Matches { count, page, next_position, needs_scan }: &Matches) -> Self {
        Self {
            count: *count,
            page: page.into(),
            next_position: next_position.clone(),
            needs_scan: *needs_scan,
        }
    }

    fn read(self) -> Read<Matches> {
        let Self { count, page, next_position, needs_scan } = self;
        Ok(Matches { count, page: page.read()?, next_position, needs_scan })
    }
}

/// A list of nodes, with the cluster settings.
#[derive(Clone, PartialEq, Message)]
struct WireNodes {
    #[prost(message, repeated, tag = "1")]
    items: Vec<WireNode>,
    #[prost(message, required, tag = "2")]
    cluster_settings: ClusterSettings,
}

fn found<'a, T, W: Wire + From<&'a T>>(found: Option<&'a T>) -> Found<W> {
    Found { found: found.map(W::from) }
}

fn list<'a, T, W: Wire + From<&'a T>>(items: &'a [T]) -> List<W> {
    List { items: items.iter().map(W::from).collect() }
}

/// Encodes a query result.
pub fn answer(answer: &Result<QueryResult, Unavailable>) -> Bytes {
    let kind = match answer {
        Err(why) => Kind::Unavailable(why.into()),
        // Local reads are never sent to another node.
        Ok(QueryResult::Here(..)) => Kind::Unavailable((&Unavailable::NotLeading).into()),
        Ok(QueryResult::Instance(view)) => Kind::Instance(found(view.as_deref())),
        Ok(QueryResult::Instances(page)) => Kind::Instances(page.into()),
        Ok(QueryResult::Search(found)) => Kind::Search(WireMatches::of(found)),
        Ok(QueryResult::History(page)) => Kind::History(found(page.as_ref())),
        Ok(QueryResult::Children(page)) => Kind::Children(List { items: page.clone() }),
        Ok(QueryResult::Finished(page)) => Kind::Finished(list(page)),
        Ok(QueryResult::Entity(view)) => Kind::Entity(found(view.as_deref())),
        Ok(QueryResult::Entities(page)) => Kind::Entities(page.into()),
        Ok(QueryResult::Locks(page)) => Kind::Locks(list(page)),
        Ok(QueryResult::Counts(counts)) => Kind::Counts(counts.into()),
        Ok(QueryResult::Schedule(view)) => Kind::Schedule(found(view.as_deref())),
        Ok(QueryResult::Schedules(page)) => Kind::Schedules(list(page)),
        Ok(QueryResult::Feed(feed_status)) => Kind::Feed(feed_status.into()),
        Ok(QueryResult::FeedEvents(page)) => Kind::FeedEvents(list(page)),
        Ok(QueryResult::FeedLetters(page)) => Kind::FeedLetters(list(page)),
        Ok(QueryResult::Meta(meta)) => Kind::Meta(meta.into()),
        Ok(QueryResult::Hubs(hubs)) => Kind::Hubs(list(hubs)),
        Ok(QueryResult::Nodes((cluster_settings, nodes))) => {
            Kind::Nodes(WireNodes { items: list(nodes).items, cluster_settings: *cluster_settings })
        }
        Ok(QueryResult::Placements(placements)) => Kind::Placements(list(placements)),
        Ok(QueryResult::Leases(leases)) => Kind::Leases(List { items: leases.clone() }),
        Ok(QueryResult::LeaseChanges(changes)) => Kind::LeaseChanges(List { items: changes.clone() }),
        Ok(QueryResult::Activities(probe)) => Kind::Activities(probe.clone()),
        Ok(QueryResult::Fitness(coverage)) => Kind::Fitness(coverage.clone()),
        Ok(QueryResult::Collections(result)) => Kind::Collections(result.clone()),
        Ok(QueryResult::CallResult(result)) => Kind::CallResult(Found { found: result.clone() }),
        Ok(QueryResult::Singleton(held)) => Kind::Singleton(Found { found: held.clone() }),
        Ok(QueryResult::Members((members, _))) => Kind::Members(members.encode()),
        Ok(QueryResult::Credentials(credentials)) => Kind::Credentials(list(credentials)),
        Ok(QueryResult::Reports(reports)) => Kind::Reports(List { items: reports.clone() }),
        Ok(QueryResult::Maintenance(status)) => Kind::Maintenance(status.clone()),
        Ok(QueryResult::Purges(records)) => Kind::Purges(List { items: records.clone() }),
        Ok(QueryResult::Backups(backups)) => Kind::Backups(backups.clone()),
        Ok(QueryResult::Drills(drills)) => Kind::Drills(drills.clone()),
        Ok(QueryResult::Services(items)) => Kind::Services(List { items: items.clone() }),
        Ok(QueryResult::Upgrades(items)) => Kind::Upgrades(List { items: items.clone() }),
        Ok(QueryResult::Recoveries(items)) => Kind::Recoveries(List { items: items.clone() }),
        Ok(QueryResult::Relations(page)) => Kind::Relations(page.clone()),
        Ok(QueryResult::RewindPreview(preview)) => Kind::RewindPreview(preview.clone()),
        Ok(QueryResult::ReceivedEvents(events)) => Kind::ReceivedEvents(*events.clone()),
        Ok(QueryResult::Signals(page)) => Kind::Signals(page.clone()),
        Ok(QueryResult::Cursors(items)) => Kind::Cursors(List { items: items.clone() }),
        Ok(QueryResult::Parked(items)) => Kind::Parked(List { items: items.clone() }),
        Ok(QueryResult::Approvals(approvals)) => Kind::Approvals(List { items: approvals.clone() }),
        Ok(QueryResult::AuditEvents(page)) => Kind::AuditEvents(page.into()),
    };
    let ReplicationProgress {
        lags,
        unresponsive: unreachable,
        position: storage::Applied { index, term, meta },
    } = if let Ok(QueryResult::Members((_, following))) = answer {
        following.clone()
    } else {
        ReplicationProgress::default()
    };
    let unreachable = unreachable.into_iter().collect();
    WireQueryResult { kind: Some(kind), lags, unresponsive: unreachable, index, term, meta }
        .encode_to_vec()
        .into()
}

/// Decodes the output of [`answer`].
pub fn read_answer(bytes: Bytes) -> Read<Result<QueryResult, Unavailable>> {
    let wire = WireQueryResult::decode(bytes).map_err(|_| Malformed("malformed query result"))?;
    Ok(Ok(match wire.kind.ok_or(Malformed("unknown query result kind"))? {
        Kind::Unavailable(why) => return Ok(Err(why.read()?)),
        Kind::Instance(view) => {
            QueryResult::Instance(view.found.map(WireInstance::read).transpose()?.map(Box::new))
        }
        Kind::Instances(page) => QueryResult::Instances(page.read()?),
        Kind::Search(found) => QueryResult::Search(found.read()?),
        Kind::History(page) => QueryResult::History(page.found.map(HistoryPage::from)),
        Kind::Children(page) => QueryResult::Children(page.items),
        Kind::Finished(page) => QueryResult::Finished(all(page.items, WireFinished::read)?),
        Kind::Entity(view) => {
            QueryResult::Entity(view.found.map(WireEntity::read).transpose()?.map(Box::new))
        }
        Kind::Entities(page) => QueryResult::Entities(page.read()?),
        Kind::Locks(page) => QueryResult::Locks(all(page.items, WireLocked::read)?),
        Kind::Counts(counts) => QueryResult::Counts(counts.read()?),
        Kind::Schedule(view) => QueryResult::Schedule(view.found.map(|view| Box::new(view.into()))),
        Kind::Schedules(page) => {
            QueryResult::Schedules(page.items.into_iter().map(ScheduleView::from).collect())
        }
        Kind::Feed(feed_status) => QueryResult::Feed(FeedStatus::from(feed_status)),
        Kind::FeedEvents(page) => QueryResult::FeedEvents(all(page.items, WireLifecycle::read)?),
        Kind::FeedLetters(page) => QueryResult::FeedLetters(all(page.items, WireDeadLetter::read)?),
        Kind::Meta(meta) => QueryResult::Meta(Meta::from(meta)),
        Kind::Hubs(hubs) => QueryResult::Hubs(all(hubs.items, |hub| hub.read().map_err(Malformed))?),
        Kind::Nodes(nodes) => QueryResult::Nodes((
            nodes.cluster_settings,
            all(nodes.items, |node| node.read().map_err(Malformed))?,
        )),
        Kind::Placements(of) => {
            QueryResult::Placements(of.items.into_iter().map(PlacementView::from).collect())
        }
        Kind::Leases(leases) => QueryResult::Leases(leases.items),
        Kind::LeaseChanges(changes) => QueryResult::LeaseChanges(changes.items),
        Kind::Activities(probe) => QueryResult::Activities(probe),
        Kind::Fitness(coverage) => QueryResult::Fitness(coverage),
        Kind::Collections(result) => QueryResult::Collections(result),
        Kind::CallResult(result) => QueryResult::CallResult(result.found),
        Kind::Singleton(held) => QueryResult::Singleton(held.found),
        Kind::Credentials(of) => QueryResult::Credentials(all(of.items, WireCredential::read)?),
        Kind::Reports(reports) => QueryResult::Reports(reports.items),
        Kind::Maintenance(status) => QueryResult::Maintenance(status),
        Kind::Purges(records) => QueryResult::Purges(records.items),
        Kind::Backups(backups) => QueryResult::Backups(backups),
        Kind::Drills(drills) => QueryResult::Drills(drills),
        Kind::Services(list) => QueryResult::Services(list.items),
        Kind::Upgrades(list) => QueryResult::Upgrades(list.items),
        Kind::Recoveries(list) => QueryResult::Recoveries(list.items),
        Kind::Relations(page) => QueryResult::Relations(page),
        Kind::RewindPreview(preview) => QueryResult::RewindPreview(preview),
        Kind::ReceivedEvents(events) => QueryResult::ReceivedEvents(Box::new(events)),
        Kind::Signals(page) => QueryResult::Signals(page),
        Kind::Cursors(list) => QueryResult::Cursors(list.items),
        Kind::Parked(list) => QueryResult::Parked(list.items),
        Kind::Approvals(approvals) => QueryResult::Approvals(approvals.items),
        Kind::AuditEvents(page) => QueryResult::AuditEvents(page.read()?),
        Kind::Members(members) => {
            let members = replication::Membership::decode(members);
            let position = storage::Applied { index: wire.index, term: wire.term, meta: wire.meta };
            let following = ReplicationProgress {
                lags: wire.lags,
                unresponsive: wire.unresponsive.into_iter().collect(),
                position,
            };
            QueryResult::Members((members.ok_or(Malformed("invalid membership"))?, following))
        }
    }))
}
