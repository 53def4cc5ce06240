//! One small row per instance: identity, status and the location of its other rows.
//!
//! Payloads (`values`), events (`history`, `inbox`) and open tasks are stored separately. An idle
//! instance consists of this row and what it waits for.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::event::{OrchestrationTraceContext, TraceContext};
use crate::id::{InstanceId, LogId, Text};
use crate::partition::command::{CompleteOrchestrationTurn, Parent};
use crate::partition::effect::Effect;
use crate::partition::recheck::Unconfirmed;
use crate::partition::state::history::HistoryHead;
use crate::partition::state::index::Class;
use crate::partition::state::queue::QueueHead;
use crate::partition::state::status::{Ending, Status, StatusName};
use crate::partition::state::{State, keys};
use crate::rows::{Cached, Loaded, Row as _};
use crate::time::{StoredTimestamp, Timestamp};

/// The first cluster version that records when an open instance got its status.
const STATUS_TIME_SINCE: u32 = 7;

/// The stored row. Each entry about the instance copies it, so strings are shared and rare large fields are boxed.
#[derive(Debug, Clone, PartialEq, prost::Message)]
#[prost(prost_path = "crate::text::codec")]
#[prost(skip_debug)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored row")]
pub(crate) struct InstanceRow {
    #[prost(string, tag = "1")]
    pub(crate) name: Text,
    #[prost(string, optional, tag = "2")]
    pub(crate) version: Option<Text>,
    /// 32 hex digits. Changes with each continue-as-new.
    #[prost(string, tag = "3")]
    pub(crate) execution: Text,
    /// Keys this execution's rows. Invariant: never reused.
    #[prost(uint64, tag = "4")]
    pub(crate) number: u64,
    /// The incarnation. Keys the inbox and payloads, which outlive an execution. Invariant: never reused.
    #[prost(uint64, tag = "5")]
    pub(crate) life: u64,
    #[prost(message, optional, tag = "6")]
    pub(crate) created: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "7")]
    pub(crate) updated: Option<StoredTimestamp>,
    #[prost(message, optional, tag = "8")]
    pub(crate) scheduled_start: Option<StoredTimestamp>,
    #[prost(btree_map = "string, string", tag = "9")]
    pub(crate) tags: BTreeMap<String, String>,
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) parent: Option<Box<Parent>>,
    #[prost(message, optional, boxed, tag = "11")]
    pub(crate) trace: Option<Box<TraceContext>>,
    #[prost(message, optional, boxed, tag = "12")]
    pub(crate) span: Option<Box<OrchestrationTraceContext>>,
    /// The turn that is due next, from 1 in each execution.
    #[prost(uint64, tag = "13")]
    pub(crate) turn: u64,
    /// The time of the last turn. Invariant: never decreases, across executions too.
    #[prost(message, optional, tag = "14")]
    pub(crate) started_at: Option<StoredTimestamp>,
    /// Distinguishes a duplicate of the last accepted result from a stale one.
    #[prost(message, optional, tag = "15")]
    pub(crate) answered: Option<AnsweredTurn>,
    #[prost(message, optional, tag = "16")]
    pub(crate) inbox: Option<QueueHead>,
    #[prost(message, optional, tag = "17")]
    pub(crate) history: Option<HistoryHead>,
    #[prost(uint32, tag = "18")]
    pub(crate) open_activities: u32,
    #[prost(uint32, tag = "19")]
    pub(crate) open_children: u32,
    #[prost(uint32, tag = "20")]
    pub(crate) open_timers: u32,
    /// Children of this execution, open or not.
    #[prost(uint32, tag = "21")]
    pub(crate) children: u32,
    /// Which payloads exist: bit n for `Value` n.
    #[prost(uint32, tag = "22")]
    pub(crate) values: u32,
    /// The entry that began this execution.
    #[prost(uint64, tag = "23")]
    pub(crate) begun_term: u64,
    #[prost(uint64, tag = "24")]
    pub(crate) begun_index: u64,
    /// Whether the timer of a scheduled start is pending.
    #[prost(bool, tag = "25")]
    pub(crate) start_timer: bool,
    /// The first execution id, if others have followed. A retried start carries it.
    #[prost(string, optional, tag = "26")]
    pub(crate) first_execution: Option<Text>,
    /// Keys the children of earlier executions; 0 if there were none. Never changes once set.
    #[prost(uint64, tag = "27")]
    pub(crate) family: u64,
    /// A termination has passed through this ended instance. Id reuse can make an instance its own descendant.
    #[prost(bool, tag = "32")]
    pub(crate) passed_on: bool,
    /// Entity calls awaiting a reply.
    #[prost(uint32, tag = "30")]
    pub(crate) open_calls: u32,
    /// The critical section that the execution holds or has requested.
    #[prost(message, optional, boxed, tag = "31")]
    pub(crate) section: Option<Box<OpenSection>>,
    /// Task ids of the activities that an imported instance schedules when it is resumed.
    #[prost(int32, repeated, tag = "35")]
    pub(crate) deferred_activities: Vec<i32>,
    /// Task ids of the activities that were open when the instance failed, and have not succeeded since.
    #[prost(int32, repeated, tag = "70")]
    pub(crate) in_flight: Vec<i32>,
    /// Why the last result for the due turn was discarded. Invariant: set only while a turn is due.
    #[prost(string, optional, tag = "60")]
    pub(crate) hold: Option<Text>,
    /// The last turn applied Dapr patches, which the next must apply too.
    #[prost(bool, tag = "61")]
    pub(crate) is_patched: bool,
    /// A continue-as-new has carried events over, so turns get waiting events in portions. Never cleared.
    #[prost(bool, tag = "62")]
    pub(crate) carries_events: bool,
    /// Set if the last turn did nothing, and its SDK may have hidden a mismatch.
    #[prost(message, optional, tag = "220")]
    pub(crate) unconfirmed: Option<Unconfirmed>,
    /// When the shown status last changed. Absent in the first status, and after the end.
    #[prost(message, optional, tag = "71")]
    pub(crate) status_changed: Option<StoredTimestamp>,
    #[prost(oneof = "Status", tags = "40, 41, 42, 43, 44, 45, 46, 47")]
    pub(crate) status: Option<Status>,
}

impl InstanceRow {
    /// Decodes a stored row, or returns an error message if it is invalid.
    pub(crate) fn checked(value: &Bytes) -> Result<Self, String> {
        let row = Self::read(value).map_err(|error| error.to_string())?;
        if row.status.is_none() {
            return Err("an instance has no status".to_owned());
        }
        if !row.values_are_known() {
            return Err(format!("an instance names unknown texts: {:#x}", row.values));
        }
        Ok(row)
    }
}

/// Entity locks, requested or held. An execution that holds locks cannot request more.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "fields of a stored row")]
pub(crate) struct OpenSection {
    /// The orchestration's own name for it.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// The entities not yet released, in order.
    #[prost(string, repeated, tag = "2")]
    pub(crate) entities: Vec<String>,
    /// All locks are held.
    #[prost(bool, tag = "3")]
    pub(crate) granted: bool,
    /// The initial route of its request. A cancellation takes the same route.
    #[prost(int32, tag = "4")]
    pub(crate) way: i32,
    /// A rewind has requested locks that the code assumes it holds, so no turn runs until they are granted.
    #[prost(bool, tag = "5")]
    pub(crate) is_relocking: bool,
}

impl OpenSection {
    /// How many locks are waited for; some of them may be held already.
    pub(crate) fn awaited(&self) -> u32 {
        if self.granted { 0 } else { u32::try_from(self.entities.len()).unwrap_or(u32::MAX) }
    }
}

/// The token of the last accepted result.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(prost_path = "crate::text::codec")]
pub(crate) struct AnsweredTurn {
    #[prost(string, tag = "1")]
    pub(super) execution: Text,
    #[prost(uint64, tag = "2")]
    turn: u64,
    #[prost(message, required, tag = "3")]
    started_at: StoredTimestamp,
    #[prost(uint32, tag = "4")]
    delivered: u32,
    #[prost(uint64, tag = "5")]
    lease: u64,
    #[prost(uint64, tag = "6")]
    term: u64,
}

impl AnsweredTurn {
    /// Shares the `current` execution id if the command names it.
    pub(crate) fn of(command: &CompleteOrchestrationTurn, current: &Text) -> Self {
        let execution = command.execution.as_str();
        Self {
            execution: if current.as_str() == execution { current.clone() } else { execution.into() },
            turn: command.turn,
            started_at: command.started_at,
            delivered: command.delivered,
            lease: command.epoch.lease,
            term: command.epoch.term,
        }
    }
}

/// The parameters of a new instance.
#[derive(Debug, Clone)]
pub(crate) struct NewInstance {
    pub(crate) name: Text,
    pub(crate) version: Option<Text>,
    pub(crate) execution: Text,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) parent: Option<Parent>,
    pub(crate) scheduled_start: Option<Timestamp>,
}

/// A row with its id, loaded to be read or changed.
#[derive(Debug, Clone)]
pub(crate) struct Instance {
    pub(crate) id: InstanceId,
    pub(crate) row: Cached<InstanceRow>,
    /// The status under which it is counted; `None` until it is stored.
    counted: Option<Counted>,
}

/// The part of a status that counts and indexes depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
struct Counted {
    name: StatusName,
    is_stuck: bool,
    is_held: bool,
}

impl Counted {
    fn class(self) -> Class {
        match (self.is_stuck, self.is_held) {
            (true, _) => Class::Stuck,
            (false, true) => Class::Held,
            (false, false) => Class::Status(self.name),
        }
    }

    fn of(row: &InstanceRow) -> Option<Self> {
        let status = row.status.as_ref()?;
        Some(Self {
            name: status.shown(),
            is_stuck: matches!(status, Status::Stuck(_)),
            is_held: row.hold.is_some(),
        })
    }
}

impl Instance {
    pub(crate) fn from_row(id: InstanceId, row: Cached<InstanceRow>) -> Self {
        let counted = Counted::of(&row);
        Self { id, row, counted }
    }

    /// Its class when it was last stored.
    pub(super) fn class(&self) -> Option<Class> {
        self.counted.map(Counted::class)
    }

    pub(crate) fn status(&self) -> &Status {
        self.row.status.as_ref().expect("an instance row without a status is refused when loaded")
    }

    pub(crate) fn status_mut(&mut self) -> &mut Status {
        self.row.status.as_mut().expect("an instance row without a status is refused when loaded")
    }

    /// Whether this execution or an earlier one has started children, ended or not.
    pub(crate) fn has_children(&self) -> bool {
        self.row.children > 0 || self.row.family != 0
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.status().ended_at().is_some()
    }

    /// The execution that the instance was started with.
    pub(crate) fn first_execution(&self) -> &str {
        self.row.first_execution.as_deref().unwrap_or(self.row.execution.as_str())
    }

    /// Whether a turn is ready for dispatch.
    pub(crate) fn has_turn(&self) -> bool {
        self.status().is_runnable()
            && !self.row.section.as_ref().is_some_and(|it| it.is_relocking)
            && self.row.inbox.as_ref().is_some_and(|inbox| inbox.length() > 0)
    }

    pub(crate) fn begun(&self) -> LogId {
        LogId { term: self.row.begun_term, index: self.row.begun_index }
    }

    pub(crate) fn become_suspended(&mut self, reason: String) -> bool {
        self.status_mut().become_suspended(reason)
    }

    pub(crate) fn become_stuck(&mut self, reason: String) -> bool {
        self.status_mut().become_stuck(reason)
    }

    pub(crate) fn become_released(&mut self) -> bool {
        self.status_mut().become_released()
    }

    pub(crate) fn become_due(&mut self) {
        self.row.start_timer = false;
        self.status_mut().become_due();
    }

    pub(crate) fn become_running(&mut self) {
        self.status_mut().become_running();
    }

    pub(crate) fn become_terminating(&mut self, recursive: bool) {
        self.status_mut().become_terminating(recursive);
    }

    pub(crate) fn become_rewound(&mut self) {
        self.status_mut().become_rewound();
    }

    pub(crate) fn become_ended(&mut self, ending: Ending, at: Timestamp) {
        self.status_mut().become_ended(ending, at);
    }
}

impl State<'_> {
    /// Loads an instance, if it exists.
    pub(crate) fn instance(&self, id: &InstanceId) -> Loaded<Option<Instance>> {
        Ok(self.tx.kept(&keys::instance(id))?.map(|row| Instance::from_row(id.clone(), row)))
    }

    /// Like [`Self::instance`], for an id from a command or message. An invalid id yields `None`.
    pub(crate) fn instance_named(&self, text: &str) -> Loaded<Option<Instance>> {
        InstanceId::parse(text).map_or(Ok(None), |id| self.instance(&id))
    }

    /// A new instance, not stored yet.
    pub(crate) fn new_instance(&mut self, id: &InstanceId, birth: NewInstance) -> Instance {
        let until = birth.scheduled_start.filter(|start| *start > self.at);
        let row = InstanceRow {
            name: birth.name,
            version: birth.version,
            execution: birth.execution,
            number: self.meta.take_number(),
            life: self.meta.take_number(),
            created: Some(self.at.into()),
            scheduled_start: birth.scheduled_start.map(StoredTimestamp::from),
            tags: birth.tags,
            trace: birth.trace.map(Box::new),
            parent: birth.parent.map(Box::new),
            turn: 1,
            begun_term: self.id.term,
            begun_index: self.id.index,
            status: Some(Status::start(until)),
            ..InstanceRow::default()
        };
        Instance { id: id.clone(), row: row.into(), counted: None }
    }

    /// Gives the instance its next execution.
    pub(crate) fn begin_execution(&mut self, instance: &mut Instance, execution: String) {
        let row = &mut *instance.row;
        let before = std::mem::replace(&mut row.execution, execution.into());
        row.first_execution.get_or_insert(before);
        row.number = self.meta.take_number();
        row.turn = 1;
        row.history = None;
        row.open_activities = 0;
        row.open_children = 0;
        row.open_timers = 0;
        row.open_calls = 0;
        row.section = None;
        row.in_flight = Vec::new();
        row.children = 0;
        row.passed_on = false;
        row.hold = None;
        row.is_patched = false;
        row.begun_term = self.id.term;
        row.begun_index = self.id.index;
    }

    /// The number that keys the children of earlier executions, allocated on first use.
    pub(crate) fn family(&mut self, instance: &mut Instance) -> u64 {
        if instance.row.family == 0 {
            instance.row.family = self.meta.take_number();
        }
        instance.row.family
    }

    /// Starts a new incarnation for the inbox and payloads, while the old one's rows are swept.
    pub(crate) fn begin_incarnation(&mut self, instance: &mut Instance) {
        instance.row.life = self.meta.take_number();
        instance.row.inbox = None;
        instance.row.values = 0;
    }

    /// Writes the instance back and updates the counts.
    pub(crate) fn store(&mut self, instance: &mut Instance) -> Loaded<()> {
        instance.row.updated = Some(self.at.into());
        if instance.row.hold.is_some() && !instance.has_turn() {
            instance.row.hold = None;
        }
        let counted = Counted::of(&instance.row);
        if counted != instance.counted {
            let has_changed = instance.counted.zip(counted).is_some_and(|(old, new)| old.name != new.name);
            if has_changed && self.cluster_version >= STATUS_TIME_SINCE {
                instance.row.status_changed = (!instance.is_ended()).then(|| self.at.into());
            }
            self.recount(instance, counted)?;
            instance.counted = counted;
        }
        self.tx.put_kept(keys::instance(&instance.id), &instance.row)
    }

    /// Removes the instance's row; its other rows are left to a sweep.
    pub(crate) fn forget(&mut self, instance: &Instance) -> Loaded<()> {
        self.recount(instance, None)?;
        self.tx.remove(keys::instance(&instance.id))
    }

    fn recount(&mut self, instance: &Instance, after: Option<Counted>) -> Loaded<()> {
        let before = instance.counted;
        self.list(instance, before.map(|it| it.name), after.map(|it| it.name))?;
        self.reindex(instance, after.map(Counted::class))?;
        let counts = self.meta.counts.get_or_insert_default();
        for (status, step) in [(before, 1_u64.wrapping_neg()), (after, 1)] {
            let Some(status) = status else { continue };
            let count = counts.of(status.name);
            *count = count.wrapping_add(step);
            if status.is_held {
                counts.held = counts.held.wrapping_add(step);
            }
            if status.is_stuck {
                counts.stuck = counts.stuck.wrapping_add(step);
            }
        }
        Ok(())
    }

    /// Offers the instance's turn, if it has one.
    pub(crate) fn offer_turn(&mut self, instance: &Instance) {
        if instance.has_turn() {
            self.effect(Effect::OfferTurn {
                instance: instance.id.clone(),
                name: instance.row.name.clone(),
                version: instance.row.version.clone().unwrap_or_default(),
            });
        }
    }
}
