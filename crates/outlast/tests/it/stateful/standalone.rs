//! One server: the CLI, the SDK's transactions and roles, bad input, and the sample through restores.

use std::process::Command;

use outlast_sdk::Error;
use outlast_sdk::state::{Dictionary, Partition, Queue, Role, StatefulService, Store};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::store;
use crate::backup::{file_url, refused, run, words};
use crate::program::{DEADLINE, Program, given};
use crate::scratch::Scratch;
use crate::server::Server;

const NOTES: Dictionary<String, String> = Dictionary::new("notes");
const JOBS: Queue<u32> = Queue::new("jobs");

#[test]
fn collections_work_from_the_cli_and_the_sdk_and_only_volatile_ones_are_lost_in_a_crash() {
    let (scratch, runtime) = (Scratch::new(), Runtime::new().unwrap());
    let mut server = Server::start(&scratch.join("data"));
    run(&server, "hub create default --partitions 2");
    use_the_cli(&server);
    assert_eq!(run(&server, "hub create cache --partitions 1 --volatile")["volatile"], true);
    refused(&server, &format!("backup enable cache --to {}", file_url(&scratch.join("backup"))), "OL-8067");
    refused(&server, "fault start restart-node --node local", "erases the volatile hub");
    refused(&server, "hub create huge --partitions 256 --volatile", "storage.volatile_bytes_max");
    let cache = store(&server, "cache");
    runtime.block_on(use_transactions(&cache.partition(0))).unwrap();
    let (stale, events) = runtime.block_on(serve_once(&cache));
    assert_eq!(events, ["Active", "Standby"]);
    let write = runtime.block_on(stale.transact(|tx| async move { JOBS.enqueue(&tx, &1) }));
    assert!(matches!(&write, Err(Error::Refused(why)) if why.contains("OL-8061")), "{write:?}");

    server.kill_and_restart();
    assert_eq!(run(&server, "dictionary get stock bolts")["value"], -1);
    assert_eq!(run(&server, "--hub cache dictionary list")["collections"], json!([]));
    let (fresh, events) = runtime.block_on(serve_once(&cache));
    assert_eq!(events, ["Active", "data loss", "Standby"]);
    assert!(fresh.fence() > stale.fence());
    assert_eq!(runtime.block_on(serve_once(&cache)).1, ["Active", "Standby"]);
}

fn use_the_cli(server: &Server) {
    let prints = |command: &str| server.outlast(&words(command)).succeeded();
    run(server, r#"dictionary put stock bolts {"price":1.50} --if-version absent"#);
    assert_eq!(prints("dictionary get stock bolts"), r#"{"price":1.50}"#);
    let entry = run(server, "dictionary get stock bolts");
    let update =
        format!("dictionary put stock bolts -1 --if-version {}", entry["version"].as_str().expect("text"));
    run(server, &update);
    refused(server, &update, "OL-8060");
    run(server, "dictionary put stock <b>/ü null --partition 1");
    assert_eq!(prints("dictionary list stock -o ids"), "bolts\n<b>/ü");
    assert!(server.get("/ui/collection?name=stock&partition=1").contains("&lt;b&gt;/ü"));
    refused(server, "dictionary get stock <b>/ü", "OL-8063");
    refused(server, "dictionary get stock bolts --partition 2", "partitions 0 to 1");
    for changed in [true, false] {
        assert_eq!(run(server, "dictionary delete stock <b>/ü --partition 1")["changed"], changed);
    }
    run(server, "queue enqueue jobs \"a\" --partition-key ann");
    for verb in ["peek", "dequeue"] {
        assert_eq!(prints(&format!("queue {verb} jobs --partition-key ann")), "\"a\"");
    }
    refused(server, "queue dequeue jobs --partition-key ann", "OL-8064");
}

async fn use_transactions(partition: &Partition) -> Result<(), Error> {
    partition.transact(|tx| async move { JOBS.enqueue(&tx, &1) }).await?;
    let aborted = partition.transact(|tx| async move {
        JOBS.dequeue(&tx).await?;
        Err::<(), _>(Error::Refused("aborted".to_owned()))
    });
    assert!(aborted.await.is_err());
    let own_writes = partition.transact(|tx| async move {
        NOTES.put(&tx, "own", &"write".to_owned())?;
        assert_eq!(NOTES.get(&tx, "own").await?.as_deref(), Some("write"));
        NOTES.delete(&tx, "own")?;
        JOBS.enqueue(&tx, &2)?;
        Ok([JOBS.dequeue(&tx).await?, JOBS.dequeue(&tx).await?, JOBS.dequeue(&tx).await?])
    });
    assert_eq!(own_writes.await?, [Some(1), Some(2), None]);

    // Concurrent transactions share a request, but an invalid or oversized one fails alone.
    let notes = [("a", 1), ("", 1), ("b", 1), ("c", 300_000), ("d", 1)];
    let [a, empty, b, large, d] = notes.map(|(key, size)| {
        Box::pin(partition.transact(move |tx| async move { NOTES.put(&tx, key, &"x".repeat(size)) }))
    });
    let results: [_; 5] = tokio::join!(biased; a, empty, b, large, d).into();
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false, true, false, true]);
    assert!(
        matches!(&results[3], Err(Error::Invalid(why)) if why.contains("the limit is 262144")),
        "{results:?}"
    );
    let keys = Vec::from_iter(NOTES.scan(partition, "").await?.into_iter().map(|(key, _)| key));
    assert_eq!(keys, ["a", "b", "d"]);
    Ok(())
}

#[derive(Default)]
struct Probe {
    events: watch::Sender<Vec<String>>,
    running: watch::Sender<Option<Partition>>,
}

impl StatefulService for Probe {
    async fn run(&self, _: u32, partition: &Partition) -> Result<(), Error> {
        self.running.send_replace(Some(partition.clone()));
        Ok(())
    }

    fn on_role_change(&self, _: u32, role: Role) {
        self.events.send_modify(|all| all.push(format!("{role:?}")));
    }

    async fn on_data_loss(&self, _: u32, _: &Partition) -> Result<(), Error> {
        self.events.send_modify(|all| all.push("data loss".to_owned()));
        Ok(())
    }
}

/// Serves until the service runs. Returns its handle, which is stale by then, and the callbacks that it received.
async fn serve_once(store: &Store) -> (Partition, Vec<String>) {
    let probe = Probe::default();
    let mut running = probe.running.subscribe();
    Box::pin(store.serve(&probe, tokio::time::timeout(DEADLINE, running.changed())))
        .await
        .expect("it serves");
    (probe.running.send_replace(None).expect("it became active"), probe.events.send_replace(Vec::new()))
}

#[test]
fn the_two_services_of_the_sample_agree_after_either_is_restored() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let mut services = ["generator", "recorder"].map(|hub| {
        run(&server, &format!("hub create {hub} --partitions 1"));
        run(&server, &format!("backup enable {hub} --to {}", file_url(&scratch.join("backup"))));
        run(&server, &format!("--hub {hub} dictionary put numbers last 40"));
        run(&server, &format!("--hub {hub} queue enqueue kept 7"));
        run(&server, &format!("backup create {hub}"));
        let mut sample = Command::new(given("OUTLAST_EXAMPLES").join("numbers"));
        (hub, Program::start(sample.arg(hub).env("OUTLAST_SERVER", server.http())))
    });
    let before = jiff::Timestamp::now();
    for (number, (hub, service)) in (41_u64..).zip(&mut services) {
        run(&server, "--hub generator queue enqueue requests {}");
        server.poll_json(&words("--hub recorder dictionary get numbers last"), |it| it["value"] == number);
        run(&server, &format!("backup create {hub}"));
        let diff = run(&server, &format!("backup diff {hub} --at {before}"));
        assert_eq!(diff["collections"]["samples"][0]["id"], "partition 0 dictionary numbers", "{diff}");
        run(&server, &format!("hub restore {hub} --at {before} --replace --yes"));
        let last = format!("--hub {hub} dictionary get numbers last");
        server.poll_json(&words(&last), |it| it["value"] == 40);
        assert_eq!(run(&server, &format!("--hub {hub} queue peek kept"))["value"], 7);
        run(&server, &format!("hub thaw {hub} --yes"));
        service.wait_for_lines(1, &format!("agreed on {number} after data loss"));
        assert_eq!(run(&server, &last)["value"], number);
    }
}
