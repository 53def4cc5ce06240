//! Fairness, priority, heartbeats and cancellation with the published Python and JavaScript SDKs, and the Rust SDK.
//!
//! The workers run the heartbeat samples. Their other activities finish one at a time, when the test lets them.

use std::process::Command;

use outlast_sdk::{ActivityContext, Context, Failure, TaskHub, Worker, activity, all, orchestration};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::program::{Program, node, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until_it_is;

/// Activity slots of the Python worker. Packing takes one.
const SLOTS: usize = 4;
const FLOOD: usize = 40;

/// The hub `shop`, through one node.
struct Shop<'a>(&'a Server);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').chain(["--hub", "shop"]).collect()
}

impl Shop<'_> {
    fn run(&self, line: &str) -> Value {
        self.0.run_json(&words(line))
    }

    fn show(&self, id: &str, is: impl Fn(&Value) -> bool) -> Value {
        self.0.poll_json(&words(&format!("instance show {id}")), is)
    }

    fn ended(&self, id: &str) -> Value {
        self.show(id, |it| it["completed_at"].is_string())
    }

    /// Its first open activity, once the leader has that one's progress.
    fn reporting(&self, id: &str) -> Value {
        self.show(id, |it| !it["activities"]["items"][0]["progress"].is_null())["activities"]["items"][0]
            .take()
    }

    fn queue_step(&self, id: &str, tags: &str) {
        self.run(&format!(r#"instance start job --id {id} --input ["step","{id}"] --tag {tags}"#));
        self.show(id, |it| it["activities"]["items"][0]["state"] == "queued");
    }
}

fn next_start(worker: &mut Program) -> String {
    worker.wait_for("a step", |line| line.strip_prefix("started ").map(str::to_owned))
}

fn control_running_work(mut worker: Command, step_limit: &str) {
    let mut cluster = Cluster::of_three_with(&[]);
    cluster.run_json(0, &words("hub create shop --partitions 1"));
    cluster.run_json(0, &words("hub limit shop --fair-by-tag tenant --priority-by-tag priority"));
    cluster.run_json(0, &words("hub limit shop --activity hang --heartbeat-timeout 1s"));
    cluster.run_json(0, &words(&format!("hub limit shop --activity step {step_limit}")));
    cluster.is_at_rest();
    cluster.move_leader_of("shop", "0", "n3");
    let shop = Shop(cluster.nodes[1].server());
    let hub_url = format!("{}/api/v1/hubs/shop", shop.0.http());
    let mut worker = Program::start(worker.args([cluster.grpc(1), hub_url]));

    shop.run("instance start order --id order --input 100000");
    let packing = shop.reporting("order");
    assert_eq!(
        [&packing["state"], &packing["node"], &packing["progress"]["of"]],
        [&json!("running"), &json!("n2"), &json!(100_000)]
    );
    shop.run(&format!("instance start flood --id flood --input {FLOOD} --tag tenant=flood"));
    let waiting = json!(FLOOD - (SLOTS - 1));
    shop.0
        .poll_json(&words("hub backlog shop --tenant flood"), |it| it["tenants"][0]["activities"] == waiting);
    worker.wait_for_lines(SLOTS - 1, "started flood");
    shop.queue_step("late", "priority=5");
    shop.queue_step("small", "tenant=small");
    shop.queue_step("withdrawn", "tenant=small");
    shop.run("instance cancel-activity withdrawn step --reason sold-out --yes");
    assert!(shop.ended("withdrawn")["failure"].to_string().contains("cancelled: sold-out"));

    cluster.kill(2);
    let shop = Shop(cluster.nodes[1].server());
    shop.reporting("order");
    let starts = Vec::from_iter((0..=2 * SLOTS).map(|_| {
        worker.write_line("");
        next_start(&mut worker)
    }));
    assert!(starts.contains(&"small".to_owned()) && !starts.contains(&"late".to_owned()), "{starts:?}");
    (0..2 * FLOOD).for_each(|_| worker.write_line(""));
    assert_eq!([&shop.ended("flood")["status"], &shop.ended("late")["status"]], ["completed"; 2]);

    shop.run(&format!("instance cancel-activity order {} --yes", packing["task"]));
    assert_eq!(shop.ended("order")["output"], "refunded after ActivityCancelled");
    let is_first = worker.wait_for("the end of the order", |line| {
        line.ends_with(" order").then(|| line.starts_with("stopped"))
    });
    assert!(is_first, "{}", worker.transcript());
    unwanted_and_hung_activities_stop(&shop, &mut worker);
}

fn unwanted_and_hung_activities_stop(shop: &Shop, worker: &mut Program) {
    // The next execution uses the same task id.
    shop.run("instance start repack --id repack --input 100000");
    shop.reporting("repack");
    shop.run("instance raise repack again");
    worker.wait_for_lines(1, "stopped packing repack");
    assert_eq!(shop.ended("repack")["output"], 2);

    shop.run("instance start order --id terminated --input 100000");
    shop.reporting("terminated");
    shop.run("instance terminate terminated --yes");
    worker.wait_for_lines(1, "stopped packing terminated");

    shop.run(r#"instance start job --id hung --input ["hang",0]"#);
    assert!(shop.ended("hung")["failure"].to_string().contains("no heartbeat for 1s"));
}

#[test]
fn python_work_is_shared_and_cancelled_across_the_death_of_its_leader() {
    control_running_work(python("running_work.py"), "--clear");
}

#[test]
fn javascript_work_is_shared_and_cancelled_across_the_death_of_its_leader() {
    // This SDK cannot declare its slots, so a limit leaves as many to the steps.
    control_running_work(node("running_work.mjs"), &format!("--max-concurrent {}", SLOTS - 1));
}

#[activity]
async fn export(ctx: ActivityContext, _part: u32) -> Result<(), Failure> {
    while !ctx.heartbeat("<rows>").await.unwrap_or(false) {
        tokio::task::yield_now().await;
    }
    Ok(())
}

#[orchestration]
async fn report(ctx: Context) -> Result<(), Failure> {
    all([1, 2].map(|part| ctx.call(export, part))).await.into_iter().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_activity_shows_its_progress_and_fails_when_cancelled_whatever_it_returns() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let shop = Shop(&server);
    shop.run("hub create shop --partitions 1");
    let hub = TaskHub::new(&server.http()).unwrap().named("shop");
    let worker = Worker::new(server.grpc()).task_hub("shop").resource(hub.clone());
    let _worker = worker.orchestration(report).activity(export).start().unwrap();
    shop.run("instance start report --id a/b");
    let task = i32::try_from(shop.reporting("a/b")["task"].as_i64().unwrap()).unwrap();
    assert!(server.outlast(&words("instance show a/b")).succeeded().contains("<rows>"));
    until_it_is(|| server.get("/ui/instance?hub=shop&id=a/b"), |it| it.contains("&lt;rows&gt;"));
    until_it_is(|| server.get("/ui/workers?hub=shop"), |it| it.contains("Longest wait"));
    for (task, code) in [("export", "OL-3286"), ("77", "OL-3285")] {
        let mut refused = server.outlast(&words(&format!("instance cancel-activity a/b {task} --yes")));
        assert!(
            !refused.ended().success() && refused.transcript().contains(code),
            "{}",
            refused.transcript()
        );
    }

    for task in [task, task + 1] {
        hub.cancel_activity("a/b", task, "too slow").await.unwrap();
    }
    let failure = shop.ended("a/b")["failure"].to_string();
    assert!(failure.contains("ActivityCancelled") && failure.contains("too slow"), "{failure}");
}
