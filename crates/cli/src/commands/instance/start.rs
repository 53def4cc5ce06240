//! `outlast instance start`, and the start of `instance raise --or-start`.
//!
//! An explicit id makes the command safe to retry: a second start is rejected as a duplicate.

use std::time::Duration;

use api::args::duration;
use clap::Args;

use super::queue::Queue;
use super::{read, value};
use crate::args::Global;
use crate::client::Client;
use crate::commands::batch::{self, Outcome};
use crate::failed::{Exit, Failed};
use crate::output::{self, Column, cell, column};

/// Default timeout of `--wait`.
const WAIT_DEFAULT: Duration = Duration::from_secs(60);

/// Arguments of `outlast instance start`.
#[derive(Debug, Args)]
pub(crate) struct Start {
    #[command(flatten)]
    instance: api::NewInstance,
    /// Input: JSON, @FILE, or - for standard input
    #[arg(long, value_name = "JSON")]
    input: Option<String>,
    /// Tag to attach
    #[arg(long, value_name = "NAME=VALUE")]
    tag: Vec<String>,
    #[command(flatten)]
    queue: Queue,
    /// Wait for the instance to end, like `instance wait`
    #[arg(long, conflicts_with = "queue_when_unreachable")]
    wait: bool,
    /// Maximum time to wait [default: 60s]
    #[arg(long, value_parser = duration::parse, requires = "wait", value_name = "DURATION")]
    timeout: Option<Duration>,
}

/// The options of `outlast instance raise` that describe an instance to start.
#[derive(Debug, Args)]
pub(super) struct OrStart {
    /// If the instance does not exist, start this orchestration in the same atomic step
    #[arg(long, value_name = "NAME", conflicts_with = "queue_when_unreachable")]
    or_start: Option<String>,
    /// Input of the started instance: JSON or @FILE
    #[arg(long, value_name = "JSON", requires = "or_start")]
    input: Option<String>,
    /// Version of the started instance
    #[arg(long, requires = "or_start")]
    version: Option<String>,
    /// Tag of the started instance
    #[arg(long, value_name = "NAME=VALUE", requires = "or_start")]
    tag: Vec<String>,
    /// Also start in place of an existing instance that has one of these statuses
    #[arg(long, value_name = "STATUS", value_delimiter = ',', requires = "or_start")]
    replace: Vec<api::Status>,
}

impl OrStart {
    pub(super) fn instance(&self) -> Result<Option<api::NewInstance>, Failed> {
        let Some(name) = self.or_start.clone() else { return Ok(None) };
        let (version, replace) = (self.version.clone(), self.replace.clone());
        let instance = api::NewInstance { name, version, replace, ..Default::default() };
        with_values(instance, self.input.as_deref(), &self.tag).map(Some)
    }
}

const COLUMNS: &[Column<Outcome<api::StartedInstance>>] = &[
    column("ID", |it, _| cell::plain(&it.id)),
    column("CREATED", |it, _| cell::plain(&it.applied.as_ref().map(|it| it.created))),
];

impl Start {
    pub(super) async fn run(self, global: &Global) -> Result<Exit, Failed> {
        let client = Client::of(global);
        let mut body = self.body()?;
        crate::commands::relative_times::fix([&mut body.start_at], global).await?;
        let request = self.queue.apply(api::start_instance(&global.hub, &body));
        let started = batch::write(&client, request, |it| it.id.clone(), global).await?;
        if !self.wait {
            return output::show(&started, COLUMNS, global);
        }
        let waited = read::wait(&client, &started.id, self.timeout.unwrap_or(WAIT_DEFAULT), global).await;
        waited.map_err(|failed| failed.after_change(format!("instance {:?} was started", started.id)))
    }

    fn body(&self) -> Result<api::NewInstance, Failed> {
        with_values(self.instance.clone(), self.input.as_deref(), &self.tag)
    }
}

fn with_values(
    instance: api::NewInstance,
    input: Option<&str>,
    tags: &[String],
) -> Result<api::NewInstance, Failed> {
    Ok(api::NewInstance {
        input: input.map(value).transpose()?,
        tags: tags.iter().map(|tag| parse_tag(tag)).collect::<Result<_, _>>()?,
        ..instance
    })
}

fn parse_tag(tag: &str) -> Result<(String, String), Failed> {
    let (name, value) =
        tag.split_once('=').ok_or_else(|| Failed::usage(format!("tag {tag:?} is not NAME=VALUE")))?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn body_contains_only_the_given_options() {
        let start = Start {
            input: Some("7".to_owned()),
            tag: vec!["a=b=c".to_owned()],
            instance: api::NewInstance {
                name: "order".to_owned(),
                replace: vec![api::Status::Failed],
                ..Default::default()
            },
            queue: Queue::default(),
            wait: false,
            timeout: None,
        };
        let body = json!(start.body().unwrap());
        assert_eq!(
            body,
            json!({ "name": "order", "input": 7, "tags": { "a": "b=c" }, "replace": ["failed"] })
        );
        assert!(parse_tag("a").is_err());
    }
}
