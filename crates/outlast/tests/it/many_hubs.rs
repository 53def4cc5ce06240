//! What monitoring costs as hubs are added, and what remains of removed ones.

use crate::backup::{file_url, run, start};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until_it_is;

const PARTITIONS: u64 = 2;
/// Admin calls, catalog rows and queries to replicas.
const COUNTERS: [&str; 3] =
    ["outlast_http_requests_total", "outlast_catalog_rows_read_total", "outlast_replica_queries_total"];

fn counters(server: &Server) -> [u64; 3] {
    let lines = server.metrics();
    COUNTERS.map(|name| {
        let series = lines.iter().filter(|line| line.starts_with(name));
        series.map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()).sum()
    })
}

/// What a request and one scrape add to the counters. The least of several tries leaves out background work.
fn cost(server: &Server, path: &str) -> [u64; 3] {
    let mut least = [u64::MAX; 3];
    for _ in 0..3 {
        let before = counters(server);
        let response = server.get(path);
        assert!(response.starts_with("HTTP/1.0 200"), "{path}: {response}");
        for ((least, after), before) in least.iter_mut().zip(counters(server)).zip(before) {
            *least = (after - before).min(*least);
        }
    }
    least
}

#[test]
fn monitoring_costs_no_more_per_hub_at_ten_times_the_hubs() {
    const FEW: u64 = 3;
    const MANY: u64 = 10 * FEW;
    let paths = [
        "/healthz",
        "/ui/map",
        "/ui/node?id=1",
        "/ui/",
        "/api/v1/status",
        "/api/v1/hubs",
        "/api/v1/cluster/plan",
    ];
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let [few, many] = [0..FEW, FEW..MANY].map(|hubs| {
        for hub in hubs {
            run(&server, &format!("hub create h{hub} --partitions {PARTITIONS}"));
        }
        paths.map(|path| cost(&server, path))
    });
    for (path, (few, many)) in paths.iter().zip(few.iter().zip(&many)) {
        for (name, (few, many)) in COUNTERS.iter().zip(few.iter().zip(many)) {
            // Background work may add a little. A quadratic cost would exceed the bound tenfold.
            assert!(many * FEW <= few * (MANY + FEW), "{path}: {name} rises from {few} to {many}");
        }
    }
    let [[_, _, scrape], map, node, ..] = many;
    assert!(scrape <= MANY * PARTITIONS + 5, "a scrape asks each partition once, not {scrape} in all");
    assert_eq!([map[0], node[0]], [few[1][0], few[2][0]], "admin calls of the map and a node's page");
    assert!(server.get("/ui/map").contains(&format!("{} replicas", MANY * PARTITIONS)));
}

#[cfg(target_os = "linux")]
#[test]
fn removed_hubs_with_backups_leave_no_threads_or_series() {
    /// The runtime keeps a thread for each of the few jobs that opening hubs and taking snapshots run at once.
    const KEPT_MAX: usize = 10;
    let scratch = Scratch::new();
    let (server, store) = (Server::start(&scratch.join("data")), scratch.join("store"));
    std::fs::create_dir(&store).unwrap();
    let threads = || std::fs::read_dir(format!("/proc/{}/task", server.id())).unwrap().count();
    let before = threads();
    for hub in ["gone1", "gone2", "gone3", "gone4"] {
        run(&server, &format!("hub create {hub}"));
        run(&server, &format!("backup enable {hub} --to {}", file_url(&store)));
        start(&server, hub, "order-1");
        run(&server, &format!("backup create {hub}"));
        assert!(
            server.metrics().iter().any(|line| line.starts_with("outlast_backup_") && line.contains(hub))
        );
        run(&server, &format!("hub delete {hub} --yes"));
        server.outlast(&["hub", "remove", hub, "--confirm", hub]).succeeded();
    }
    let series = || Vec::from_iter(server.metrics().into_iter().filter(|line| line.contains("hub=\"gone")));
    until_it_is(series, Vec::is_empty);
    until_it_is(threads, |now| *now <= before + KEPT_MAX);
}
