//! Wire encoding of event feeds and schedules in query results.

use engine::partition::feed::command::{LeaseCursor, LeaseEvent};
use engine::partition::feed::{DeadLetter, FeedStatus, Lifecycle, LifecycleEvent, Subscription};
use engine::partition::schedules::ScheduleView;
use engine::partition::schedules::command::Spec;
use engine::time::StoredTimestamp;

use super::{Malformed, Read, moment, time};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireSchedule {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, required, tag = "2")]
    spec: Spec,
    #[prost(uint64, tag = "3")]
    generation: u64,
    #[prost(string, optional, tag = "4")]
    paused: Option<String>,
    #[prost(message, optional, tag = "5")]
    next: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "6")]
    last: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "7")]
    fired: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "14")]
    triggered: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "13")]
    behind_at: Option<StoredTimestamp>,
    #[prost(string, tag = "8")]
    last_instance: String,
    #[prost(uint64, tag = "9")]
    started: u64,
    #[prost(uint64, tag = "10")]
    skipped: u64,
    #[prost(message, required, tag = "11")]
    created: StoredTimestamp,
    #[prost(message, required, tag = "12")]
    updated: StoredTimestamp,
    #[prost(message, optional, tag = "15")]
    as_of: Option<StoredTimestamp>,
    // 16 was a flag.
    #[prost(uint64, tag = "17")]
    unacknowledged_from: u64,
    #[prost(uint64, tag = "18")]
    unacknowledged_until: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireFeedStatus {
    #[prost(uint64, tag = "1")]
    keep: u64,
    #[prost(uint64, tag = "2")]
    first: u64,
    #[prost(uint64, tag = "3")]
    last: u64,
    #[prost(uint64, tag = "4")]
    lineage: u64,
    #[prost(message, repeated, tag = "5")]
    subscriptions: Vec<WireSubscription>,
    #[prost(message, optional, tag = "6")]
    lease: Option<LeaseCursor>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireSubscription {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    upto: u64,
    #[prost(uint64, tag = "3")]
    missed: u64,
    #[prost(uint64, tag = "4")]
    letters: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireLifecycle {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(enumeration = "Lifecycle", tag = "2")]
    what: i32,
    #[prost(message, required, tag = "3")]
    at: StoredTimestamp,
    #[prost(string, tag = "4")]
    instance: String,
    #[prost(string, tag = "5")]
    execution: String,
    #[prost(string, tag = "6")]
    name: String,
    #[prost(string, optional, tag = "7")]
    version: Option<String>,
    #[prost(string, tag = "8")]
    reason: String,
    #[prost(message, optional, tag = "9")]
    lease: Option<LeaseEvent>,
    #[prost(message, optional, boxed, tag = "10")]
    carried: Option<Box<engine::partition::feed::Carried>>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct WireDeadLetter {
    #[prost(message, required, tag = "1")]
    event: WireLifecycle,
    #[prost(string, tag = "2")]
    why: String,
    #[prost(uint32, tag = "3")]
    attempts: u32,
    #[prost(message, required, tag = "4")]
    at: StoredTimestamp,
    #[prost(bool, tag = "5")]
    again: bool,
}

impl From<&ScheduleView> for WireSchedule {
    fn from(view: &ScheduleView) -> Self {
        Self {
            name: view.name.clone(),
            spec: view.spec.clone(),
            generation: view.generation,
            paused: view.paused.clone(),
            next: moment(view.next),
            last: moment(view.last),
            fired: moment(view.fired),
            triggered: moment(view.triggered),
            behind_at: moment(view.behind_at),
            as_of: moment(view.as_of),
            unacknowledged_from: view.unacknowledged.start,
            unacknowledged_until: view.unacknowledged.end,
            last_instance: view.last_instance.clone(),
            started: view.started,
            skipped: view.skipped,
            created: view.created.into(),
            updated: view.updated.into(),
        }
    }
}

impl From<WireSchedule> for ScheduleView {
    fn from(wire: WireSchedule) -> Self {
        Self {
            name: wire.name,
            spec: wire.spec,
            generation: wire.generation,
            paused: wire.paused,
            next: time(wire.next),
            last: time(wire.last),
            fired: time(wire.fired),
            triggered: time(wire.triggered),
            behind_at: time(wire.behind_at),
            as_of: time(wire.as_of),
            unacknowledged: wire.unacknowledged_from..wire.unacknowledged_until,
            last_instance: wire.last_instance,
            started: wire.started,
            skipped: wire.skipped,
            created: wire.created.into(),
            updated: wire.updated.into(),
        }
    }
}

impl From<&FeedStatus> for WireFeedStatus {
    fn from(status: &FeedStatus) -> Self {
        let subscription = |of: &Subscription| WireSubscription {
            name: of.name.clone(),
            upto: of.upto,
            missed: of.missed,
            letters: of.letters,
        };
        Self {
            keep: status.keep,
            first: status.first,
            last: status.last,
            lineage: status.lineage,
            lease: status.lease,
            subscriptions: status.subscriptions.iter().map(subscription).collect(),
        }
    }
}

impl From<WireFeedStatus> for FeedStatus {
    fn from(wire: WireFeedStatus) -> Self {
        let subscription = |of: WireSubscription| Subscription {
            name: of.name,
            upto: of.upto,
            missed: of.missed,
            letters: of.letters,
        };
        Self {
            keep: wire.keep,
            first: wire.first,
            last: wire.last,
            lineage: wire.lineage,
            lease: wire.lease,
            subscriptions: wire.subscriptions.into_iter().map(subscription).collect(),
        }
    }
}

impl From<&LifecycleEvent> for WireLifecycle {
    fn from(event: &LifecycleEvent) -> Self {
        Self {
            number: event.number,
            what: event.what.into(),
            at: event.at.into(),
            instance: event.instance.clone(),
            execution: event.execution.clone(),
            name: event.name.clone(),
            version: event.version.clone(),
            reason: event.reason.clone(),
            lease: event.lease.clone(),
            carried: event.carried.clone(),
        }
    }
}

impl WireLifecycle {
    pub(super) fn read(self) -> Read<LifecycleEvent> {
        let what = Lifecycle::try_from(self.what);
        Ok(LifecycleEvent {
            number: self.number,
            what: what.map_err(|_| Malformed("unknown lifecycle event"))?,
            at: self.at.into(),
            instance: self.instance,
            execution: self.execution,
            name: self.name,
            version: self.version,
            reason: self.reason,
            lease: self.lease,
            carried: self.carried,
        })
    }
}

impl From<&DeadLetter> for WireDeadLetter {
    fn from(letter: &DeadLetter) -> Self {
        Self {
            event: (&letter.event).into(),
            why: letter.why.clone(),
            attempts: letter.attempts,
            at: letter.at.into(),
            again: letter.again,
        }
    }
}

impl WireDeadLetter {
    pub(super) fn read(self) -> Read<DeadLetter> {
        Ok(DeadLetter {
            event: self.event.read()?,
            why: self.why,
            attempts: self.attempts,
            at: self.at.into(),
            again: self.again,
        })
    }
}
