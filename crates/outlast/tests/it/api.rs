//! Tests both HTTP APIs against their OpenAPI documents with generated valid and malformed requests.
//!
//! Schemathesis reads the document that the server serves to users, and uses a fixed seed.
//! `tests/sdk/api/schemathesis.toml` lists and justifies the additional allowed responses and the requests' targets.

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
/// Requests per operation in each generating phase. A time limit would test different requests on each machine.
const EXAMPLES: &str = "4";
const DEADLINE: Duration = Duration::from_secs(60);
/// Generating thousands of requests takes minutes while other tests use the cores.
const GENERATING: Duration = Duration::from_secs(1_200);
/// Seconds after which a request counts as hung. It is generous because creating a hub with hundreds of partitions
/// takes thousands of syncs on a shared disk.
const HANGS_AFTER: &str = "120";
/// Minimum successes among several hundred instance requests.
const ANSWERED_WELL_MIN: u64 = 10;

/// An orchestration that reaches the state named by its input.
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

/// The values in a Schemathesis dictionary, which half of the generated requests use.
fn asked_about(dictionary: &str) -> Vec<String> {
    let config = std::fs::read_to_string(sdk().join("api/schemathesis.toml")).expect("the file is there");
    let config: toml::Table = config.parse().expect("it is TOML");
    let values = config["dictionaries"][dictionary]["values"].as_array().expect("a list");
    values.iter().map(|value| value.as_str().expect("a text").to_owned()).collect()
}

/// Creates an entity, and completed, failed, terminated, suspended and waiting instances named after their state. No
/// worker remains, so every run sees the same data.
async fn live(server: &Server) -> Result<(), outlast_sdk::Error> {
    let worker = Worker::new(server.grpc()).orchestration(lived).activity(spoken).entity::<Counter>();
    let worker = worker.start()?;
    let client = Client::new(&server.grpc())?;
    for id in asked_about("instances") {
        let (how, _) = id.split_once('-').expect("a state and a number");
        client.start(lived, how).id(&id).await?;
        let until = std::time::Instant::now() + DEADLINE;
        // Its first turn both sets its status and makes its call.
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

/// A server with test data and short waits.
fn server(scratch: &Scratch) -> Server {
    let data = scratch.join("data");
    let mut command = dev(&data, ANY_PORT, ANY_PORT);
    command.env("OUTLAST_HTTP__WAIT_MAX", "1s").env("OUTLAST_HUBS__PARTITIONS", "2");
    // With this file missing the node builds no store client, so a generated URL reaches no host and no directory.
    command.env("OUTLAST_BACKUP__CREDENTIALS_FILE", scratch.join("missing"));
    let server = Server::ready(&data, Program::start(&mut command));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    runtime.block_on(live(&server)).expect("the server answers");
    server.run_json(&["instance", "start", "greeting", "--id", "pending", "--input", "{\"name\":\"you\"}"]);
    for name in asked_about("schedules") {
        server.run_json(&["schedule", "create", &name, "--orchestration", "greeting", "--cron", "0 3 * * *"]);
    }
    server
}

/// The number of successful instance requests below this path.
fn answered_well(server: &Server, below: &str) -> u64 {
    let route = format!("route=\"{below}instances/{{id}}");
    let is_match = |line: &&String| {
        line.starts_with("outlast_http_requests_total{")
            && line.contains(&route)
            && line.contains("status=\"20")
    };
    let counted = server.metrics();
    let counts =
        counted.iter().filter(is_match).filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

fn sdk() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sdk")
}

/// `place` is the path of the API and its document. `instances` is the instance path below it.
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
    let output = Program::start(&mut schemathesis).may_take(GENERATING).succeeded();
    assert!(output.contains("No issues found"), "{output}");
    // The server has survived all requests.
    server.run_json(&["status"]);
    // The requests hit existing instances, not only invented ids.
    let successes = answered_well(&server, &format!("{place}{instances}"));
    assert!(successes >= ANSWERED_WELL_MIN, "only {successes} requests about instances succeeded");
}

#[test]
fn admin_api_matches_its_openapi_document() {
    holds("/api/v1/", "hubs/{hub}/");
}

#[test]
fn durable_functions_api_matches_its_openapi_document() {
    holds("/runtime/webhooks/durabletask/", "");
}
