//! Wire encoding of queries.

use bytes::Bytes;
use engine::id::{HubId, InstanceId};
use engine::partition::StatusName;
use engine::partition::collections;
use engine::partition::command::Parent;
use engine::partition::maintenance::ParkedId;
use engine::partition::search::Search;
use engine::partition::view::{EntitiesFilter, EntitiesKind, InstancesFilter};
use engine::time::StoredTimestamp;
use partition::activity_probe::ActivityProbe;
use partition::dispatch::WorkerCoverage;
use partition::messages::Query;
use prost::Message;

use super::{Malformed, Numbered as _, Read, entity_id, instance_id, moment, number, numbered, time};

/// An upper bound on the page size of any legitimate query.
const LIMIT_MAX: usize = 65_536;

numbered!(EntitiesKind: WithState = 1, All = 2, Stuck = 3);

#[derive(Clone, PartialEq, Message)]
struct WireQuery {
    #[prost(
        oneof = "Kind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 30, 31, 40, 50, 70, 71, 75, 100, 101, 102, 135, 120, 140, 160, 150, 190, 260, 261, 262, 267, 271"
    )]
    kind: Option<Kind>,
    /// Restricts [`Kind::Hubs`] to one hub, and saves [`Kind::Placements`] a scan. An older node ignores it.
    #[prost(string, optional, tag = "60")]
    hub_name: Option<String>,
    /// Restricts [`Kind::Leases`] to one hub. An older node ignores it and returns all leases.
    #[prost(uint32, optional, tag = "61")]
    lease_of: Option<u32>,
    /// For [`Query::Within`]. An older node ignores it and returns a result of any size.
    #[prost(uint64, optional, tag = "62")]
    bytes_max: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Instance(One),
    #[prost(message, tag = "2")]
    Instances(Instances),
    #[prost(message, tag = "135")]
    Search(WireSearch),
    #[prost(message, tag = "3")]
    History(Page),
    #[prost(message, tag = "4")]
    Finished(Finished),
    #[prost(message, tag = "5")]
    Entity(One),
    #[prost(message, tag = "6")]
    Entities(Entities),
    #[prost(message, tag = "7")]
    Locks(Page),
    #[prost(message, tag = "8")]
    Counts(()),
    #[prost(message, tag = "9")]
    Schedule(One),
    #[prost(message, tag = "10")]
    Schedules(Page),
    #[prost(message, tag = "11")]
    DueSchedules(Page),
    #[prost(message, tag = "12")]
    Feed(()),
    #[prost(message, tag = "13")]
    FeedEvents(Page),
    #[prost(message, tag = "14")]
    FeedLetters(Page),
    #[prost(message, tag = "15")]
    Meta(()),
    #[prost(message, tag = "16")]
    Hubs(()),
    #[prost(message, tag = "17")]
    Nodes(()),
    /// By task hub id.
    #[prost(uint32, tag = "18")]
    Placements(u32),
    #[prost(message, tag = "19")]
    Members(()),
    #[prost(message, tag = "20")]
    Leases(()),
    /// By task hub id.
    #[prost(uint32, tag = "21")]
    LeaseChanges(u32),
    #[prost(message, tag = "22")]
    Fitness(WorkerCoverage),
    #[prost(message, tag = "267")]
    Activities(Box<ActivityProbe>),
    #[prost(message, tag = "23")]
    Singleton(One),
    #[prost(message, tag = "160")]
    Collections(Box<collections::Read>),
    #[prost(message, tag = "24")]
    Children(Children),
    #[prost(message, tag = "30")]
    Credentials(()),
    #[prost(message, tag = "40")]
    Approvals(()),
    #[prost(message, tag = "50")]
    Reports(()),
    #[prost(message, tag = "31")]
    AuditEvents(Page),
    #[prost(message, tag = "70")]
    Maintenance(()),
    #[prost(message, tag = "71")]
    Backups(()),
    #[prost(message, tag = "75")]
    Purges(Purges),
    #[prost(message, tag = "150")]
    Upgrades(()),
    #[prost(message, tag = "100")]
    Recoveries(()),
    #[prost(message, tag = "140")]
    Services(()),
    #[prost(uint64, tag = "190")]
    Drills(u64),
    #[prost(bytes, tag = "120")]
    Relations(Bytes),
    #[prost(message, tag = "260")]
    RewindPreview(engine::partition::command::Rewind),
    #[prost(message, tag = "261")]
    Signals(engine::partition::entities::signals::SignalsScan),
    #[prost(message, tag = "262")]
    ReceivedEvents(engine::partition::view::Child),
    #[prost(message, tag = "271")]
    CallResult(engine::partition::command::RequestId),
    #[prost(message, tag = "101")]
    Cursors(()),
    #[prost(message, tag = "102")]
    Parked(ParkedId),
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Purges {
    #[prost(string, optional, tag = "1")]
    id: Option<String>,
    #[prost(uint32, tag = "2")]
    limit: u32,
}

/// A look-up by name.
#[derive(Clone, PartialEq, Message)]
struct One {
    #[prost(string, tag = "1")]
    name: String,
    /// Whether to include its values.
    #[prost(bool, tag = "2")]
    whole: bool,
}

/// A page of a list.
#[derive(Clone, PartialEq, Message)]
struct Page {
    /// The object that the list belongs to, if any.
    #[prost(string, tag = "1")]
    of: String,
    /// Start after this name.
    #[prost(string, optional, tag = "2")]
    after: Option<String>,
    /// Start after this number.
    #[prost(uint64, tag = "3")]
    beyond: u64,
    #[prost(uint64, tag = "4")]
    limit: u64,
    /// The tick of `after`, in a list of schedules by their ticks.
    #[prost(message, optional, tag = "5")]
    after_tick: Option<StoredTimestamp>,
}

#[derive(Clone, PartialEq, Message)]
struct Instances {
    #[prost(message, required, tag = "1")]
    page: Page,
    #[prost(int32, repeated, tag = "2")]
    statuses: Vec<i32>,
    #[prost(message, optional, tag = "3")]
    created_from: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "4")]
    created_to: Option<StoredTimestamp>,
}

#[derive(Clone, PartialEq, Message)]
struct WireSearch {
    /// A limit of 0 asks for a count.
    #[prost(message, required, tag = "1")]
    page: Page,
    #[prost(message, required, tag = "2")]
    search: Search,
}

#[derive(Clone, PartialEq, Message)]
struct Children {
    #[prost(message, required, tag = "1")]
    page: Page,
    #[prost(message, optional, tag = "2")]
    after: Option<Parent>,
}

#[derive(Clone, PartialEq, Message)]
struct Finished {
    #[prost(message, required, tag = "1")]
    page: Page,
    #[prost(message, required, tag = "2")]
    from: StoredTimestamp,
    #[prost(message, required, tag = "3")]
    to: StoredTimestamp,
    #[prost(message, optional, tag = "4")]
    after_at: Option<StoredTimestamp>,
}

#[derive(Clone, PartialEq, Message)]
struct Entities {
    #[prost(message, required, tag = "1")]
    page: Page,
    #[prost(message, optional, tag = "2")]
    modified_from: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "3")]
    modified_to: Option<StoredTimestamp>,
    #[prost(int32, tag = "4")]
    kind: i32,
}

/// Encodes a query.
pub fn encode_query(query: &Query) -> Bytes {
    let placed = if let Query::Placements { name, .. } = query { name.clone() } else { None };
    let hub_name = if let Query::Hub { name } = query { Some(name.clone()) } else { placed };
    let lease_of = if let Query::Lease { hub } = query { Some(hub.0) } else { None };
    let bytes_max = query.bytes_max().map(number);
    WireQuery { kind: Some(wire(query)), hub_name, lease_of, bytes_max }.encode_to_vec().into()
}

#[expect(clippy::too_many_lines, reason = "one arm per query")]
fn wire(question: &Query) -> Kind {
    let one = |name: &str, whole| One { name: name.to_owned(), whole };
    let page = |after: Option<&str>, limit: usize| Page {
        after: after.map(str::to_owned),
        limit: number(limit),
        ..Page::default()
    };
    match question {
        // A local read is never forwarded, since another node would read its own replica.
        Query::Here(question) | Query::Within(_, question) => wire(question),
        Query::Instance { instance, with_values } => Kind::Instance(one(instance.as_str(), *with_values)),
        Query::Instances { filter, after, limit } => Kind::Instances(Instances {
            page: Page { of: filter.prefix.clone(), ..page(after.as_ref().map(InstanceId::as_str), *limit) },
            statuses: filter.statuses.iter().map(|status| status.wire()).collect(),
            created_from: moment(filter.created_from),
            created_to: moment(filter.created_to),
        }),
        Query::Search { search, after, limit } => Kind::Search(WireSearch {
            page: page(after.as_ref().map(InstanceId::as_str), limit.unwrap_or(0)),
            search: Search::clone(search),
        }),
        Query::History { instance, after, limit } => {
            Kind::History(Page { of: instance.as_str().to_owned(), beyond: *after, ..page(None, *limit) })
        }
        Query::Children { instance, after, limit } => Kind::Children(Children {
            page: Page { of: instance.as_str().to_owned(), ..page(None, *limit) },
            after: after.clone(),
        }),
        Query::Finished { span, after, limit } => Kind::Finished(Finished {
            page: page(after.as_ref().map(|(_, instance)| instance.as_str()), *limit),
            from: span.start.into(),
            to: span.end.into(),
            after_at: moment(after.as_ref().map(|(at, _)| *at)),
        }),
        Query::Entity { entity, with_state } => Kind::Entity(one(entity.as_str(), *with_state)),
        Query::Entities { filter, after, limit } => Kind::Entities(Entities {
            page: Page {
                of: filter.prefix.clone(),
                ..page(after.as_ref().map(|entity| entity.as_str()), *limit)
            },
            modified_from: moment(filter.modified_from),
            modified_to: moment(filter.modified_to),
            kind: filter.kind.number(),
        }),
        Query::Locks { after, limit } => {
            Kind::Locks(page(after.as_ref().map(|entity| entity.as_str()), *limit))
        }
        Query::Counts => Kind::Counts(()),
        Query::Schedule { name } => Kind::Schedule(one(name, false)),
        Query::Schedules { after, limit } => Kind::Schedules(page(after.as_deref(), *limit)),
        Query::DueSchedules { after, limit } => Kind::DueSchedules(Page {
            after_tick: moment(after.as_ref().map(|(tick, _)| *tick)),
            ..page(after.as_ref().map(|(_, name)| name.as_str()), *limit)
        }),
        Query::Feed => Kind::Feed(()),
        Query::FeedEvents { after, limit } => Kind::FeedEvents(Page { beyond: *after, ..page(None, *limit) }),
        Query::FeedLetters { subscription, after, limit } => {
            Kind::FeedLetters(Page { of: subscription.clone(), beyond: *after, ..page(None, *limit) })
        }
        Query::Meta => Kind::Meta(()),
        Query::Hubs | Query::Hub { .. } => Kind::Hubs(()),
        Query::Nodes => Kind::Nodes(()),
        Query::Placements { hub, name: _ } => Kind::Placements(hub.0),
        Query::Leases | Query::Lease { .. } => Kind::Leases(()),
        Query::LeaseChanges { hub } => Kind::LeaseChanges(hub.0),
        Query::Members => Kind::Members(()),
        Query::Activities(probe) => Kind::Activities(probe.clone()),
        Query::Fitness(query) => Kind::Fitness(query.clone()),
        Query::Collections(read) => Kind::Collections(read.clone()),
        Query::CallResult(request) => Kind::CallResult(request.clone()),
        Query::Singleton { name } => Kind::Singleton(one(name, false)),
        Query::Credentials => Kind::Credentials(()),
        Query::Reports => Kind::Reports(()),
        Query::Maintenance => Kind::Maintenance(()),
        Query::Purges { id, limit } => Kind::Purges(Purges { id: id.clone(), limit: *limit }),
        Query::Backups => Kind::Backups(()),
        Query::Drills(report) => Kind::Drills(*report),
        Query::Services => Kind::Services(()),
        Query::Upgrades => Kind::Upgrades(()),
        Query::Recoveries => Kind::Recoveries(()),
        Query::Relations(cursor) => Kind::Relations(cursor.clone()),
        Query::RewindPreview(command) => Kind::RewindPreview(*command.clone()),
        Query::ReceivedEvents(child) => Kind::ReceivedEvents(*child.clone()),
        Query::Signals(scan) => Kind::Signals(scan.clone()),
        Query::Cursors => Kind::Cursors(()),
        Query::Parked(after) => Kind::Parked(*after),
        Query::Approvals => Kind::Approvals(()),
        Query::AuditEvents { after, limit } => {
            Kind::AuditEvents(Page { beyond: *after, ..page(None, *limit) })
        }
    }
}

/// Decodes the output of [`encode_query`].
pub fn decode_query(bytes: Bytes) -> Read<Query> {
    let wire = WireQuery::decode(bytes).map_err(|_| Malformed("malformed query"))?;
    match wire.bytes_max.and_then(|bytes_max| usize::try_from(bytes_max).ok()) {
        Some(bytes_max) => Ok(Query::Within(bytes_max, Box::new(asked(wire)?))),
        None => asked(wire),
    }
}

fn asked(wire: WireQuery) -> Read<Query> {
    Ok(match wire.kind.ok_or(Malformed("unknown query kind"))? {
        Kind::Instance(One { name, whole }) => {
            Query::Instance { instance: instance_id(&name)?, with_values: whole }
        }
        Kind::Instances(query) => instances(query)?,
        Kind::Search(WireSearch { page, search }) => Query::Search {
            search: Box::new(search),
            after: page.after.as_deref().map(instance_id).transpose()?,
            limit: Some(page.limit()?).filter(|limit| *limit > 0),
        },
        Kind::History(page) => {
            Query::History { instance: instance_id(&page.of)?, after: page.beyond, limit: page.limit()? }
        }
        Kind::Children(Children { page, after }) => {
            Query::Children { instance: instance_id(&page.of)?, after, limit: page.limit()? }
        }
        Kind::Finished(query) => finished(&query)?,
        Kind::Entity(One { name, whole }) => Query::Entity { entity: entity_id(&name)?, with_state: whole },
        Kind::Entities(query) => entities(query)?,
        Kind::Locks(page) => {
            Query::Locks { after: page.after.as_deref().map(entity_id).transpose()?, limit: page.limit()? }
        }
        Kind::Counts(()) => Query::Counts,
        Kind::Schedule(One { name, .. }) => Query::Schedule { name },
        Kind::Schedules(page) => Query::Schedules { limit: page.limit()?, after: page.after },
        Kind::DueSchedules(page) => {
            Query::DueSchedules { limit: page.limit()?, after: time(page.after_tick).zip(page.after) }
        }
        Kind::Feed(()) => Query::Feed,
        Kind::FeedEvents(page) => Query::FeedEvents { after: page.beyond, limit: page.limit()? },
        Kind::FeedLetters(page) => {
            Query::FeedLetters { after: page.beyond, limit: page.limit()?, subscription: page.of }
        }
        Kind::Meta(()) => Query::Meta,
        Kind::Hubs(()) => wire.hub_name.map_or(Query::Hubs, |name| Query::Hub { name }),
        Kind::Nodes(()) => Query::Nodes,
        Kind::Placements(hub) => Query::Placements { hub: HubId(hub), name: wire.hub_name },
        Kind::Leases(()) => wire.lease_of.map_or(Query::Leases, |hub| Query::Lease { hub: HubId(hub) }),
        Kind::LeaseChanges(hub) => Query::LeaseChanges { hub: HubId(hub) },
        Kind::Members(()) => Query::Members,
        Kind::Activities(probe) => Query::Activities(probe),
        Kind::Fitness(query) => Query::Fitness(query),
        Kind::Collections(read) => Query::Collections(read),
        Kind::CallResult(request) => Query::CallResult(request),
        Kind::Singleton(One { name, .. }) => Query::Singleton { name },
        Kind::Credentials(()) => Query::Credentials,
        Kind::Reports(()) => Query::Reports,
        Kind::Maintenance(()) => Query::Maintenance,
        Kind::Purges(Purges { id, limit }) => Query::Purges { id, limit },
        Kind::Backups(()) => Query::Backups,
        Kind::Drills(report) => Query::Drills(report),
        Kind::Services(()) => Query::Services,
        Kind::Upgrades(()) => Query::Upgrades,
        Kind::Recoveries(()) => Query::Recoveries,
        Kind::Relations(cursor) => Query::Relations(cursor),
        Kind::RewindPreview(command) => Query::RewindPreview(Box::new(command)),
        Kind::ReceivedEvents(child) => Query::ReceivedEvents(Box::new(child)),
        Kind::Signals(scan) => Query::Signals(scan),
        Kind::Cursors(()) => Query::Cursors,
        Kind::Parked(after) => Query::Parked(after),
        Kind::Approvals(()) => Query::Approvals,
        Kind::AuditEvents(page) => Query::AuditEvents { after: page.beyond, limit: page.limit()? },
    })
}

impl Page {
    fn limit(&self) -> Read<usize> {
        let limit = usize::try_from(self.limit).ok().filter(|limit| *limit <= LIMIT_MAX);
        limit.ok_or(Malformed("page size exceeds the limit"))
    }
}

fn instances(query: Instances) -> Read<Query> {
    let status = |number: &i32| StatusName::from_wire(*number);
    let statuses: Option<Vec<StatusName>> = query.statuses.iter().map(status).collect();
    Ok(Query::Instances {
        limit: query.page.limit()?,
        after: query.page.after.as_deref().map(instance_id).transpose()?,
        filter: InstancesFilter {
            statuses: statuses.ok_or(Malformed("unknown instance status"))?,
            created_from: time(query.created_from),
            created_to: time(query.created_to),
            prefix: query.page.of,
        },
    })
}

fn finished(query: &Finished) -> Read<Query> {
    let after = match (time(query.after_at), query.page.after.as_deref()) {
        (Some(at), Some(instance)) => Some((at, instance_id(instance)?)),
        (None, None) => None,
        (Some(_), None) | (None, Some(_)) => {
            return Err(Malformed("incomplete cursor for a time-ordered list"));
        }
    };
    Ok(Query::Finished { span: query.from.into()..query.to.into(), after, limit: query.page.limit()? })
}

fn entities(query: Entities) -> Read<Query> {
    Ok(Query::Entities {
        limit: query.page.limit()?,
        after: query.page.after.as_deref().map(entity_id).transpose()?,
        filter: EntitiesFilter {
            prefix: query.page.of,
            modified_from: time(query.modified_from),
            modified_to: time(query.modified_to),
            kind: EntitiesKind::read(query.kind)?,
        },
    })
}
