//! Schedules, which start an orchestration repeatedly.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::json::{present, wire_names};
use crate::keyword::keywords;
use crate::operation::operations;
use crate::{AsOf, Reason};

operations! {
    tag = "schedules";

    /// Lists schedules.
    ListSchedules = GET "/api/v1/hubs/{hub}/schedules" {
        fn list_schedules(hub: String) -> ScheduleList, query: ScheduleQuery;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Returns a schedule.
    ShowSchedule = GET "/api/v1/hubs/{hub}/schedules/{name}" {
        fn show_schedule(hub: String, name: String) -> Schedule;
        need: Need::Hub(Action::Read),
        headers: &[Header::AgeMax],
    }

    /// Creates a schedule.
    CreateSchedule = POST "/api/v1/hubs/{hub}/schedules/{name}" {
        fn create_schedule(hub: String, name: String) -> Schedule, body: NewSchedule;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
        statuses: &[(201, "")],
    }

    /// Replaces a schedule's definition.
    ///
    /// Its progress is kept.
    UpdateSchedule = PUT "/api/v1/hubs/{hub}/schedules/{name}" {
        fn update_schedule(hub: String, name: String) -> Schedule,
            query: UpdateScheduleQuery, body: NewSchedule;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Deletes a schedule.
    ///
    /// Instances that it started keep running.
    DeleteSchedule = DELETE "/api/v1/hubs/{hub}/schedules/{name}" {
        fn delete_schedule(hub: String, name: String) -> ();
        need: Need::Hub(Action::Write),
        statuses: &[(204, "Deleted")],
    }

    /// Pauses a schedule.
    PauseSchedule = POST "/api/v1/hubs/{hub}/schedules/{name}/pause" {
        fn pause_schedule(hub: String, name: String) -> Schedule, body: Reason;
        need: Need::Hub(Action::Write),
        input: Input::OptionalObject,
        headers: &[Header::IdempotencyKey],
    }

    /// Resumes a paused schedule from the current time.
    ResumeSchedule = POST "/api/v1/hubs/{hub}/schedules/{name}/resume" {
        fn resume_schedule(hub: String, name: String) -> Schedule;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
    }

    /// Starts an extra run of a schedule now.
    TriggerSchedule = POST "/api/v1/hubs/{hub}/schedules/{name}/trigger" {
        fn trigger_schedule(hub: String, name: String) -> Triggered;
        need: Need::Hub(Action::Write),
        headers: &[Header::IdempotencyKey],
        statuses: &[(202, "")],
    }
}

/// The definition of a schedule. Exactly one of `cron` and `every` is required.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSchedule {
    /// Orchestration name.
    #[schema(min_length = 1, max_length = 1024)]
    pub orchestration: String,
    /// Orchestration version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Input of each run: any JSON value up to 64 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub input: Option<Box<RawValue>>,
    /// Tags of each run.
    #[serde(default)]
    pub tags: BTreeMap<String, String>,
    /// Cron expression: second (optional), minute, hour, day of month, month, day of week.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    /// IANA or Windows time zone of `cron`. Defaults to UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Interval: seconds, or a duration such as `5m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<String>,
    /// Inclusive start time (RFC 3339).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub start_at: Option<String>,
    /// Exclusive end time (RFC 3339).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    pub end_at: Option<String>,
    /// How to handle missed ticks. Defaults to `one`; `all` runs at most the last 1,000.
    #[serde(default)]
    pub catch_up: CatchUp,
    /// How to handle a tick while the previous run is active. Defaults to `skip`.
    #[serde(default)]
    pub overlap: Overlap,
    /// Delay after which a tick counts as missed. Defaults to one minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace: Option<String>,
}

/// How to handle ticks missed while the server was unavailable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum CatchUp {
    /// Skip them.
    Skip,
    /// Run the latest.
    #[default]
    One,
    /// Run them in order, at most the last 1,000.
    All,
}

keywords!(CatchUp { Skip: "skip", One: "one", All: "all" });

/// How to handle a tick while the previous run is active.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// Skip it.
    #[default]
    Skip,
    /// Run it concurrently.
    Allow,
    /// Run it after the previous run ends.
    Wait,
}

keywords!(Overlap { Skip: "skip", Allow: "allow", Wait: "wait" });

/// A schedule and its progress.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// Schedule name.
    pub name: String,
    /// Orchestration name.
    pub orchestration: String,
    /// Orchestration version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Input of each run: any JSON value.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub input: Option<Box<RawValue>>,
    /// Tags of each run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Cron expression. Absent for an interval schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
    /// Time zone of `cron`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Interval in seconds. Absent for a cron schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every_seconds: Option<u64>,
    /// Inclusive start time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_at: Option<String>,
    /// Exclusive end time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_at: Option<String>,
    /// How missed ticks are handled.
    pub catch_up: CatchUp,
    /// How overlapping runs are handled.
    pub overlap: Overlap,
    /// Seconds after which a tick counts as missed.
    pub grace_seconds: u64,
    /// Whether further ticks will occur.
    pub state: ScheduleState,
    /// Reason for the pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_because: Option<String>,
    /// Time of the next tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_at: Option<String>,
    /// Times of the next three ticks, or fewer if the schedule ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next_runs: Vec<String>,
    /// Scheduled time of the last tick that ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_at: Option<String>,
    /// Time that tick actually ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fired_at: Option<String>,
    /// ID of the last instance started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_instance: Option<String>,
    /// Number of runs, including triggered ones.
    pub started: u64,
    /// Number of skipped ticks.
    pub skipped: u64,
    /// Creation time.
    pub created_at: String,
    /// Time of the last change, excluding ticks.
    pub updated_at: String,
    /// Increased by each such change. Pass it to an update to detect concurrent changes.
    pub generation: u64,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// Whether a schedule will tick again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ScheduleState {
    /// It has future ticks.
    #[default]
    Active,
    /// It does not tick until it is resumed.
    Paused,
    /// It has reached its end time.
    Over,
    /// A value added by a newer server.
    #[serde(other, skip_serializing)]
    Unknown,
}

wire_names!(ScheduleState { Active: "active", Paused: "paused", Over: "over", Unknown: "unknown" });

/// A page of schedules.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct ScheduleList {
    /// Version of the response format.
    pub schema: u32,
    /// Sorted by name within each partition.
    pub schedules: Vec<Schedule>,
    /// Pass as `cursor` to get the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Staleness of the data, if it was read from a local replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<AsOf>,
}

/// A manually triggered run.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Triggered {
    /// Version of the response format.
    pub schema: u32,
    /// ID of the new instance.
    pub id: String,
}

/// The precondition of a schedule update.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct UpdateScheduleQuery {
    /// Expected generation. If it differs, nothing changes and the status is 409.
    pub generation: Option<u64>,
}

/// Selects a page of schedules. Generated clients depend on the field order, which differs from `PageQuery`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams, Args)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ScheduleQuery {
    /// The `next` value of the previous page.
    #[arg(long)]
    pub cursor: Option<String>,
    /// Page size, from 1 to 1000. Defaults to 100.
    #[param(minimum = 1, maximum = 1000)]
    #[arg(long, help = "Maximum number of schedules [default: 100; all with -o ids or -o jsonl]")]
    pub limit: Option<usize>,
}
