//! Sticky execution: caches running orchestrations between turns to avoid replaying their histories.
//!
//! The server omits the history and names the preceding turn. A cached execution continues only if that was
//! its last turn; otherwise the worker fetches the history. Lost responses and turns run by other workers are
//! therefore safe. `worker::keeper` owns the thread.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::time::{Duration, Instant};

use outlast_proto::{Keep, durable_task as pb};

use super::replay::Replay;
use super::{Function, nowhere};

// Lifetimes, and the capacity for short histories, exceed what the server relies on, so that misses are rare.
const LONG_CACHE_TTL: Duration = Duration::from_secs(120);
const LONG_CACHE_MAX: usize = 1_000;
const SHORT_CACHE_TTL: Duration = Duration::from_secs(10);
const SHORT_CACHE_MAX: usize = 5_000;

/// The cache of running executions. Short histories have their own pool, so that they cannot evict long ones.
pub(crate) struct KeptCode<'a> {
    functions: &'a BTreeMap<String, Function>,
    short: Pool<'a>,
    long: Pool<'a>,
}

impl<'a> KeptCode<'a> {
    pub(crate) fn new(functions: &'a BTreeMap<String, Function>) -> Self {
        Self { functions, short: Pool::default(), long: Pool::default() }
    }

    /// Runs a turn, and caches the execution unless it finished. `short` is set for a short history, which is not
    /// cached while it waits only for timers and external events.
    pub(crate) fn turn(
        &mut self,
        request: pb::OrchestratorRequest,
        short: Option<Keep>,
        completion_token: String,
    ) -> pb::OrchestratorResponse {
        let _nowhere = nowhere::enter();
        let kept = self.short.take(&request.instance_id).or_else(|| self.long.take(&request.instance_id));
        let code = match short.or_else(|| Keep::of(&request)) {
            Some(Keep::Since(turn)) => kept.filter(|code| code.is_at(request.execution_id.as_deref(), &turn)),
            Some(Keep::FromNow) | None => Some(Box::new(Replay::new(self.functions, &request))),
        };
        let Some(mut code) = code else {
            let instance_id = request.instance_id;
            return pb::OrchestratorResponse {
                instance_id,
                completion_token,
                requires_history: true,
                ..Default::default()
            };
        };
        let (answer, is_running) = code.turn(request, completion_token);
        match is_running.then_some(code) {
            Some(code) if short.is_none() => {
                self.long.put(&answer.instance_id, code, LONG_CACHE_TTL, LONG_CACHE_MAX)
            }
            Some(code) if code.expects_result() => {
                self.short.put(&answer.instance_id, code, SHORT_CACHE_TTL, SHORT_CACHE_MAX);
            }
            Some(_) | None => {}
        }
        answer
    }

    /// Drops expired executions. Returns whether any remain.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let _nowhere = nowhere::enter();
        self.short.expire(now);
        self.long.expire(now);
        !(self.short.order.is_empty() && self.long.order.is_empty())
    }

    pub(crate) fn clear(&mut self) {
        self.expire(Instant::now() + LONG_CACHE_TTL);
    }
}

/// Executions by instance id, with least-recently-used eviction.
#[derive(Default)]
struct Pool<'a> {
    /// Each with its key in `order`.
    executions: HashMap<Rc<str>, (u64, Box<Replay<'a>>)>,
    /// Instance ids and expiry times, oldest first.
    order: BTreeMap<u64, (Rc<str>, Instant)>,
    last: u64,
}

impl<'a> Pool<'a> {
    fn take(&mut self, instance: &str) -> Option<Box<Replay<'a>>> {
        let (place, code) = self.executions.remove(instance)?;
        self.order.remove(&place);
        Some(code)
    }

    /// The instance must not be in the pool.
    fn put(&mut self, instance: &str, code: Box<Replay<'a>>, lifetime: Duration, capacity: usize) {
        if self.order.len() >= capacity {
            self.evict();
        }
        self.last += 1;
        let instance = Rc::<str>::from(instance);
        self.order.insert(self.last, (Rc::clone(&instance), Instant::now() + lifetime));
        self.executions.insert(instance, (self.last, code));
    }

    fn evict(&mut self) {
        if let Some((_, (instance, _))) = self.order.pop_first() {
            self.executions.remove(&instance);
        }
    }

    fn expire(&mut self, now: Instant) {
        while self.order.first_key_value().is_some_and(|(_, (_, expiry))| *expiry <= now) {
            self.evict();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::script::{call, completed, event, functions};
    use super::*;
    use prost_types::Timestamp;

    /// A turn with these events that starts at `second`.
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
    fn cached_execution_continues_only_from_its_last_turn() {
        let functions = functions(async |ctx, input| {
            let one: u32 = call(&ctx, "one", input).await?;
            let two: u32 = call(&ctx, "two", one).await?;
            Ok(one + two)
        });
        let mut code = KeptCode::new(&functions);
        let mut run = |request| code.turn(request, None, "token".into());
        assert_eq!(run(turn(1, Keep::FromNow, vec![begun()])).actions.len(), 1);
        let second = || turn(2, Keep::Since(at(1)), vec![completed(1, "10")]);
        let answer = run(second());
        assert_eq!((answer.actions.len(), answer.actions[0].id), (1, 2), "only what is new is asked for");
        // The same turn is redelivered, but the cached execution is already past it.
        assert!(run(second()).requires_history);
        assert!(run(turn(3, Keep::Since(at(2)), vec![completed(2, "5")])).requires_history, "it was dropped");
        assert_eq!(run(turn(1, Keep::FromNow, vec![begun()])).actions.len(), 1);
        let other = pb::OrchestratorRequest { execution_id: Some("f".into()), ..second() };
        assert!(run(other).requires_history, "another execution");
    }

    #[test]
    fn finished_and_least_recently_used_executions_are_evicted() {
        let functions =
            functions(async |ctx, input| if input == 7 { call::<u32>(&ctx, "one", 1).await } else { Ok(1) });
        let mut code = KeptCode::new(&functions);
        for number in 0..=LONG_CACHE_MAX {
            let request = turn(1, Keep::FromNow, vec![begun()]);
            code.turn(
                pb::OrchestratorRequest { instance_id: number.to_string(), ..request },
                None,
                String::new(),
            );
        }
        assert_eq!(
            (code.long.executions.len(), code.long.executions.contains_key("0")),
            (LONG_CACHE_MAX, false)
        );
        let last = turn(2, Keep::Since(at(1)), vec![completed(1, "10")]);
        let answer =
            code.turn(pb::OrchestratorRequest { instance_id: "1".into(), ..last }, None, String::new());
        assert!(!answer.requires_history && !code.long.executions.contains_key("1"));
        code.clear();
        assert!(code.long.executions.is_empty());
    }

    #[test]
    fn a_short_history_is_cached_only_while_a_call_is_open() {
        let functions = functions(async |ctx, input| {
            call::<u32>(&ctx, "one", input).await?;
            ctx.timer(Duration::from_secs(60)).await;
            Ok(1)
        });
        let mut code = KeptCode::new(&functions);
        code.turn(turn(1, Keep::FromNow, vec![begun()]), Some(Keep::FromNow), String::new());
        assert_eq!(code.short.executions.len(), 1);
        let since = Keep::Since(at(1));
        let answer = code.turn(turn(2, since, vec![completed(1, "10")]), Some(since), String::new());
        assert_eq!((answer.actions[0].id, code.short.executions.len()), (2, 0));
    }

    #[test]
    fn short_histories_are_bounded_expire_first_and_evict_no_long_one() {
        let functions = functions(async |ctx, input| call::<u32>(&ctx, "one", input).await);
        let mut code = KeptCode::new(&functions);
        let first = turn(1, Keep::FromNow, vec![begun()]);
        code.turn(first.clone(), None, String::new());
        for number in 0..=SHORT_CACHE_MAX {
            let request = pb::OrchestratorRequest { instance_id: number.to_string(), ..first.clone() };
            code.turn(request, Some(Keep::FromNow), String::new());
        }
        assert_eq!((code.short.executions.len(), code.long.executions.len()), (SHORT_CACHE_MAX, 1));
        assert!(code.expire(Instant::now() + SHORT_CACHE_TTL));
        assert_eq!((code.short.executions.len(), code.long.executions.len()), (0, 1));
    }
}
