//! Tests the Rust SDK against the real server, which its unit tests only model.
//!
//! Worker and client run in this process, and the server in its own. See also `samples`, and `outlast demo` for orders
//! across kills.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use outlast_sdk::testing::replay;
use outlast_sdk::{
    ActivityContext, Client, Context, Ended, EntityContext, EntityId, Event, Failure, Named, Query, Retry,
    Running, Status, Worker, WorkerEvent, activity, entity, orchestration,
};
use serde::{Deserialize, Serialize};

use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until_it_is;

const DEADLINE: Duration = crate::program::DEADLINE;
const HUB: &str = "default";
const GO: Event<u32> = Event::new("go");

/// Why a sale fails.
#[derive(Debug, PartialEq, thiserror::Error, Failure)]
enum Shop {
    #[error("{missing} of {what} are missing")]
    #[failure(non_retriable)]
    SoldOut { what: String, missing: u64 },
    #[error(transparent)]
    Other(Failure),
}

#[activity]
async fn sell(_: ActivityContext, what: String) -> Result<u64, Shop> {
    Err(Shop::SoldOut { what, missing: u64::MAX })
}

#[orchestration]
async fn order(ctx: Context, what: String) -> Result<u64, Shop> {
    ctx.set_custom_status("asking");
    ctx.call(sell, what).retry(Retry::new(5, Duration::from_secs(3600))).await
}

#[orchestration]
async fn customer(ctx: Context, what: String) -> Result<u64, Shop> {
    ctx.sub_orchestration(order, what).id(format!("{}-order", ctx.instance_id())).await
}

#[orchestration]
async fn patient(ctx: Context, goes: u32) -> Result<(u32, String, u64), Failure> {
    let (id, number) = (ctx.new_id(), ctx.random());
    if ctx.patched("counts") {
        ctx.set_custom_status("counting");
    }
    let mut sum = 0;
    for _ in 0..goes {
        sum += ctx.timeout(DEADLINE, ctx.wait_event(GO)).await??;
    }
    assert_eq!((ctx.version_at_least("2.1"), ctx.version_at_least("2.11")), (true, false));
    Ok((sum, id, number))
}

#[orchestration]
async fn counts(ctx: Context, so_far: u32) -> Result<u32, Failure> {
    let sum = so_far + ctx.wait_event(GO).await?;
    if sum >= 10 { Ok(sum) } else { ctx.continue_as_new(sum).await }
}

#[activity]
async fn step(_: ActivityContext, number: u32) -> Result<u32, Failure> {
    Ok(number)
}

/// Returns the sum of its steps' results.
#[orchestration]
async fn steps(ctx: Context, count: u32) -> Result<u32, Failure> {
    let mut sum = 0;
    for number in 1..=count {
        sum += ctx.call(step, number).await?;
        ctx.set_custom_status(number);
    }
    Ok(sum)
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: i64,
}

#[entity]
impl Counter {
    fn add(&mut self, amount: i64) -> i64 {
        self.value += amount;
        self.value
    }

    fn refuse(&self) -> Result<(), Failure> {
        Err(Failure::new("Refused", format!("at {}", self.value)))
    }
}

/// Signals, locks and calls entities. Fails unless it sees its tag, execution id and parent.
#[orchestration]
async fn books(ctx: Context, parent: Option<String>) -> Result<i64, Failure> {
    assert_eq!(ctx.parent_id(), parent);
    assert!(!ctx.execution_id().is_empty() && (parent.is_some() || ctx.tags().contains_key("customer")));
    ctx.signal::<Counter>("seen").add(1);
    let guard = ctx.lock(["from", "to"].map(EntityId::of::<Counter>)).await;
    let value = ctx.entity::<Counter>("to").add(5).await?;
    let refused = ctx.entity::<Counter>("from").refuse().await;
    assert!(value > 0 && refused.is_err_and(|failure| failure.kind == "Refused"));
    drop(guard);
    if parent.is_some() {
        return Ok(value);
    }
    ctx.sub_orchestration(books, Some(ctx.instance_id())).id("booked-again").await
}

/// Exceeds the server's message size limit.
const TOO_MUCH: usize = 18 << 20;

#[activity]
async fn rants(_: ActivityContext, bytes: usize) -> Result<(), Failure> {
    Err(Failure::new("Rant", "x".repeat(bytes)))
}

#[orchestration]
async fn listens(ctx: Context, bytes: usize) -> Result<(), Failure> {
    ctx.call(rants, bytes).await
}

#[activity]
async fn tells_trace(ctx: ActivityContext) -> Result<(Option<String>, Option<String>), Failure> {
    Ok((ctx.traceparent, ctx.tracestate))
}

/// Calls an activity through `depth` nested children.
#[orchestration]
async fn traced(ctx: Context, depth: u32) -> Result<(Option<String>, Option<String>), Failure> {
    const TRACED: Named<u32, (Option<String>, Option<String>)> = Named::new("traced");
    if depth == 0 { ctx.call(tells_trace, ()).await } else { ctx.sub_orchestration(TRACED, depth - 1).await }
}

#[derive(Default, Serialize, Deserialize)]
struct Relay {
    seen: (Option<String>, Option<String>),
}

#[entity]
impl Relay {
    /// Forwards the signal `left` more times. The last one starts an orchestration.
    fn pass(&mut self, ctx: &mut EntityContext, left: u32) -> Result<(), Failure> {
        self.seen = (ctx.traceparent().map(str::to_owned), ctx.tracestate().map(str::to_owned));
        if left == 0 {
            return ctx.start(traced, "relayed", 0);
        }
        ctx.signal::<Relay>(&left.to_string()).pass(left - 1);
        Ok(())
    }
}

/// Runs a worker and a client of a fresh server around the body.
fn with<F: Future<Output = Result<(), outlast_sdk::Error>>>(
    body: impl FnOnce(Client) -> F,
) -> (Server, Scratch) {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    runtime.block_on(async {
        let worker = worker(&server, HUB).await;
        body(Client::new(&server.grpc()).expect("the address is valid")).await.expect("the server answers");
        worker.stop().await;
    });
    (server, scratch)
}

pub(crate) async fn worker(server: &Server, hub: &str) -> Running {
    let worker = Worker::new(server.grpc())
        .task_hub(hub)
        .orchestration(customer)
        .orchestration(order)
        .orchestration(patient)
        .orchestration(counts)
        .orchestration(steps)
        .orchestration(books)
        .activity(sell)
        .orchestration(listens)
        .activity(step)
        .activity(rants)
        .orchestration(traced)
        .activity(tells_trace)
        .entity::<Relay>()
        .entity::<Counter>();
    let running = worker.start().expect("the address is valid");
    running.connected().await;
    running
}

#[test]
fn error_enum_reaches_the_client_unchanged_through_a_child() {
    with(async |client| {
        let ended = client.start(customer, "pens").id("ann").await?.wait(DEADLINE).await?;
        let sold_out = Shop::SoldOut { what: "pens".to_owned(), missing: u64::MAX };
        assert_eq!(ended, Ended::Failed(sold_out));
        let order = client.get("ann-order").await?.expect("the child has the id it was given");
        assert_eq!((order.parent_id.as_deref(), order.status), (Some("ann"), Status::Failed));
        assert_eq!(order.custom_status::<String>()?, "asking");
        let attempts = client.history("ann-order").await?;
        assert_eq!(attempts.iter().filter(|step| step.kind == "TaskScheduled").count(), 1);
        Ok(())
    });
}

#[test]
fn a_long_wait_is_made_of_short_calls() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let client = Client::new(&server.grpc()).expect("the address is valid");
    runtime.block_on(async { client.start(steps, 3).id("late").await }).expect("it starts");
    let waits =
        runtime.spawn(async move { client.deadline(Duration::from_secs(1)).wait("late", DEADLINE).await });
    let has_ended = |line: &String| line.contains("handled_total{method=\"WaitForInstanceCompletion\"");
    until_it_is(|| server.metrics(), |lines| lines.iter().any(has_ended));
    let _worker = runtime.block_on(worker(&server, HUB));
    assert_eq!(
        runtime.block_on(waits).expect("no panic").expect("it has waited on").status,
        Status::Completed
    );
}

#[test]
fn exported_history_checks_code_compatibility() {
    let (server, _scratch) = with(async |client| {
        client.start(order, "pens").id("kept").await?.wait(DEADLINE).await?;
        client.start(customer, "ink").id("bob").await?.wait(DEADLINE).await?;
        let booked = client.start(books, None::<String>).id("booked").tag("customer", "ann").await?;
        assert_eq!(booked.wait(DEADLINE).await?, Ended::Completed(10));
        Ok(())
    });
    let printed = |id: &str| server.run_json(&["instance", "history", id]).to_string();
    replay(order, &printed("kept")).expect("the code is the same");
    replay(customer, &printed("bob")).expect("the code is the same");
    replay(books, &printed("booked")).expect("entities, locks and tags are in it");
    replay(books, &printed("booked-again")).expect("so is the parent");
    let message = replay(counts, &printed("kept")).expect_err("the code differs").message;
    let expected = "history ends with the failure 'Shop::SoldOut', the code with the failure 'Serialization'";
    assert_eq!(message, expected);
}

#[test]
fn ids_patches_and_versions_are_the_same_in_every_replay() {
    with(async |client| {
        let run = client.start(patient, 3).version("2.2").tag("customer", "ann").await?;
        for go in [1, 2, 3] {
            client.raise(run.id(), GO, go).await?;
        }
        let Ended::Completed((sum, id, _)) = run.wait(DEADLINE).await? else { panic!("it failed") };
        assert_eq!((sum, id.len()), (6, 36));
        let instance = run.get().await?.expect("it is there");
        assert_eq!(instance.custom_status::<String>()?, "counting");
        assert_eq!(instance.tags.get("customer").map(String::as_str), Some("ann"));
        Ok(())
    });
}

#[test]
fn instance_is_routed_by_version_and_continues_as_new_on_another_worker() {
    const MOVES: Named<(), Option<String>> = Named::new("moves");
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    tokio::runtime::Runtime::new().expect("a runtime can be made").block_on(async {
        let get_version = async |ctx: Context, _: ()| Ok::<_, Failure>(ctx.version());
        let new = Worker::new(server.grpc()).orchestration_fn("moves", get_version).versions(MOVES, ["2"]);
        let new = new.start().expect("the address is valid");
        new.connected().await;
        let client = Client::new(&server.grpc()).expect("the address is valid");
        let run = client.start(MOVES, ()).version("1").await.expect("it starts");
        let moves =
            async |ctx: Context, _: ()| ctx.continue_as_new_with_version::<(), Failure>((), "2").await;
        let old = Worker::new(server.grpc()).orchestration_fn("moves", moves).versions(MOVES, ["1"]);
        let _old = old.start().expect("the address is valid");
        assert_eq!(run.wait(DEADLINE).await.expect("it ends"), Ended::Completed(Some("2".to_owned())));
    });
}

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[test]
fn a_trace_goes_from_a_signal_through_entities_to_what_they_start() {
    with(async |client| {
        client.signal_traced::<Relay>("first", PARENT, Some("shop=7")).pass(1).await?;
        let expected = (Some(PARENT.to_owned()), Some("shop=7".to_owned()));
        assert_eq!(
            client.handle(traced, "relayed").wait(DEADLINE).await?,
            Ended::Completed(expected.clone())
        );
        assert_eq!(client.entity::<Relay>("1").await?.map(|last| last.state.seen), Some(expected));
        Ok(())
    });
}

#[test]
fn a_trace_goes_from_the_client_through_a_child_to_an_activity() {
    with(async |client| {
        let run = client.start(traced, 1).trace_context(PARENT, Some("shop=7")).await?;
        let expected = (Some(PARENT.to_owned()), Some("shop=7".to_owned()));
        assert_eq!(run.wait(DEADLINE).await?, Ended::Completed(expected));
        Ok(())
    });
}

#[test]
fn concurrent_events_survive_every_continue_as_new() {
    with(async |client| {
        let run = client.start(counts, 0).await?;
        for go in [1, 2, 3, 4] {
            client.raise(run.id(), GO, go).await?;
        }
        assert_eq!(run.wait(DEADLINE).await?, Ended::Completed(10));
        Ok(())
    });
}

#[test]
fn instances_are_found_ended_and_purged() {
    with(async |client| {
        for number in 0..5 {
            client.start(counts, 0).id(format!("many-{number}")).await?;
        }
        let many = Query::new().id_prefix("many-");
        assert_eq!(client.list(&many).await?.len(), 5);
        client.terminate("many-3", "enough").await?;
        let ended = client.handle(counts, "many-3").wait(DEADLINE).await?;
        assert_eq!(ended, Ended::Terminated(Some("enough".into())));
        let terminated = client.list(&many.clone().status(Status::Terminated)).await?;
        assert_eq!(terminated.iter().map(|it| it.id.as_str()).collect::<Vec<_>>(), ["many-3"]);
        client.purge_all(&Query::new().id_prefix("other-")).await.expect_err("all would go");
        assert_eq!(client.purge_all(&Query::new().status(Status::Terminated)).await?, 1);
        assert_eq!(client.list(&many.limit(3)).await?.len(), 3);
        let again = client.start(counts, 0).id("many-0").await.expect_err("the id is in use");
        assert_eq!(again.code(), "ALREADY_EXISTS");
        Ok(())
    });
}

/// Runs twenty long orchestrations on the batched stream, and kills the server twice while responses are in flight.
fn steps_survive_kills(server: &mut Server, hub: &str) {
    const COUNT: u32 = 200;
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    runtime.block_on(async {
        let worker = worker(server, hub).await;
        let client = Client::new(&server.grpc()).expect("the address is valid");
        let client = client.task_hub(hub).expect("the hub name is valid");
        for number in 0..20 {
            client.start(steps, COUNT).id(format!("steps-{number}")).await.expect("it starts");
        }
        for kills in 1..=2 {
            let begun = async || {
                let instance = client.get("steps-0").await.ok()??;
                let step = instance.custom_status::<u32>().unwrap_or_default();
                (instance.status == Status::Completed || step >= kills * COUNT / 4).then_some(())
            };
            let deadline = std::time::Instant::now() + DEADLINE;
            while begun().await.is_none() {
                assert!(std::time::Instant::now() < deadline, "no progress before kill {kills}");
                tokio::task::yield_now().await;
            }
            server.kill_and_restart();
        }
        for number in 0..20 {
            let run = client.handle(steps, format!("steps-{number}"));
            let ended = run.wait(DEADLINE).await.expect("it ends");
            assert_eq!(ended, Ended::Completed(COUNT * (COUNT + 1) / 2));
            let history = client.history(run.id()).await.expect("it is there");
            let results = history.iter().filter(|step| step.kind == "TaskCompleted").count();
            assert_eq!(results, usize::try_from(COUNT).expect("it is small"), "each step counts once");
        }
        worker.stop().await;
    });
}

#[test]
fn steps_continue_after_server_kills() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    steps_survive_kills(&mut server, HUB);
}

#[test]
fn steps_of_a_speculative_hub_continue_after_server_kills() {
    let scratch = Scratch::new();
    let mut server = Server::start(&scratch.join("data"));
    server.run_json(&["hub", "create", "fast", "--mode", "speculative"]);
    steps_survive_kills(&mut server, "fast");
    assert_eq!(server.run_json(&["hub", "show", "fast"])["mode"], "speculative");
}

#[test]
fn stopped_worker_gets_no_work_while_its_process_lives() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    runtime.block_on(async {
        let client = Client::new(&server.grpc()).expect("the address is valid");
        for is_dropped in [false, true, false, true, false] {
            let worker = worker(&server, HUB).await;
            for _ in 0..4 {
                let run = client.start(steps, 3).await.expect("it starts");
                assert_eq!(run.wait(DEADLINE).await.expect("it ends"), Ended::Completed(6));
            }
            if is_dropped { drop(worker) } else { worker.stop().await }
        }
    });
}

#[test]
fn oversized_failure_still_fails_its_activity() {
    with(async |client| {
        let ended = client.start(listens, TOO_MUCH).await?.wait(DEADLINE).await?;
        assert!(matches!(&ended, Ended::Failed(failure) if failure.kind == "PayloadTooLarge"), "{ended:?}");
        Ok(())
    });
}

#[test]
fn an_observer_that_panics_stops_no_work() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    tokio::runtime::Runtime::new().expect("a runtime can be made").block_on(async {
        let worker = Worker::new(server.grpc()).orchestration(steps).activity(step);
        let _running = worker.on_event(|_| panic!("as configured")).start().expect("the address is valid");
        let client = Client::new(&server.grpc()).expect("the address is valid");
        let run = client.start(steps, 3).await.expect("it starts");
        assert_eq!(run.wait(DEADLINE).await.expect("it ends"), Ended::Completed(6));
    });
}

#[test]
fn history_of_a_long_orchestration_is_sent_only_while_it_is_short() {
    const COUNT: u32 = 500;
    let (server, _scratch) = with(async |client| {
        let run = client.start(steps, COUNT).await?;
        assert_eq!(run.wait(DEADLINE).await?, Ended::Completed(COUNT * (COUNT + 1) / 2));
        Ok(())
    });
    let sent = server.metrics().into_iter().find_map(|line| {
        let sent = line.strip_prefix("outlast_work_items_history_sent_bytes_total")?;
        sent.rsplit(' ').next()?.parse::<u64>().ok()
    });
    // Sending the full history with each turn would take ten times as much.
    assert!(sent.is_some_and(|sent| (1..3 << 20).contains(&sent)), "{sent:?} bytes of history");
}

#[test]
fn a_busy_worker_keeps_short_histories_only_if_asked() {
    const INSTANCES: u32 = 32;
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let client = Client::new(&server.grpc()).expect("a valid address");
    let turns_without_replay = async |worker: Worker| {
        // The backlog makes the worker busy from its first turn.
        let mut runs = Vec::new();
        for _ in 0..INSTANCES {
            runs.push(client.start(steps, 5).await.expect("it starts"));
        }
        let count = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&count);
        let worker = worker.orchestration(steps).activity(step).on_event(move |event| {
            if let WorkerEvent::TurnDone { replayed: 0, actions: 1, .. } = event {
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        let worker = worker.start().expect("a valid worker");
        for run in runs {
            assert_eq!(run.wait(DEADLINE).await.expect("it finishes"), Ended::Completed(15));
        }
        worker.stop().await;
        count.load(Ordering::Relaxed)
    };
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        assert_eq!(turns_without_replay(Worker::new(server.grpc())).await, INSTANCES);
        assert!(turns_without_replay(Worker::new(server.grpc()).keep_short_histories()).await > INSTANCES);
    });
}

#[test]
fn entity_is_driven_from_the_command_line() {
    let (server, _scratch) = with(async |client| {
        for amount in 1..=100 {
            client.signal::<Counter>("a").add(amount).await?;
        }
        let deadline = std::time::Instant::now() + DEADLINE;
        while client.entity::<Counter>("a").await?.is_none_or(|it| it.state.value < 5_050) {
            assert!(std::time::Instant::now() < deadline, "its operations are done");
            tokio::task::yield_now().await;
        }
        Ok(())
    });
    let shown = server.run_json(&["entity", "show", "@Counter@a"]);
    assert_eq!((&shown["state"]["value"], &shown["backlog"]), (&5_050.into(), &0.into()), "{shown}");
    // No worker is left, so the signal stays queued.
    server.run_json(&["entity", "signal", "@counter@a", "add", "--data", "1"]);
    server.run_json(&[
        "entity",
        "signal",
        "@counter@b",
        "add",
        "--data",
        "1",
        "--at",
        "2100-01-01T00:00:00Z",
    ]);
    let listed = server.run_json(&["entity", "list", "--name", "Counter", "--values"]);
    assert_eq!(listed["entities"].as_array().map(Vec::len), Some(1), "one is not there yet: {listed}");
    assert_eq!(listed["entities"][0]["backlog"], 1, "{listed}");
    assert_eq!(server.run_json(&["entity", "delete", "@counter@a", "--yes"])["entities"][0]["purged"], 1);
    assert!(server.run_json(&["entity", "show", "@counter@a"])["state"].is_null());
    assert_eq!(server.run_json(&["entity", "resume", "@counter@a"])["entities"][0]["changed"], false);
    assert_eq!(server.run_json(&["entity", "list", "--stuck"])["entities"], serde_json::json!([]));
    server.outlast(&["entity", "show", "@counter@nobody"]).failed_with(4);
    server.outlast(&["entity", "show", "nobody"]).failed_with(2);
}
