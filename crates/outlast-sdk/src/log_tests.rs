//! Tests the spans on log lines of user code.

use std::fmt;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};

use crate::testing::TestHub;
use crate::{ActivityContext, Context, Ended, Failure, activity, entity, orchestration};

#[derive(Default)]
struct Seen {
    /// The span with id `n` is at `n - 1`.
    spans: Vec<String>,
    entered: Vec<String>,
    /// For each line, the spans that it was in.
    lines: Vec<String>,
}

struct Log(Arc<Mutex<Seen>>);

impl tracing::Subscriber for Log {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut text = span.metadata().name().to_owned();
        span.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            text.push_str(&format!(" {field}={value:?}"))
        });
        let mut seen = self.0.lock().unwrap();
        seen.spans.push(text);
        Id::from_u64(u64::try_from(seen.spans.len()).unwrap())
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &tracing::Event<'_>) {
        let mut seen = self.0.lock().unwrap();
        let line = seen.entered.join(", ");
        seen.lines.push(line);
    }

    fn enter(&self, id: &Id) {
        let mut seen = self.0.lock().unwrap();
        let span = seen.spans[usize::try_from(id.into_u64()).unwrap() - 1].clone();
        seen.entered.push(span);
    }

    fn exit(&self, _: &Id) {
        self.0.lock().unwrap().entered.pop();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Till {
    cents: i64,
}

#[entity]
impl Till {
    fn add(&mut self, cents: i64) -> i64 {
        tracing::info!("adds");
        self.cents += cents;
        self.cents
    }
}

#[activity]
async fn charge(_: ActivityContext, cents: i64) -> Result<i64, Failure> {
    tokio::task::yield_now().await;
    tracing::info!("charges");
    Ok(cents)
}

#[orchestration]
async fn pay(ctx: Context, cents: i64) -> Result<i64, Failure> {
    let charged = ctx.call(charge, cents).await?;
    tracing::info!("is charged");
    ctx.entity::<Till>("a").add(charged).await
}

#[tokio::test]
async fn each_line_is_logged_once_within_its_span() {
    let hub = || TestHub::new().orchestration(pay).activity(charge).entity::<Till>();
    // With only one subscriber, `tracing` disables a callsite that another test's thread reaches first. So this run
    // registers them all, and the second subscriber enables them.
    let _first = tracing::subscriber::set_default(Log(Arc::default()));
    assert_eq!(hub().run(pay, 5).await, Ended::Completed(5));
    let seen = Arc::new(Mutex::new(Seen::default()));
    let _log = tracing::subscriber::set_default(Log(Arc::clone(&seen)));
    assert_eq!(hub().run(pay, 5).await, Ended::Completed(5));
    let lines = seen.lock().unwrap().lines.clone();
    let expected = [
        "activity instance_id=pay-1 name=charge task_id=1",
        "turn instance_id=pay-1 name=pay",
        "operation instance_id=@till@a name=add",
    ];
    assert_eq!(lines, expected);
}
