//! Deduplicates client requests: a retry gets the stored reply and is not executed again.
//!
//! Replies are retained for [`limits::REQUEST_WINDOW_SECONDS`], or [`limits::CALL_WINDOW_SECONDS`]
//! for gateway-assigned ids. Each later request deletes a few expired ones. Starts need no row,
//! because the created instance identifies them.
//!
//! The row of an entity call also gets the operation's result. It starts to age only then, so a
//! retry never queues a waiting operation again.

use std::time::Duration;

use crate::event::FailureDetails;
use crate::id::{InstanceId, LogId};
use crate::limits;
use crate::mutants;
use crate::partition::command::{OperationResult, RequestId};
use crate::partition::effect::{Effect, Refusal, Reply};
use crate::partition::state::instances::Instance;
use crate::partition::state::{State, keys};
use crate::rows::{KeyBuilder, Loaded, Range, Row, decode};
use crate::time::Timestamp;

/// Maximum expired replies that one request deletes.
const CLEARED_MAX: usize = 64;
/// How far past the window the oldest reply may be before cleanup starts, so that deletions are batched.
const CLEARING_SLACK: Duration = Duration::from_secs(60);

/// The first cluster version in which replies are stored with their request's fingerprint.
const FINGERPRINTS_SINCE: u32 = 4;

/// The stored reply.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RequestRow {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// The instance that it has started, or the entity that gave the result.
    #[prost(string, tag = "2")]
    pub(crate) instance: String,
    #[prost(uint64, tag = "3")]
    term: u64,
    #[prost(uint64, tag = "4")]
    index: u64,
    #[prost(uint32, tag = "5")]
    count: u32,
    /// See [`crate::partition::command::Command::fingerprint`].
    #[prost(fixed64, optional, tag = "6")]
    fingerprint: Option<u64>,
    /// The result of an entity call, once it has one.
    #[prost(message, optional, boxed, tag = "7")]
    pub(crate) result: Option<Box<OperationResult>>,
}

impl Row for RequestRow {}

/// Indexes a request by age.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RequestAgeRow {
    #[prost(message, required, tag = "1")]
    pub(crate) request: RequestId,
    #[prost(message, required, tag = "2")]
    at: crate::time::StoredTimestamp,
}

impl Row for RequestAgeRow {}

impl State<'_> {
    /// The stored reply to this request, or a refusal if a different request used the same key.
    pub(crate) fn answered(&self, request: &RequestId, fingerprint: Option<u64>) -> Loaded<Option<Reply>> {
        let row: Option<RequestRow> = self.tx.get(&keys::request(request))?;
        if mutants::active(mutants::REQUEST_ID_IGNORED) {
            return Ok(None);
        }
        let is_another = |row: &RequestRow| row.fingerprint.is_some() && row.fingerprint != fingerprint;
        Ok(row
            .map(|row| if is_another(&row) { Reply::Refused(Refusal::KeyReused) } else { row.into_reply() }))
    }

    /// Stores a reply for retries.
    pub(crate) fn remember(
        &mut self,
        request: &RequestId,
        fingerprint: Option<u64>,
        reply: &Reply,
    ) -> Loaded<()> {
        self.clear_old_requests()?;
        if self.tx.bytes(&keys::request(request))?.is_some() {
            return Ok(());
        }
        let fingerprint = fingerprint.filter(|_| self.cluster_version >= FINGERPRINTS_SINCE);
        self.put_expiring(request, &RequestRow { fingerprint, ..RequestRow::from_reply(reply) })
    }

    /// Stores another partition's reply, unless it tells nothing new.
    pub(crate) fn adopt_reply(&mut self, age: &RequestAgeRow, reply: &RequestRow) -> Loaded<()> {
        match self.tx.get::<RequestRow>(&keys::request(&age.request))? {
            Some(own) if own.result.is_some() || reply.result.is_none() => Ok(()),
            Some(_) | None => self.file_reply(age, reply),
        }
    }

    fn put_expiring(&mut self, request: &RequestId, row: &RequestRow) -> Loaded<()> {
        self.file_reply(&RequestAgeRow { request: request.clone(), at: self.filed_at(request).into() }, row)
    }

    fn file_reply(&mut self, age: &RequestAgeRow, row: &RequestRow) -> Loaded<()> {
        let since = Timestamp::from(age.at);
        let oldest = self.meta.requests_since.map_or(since, |oldest| since.min(oldest.into()));
        self.meta.requests_since = Some(oldest.into());
        self.tx.put(keys::request(&age.request), row)?;
        self.tx.insert(keys::request_age(since, &age.request), age);
        Ok(())
    }

    /// Stores the reply to an entity call that was queued. It does not expire before [`Self::keep_result`].
    pub(crate) fn await_result(&mut self, request: &RequestId, fingerprint: Option<u64>) -> Loaded<()> {
        self.tx
            .put(keys::request(request), &RequestRow { fingerprint, ..RequestRow::from_reply(&Reply::Done) })
    }

    /// Stores the result of a client's call, and wakes the clients that wait for the entity. A call that came with a
    /// restored mailbox has no row yet.
    pub(crate) fn keep_result(
        &mut self,
        request: &RequestId,
        entity: &str,
        result: OperationResult,
    ) -> Loaded<()> {
        let row =
            self.tx.get(&keys::request(request))?.unwrap_or_else(|| RequestRow::from_reply(&Reply::Done));
        if row.result.is_none() {
            let (instance, result) = (entity.to_owned(), Some(Box::new(result)));
            self.put_expiring(request, &RequestRow { instance, result, ..row })?;
        }
        let wake = Effect::InstanceChanged { instance: InstanceId::trusted(entity), status: None };
        if !self.effects.iter().any(|it| *it == wake) {
            self.effect(wake);
        }
        Ok(())
    }

    /// Stores the start's reply if an instance is removed soon after creation, so that a retried start does not create
    /// another.
    pub(crate) fn remember_start(&mut self, instance: &Instance) -> Loaded<()> {
        let created = instance.row.created.map_or(Timestamp::ZERO, Timestamp::from);
        let is_young = self.at.since(created) <= Duration::from_secs(limits::CALL_WINDOW_SECONDS);
        if !is_young || instance.row.parent.is_some() {
            return Ok(());
        }
        let request = RequestId::of_start(instance.first_execution());
        self.remember(&request, None, &Reply::Started { instance: instance.id.clone(), by: instance.begun() })
    }

    /// The time under which a new request is indexed. Gateway-assigned ids are backdated, so that all requests expire
    /// in one order.
    fn filed_at(&self, request: &RequestId) -> Timestamp {
        let ahead = limits::REQUEST_WINDOW_SECONDS - limits::CALL_WINDOW_SECONDS;
        if request.is_from_gateway() { self.at.minus(Duration::from_secs(ahead)) } else { self.at }
    }

    fn clear_old_requests(&mut self) -> Loaded<()> {
        let window = Duration::from_secs(limits::REQUEST_WINDOW_SECONDS);
        let since = self.meta.requests_since.map_or(self.at, Timestamp::from);
        if self.at.since(since) <= window + CLEARING_SLACK {
            return Ok(());
        }
        let over = self.at.minus(window);
        let prefix = KeyBuilder::table(keys::REQUEST_AGE);
        let range = Range { from: prefix.clone().key(), to: prefix.time(over).key(), limit: CLEARED_MAX };
        let old = self.tx.range(&range)?;
        let ages: Vec<RequestAgeRow> = old.iter().map(|(_, bytes)| decode(bytes)).collect();
        self.tx.want(ages.iter().map(|age| keys::request(&age.request)))?;
        for ((key, _), age) in old.iter().zip(&ages) {
            self.tx.remove(key.clone())?;
            self.tx.remove(keys::request(&age.request))?;
        }
        // A short page means that nothing older is left.
        let oldest = if old.len() < CLEARED_MAX { Some(over.into()) } else { ages.last().map(|age| age.at) };
        self.meta.requests_since = oldest;
        Ok(())
    }
}

impl RequestRow {
    /// Replaces the id, and the result if there is one. A retry is still not executed again.
    pub(crate) fn erased(self, id: &str, failure: FailureDetails) -> Self {
        let result = self.result.map(|_| Box::new(OperationResult { output: None, failure: Some(failure) }));
        Self { instance: id.to_owned(), result, ..self }
    }

    fn from_reply(reply: &Reply) -> Self {
        let mut row = Self::default();
        match reply {
            Reply::Done => row.kind = 1,
            Reply::Unchanged => row.kind = 2,
            Reply::Started { instance, by } => {
                row.kind = 3;
                row.instance = instance.as_str().to_owned();
                row.term = by.term;
                row.index = by.index;
            }
            Reply::Purged { count } => {
                row.kind = 4;
                row.count = *count;
            }
            Reply::Refused(refusal) => {
                row.kind = match refusal {
                    Refusal::InstanceNotFound => 10,
                    Refusal::InstanceExists => 11,
                    Refusal::StaleWorkItem => 12,
                    Refusal::InboxFull => 13,
                    Refusal::EpochOver => 14,
                    Refusal::NotEnded => 15,
                    Refusal::NotFailed => 16,
                    Refusal::UsedEntities => 17,
                    Refusal::HistoryTooLarge => 18,
                    Refusal::InvalidResetPoint => 26,
                    Refusal::MailboxFull => 20,
                    Refusal::TooManySchedules => 21,
                    Refusal::ScheduleChanged => 22,
                    Refusal::KeyReused => 23,
                    Refusal::Conflict => 160,
                    Refusal::Fenced => 161,
                    Refusal::PayloadMissing => 29,
                }
            }
        }
        row
    }

    fn into_reply(self) -> Reply {
        match self.kind {
            1 => Reply::Done,
            3 => Reply::Started {
                instance: InstanceId::trusted(&self.instance),
                by: LogId { term: self.term, index: self.index },
            },
            4 => Reply::Purged { count: self.count },
            10 => Reply::Refused(Refusal::InstanceNotFound),
            11 => Reply::Refused(Refusal::InstanceExists),
            12 => Reply::Refused(Refusal::StaleWorkItem),
            13 => Reply::Refused(Refusal::InboxFull),
            14 => Reply::Refused(Refusal::EpochOver),
            15 => Reply::Refused(Refusal::NotEnded),
            16 => Reply::Refused(Refusal::NotFailed),
            17 => Reply::Refused(Refusal::UsedEntities),
            18 => Reply::Refused(Refusal::HistoryTooLarge),
            20 => Reply::Refused(Refusal::MailboxFull),
            21 => Reply::Refused(Refusal::TooManySchedules),
            22 => Reply::Refused(Refusal::ScheduleChanged),
            23 => Reply::Refused(Refusal::KeyReused),
            26 => Reply::Refused(Refusal::InvalidResetPoint),
            29 => Reply::Refused(Refusal::PayloadMissing),
            160 => Reply::Refused(Refusal::Conflict),
            161 => Reply::Refused(Refusal::Fenced),
            _ => Reply::Unchanged,
        }
    }
}
