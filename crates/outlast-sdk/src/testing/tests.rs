//! Tests the in-memory task hub through its public API.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{TestHub, replay};
use crate::{
    ActivityContext, Context, Ended, EntityId, Event, Failure, Retry, activity, all, entity, first,
    orchestration,
};

const GO: Event<u32> = Event::new("go");

#[activity]
async fn double(_: ActivityContext, number: u32) -> Result<u32, Failure> {
    Ok(number * 2)
}

#[activity]
async fn shaky(ctx: ActivityContext) -> Result<u32, Failure> {
    match ctx.attempt() {
        Some(attempt @ 3..) => Ok(attempt),
        _ => Err(Failure::new("Shaky", "not yet")),
    }
}

#[orchestration]
async fn sum(ctx: Context, numbers: Vec<u32>) -> Result<u32, Failure> {
    ctx.set_custom_status("adding");
    all(numbers.into_iter().map(|number| ctx.call(double, number))).await.into_iter().sum()
}

#[orchestration]
async fn patient(ctx: Context) -> Result<(u32, u32), Failure> {
    let tried = ctx.call(shaky, ()).retry(Retry::new(5, Duration::from_secs(3600))).await?;
    let summed = ctx.sub_orchestration(sum, vec![1, 2, 3]).await?;
    Ok((tried, summed))
}

#[tokio::test]
async fn retries_and_children_take_no_time() {
    let mut hub = TestHub::new().orchestration(patient).orchestration(sum).activity(shaky).activity(double);
    let before = hub.now();
    let run = hub.start(patient, ());
    assert_eq!(hub.finish(&run).await, Ended::Completed((3, 12)));
    let hours = hub.now().duration_since(before).unwrap().as_secs() / 3600;
    assert_eq!((hours, hub.inputs_of(double)), (2, vec![1, 2, 3]));
}

#[orchestration]
async fn count(ctx: Context, so_far: u32) -> Result<u32, Failure> {
    let step = ctx.wait_event(GO).await?;
    if so_far + step >= 10 { Ok(so_far + step) } else { ctx.continue_as_new(so_far + step).await }
}

#[tokio::test]
async fn events_survive_continue_as_new() {
    let mut hub = TestHub::new().orchestration(count);
    let run = hub.start(count, 0);
    for step in [1, 2, 3, 4] {
        hub.raise(&run, GO, step);
    }
    assert_eq!(hub.finish(&run).await, Ended::Completed(10));
}

#[tokio::test]
#[should_panic(expected = "count-1 waits forever for the event 'go'")]
async fn wait_that_can_never_end_is_reported() {
    let mut hub = TestHub::new().orchestration(count);
    hub.run(count, 0).await;
}

#[orchestration]
async fn race(ctx: Context) -> Result<usize, Failure> {
    Ok(first([1, 2, 3].map(|number| ctx.call(double, number))).await.0)
}

#[tokio::test]
async fn a_mock_takes_the_place_of_the_activity() {
    let mut hub = TestHub::new().orchestration(sum).activity(double).mock(double, |number| Ok(number * 10));
    assert_eq!(hub.run(sum, vec![1, 2]).await, Ended::Completed(30));
}

#[tokio::test]
async fn seeds_vary_the_delivery_order() {
    let mut winners = BTreeSet::new();
    for seed in 0..50 {
        let mut hub = TestHub::new().seed(seed).orchestration(race).activity(double);
        winners.insert(hub.run(race, ()).await.output().unwrap());
    }
    assert_eq!(winners.into_iter().collect::<Vec<_>>(), [0, 1, 2]);
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: i64,
}

#[entity]
impl Account {
    fn add(&mut self, cents: i64) -> i64 {
        self.cents += cents;
        self.cents
    }
}

#[orchestration]
async fn transfer(ctx: Context, cents: i64) -> Result<bool, Failure> {
    let _guard = ctx.lock(["ann", "bob"].map(EntityId::of::<Account>)).await;
    if ctx.entity::<Account>("ann").add(0).await? < cents {
        return Ok(false);
    }
    ctx.entity::<Account>("ann").add(-cents).await?;
    ctx.entity::<Account>("bob").add(cents).await?;
    ctx.signal_at::<Account>("taxes", ctx.now() + Duration::from_secs(60)).add(1);
    Ok(true)
}

#[orchestration]
async fn deposit(ctx: Context, cents: i64) -> Result<i64, Failure> {
    ctx.entity::<Account>("ann").add(cents).await
}

#[tokio::test]
async fn locked_accounts_are_never_overdrawn_in_any_order() {
    for seed in 0..30 {
        let mut hub =
            TestHub::new().seed(seed).orchestration(transfer).orchestration(deposit).entity::<Account>();
        hub.run(deposit, 100).await.output().unwrap();
        let runs: Vec<_> = (0..3).map(|_| hub.start(transfer, 60)).collect();
        let mut done = 0;
        for run in &runs {
            done += u32::from(hub.finish(run).await.output().unwrap());
        }
        assert_eq!(done, 1, "seed {seed}");
        hub.advance(Duration::from_secs(60)).await;
        let cents = |key: &str| hub.state_of::<Account>(key).map(|account| account.cents);
        assert_eq!((cents("ann"), cents("bob"), cents("taxes")), (Some(40), Some(60), Some(1)));
    }
}

#[orchestration]
async fn polls(ctx: Context) -> Result<bool, Failure> {
    for _ in 0..100 {
        if ctx.entity::<Account>("ann").add(0).await? > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

#[orchestration]
async fn funds(ctx: Context) -> Result<i64, Failure> {
    let cents = ctx.call(double, 1).await?;
    ctx.entity::<Account>("ann").add(cents.into()).await
}

#[tokio::test]
async fn busy_orchestration_does_not_starve_an_activity() {
    let mut hub =
        TestHub::new().orchestration(polls).orchestration(funds).activity(double).entity::<Account>();
    hub.start(funds, ());
    assert!(hub.run(polls, ()).await.output().unwrap());
}

/// The only definitions that callers see.
mod shared {
    use crate::{EntityContext, Failure, entity};

    #[entity(name = "Safe")]
    pub(super) trait Vault {
        fn put(&mut self, cents: i64);
        async fn take(&mut self, ctx: &mut EntityContext, cents: i64) -> Result<i64, Failure>;
        fn left(&self) -> i64;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Cellar {
    cents: i64,
}

#[entity]
impl shared::Vault for Cellar {
    fn put(&mut self, cents: i64) {
        self.cents += cents;
    }

    async fn take(&mut self, ctx: &mut crate::EntityContext, cents: i64) -> Result<i64, Failure> {
        ctx.signal::<dyn shared::Vault>("taken").put(cents);
        self.cents -= cents;
        if self.cents < 0 { Err(Failure::new("TooLittle", "")) } else { Ok(self.cents) }
    }

    fn left(&self) -> i64 {
        self.cents
    }
}

#[orchestration]
async fn withdraws(ctx: Context) -> Result<(bool, i64), Failure> {
    let _guard = ctx.lock([EntityId::of::<dyn shared::Vault>("ann")]).await;
    let vault = ctx.entity::<dyn shared::Vault>("ann");
    vault.put(10).await?;
    let is_refused = vault.take(11).await.is_err();
    vault.take(3).await?;
    Ok((is_refused, vault.left().await?))
}

#[tokio::test]
async fn an_entity_is_called_signalled_and_locked_by_its_trait_alone() {
    let mut hub = TestHub::new().orchestration(withdraws).entity::<Cellar>();
    assert_eq!(hub.run(withdraws, ()).await, Ended::Completed((true, 7)));
    hub.settle().await;
    assert_eq!(hub.state_of::<Cellar>("taken").map(|cellar| cellar.cents), Some(3));
    assert_eq!(EntityId::of::<Cellar>("ann").to_string(), "@safe@ann");
}

#[orchestration]
async fn audit(ctx: Context) -> Result<(), Failure> {
    let _guard = ctx.lock([EntityId::of::<Account>("ann")]).await;
    ctx.timer(Duration::from_secs(3600)).await;
    Ok(())
}

#[orchestration]
async fn pays_last(ctx: Context) -> Result<i64, Failure> {
    let guard = ctx.lock([EntityId::of::<Account>("ann")]).await;
    ctx.timer(Duration::from_secs(1)).await;
    let added = ctx.entity::<Account>("ann").add(5);
    drop(guard);
    added.await
}

#[tokio::test]
async fn lock_holders_calls_run_before_queued_ones_as_on_a_server() {
    let mut hub = TestHub::new().orchestration(pays_last).orchestration(deposit).entity::<Account>();
    hub.start(pays_last, ());
    hub.settle().await;
    assert_eq!(hub.run(deposit, 100).await, Ended::Completed(105));
}

#[orchestration]
async fn impatient(ctx: Context) -> Result<i64, Failure> {
    let wanted = ctx.lock(["ann", "zoe"].map(EntityId::of::<Account>));
    let late = ctx.timeout(Duration::from_secs(1), wanted).await.is_err();
    let _guard = ctx.lock([EntityId::of::<Account>("bob")]).await;
    ctx.entity::<Account>("bob").add(i64::from(late)).await
}

#[tokio::test]
async fn abandoned_lock_is_freed_for_others_and_another_can_be_taken() {
    let mut hub = TestHub::new()
        .orchestration(audit)
        .orchestration(impatient)
        .orchestration(transfer)
        .entity::<Account>();
    let audited = hub.start(audit, ());
    hub.settle().await;
    assert_eq!(hub.run(impatient, ()).await, Ended::Completed(1));
    assert_eq!(hub.finish(&audited).await, Ended::Completed(()));
    assert_eq!(hub.run(transfer, 1).await, Ended::Completed(false));
}

#[tokio::test]
async fn non_deterministic_code_is_detected() {
    use std::sync::atomic::{AtomicBool, Ordering};
    static FLIP: AtomicBool = AtomicBool::new(false);
    #[orchestration]
    async fn flips(ctx: Context) -> Result<u32, Failure> {
        if FLIP.fetch_xor(true, Ordering::Relaxed) {
            ctx.timer(Duration::from_secs(1)).await;
        }
        ctx.call(double, 1).await
    }
    let mut hub = TestHub::new().orchestration(flips).activity(double);
    let failure = hub.run(flips, ()).await.output().unwrap_err();
    assert_eq!(failure.kind, crate::NON_DETERMINISM);
}

/// The CLI's output for an orchestration that called `double` and waited a second.
const HISTORY: &str = r#"{ "schema": 1, "events": [
    { "number": 1, "at": "2026-11-21T10:00:00.000001Z", "kind": "OrchestratorStarted" },
    { "number": 2, "at": "2026-11-21T10:00:00Z", "kind": "ExecutionStarted", "name": "waits", "value": 4 },
    { "number": 3, "at": "2026-11-21T10:00:00Z", "kind": "TaskScheduled", "task": 1, "name": "double", "value": 4 },
    { "number": 4, "at": "2026-11-21T10:00:01Z", "kind": "OrchestratorStarted" },
    { "number": 5, "at": "2026-11-21T10:00:01Z", "kind": "TaskCompleted", "task": 1, "value": 8 },
    { "number": 6, "at": "2026-11-21T10:00:01Z", "kind": "TimerCreated", "task": 2, "fire_at": "2026-11-21T10:00:02Z" },
    { "number": 7, "at": "2026-11-21T10:00:02Z", "kind": "OrchestratorStarted" },
    { "number": 8, "at": "2026-11-21T10:00:02Z", "kind": "TimerFired", "task": 2, "fire_at": "2026-11-21T10:00:02Z" },
    { "number": 9, "at": "2026-11-21T10:00:02Z", "kind": "ExecutionCompleted", "value": 8 }
] }"#;

#[orchestration]
async fn waits(ctx: Context, number: u32) -> Result<u32, Failure> {
    let doubled = ctx.call(double, number).await?;
    ctx.timer(Duration::from_secs(1)).await;
    Ok(doubled)
}

#[orchestration]
async fn waits_no_more(ctx: Context, number: u32) -> Result<u32, Failure> {
    ctx.call(double, number).await
}

#[orchestration]
async fn waits_twice(ctx: Context, number: u32) -> Result<u32, Failure> {
    let doubled = ctx.call(double, number).await?;
    ctx.timer(Duration::from_secs(1)).await;
    ctx.timer(Duration::from_secs(1)).await;
    Ok(doubled)
}

#[test]
fn recorded_history_checks_code_compatibility() {
    replay(waits, HISTORY).unwrap();
    let message = replay(waits_no_more, HISTORY).unwrap_err().message;
    assert!(message.starts_with("history goes on with TimerCreated at step 2"), "{message}");
    assert_eq!(
        replay(waits_twice, HISTORY).unwrap_err().message,
        "the history finished, but the code did not"
    );
    assert_eq!(replay(waits, "{}").unwrap_err().kind, "InvalidHistory");
    let message = replay(sum, HISTORY).unwrap_err().message;
    assert_eq!(message, "history ends with an output, the code with the failure 'Serialization'");
}

#[test]
fn unfinished_code_is_compatible_with_an_externally_ended_history() {
    let too_large = r#""failure": { "type": "PayloadTooLarge", "message": "" }"#;
    for end in [r#""status": "terminated""#, too_large] {
        let ended = HISTORY.replace(r#"Completed", "value": 8"#, &format!(r#"Completed", {end}"#));
        replay(waits_twice, &ended).unwrap();
        assert_eq!(replay(waits_no_more, &ended).unwrap_err().kind, crate::NON_DETERMINISM);
    }
}

#[test]
fn truncated_history_is_checked_up_to_its_end() {
    let mut lines: Vec<&str> = HISTORY.lines().collect();
    lines.truncate(7);
    let cut = lines.join("\n").trim_end_matches(',').to_owned() + "] }";
    replay(waits, &cut).unwrap();
    assert!(replay(sum, &cut).is_err());
}

#[activity]
async fn name_of_shop(ctx: ActivityContext) -> Result<String, Failure> {
    Ok(ctx.resource::<String>().to_string())
}

#[orchestration]
async fn asks(ctx: Context) -> Result<String, Failure> {
    ctx.call(name_of_shop, ()).await
}

#[tokio::test]
async fn activity_gets_registered_resources_and_reports_missing_ones() {
    let with = TestHub::new().resource("Pens & Ink".to_owned());
    let mut hub = with.orchestration(asks).activity(name_of_shop);
    assert_eq!(hub.run(asks, ()).await.output().unwrap(), "Pens & Ink");
    let mut hub = TestHub::new().orchestration(asks).activity(name_of_shop);
    let failure = hub.run(asks, ()).await.output().unwrap_err();
    assert_eq!(failure.kind, crate::PANIC);
    assert!(failure.message.contains("give it one with resource()"), "{failure}");
}

#[tokio::test]
async fn activities_and_sub_orchestrations_can_be_mocked() {
    let hub = TestHub::new().orchestration(patient).mock(shaky, |()| Ok(7));
    let mut hub = hub.mock_orchestration(sum, |numbers| Ok(numbers.len().try_into().unwrap()));
    assert_eq!(hub.run(patient, ()).await, Ended::Completed((7, 3)));
}

#[orchestration]
async fn changed(ctx: Context, number: u32) -> Result<u32, Failure> {
    if ctx.patched("pause") || !ctx.version_at_least("2") {
        ctx.timer(Duration::from_secs(1)).await;
    }
    ctx.call(double, number).await
}

#[test]
fn recorded_history_takes_the_old_patch_branch_and_its_versions_branch() {
    let first_turn = HISTORY.lines().take(4).collect::<String>().trim_end_matches(',').to_owned() + "] }";
    let of_second = first_turn.replace(r#""name": "waits""#, r#""name": "waits", "version": "2""#);
    replay(changed, &of_second).unwrap();
    assert_eq!(replay(changed, &first_turn).unwrap_err().kind, crate::NON_DETERMINISM);
}

#[orchestration]
async fn ships(ctx: Context) -> Result<u32, Failure> {
    ctx.sub_orchestration(sum, vec![1]).id("ship-7").await
}

#[tokio::test]
async fn child_id_of_another_parent_conflicts_as_on_a_server() {
    let mut hub = TestHub::new().orchestration(ships).orchestration(sum).activity(double);
    assert_eq!(hub.run(ships, ()).await, Ended::Completed(2));
    assert_eq!(hub.run(ships, ()).await.output().unwrap_err().kind, "SubOrchestrationExists");
}

#[orchestration]
async fn sleeps(ctx: Context, seconds: u64) -> Result<(), Failure> {
    ctx.timer(Duration::from_secs(seconds)).await;
    Ok(())
}

#[tokio::test]
async fn timer_fires_at_its_due_time_and_the_clock_never_goes_back() {
    let mut hub = TestHub::new().orchestration(sleeps);
    let (at_once, later) = (hub.start(sleeps, 0), hub.start(sleeps, 60));
    hub.settle().await;
    assert!(hub.ended(&at_once).is_some() && hub.ended(&later).is_none());
    let (last, before) = (hub.start(sleeps, 60), hub.now());
    hub.advance(Duration::from_secs(60)).await;
    assert!(hub.ended(&last).is_some());
    assert!(hub.now() > before + Duration::from_secs(60), "turns take a moment");
}

#[orchestration]
async fn eternal(ctx: Context) -> Result<(), Failure> {
    ctx.timer(Duration::from_secs(1)).await;
    ctx.continue_as_new(()).await
}

#[tokio::test]
#[should_panic(expected = "still waits after 100000 timers for the event 'go'")]
async fn wait_that_can_never_end_is_reported_despite_an_eternal_orchestration() {
    let mut hub = TestHub::new().orchestration(count).orchestration(eternal);
    hub.start(eternal, ());
    hub.run(count, 0).await;
}

#[orchestration]
async fn hasty(ctx: Context) -> Result<i64, Failure> {
    let wanted = ctx.lock([EntityId::of::<Account>("ann")]);
    let called = ctx.entity::<Account>("ann").add(1);
    let _guard = wanted.await;
    called.await
}

#[tokio::test]
async fn a_call_that_would_wait_behind_its_own_lock_is_refused() {
    let mut hub = TestHub::new().orchestration(hasty).entity::<Account>();
    let failure = hub.run(hasty, ()).await.output().unwrap_err();
    assert!(failure.message.ends_with("is called while its lock is awaited"), "{failure}");
}

#[orchestration]
async fn forgetful(ctx: Context, round: u32) -> Result<u32, Failure> {
    if round == 2 {
        return ctx.call(double, round).await;
    }
    drop(ctx.sub_orchestration(count, 0).id("taken"));
    ctx.continue_as_new(round + 1).await
}

#[tokio::test]
async fn a_child_that_cannot_begin_fails_no_task_of_the_next_execution() {
    let mut hub = TestHub::new().orchestration(forgetful).orchestration(count).activity(double);
    assert_eq!(hub.run(forgetful, 0).await.output().unwrap(), 4);
}

#[orchestration]
async fn late(ctx: Context) -> Result<u32, Failure> {
    let call = ctx.call(shaky, ());
    ctx.timer(Duration::from_secs(60)).await;
    call.retry(Retry::new(5, Duration::from_secs(1))).await
}

#[tokio::test]
async fn late_retry_policy_is_reported_even_after_the_result_arrived() {
    let mut hub = TestHub::new().orchestration(late).activity(shaky);
    let failure = hub.run(late, ()).await.output().unwrap_err();
    assert!(failure.message.contains("say how a call is made where it is made"), "{failure}");
}
