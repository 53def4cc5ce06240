//! The steps of an instance, derived from its history on each request.
//!
//! A first pass folds the whole history without its payloads. A second rereads the pages that hold the payloads of
//! the selected rows.

mod fold;
mod rows;

use std::collections::BTreeMap;
use std::time::Duration;

use api::{Failure, History, HistoryEvent, ListSteps, SCHEMA, Step, StepList, StepQuery, StepValue};
use engine::time::Timestamp;
use operations::admin::convert::resolve_time;
use runtime::observe::codes;

use self::fold::Fold;
use super::instances::not_found;
use crate::App;
use crate::adapter::route;
use crate::extract::{InstancePath, page_size};
use crate::problem::Problem;
use crate::route_table::Route;
use crate::stale_reads::ReadMode;

const PAGE_EVENTS: usize = 1_000;
/// Bounds on the part of a history that one request folds.
const EVENTS_MAX: u64 = 500_000;
const READ_TIME_MAX: Duration = Duration::from_secs(10);
/// Bytes of a payload or an error message in a list.
const PREVIEW_BYTES: usize = 1_024;
/// Reads of an instance that keeps starting new executions.
const TRIES_MAX: usize = 3;
const NUMBER_MAX: u64 = 1_000_000_000;

pub(super) fn routes() -> Vec<Route> {
    vec![route(list)]
}

async fn list(
    app: App,
    ListSteps { hub, id, query }: ListSteps,
    read_mode: ReadMode,
) -> Result<StepList, Problem> {
    let path = InstancePath::parse(hub, &id)?;
    let offset = query.offset.map(|it| it as u64);
    for (name, value) in [("step", query.step), ("fan_out", query.fan_out), ("offset", offset)] {
        if value > Some(NUMBER_MAX) {
            return Err(Problem::new(
                &codes::PARAMETER_INVALID,
                format!("{name}: at most {NUMBER_MAX} is allowed"),
            ));
        }
    }
    let steps = Box::pin(async {
        let hub = app.hub(&path.hub).await?;
        for _ in 0..TRIES_MAX {
            if let Some(steps) = hub.bulk().run(read(&app, &path, &query)).await?? {
                return Ok(steps);
            }
        }
        Err(Problem::new(
            &codes::CURSOR_INVALID,
            "the instance keeps starting new executions; suspend it first",
        ))
    });
    let (steps, as_of) = read_mode.read(&app, steps).await?;
    Ok(StepList { as_of, ..steps })
}

/// `None` if the instance has started a new execution meanwhile.
async fn read(app: &App, path: &InstancePath, query: &StepQuery) -> Result<Option<StepList>, Problem> {
    let (limit, began) = (page_size(query.limit)?, app.api.wall());
    let from = query.from.as_deref().map_or(Ok(Timestamp::ZERO), |it| resolve_time("from", it, began))?;
    let to = query.to.as_deref().map_or(Ok(Timestamp::MAX), |it| resolve_time("to", it, began))?;
    let History { execution, events: first, mut next, .. } = history(app, path, None).await?;
    let mut fold = Fold::default();
    first.iter().for_each(|event| fold.add(event));
    let (mut seen, mut later_pages) = (first.last().map_or(0, |it| it.number), Vec::new());
    while next.is_some() && seen < EVENTS_MAX && app.api.wall().since(began) < READ_TIME_MAX {
        let page = history(app, path, next.clone()).await?;
        if page.execution != execution {
            return Ok(None);
        }
        page.events.iter().for_each(|event| fold.add(event));
        let last = page.events.last().map_or(seen, |it| it.number);
        later_pages.push((seen + 1..last + 1, next));
        (seen, next) = (last, page.next);
    }
    let (mut steps, total) = rows::select(&fold, query, &(from..=to), limit);
    let mut slots = Slots::new();
    for step in &mut steps {
        add_slots(step, query.step.is_some(), &mut slots);
    }
    fill(&mut slots, &first);
    for (numbers, cursor) in later_pages {
        if slots.range(numbers).next().is_some() {
            let page = history(app, path, cursor).await?;
            if page.execution != execution {
                return Ok(None);
            }
            fill(&mut slots, &page.events);
        }
    }
    drop(slots);
    Ok(Some(StepList {
        schema: SCHEMA,
        execution,
        steps,
        total,
        truncated_after: next.map(|_| seen),
        as_of: None,
    }))
}

async fn history(app: &App, path: &InstancePath, after: Option<String>) -> Result<History, Problem> {
    let page = app.api.history(path.hub.clone(), path.id.clone(), after, PAGE_EVENTS).await?;
    page.ok_or_else(|| not_found(&path.id))
}

/// A field of the response that waits for its history event.
enum Slot<'a> {
    Value { field: &'a mut Option<StepValue>, is_whole: bool },
    Failure { field: &'a mut Option<Failure>, is_whole: bool },
}

/// By event number.
type Slots<'a> = BTreeMap<u64, Vec<Slot<'a>>>;

fn add_slots<'a>(step: &'a mut Step, is_whole: bool, slots: &mut Slots<'a>) {
    let Step { number, input, output, attempts, fan_out, .. } = step;
    if let Some(summary) = fan_out {
        for member in summary.failures.iter_mut().chain(&mut summary.slowest) {
            add_slots(member, is_whole, slots);
        }
        return;
    }
    slots.entry(*number).or_default().push(Slot::Value { field: input, is_whole });
    if let Some(result) = attempts.last().and_then(|it| it.result_event) {
        slots.entry(result).or_default().push(Slot::Value { field: output, is_whole });
    }
    for (age, attempt) in
        attempts.iter_mut().rev().filter(|it| it.state == api::StepState::Failed).enumerate()
    {
        let slot = Slot::Failure { field: &mut attempt.failure, is_whole: is_whole && age == 0 };
        slots.entry(attempt.result_event.unwrap_or(0)).or_default().push(slot);
    }
}

fn fill(slots: &mut Slots<'_>, events: &[HistoryEvent]) {
    for event in events {
        for slot in slots.remove(&event.number).unwrap_or_default() {
            match slot {
                Slot::Value { field, is_whole } => {
                    *field = event.value.as_ref().map(|json| {
                        let text = api::readable_json(json.get());
                        let truncated = !is_whole && text.len() > PREVIEW_BYTES;
                        StepValue {
                            text: if truncated { preview(&text) } else { text },
                            truncated,
                            event: event.number,
                        }
                    });
                }
                Slot::Failure { field, is_whole: true } => field.clone_from(&event.failure),
                Slot::Failure { field, is_whole: false } => {
                    *field = event.failure.as_ref().map(|it| Failure {
                        kind: preview(&it.kind),
                        message: preview(&it.message),
                        non_retriable: it.non_retriable,
                        ..Failure::default()
                    });
                }
            }
        }
    }
}

fn preview(text: &str) -> String {
    (0..=PREVIEW_BYTES.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default().to_owned()
}
