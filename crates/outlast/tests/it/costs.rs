//! Counts the bytes that values cost in the log, in the tables and between nodes, with the published Python SDK.

use crate::cluster::Cluster;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until_it_is;

const STEPS: usize = 5;

fn total(metrics: &[String], name: &str) -> usize {
    let values =
        metrics.iter().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<usize>().ok());
    values.sum()
}

/// Bytes logged, written to the tables and sent to nodes, once every change has been checkpointed.
fn counters(metrics: impl Fn() -> Vec<String>) -> [usize; 3] {
    let metrics = until_it_is(metrics, |it| total(it, "outlast_rows_unstored_bytes") == 0);
    ["log_written", "table_written", "peer_sent"]
        .map(|it| total(&metrics, &format!("outlast_{it}_bytes_total")))
}

fn cost(
    address: &str,
    metrics: impl Fn() -> Vec<String>,
    (kind, bytes, count): (&str, usize, usize),
) -> [usize; 3] {
    let before = counters(&metrics);
    Program::start(python("costs.py").args([address, kind, &bytes.to_string(), &count.to_string()]))
        .succeeded();
    let after = counters(&metrics);
    std::array::from_fn(|it| after[it] - before[it])
}

#[test]
fn a_value_is_compressed_once_and_travels_that_way() {
    let cluster = Cluster::of_three_with(&[("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "5s")]);
    cluster.poll_json(0, &["upgrade", "status"], |it| it["version"] == it["supported"] && it.is_object());
    cluster.is_at_rest();
    // The worker and the client use another node than the leaders'.
    cluster.move_leaders("n2");
    let percent = |(kind, bytes, count): (&str, usize, usize)| {
        let cost = cost(&cluster.grpc(0), || cluster.metrics(), (kind, bytes, count));
        cost.map(|it| 100 * it / (bytes * count * STEPS))
    };
    // Each of three replicas logs and stores a value. It goes to the leader, to two followers, and on average three
    // times to the worker with the history.
    let [logged, written, sent] = percent(("random", 20_000, 60));
    assert!(logged < 3 * 115 && written < 3 * 200 && sent < 6 * 110, "random: {logged}, {written}, {sent} %");
    let [logged, written, sent] = percent(("json", 20_000, 60));
    assert!(logged < 3 * 35 && written < 3 * 80 && sent < 6 * 30, "JSON: {logged}, {written}, {sent} %");
    let [logged, ..] = percent(("json", 200_000, 4));
    assert!(logged < 3 * 35, "large JSON: {logged} %");
    cost(&cluster.grpc(0), || cluster.metrics(), ("forged", 0, 0));
}

#[test]
fn replaced_versions_of_a_large_entity_state_do_not_reach_the_tables() {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), &[("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "5s")]);
    server.run_json(&["instance", "start", "creates-the-hub"]);
    let (bytes, calls) = (200_000, 200);
    let [logged, written, _] = cost(&server.grpc(), || server.metrics(), ("entity", bytes, calls));
    assert!(logged > bytes * calls && written < logged / 4, "{written} of {logged} bytes reached the tables");
}
