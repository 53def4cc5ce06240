//! Both HTTP APIs against their own descriptions: generated requests, well-formed and malformed.
//!
//! Not here: what may be answered beyond the description, and what the generated requests ask about, which
//! `tests/sdk/api/schemathesis.toml` says with the reasons. Schemathesis reads the OpenAPI document that the
//! server gives, so that what is tried is what users are told. The seed is fixed.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use outlast_sdk::{
    ActivityContext, Client, Context, Failure, Status, Worker, activity, entity, orchestration,
};
use serde::{Deserialize, Serialize};

use crate::program::{Program, given};
use crate::scratch::Scratch;
use crate::server::{Server, dev};

const ANY_PORT: &str = "127.0.0.1:0";
const SEED: &str = "20261121";
/// Requests for each operation, in each phase that makes them up: what bounds the time, because a
/// limit in seconds would try other requests on each machine.
const EXAMPLES: &str = "8";
const DEADLINE: Duration = Duration::from_secs(60);
/// Making up thousands of requests is work for minutes where other tests have the cores.
const GENERATING: Duration = Duration::from_secs(1_200);
/// Seconds after which a request hangs. No measure of speed: one of them creates a hub of hundreds of partitions, which
/// takes thousands of syncs on a disk that other tests use too.
const HANGS_AFTER: &str = "120";
/// Of some hundred requests about instances.
const ANSWERED_WELL_MIN: u64 = 20;

/// An orchestration that has come to what its input says.
#[orchestration]
async fn lived(ctx: Context, how: String) -> Result<String, Failure> {
    ctx.set_custom_status(&how);
    ctx.call(spoken, &how).await?;
    match how.as_str() {
        "completed" => Ok(how),
        "failed" => Err(Failure::new("Simulated", "as it was told")),
        _ => ctx.wait_event::<String>("wave").await,
    }
}

#[activity]
async fn spoken(_: ActivityContext, how: String) -> Result<String, Failure> {
    Ok(how)
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: i64,
}

#[entity]
impl Counter {
    fn add(&mut self, amount: i64) {
        self.value += amount;
    }
}

/// What generated requests ask about half of the time, by the name of its dictionary.
fn asked_about(dictionary: &str) -> Vec<String> {
    let config = std::fs::read_to_string(sdk().join("api/schemathesis.toml")).expect("the file is there");
    let config: toml::Table = config.parse().expect("it is TOML");
    let values = config["dictionaries"][dictionary]["values"].as_array().expect("a list");
    values.iter().map(|value| value.as_str().expect("a text").to_owned()).collect()
}

/// Instances that have completed, failed, were terminated or suspended, or wait, as their ids say; and an
/// entity. Nobody works for them any more, so that every run finds the same.
async fn live(server: &Server) -> Result<(), outlast_sdk::Error> {
    let worker = Worker::new(server.grpc()).orchestration(lived).activity(spoken).entity::<Counter>();
    let worker = worker.start()?;
    let client = Client::new(&server.grpc())?;
    for id in asked_about("instances") {
        let (how, _) = id.split_once('-').expect("a state and a number");
        client.start(lived, how).id(&id).await?;
        let until = std::time::Instant::now() + DEADLINE;
        // It has set its status with its first turn, and called with the same.
        while client.get(&id).await?.is_none_or(|found| found.status == Status::Pending) {
            assert!(std::time::Instant::now() < until, "{id} does not begin");
        }
        match how {
            "completed" | "failed" => drop(client.wait(&id, DEADLINE).await?),
            "terminated" => {
                client.terminate(&id, "enough").await?;
                client.wait(&id, DEADLINE).await?;
            }
            "suspended" => client.suspend(&id, "audit").await?,
            _ => assert_eq!(how, "waiting"),
        }
    }
    client.signal::<Counter>("one").add(1).await?;
    let until = std::time::Instant::now() + DEADLINE;
    while client.entity::<Counter>("one").await?.is_none() {
        assert!(std::time::Instant::now() < until, "the entity has no state");
    }
    worker.stop().await;
    Ok(())
}

/// A server with something to ask about, whose waits are short.
fn server(scratch: &Scratch) -> Server {
    let data = scratch.join("data");
    let mut command = dev(&data, ANY_PORT, ANY_PORT);
    command.env("OUTLAST_HTTP__WAIT_MAX", "1s").env("OUTLAST_HUBS__PARTITIONS", "2");
    // With this file missing the node builds no store client, so a generated URL reaches no host and no directory.
    command.env("OUTLAST_BACKUP__CREDENTIALS_FILE", scratch.join("missing"));
    let server = Server::ready(&data, Program::start(&mut command));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    runtime.block_on(live(&server)).expect("the server answers");
    server.ask(&["instance", "start", "greeting", "--id", "pending", "--input", "{\"name\":\"you\"}"]);
    for name in asked_about("schedules") {
        server.ask(&["schedule", "create", &name, "--orchestration", "greeting", "--cron", "0 3 * * *"]);
    }
    server
}

/// Requests about instances that were answered well, below this path.
fn answered_well(server: &Server, below: &str) -> u64 {
    let route = format!("route=\"{below}instances/{{id}}");
    let is_meant = |line: &&String| {
        line.starts_with("outlast_http_requests_total{")
            && line.contains(&route)
            && line.contains("status=\"20")
    };
    let counted = server.metrics();
    let counts =
        counted.iter().filter(is_meant).filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

fn sdk() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sdk")
}

/// `place`: where the API and its description are; `instances`: where instances are, below that.
fn holds(place: &str, instances: &str) {
    let scratch = Scratch::new();
    let server = server(&scratch);
    let mut schemathesis = Command::new(given("OUTLAST_PYTHON").with_file_name("st"));
    schemathesis.arg("--config-file").arg(sdk().join("api/schemathesis.toml"));
    schemathesis.arg("run").arg(format!("{}{place}openapi.json", server.http()));
    schemathesis.args(["--url", &server.http(), "--seed", SEED, "--generation-deterministic"]);
    schemathesis.args(["--max-examples", EXAMPLES, "--no-color", "--warnings", "off"]);
    schemathesis.args(["--request-timeout", HANGS_AFTER, "--continue-on-failure"]);
    let folder = scratch.join("schemathesis");
    std::fs::create_dir_all(&folder).expect("the scratch directory can be written to");
    schemathesis.current_dir(folder);
    let said = Program::start(&mut schemathesis).may_take(GENERATING).succeeded();
    assert!(said.contains("No issues found"), "{said}");
    // Whatever was asked of it, it is still there.
    server.ask(&["status"]);
    // It was asked about instances that are there, not only about made-up ones.
    let well = answered_well(&server, &format!("{place}{instances}"));
    assert!(well >= ANSWERED_WELL_MIN, "only {well} requests about instances were answered well");
}

#[test]
fn our_own_api_is_as_it_is_described() {
    holds("/api/v1/", "hubs/{hub}/");
}

#[test]
fn the_api_of_durable_functions_is_as_it_is_described() {
    holds("/runtime/webhooks/durabletask/", "");
}
