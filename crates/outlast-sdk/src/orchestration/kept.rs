//! Sticky execution: caches running orchestrations between turns to avoid replaying long histories.
//!
//! The server omits the history and names the preceding turn. A cached execution continues only if that was
//! its last turn; otherwise the worker fetches the history. Lost responses and turns run by other workers are
//! therefore safe. `worker::keeper` owns the thread.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outlast_proto::{Keep, durable_task as pb};

use super::replay::Replay;
use super::{Function, nowhere};

/// How long an idle execution stays cached.
pub(crate) const KEPT_FOR: Duration = Duration::from_secs(120);
/// Cache capacity. The least recently used execution is evicted.
const KEPT_MAX: usize = 1_000;

/// The cache of running executions.
pub(crate) struct KeptCode<'a> {
    functions: &'a BTreeMap<String, Function>,
    /// By instance, with the time of the last turn.
    kept: BTreeMap<String, (Replay<'a>, Instant)>,
}

impl<'a> KeptCode<'a> {
    pub(crate) fn new(functions: &'a BTreeMap<String, Function>) -> Self {
        Self { functions, kept: BTreeMap::new() }
    }

    /// Runs a turn, and caches the execution unless it finished.
    pub(crate) fn turn(
        &mut self,
        request: pb::OrchestratorRequest,
        completion_token: String,
    ) -> pb::OrchestratorResponse {
        let _nowhere = nowhere::enter();
        let kept = self.kept.remove(&request.instance_id).map(|(code, _)| code);
        let code = match Keep::of(&request) {
            Some(Keep::Since(turn)) => kept.filter(|code| code.is_at(request.execution_id.as_deref(), &turn)),
            Some(Keep::FromNow) | None => Some(Replay::new(self.functions, &request)),
        };
        let Some(code) = code else {
            let instance_id = request.instance_id;
            return pb::OrchestratorResponse {
                instance_id,
                completion_token,
                requires_history: true,
                ..Default::default()
            };
        };
        let (answer, code) = code.turn(request, completion_token);
        if let Some(code) = code {
            self.keep(answer.instance_id.clone(), code);
        }
        answer
    }

    fn keep(&mut self, instance: String, code: Replay<'a>) {
        // A worker that is busy never clears.
        let now = Instant::now();
        self.kept.retain(|_, (_, since)| now.duration_since(*since) < KEPT_FOR);
        if self.kept.len() >= KEPT_MAX {
            let longest = self.kept.iter().min_by_key(|(_, (_, since))| *since);
            if let Some(longest) = longest.map(|(instance, _)| instance.clone()) {
                self.kept.remove(&longest);
            }
        }
        self.kept.insert(instance, (code, now));
    }

    /// Drops all code: there was no turn for [`KEPT_FOR`], or there will be none.
    pub(crate) fn clear(&mut self) {
        let _nowhere = nowhere::enter();
        self.kept.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::super::script::{call, completed, event, functions};
    use super::*;
    use prost_types::Timestamp;

    /// A turn that begins at a second and has these events.
    fn turn(second: i64, keep: Keep, events: Vec<pb::HistoryEvent>) -> pb::OrchestratorRequest {
        let started = pb::history_event::EventType::OrchestratorStarted(pb::OrchestratorStartedEvent {});
        let mut started = event(-1, started);
        started.timestamp = Some(at(second));
        pb::OrchestratorRequest {
            instance_id: "i".into(),
            execution_id: Some("e".into()),
            new_events: std::iter::once(started).chain(events).collect(),
            ..keep.into_request()
        }
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp { seconds, nanos: 0 }
    }

    fn begun() -> pb::HistoryEvent {
        let started =
            pb::ExecutionStartedEvent { name: "main".into(), input: Some("7".into()), ..Default::default() };
        event(-1, pb::history_event::EventType::ExecutionStarted(started.into()))
    }

    #[test]
    fn code_goes_on_after_the_turn_that_it_saw_last_and_after_no_other() {
        let functions = functions(async |ctx, input| {
            let one: u32 = call(&ctx, "one", input).await?;
            let two: u32 = call(&ctx, "two", one).await?;
            Ok(one + two)
        });
        let mut code = KeptCode::new(&functions);
        let mut run = |request| code.turn(request, "token".into());
        assert_eq!(run(turn(1, Keep::FromNow, vec![begun()])).actions.len(), 1);
        let second = || turn(2, Keep::Since(at(1)), vec![completed(1, "10")]);
        let answer = run(second());
        assert_eq!((answer.actions.len(), answer.actions[0].id), (1, 2), "only what is new is asked for");
        // The same turn is handed out again: the code is past it.
        assert!(run(second()).requires_history);
        assert!(run(turn(3, Keep::Since(at(2)), vec![completed(2, "5")])).requires_history, "it was dropped");
        assert_eq!(run(turn(1, Keep::FromNow, vec![begun()])).actions.len(), 1);
        let other = pb::OrchestratorRequest { execution_id: Some("f".into()), ..second() };
        assert!(run(other).requires_history, "another execution");
    }

    #[test]
    fn code_that_has_ended_is_not_kept_and_neither_is_that_which_waited_longest_of_too_many() {
        let functions =
            functions(async |ctx, input| if input == 7 { call::<u32>(&ctx, "one", 1).await } else { Ok(1) });
        let mut code = KeptCode::new(&functions);
        for number in 0..=KEPT_MAX {
            let request = turn(1, Keep::FromNow, vec![begun()]);
            code.turn(pb::OrchestratorRequest { instance_id: number.to_string(), ..request }, String::new());
        }
        assert_eq!((code.kept.len(), code.kept.contains_key("0")), (KEPT_MAX, false));
        let last = turn(2, Keep::Since(at(1)), vec![completed(1, "10")]);
        let answer = code.turn(pb::OrchestratorRequest { instance_id: "1".into(), ..last }, String::new());
        assert!(!answer.requires_history && !code.kept.contains_key("1"));
        code.clear();
        assert!(code.kept.is_empty());
    }
}
