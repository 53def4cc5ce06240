//! Schedule commands. Part of the log format: field numbers are never reused.

use std::collections::BTreeMap;

use crate::partition::command::RequestId;
use crate::time::StoredTimestamp;

/// What to start, and when.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Spec {
    /// The orchestration's name.
    #[prost(string, tag = "1")]
    pub orchestration: String,
    /// The orchestration's version.
    #[prost(string, optional, tag = "2")]
    pub version: Option<String>,
    /// JSON text.
    #[prost(string, optional, tag = "3")]
    pub input: Option<String>,
    /// User-defined key-value tags.
    #[prost(btree_map = "string, string", tag = "4")]
    pub tags: BTreeMap<String, String>,
    /// A cron expression; absent where there is an interval.
    #[prost(string, optional, tag = "5")]
    pub cron: Option<String>,
    /// The time zone of `cron`, by its IANA name.
    #[prost(string, tag = "6")]
    pub zone: String,
    /// Seconds between ticks; absent where there is a cron expression.
    #[prost(uint64, optional, tag = "7")]
    pub every: Option<u64>,
    /// Inclusive lower bound of ticks.
    #[prost(message, optional, tag = "8")]
    pub start_at: Option<StoredTimestamp>,
    /// Exclusive upper bound of ticks.
    #[prost(message, optional, tag = "9")]
    pub end_at: Option<StoredTimestamp>,
    /// The policy for missed ticks.
    #[prost(enumeration = "CatchUp", tag = "10")]
    pub catch_up: i32,
    /// The policy for a tick while the previous run is still in progress.
    #[prost(enumeration = "Overlap", tag = "11")]
    pub overlap: i32,
    /// Seconds after which a tick counts as missed.
    #[prost(uint64, tag = "12")]
    pub grace: u64,
}

/// The policy for missed ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CatchUp {
    /// Skip all missed ticks.
    Skip = 0,
    /// Run only the last missed tick.
    One = 1,
    /// Run every missed tick.
    All = 2,
}

/// The policy for a tick while the previous run is still in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Overlap {
    /// Skip the tick.
    Skip = 0,
    /// Run concurrently.
    Allow = 1,
    /// Wait for the previous run.
    Wait = 2,
}

/// Creates a schedule, or changes what it starts and when.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutSchedule {
    /// The schedule's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// If set, deduplicates retries.
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// What to start and when. Boxed because it is large.
    #[prost(message, optional, boxed, tag = "3")]
    pub spec: Option<Box<Spec>>,
    /// Its first tick; absent where there is none.
    #[prost(message, optional, tag = "4")]
    pub next: Option<StoredTimestamp>,
    /// If set, the schedule must not exist; otherwise it must.
    #[prost(bool, tag = "5")]
    pub create: bool,
    /// If set, the schedule must still have this generation.
    #[prost(uint64, optional, tag = "6")]
    pub generation: Option<u64>,
    /// A digest of `spec`, if `request` is an idempotency key. Entries logged without one keep their original
    /// behaviour.
    #[prost(fixed64, optional, tag = "7")]
    pub fingerprint: Option<u64>,
}

/// Pauses, resumes, deletes or triggers a schedule.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeSchedule {
    /// The schedule's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// See [`PutSchedule::request`].
    #[prost(message, optional, tag = "2")]
    pub request: Option<RequestId>,
    /// The change to apply.
    #[prost(oneof = "Change", tags = "10, 11, 12, 13")]
    pub change: Option<Change>,
}

/// What can be done to a schedule.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Change {
    /// Stops ticks until the schedule is resumed.
    #[prost(message, tag = "10")]
    Pause(PauseSchedule),
    /// Resumes a paused schedule.
    #[prost(message, tag = "11")]
    Resume(ResumeSchedule),
    /// Deletes the schedule. Its runs continue.
    #[prost(message, tag = "12")]
    Delete(DeleteSchedule),
    /// Starts an extra run.
    #[prost(message, tag = "13")]
    Trigger(Run),
}

/// Stops ticks until the schedule is resumed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PauseSchedule {
    /// A reason, for display.
    #[prost(string, tag = "1")]
    pub reason: String,
}

/// Resumes a paused schedule.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResumeSchedule {
    /// The first tick after resuming.
    #[prost(message, optional, tag = "1")]
    pub next: Option<StoredTimestamp>,
    /// The generation that `next` was computed from. The command is refused if it has changed.
    #[prost(uint64, optional, tag = "2")]
    pub generation: Option<u64>,
}

/// Deletes the schedule.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeleteSchedule {}

/// One start of an instance.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Run {
    /// The run's tick, or the request time of a trigger.
    #[prost(message, required, tag = "1")]
    pub tick: StoredTimestamp,
    /// The instance's id, made of the schedule's name and the tick.
    #[prost(string, tag = "2")]
    pub instance: String,
    /// 32 hex digits.
    #[prost(string, tag = "3")]
    pub execution: String,
}

/// Leader: fires a due tick.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FireSchedule {
    /// The schedule.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Must equal [`super::ScheduleView::generation`].
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The due tick, as stored in the row.
    #[prost(message, required, tag = "3")]
    pub tick: StoredTimestamp,
    /// The run to start, for this tick or a later one that is also due.
    #[prost(message, optional, tag = "4")]
    pub run: Option<Run>,
    /// The number of ticks skipped.
    #[prost(uint32, tag = "5")]
    pub skipped: u32,
    /// The next tick; absent where there is none.
    #[prost(message, optional, tag = "6")]
    pub next: Option<StoredTimestamp>,
}
