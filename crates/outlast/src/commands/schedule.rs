//! `outlast schedule`: recurring starts of an orchestration.
//!
//! Not here: ticks, which the server finds and starts.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use server::observe::codes;

use crate::cli::Global;
use crate::client::{Api, note, path};
use crate::commands::consent::Consent;
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, List, Look, Single, cell, column, wide};

/// So many updates of one schedule at the same moment all get through.
const UPDATE_ATTEMPTS: u32 = 8;

/// The verbs of `outlast schedule`.
#[derive(Debug, Subcommand)]
pub(crate) enum Schedule {
    /// Create a schedule
    #[command(
        mut_arg("orchestration", |it| it.required(true)),
        mut_arg("cron", |it| it.required_unless_present("every"))
    )]
    Create(Spec),
    /// Change what a schedule starts and when; what is not named stays as it is, and "" takes it away
    Update(Spec),
    /// The hub's schedules
    List {
        /// Go on behind this place: `next` of an earlier page
        #[arg(long)]
        cursor: Option<String>,
        /// At most so many
        #[arg(long, default_value_t = 100)]
        limit: usize,
    },
    /// One schedule
    Show {
        /// Its name
        name: String,
    },
    /// Stop its ticks until it is resumed
    Pause {
        /// Its name
        name: String,
        /// Why, for people
        #[arg(long)]
        reason: Option<String>,
    },
    /// Let it tick again, from now on
    Resume {
        /// Its name
        name: String,
    },
    /// Start a run now, beside the ticks
    Trigger {
        /// Its name
        name: String,
    },
    /// Remove it; instances that it started go on
    Delete {
        /// Its name
        name: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// What to start, and when.
#[derive(Debug, Args)]
pub(crate) struct Spec {
    /// The schedule's name
    name: String,
    /// The orchestration to start
    #[arg(long)]
    orchestration: Option<String>,
    /// Its version
    #[arg(long)]
    version: Option<String>,
    /// What it is given: JSON
    #[arg(long, value_name = "JSON")]
    input: Option<String>,
    /// Minute, hour, day of the month, month, day of the week
    #[arg(long, conflicts_with = "every", value_name = "EXPRESSION")]
    cron: Option<String>,
    /// Time zone of the expression, such as Europe/Berlin [default: UTC]
    #[arg(long, conflicts_with = "every")]
    zone: Option<String>,
    /// Time between starts, such as 5m
    #[arg(long, value_name = "TIME")]
    every: Option<String>,
    /// Not before (RFC 3339)
    #[arg(long, value_name = "TIME")]
    start_at: Option<String>,
    /// Not then or later (RFC 3339)
    #[arg(long, value_name = "TIME")]
    end_at: Option<String>,
    /// Ticks that were missed: skip, one, all [default: skip]
    #[arg(long, value_name = "POLICY")]
    catch_up: Option<String>,
    /// Ticks while the run before goes on: skip, allow, wait [default: skip]
    #[arg(long, value_name = "POLICY")]
    overlap: Option<String>,
    /// Time after which a tick counts as missed [default: 1m]
    #[arg(long, value_name = "TIME")]
    grace: Option<String>,
}

impl Spec {
    /// What the server is asked for, over what there is.
    fn body(&self, mut body: Value) -> Result<Value, Failed> {
        let others: &[&str] = match (&self.cron, &self.every) {
            (Some(_), _) => &["every"],
            (None, Some(_)) => &["cron", "zone"],
            (None, None) => &[],
        };
        for other in others {
            body[*other] = Value::Null;
        }
        let texts = [
            ("orchestration", &self.orchestration),
            ("version", &self.version),
            ("cron", &self.cron),
            ("zone", &self.zone),
            ("every", &self.every),
            ("start_at", &self.start_at),
            ("end_at", &self.end_at),
            ("catch_up", &self.catch_up),
            ("overlap", &self.overlap),
            ("grace", &self.grace),
        ];
        for (field, text) in texts {
            if let Some(text) = text {
                body[field] = if text.is_empty() { Value::Null } else { text.as_str().into() };
            }
        }
        if let Some(fields) = body.as_object_mut() {
            // These two are never null: left out, they are as given.
            fields.retain(|field, value| !(value.is_null() && ["catch_up", "overlap"].contains(&&**field)));
        }
        if let Some(text) = &self.input {
            let input = if text.is_empty() { Ok(Value::Null) } else { serde_json::from_str(text) };
            body["input"] = input.map_err(|error| Failed::usage(format!("--input is no JSON: {error}")))?;
        }
        Ok(body)
    }

    /// Reads the schedule and writes it whole; anew, where somebody else has come between.
    async fn update(&self, api: &Api, at: &str) -> Result<Value, Failed> {
        let mut attempts = 1..UPDATE_ATTEMPTS;
        loop {
            let before = api.get(at).await?;
            let query = path::query(&[("generation", before.get("generation").map(Value::to_string))]);
            match api.put(&format!("{at}{query}"), &self.body(spec_of(&before))?).await {
                Err(failed) if failed.is(&codes::SCHEDULE_CHANGED) && attempts.next().is_some() => {}
                outcome => return outcome,
            }
        }
    }
}

/// A schedule as it would be asked for.
fn spec_of(schedule: &Value) -> Value {
    let same = [
        "orchestration",
        "version",
        "input",
        "tags",
        "cron",
        "zone",
        "start_at",
        "end_at",
        "catch_up",
        "overlap",
    ];
    let mut spec = json!({});
    for field in same {
        if let Some(value) = schedule.get(field) {
            spec[field] = value.clone();
        }
    }
    for (field, seconds) in [("every", "every_seconds"), ("grace", "grace_seconds")] {
        if let Some(seconds) = schedule[seconds].as_u64() {
            spec[field] = format!("{seconds}s").into();
        }
    }
    spec
}

const COLUMNS: &[Column] = &[
    column("NAME", |it, _| cell::plain(&it["name"])),
    column("ORCHESTRATION", |it, _| cell::plain(&it["orchestration"])),
    column("WHEN", |it, _| when(it)),
    column("STATE", |it, _| cell::plain(&it["state"])),
    column("NEXT", |it, look| cell::time(&it["next_at"], look)),
    column("LAST", |it, look| cell::time(&it["last_at"], look)),
    column("STARTED", |it, _| cell::plain(&it["started"])),
    column("SKIPPED", |it, _| cell::plain(&it["skipped"])),
    wide("LAST INSTANCE", |it, _| cell::plain(&it["last_instance"])),
    wide("CATCH UP", |it, _| cell::plain(&it["catch_up"])),
    wide("OVERLAP", |it, _| cell::plain(&it["overlap"])),
    wide("PAUSED BECAUSE", |it, _| cell::short(&it["paused_because"], 60)),
    wide("CREATED", |it, look| cell::time(&it["created_at"], look)),
];

fn when(schedule: &Value) -> String {
    match (schedule["cron"].is_string().then(|| cell::plain(&schedule["cron"])), schedule["zone"].as_str()) {
        (Some(cron), Some(zone)) => format!("{cron} {zone}"),
        (Some(cron), None) => format!("{cron} UTC"),
        (None, _) => format!("every {}", interval(schedule["every_seconds"].as_u64().unwrap_or_default())),
    }
}

/// Seconds as one would type them.
fn interval(seconds: u64) -> String {
    let units = [(3_600, "h"), (60, "m"), (1, "s")];
    let (unit, name) = units.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit)).unwrap_or((1, "s"));
    format!("{}{name}", seconds / unit)
}

impl Schedule {
    pub(crate) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let api = Api::of(global);
        let look = Look::of(global);
        let base = format!("{}/schedules", path::hub(&global.hub));
        let at = |name: &str| format!("{base}/{}", path::encoded(name));
        let schedule = match self {
            Self::Create(spec) => api.post(&at(&spec.name), Some(&spec.body(json!({}))?)).await?,
            Self::Update(spec) => spec.update(&api, &at(&spec.name)).await?,
            Self::Show { name } => api.get(&at(&name)).await?,
            Self::Pause { name, reason } => {
                api.post(&(at(&name) + "/pause"), Some(&json!({ "reason": reason }))).await?
            }
            Self::Resume { name } => api.post(&(at(&name) + "/resume"), None).await?,
            Self::List { cursor, limit } => {
                let query = path::query(&[("cursor", cursor), ("limit", Some(limit.to_string()))]);
                let document = api.get(&(base + &query)).await?;
                let items = document["schedules"].as_array().map_or(&[][..], Vec::as_slice);
                let list = List { document: &document, items, columns: COLUMNS, id: "name" };
                output::print(&list.text(&look))?;
                super::pages::tell_cursor(&document, global.quiet);
                return Ok(Exit::Done);
            }
            Self::Trigger { name } => {
                let started = api.post(&(at(&name) + "/trigger"), None).await?;
                let columns = &[column("ID", |it, _| cell::plain(&it["id"]))];
                let single = Single { item: &started, columns, id: "id" };
                return output::print(&single.text(&look)).map(|()| Exit::Done);
            }
            Self::Delete { name, consent } => {
                consent.check(&format!("delete schedule {name:?}"))?;
                api.delete(&at(&name)).await?;
                output::print_done(&json!({ "schema": 1, "name": name }), global)?;
                if !global.quiet {
                    note(&format!("schedule {name} is gone; what it started goes on"));
                }
                return Ok(Exit::Done);
            }
        };
        output::print(&Single { item: &schedule, columns: COLUMNS, id: "name" }.text(&look))?;
        Ok(Exit::Done)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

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
        });
        let updated = |flags: &[&str]| {
            let words = [&["schedule", "update", "n2"], flags].concat();
            let Schedule::Update(spec) = Cli::try_parse_from(words).expect("it is a command").verb else {
                panic!("it is an update")
            };
            spec.body(spec_of(&before)).expect("it can be asked for")
        };
        let kept = json!({
            "orchestration": "Report", "input": { "n": 1 }, "cron": null, "zone": null, "every": "1h",
            "catch_up": "all", "overlap": "wait", "grace": "90s", "end_at": "2027-01-01T00:00:00Z",
        });
        assert_eq!(updated(&["--every", "1h"]), kept);
        let without_end = updated(&["--end-at", "", "--input", "null"]);
        assert_eq!((&without_end["end_at"], &without_end["input"]), (&Value::Null, &Value::Null));
        assert_eq!(without_end["cron"], "0 2 * * *");
        assert_eq!(updated(&["--input", ""])["input"], Value::Null);
        let as_given = updated(&["--catch-up", "", "--overlap", ""]);
        assert_eq!((as_given.get("catch_up"), as_given.get("overlap")), (None, None));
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
