//! `outlast schedule`: recurring starts of an orchestration.
//!
//! The API replaces a schedule as a whole, so `update` is a read-modify-write that checks the generation.

use std::str::FromStr;

use api::Operation as _;
use clap::{Args, Subcommand};
use runtime::observe::codes;

use crate::args::{Confirmed, Global, MaybeLocal, Op};
use crate::client::Client;
use crate::commands::done;
use crate::commands::instance::local::hint_age;
use crate::driver;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, Document, cell, column, wide};

/// Up to this many concurrent updates of one schedule all succeed.
const UPDATE_ATTEMPTS: u32 = 8;

/// Subcommands of `outlast schedule`.
#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// Create a schedule
    #[command(
        mut_arg("orchestration", |it| it.required(true)),
        mut_arg("cron", |it| it.required_unless_present("every"))
    )]
    Create(Spec),
    /// Update a schedule. Omitted options keep their values, and "" clears one
    Update(Spec),
    /// List the schedules of the task hub
    List(MaybeLocal<api::ListSchedules>),
    /// Show a schedule
    Show(MaybeLocal<api::ShowSchedule>),
    /// Pause a schedule
    Pause(Op<api::PauseSchedule>),
    /// Resume a schedule from the current time
    Resume(Op<api::ResumeSchedule>),
    /// Start an extra run now
    Trigger(Op<api::TriggerSchedule>),
    /// Delete a schedule. Instances that it started keep running
    Delete(Confirmed<api::DeleteSchedule>),
}

/// What to start, and when.
#[derive(Debug, Args)]
pub(crate) struct Spec {
    /// Schedule name
    name: String,
    /// Orchestration to start
    #[arg(long)]
    orchestration: Option<String>,
    /// Version of the orchestration
    #[arg(long)]
    version: Option<String>,
    /// Input of each run
    #[arg(long, value_name = "JSON")]
    input: Option<String>,
    /// Cron expression: second (optional), minute, hour, day of month, month, day of week; or @daily
    #[arg(long, conflicts_with = "every", value_name = "EXPRESSION")]
    cron: Option<String>,
    /// Time zone of the expression, such as Europe/Berlin [default: UTC]
    #[arg(long, conflicts_with = "every")]
    zone: Option<String>,
    /// Interval between starts, such as 5m
    #[arg(long, value_name = "DURATION")]
    every: Option<String>,
    /// Start no runs before this time, such as 2027-01-05T09:00Z or "in 2h"
    #[arg(long, value_name = "TIME")]
    start_at: Option<String>,
    /// Start no runs at or after this time, such as 2027-01-05T09:00Z or "in 2h"
    #[arg(long, value_name = "TIME")]
    end_at: Option<String>,
    /// Which missed runs to start: skip, one or all [default: one]
    #[arg(long, value_name = "POLICY", value_parser = or_default::<api::CatchUp>)]
    catch_up: Option<api::CatchUp>,
    /// What to do if the previous run has not ended: skip, allow or wait [default: skip]
    #[arg(long, value_name = "POLICY", value_parser = or_default::<api::Overlap>)]
    overlap: Option<api::Overlap>,
    /// Delay after which a run counts as missed [default: 1m]
    #[arg(long, value_name = "DURATION")]
    grace: Option<String>,
}

/// Parses a policy. An empty argument resets it.
fn or_default<T: FromStr + Default>(text: &str) -> Result<T, T::Err> {
    if text.is_empty() { Ok(T::default()) } else { text.parse() }
}

impl Spec {
    /// Applies the given options on top of `body`.
    fn body(&self, mut body: api::NewSchedule) -> Result<api::NewSchedule, Failed> {
        if self.cron.is_some() {
            body.every = None;
        } else if self.every.is_some() {
            (body.cron, body.zone) = (None, None);
        }
        for (field, option) in [
            (&mut body.version, &self.version),
            (&mut body.cron, &self.cron),
            (&mut body.zone, &self.zone),
            (&mut body.every, &self.every),
            (&mut body.start_at, &self.start_at),
            (&mut body.end_at, &self.end_at),
            (&mut body.grace, &self.grace),
        ] {
            if option.is_some() {
                *field = option.clone().filter(|text| !text.is_empty());
            }
        }
        body.orchestration = self.orchestration.clone().unwrap_or(body.orchestration);
        body.catch_up = self.catch_up.unwrap_or(body.catch_up);
        body.overlap = self.overlap.unwrap_or(body.overlap);
        if let Some(text) = &self.input {
            let input = serde_json::from_str(if text.is_empty() { "null" } else { text });
            body.input =
                Some(input.map_err(|error| Failed::usage(format!("invalid JSON in --input: {error}")))?);
        }
        Ok(body)
    }

    /// Reads and replaces the schedule, retrying after a concurrent update.
    async fn update(&self, client: &Client, hub: &str) -> Result<Document<api::Schedule>, Failed> {
        let mut attempts = 1..UPDATE_ATTEMPTS;
        loop {
            let before = client.send(api::show_schedule(hub, &self.name)).await?.value;
            let query = api::UpdateScheduleQuery { generation: Some(before.generation) };
            let body = self.body(spec_of(before))?;
            match client.send(api::update_schedule(hub, &self.name, &query, &body)).await {
                Err(failed) if failed.is(&codes::SCHEDULE_CHANGED) && attempts.next().is_some() => {}
                outcome => return outcome,
            }
        }
    }
}

/// The request that would recreate a schedule.
fn spec_of(schedule: api::Schedule) -> api::NewSchedule {
    api::NewSchedule {
        orchestration: schedule.orchestration,
        version: schedule.version,
        input: schedule.input,
        tags: schedule.tags,
        cron: schedule.cron,
        zone: schedule.zone,
        every: schedule.every_seconds.map(|seconds| format!("{seconds}s")),
        start_at: schedule.start_at,
        end_at: schedule.end_at,
        catch_up: schedule.catch_up,
        overlap: schedule.overlap,
        grace: Some(format!("{}s", schedule.grace_seconds)),
    }
}

const TRIGGERED: &[Column<api::Triggered>] = &[column("ID", |it, _| cell::plain(&it.id))];

const COLUMNS: &[Column<api::Schedule>] = &[
    column("NAME", |it, _| cell::plain(&it.name)),
    column("ORCHESTRATION", |it, _| cell::plain(&it.orchestration)),
    column("WHEN", |it, _| when(it)),
    column("STATE", |it, _| cell::plain(&it.state)),
    column("NEXT", |it, look| cell::time(&it.next_at, look)),
    column("LAST", |it, look| cell::time(&it.last_at, look)),
    column("STARTED", |it, _| cell::plain(&it.started)),
    column("SKIPPED", |it, _| cell::plain(&it.skipped)),
    wide("LAST INSTANCE", |it, _| cell::plain(&it.last_instance)),
    wide("CATCH UP", |it, _| cell::plain(&it.catch_up)),
    wide("OVERLAP", |it, _| cell::plain(&it.overlap)),
    wide("PAUSE REASON", |it, _| cell::short(&it.paused_because, 60)),
    wide("CREATED", |it, look| cell::time(&it.created_at, look)),
];

fn when(schedule: &api::Schedule) -> String {
    match &schedule.cron {
        Some(cron) => cell::plain(&format!("{cron} {}", schedule.zone.as_deref().unwrap_or("UTC"))),
        None => format!("every {}", interval(schedule.every_seconds.unwrap_or_default())),
    }
}

/// Seconds as one would type them.
fn interval(seconds: u64) -> String {
    let units = [(3_600, "h"), (60, "m"), (1, "s")];
    let (unit, name) = units.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit)).unwrap_or((1, "s"));
    format!("{}{name}", seconds / unit)
}

/// Also prints the next runs in the schedule's zone, so that a misread expression is noticed.
fn show_with_next_runs(schedule: &Document<api::Schedule>, global: &Global) -> Result<Exit, Failed> {
    let exit = output::show(schedule, COLUMNS, global)?;
    let zone = schedule.zone.as_deref().unwrap_or("UTC");
    let runs =
        schedule.next_runs.iter().filter_map(|at| at.parse::<jiff::Timestamp>().ok()?.in_tz(zone).ok());
    let lines: String = runs.map(|at| at.strftime("\n  %a %Y-%m-%d %H:%M:%S %Z").to_string()).collect();
    if !lines.is_empty() {
        global.hint(&format!("next runs:{lines}"));
    }
    Ok(exit)
}

impl Schedule {
    pub(crate) async fn run(mut self, global: &Global) -> Result<Exit, Failed> {
        if let Self::Create(spec) | Self::Update(spec) = &mut self {
            super::relative_times::fix([&mut spec.start_at, &mut spec.end_at], global).await?;
        }
        let client = Client::of(global);
        let hub = &global.hub;
        let request = match self {
            Self::Create(spec) => {
                let request = api::create_schedule(hub, &spec.name, &spec.body(Default::default())?);
                return show_with_next_runs(&client.send(request).await?, global);
            }
            Self::Update(spec) => return show_with_next_runs(&spec.update(&client, hub).await?, global),
            Self::Show(show) => show.request(),
            Self::Pause(op) => op.request(),
            Self::Resume(op) => op.request(),
            Self::List(mut read) => loop {
                let list = client.send(read.request()).await?;
                hint_age(list.as_of.as_ref(), global);
                output::show_list(&list, "schedules", &list.schedules, COLUMNS, global)?;
                let page = &mut read.op.query;
                page.cursor = list.value.next;
                if page.cursor.is_none() || !super::pages::lists_all(page.limit, global) {
                    super::pages::hint_cursor(page.cursor.as_deref(), global);
                    return Ok(Exit::Done);
                }
            },
            Self::Trigger(op) => return driver::send(op.request()).show(TRIGGERED, global).await,
            Self::Delete(Confirmed { op, consent }) => {
                let name = &op.name;
                let hint = format!("deleted schedule {name}; instances that it started keep running");
                let delete = driver::send(op.request()).confirm(consent, format!("delete schedule {name:?}"));
                return delete.then(global, async |_| done(name, &hint, global)).await;
            }
        };
        let schedule = client.send(request).await?;
        hint_age(schedule.as_of.as_ref(), global);
        output::show(&schedule, COLUMNS, global)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::Value;
    use serde_json::json;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        verb: Schedule,
    }

    #[test]
    fn an_update_keeps_what_it_does_not_name() {
        let before = json!({
            "name": "n2", "orchestration": "Report", "input": { "n": 1 }, "cron": "0 2 * * *", "zone": "Europe/Berlin",
            "catch_up": "all", "overlap": "wait", "grace_seconds": 90, "end_at": "2027-01-01T00:00:00Z", "started": 3,
            "state": "active", "skipped": 0, "created_at": "", "updated_at": "", "generation": 1, "tags": { "a": "b" },
        });
        let updated = |flags: &[&str]| {
            let words = [&["schedule", "update", "n2"], flags].concat();
            let Schedule::Update(spec) = Cli::try_parse_from(words).expect("it is a command").verb else {
                panic!("it is an update")
            };
            json!(spec.body(spec_of(serde_json::from_str(&before.to_string()).unwrap())).unwrap())
        };
        let kept = json!({
            "orchestration": "Report", "input": { "n": 1 }, "tags": { "a": "b" }, "every": "1h",
            "catch_up": "all", "overlap": "wait", "grace": "90s", "end_at": "2027-01-01T00:00:00Z",
        });
        assert_eq!(updated(&["--every", "1h"]), kept);
        let without_end = updated(&["--end-at", "", "--input", "null"]);
        assert_eq!((&without_end["end_at"], &without_end["input"]), (&Value::Null, &Value::Null));
        assert_eq!(without_end["cron"], "0 2 * * *");
        assert_eq!(updated(&["--input", ""])["input"], Value::Null);
        let as_given = updated(&["--catch-up", "", "--overlap", ""]);
        assert_eq!([&as_given["catch_up"], &as_given["overlap"]], ["one", "skip"]);
        let elsewhere = updated(&["--zone", "Asia/Tokyo"]);
        assert_eq!((&elsewhere["cron"], &elsewhere["zone"]), (&before["cron"], &json!("Asia/Tokyo")));
        let create =
            |flags: &[&str]| Cli::try_parse_from([&["schedule", "create", "n2"], flags].concat()).is_ok();
        assert!(create(&["--orchestration", "Report", "--every", "1h"]));
        assert!(!create(&["--every", "1h"]) && !create(&["--orchestration", "Report"]));
    }

    #[test]
    fn intervals_read_as_they_are_typed() {
        assert_eq!([300, 7_200, 90, 1].map(interval), ["5m", "2h", "90s", "1s"]);
    }
}
