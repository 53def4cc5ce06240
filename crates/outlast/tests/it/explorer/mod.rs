//! The explorer in Chromium, against real nodes. The browser's steps are in `tests/browser`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use outlast_sdk::{ActivityContext, Context, Failure, Worker, activity, orchestration};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::program::{Program, given};
use crate::scratch::Scratch;
use crate::server::{Server, outlast};

fn browse(script: &str, setup: &Value) {
    let mut command = Command::new(given("OUTLAST_NODE"));
    command
        .envs(["OUTLAST_CHROMIUM", "OUTLAST_BROWSER", "OUTLAST_NPM"].map(|name| (name, given(name))))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/browser").join(script))
        .arg(setup.to_string());
    Program::start(&mut command).may_take(Duration::from_secs(1_200)).succeeded();
}

/// Restarts the first node with a listener that requires a token, and returns its address.
fn add_tls_listener(cluster: &mut Cluster, certificates: &Path) -> String {
    let mut issue = outlast();
    issue.args(["cluster", "certificate", "127.0.0.1", "--data"]).arg(&cluster.nodes[0].data);
    Program::start(issue.arg("--out").arg(certificates)).succeeded();
    let (address, mut server) = (crate::cluster::free(), outlast());
    server.env("OUTLAST_HTTP__LISTEN_TLS", &address);
    server.env("OUTLAST_TLS__CERTIFICATE", certificates.join("server.pem"));
    server.env("OUTLAST_TLS__KEY", certificates.join("server.key"));
    cluster.stop(0);
    cluster.nodes[0].start_as(server, &[]);
    cluster.is_at_rest();
    address
}

#[test]
fn operators_use_the_explorer_before_and_after_the_loss_of_quorum() {
    let mut cluster = Cluster::of_each(&[
        &[("OUTLAST_LOCATION__SITE", "west"), ("OUTLAST_LOCATION__FAULT_DOMAIN", "/west/1")],
        &[("OUTLAST_LOCATION__SITE", "east"), ("OUTLAST_LOCATION__FAULT_DOMAIN", "/east/1")],
        &[("OUTLAST_LOCATION__SITE", "south"), ("OUTLAST_LOCATION__FAULT_DOMAIN", "/south/1")],
    ]);
    let scratch = Scratch::new();
    let address = add_tls_listener(&mut cluster, &scratch.join("tls"));
    let run = |line: &str| cluster.run_json(0, &line.split(' ').collect::<Vec<_>>());
    run("hub create default --partitions 2");
    run("hub create fragile --partitions 1 --replicas 1");
    cluster.has_leaders();
    run("dictionary put stock bolts 40");
    run("schedule create yearly --orchestration order --every 365d");
    let token = |arguments: &str| run(&format!("credential create {arguments}"))["token"].clone();
    std::fs::create_dir(scratch.join("archive")).expect("the scratch directory is writable");
    let setup = json!({
        "address": address,
        "api": cluster.nodes[0].server().http(),
        "grpc": [cluster.grpc(0), cluster.grpc(1)],
        "certificates": scratch.join("tls"),
        "archive": scratch.join("archive"),
        "admin": token("admin --role operator --role recovery-admin --role security-admin"),
        "viewer": token("viewer --role viewer"),
        "tenant": token("tenant --role viewer --for-hub default"),
    });
    browse("operate.mjs", &setup);
    browse("everywhere.mjs", &setup);

    for node in [1, 2] {
        cluster.kill(node);
        std::fs::remove_dir_all(&cluster.nodes[node].data).expect("the node has stopped");
    }
    browse("survivor.mjs", &setup);
}

#[activity]
async fn resize(_: ActivityContext, photo: String) -> Result<u32, Failure> {
    if photo == "photo-3117" { Err(Failure::new("DecodeError", "not a JPEG")) } else { Ok(0) }
}

#[orchestration]
async fn album(ctx: Context, photos: u32) -> Result<u32, Failure> {
    let calls = (0..photos).map(|number| ctx.call(resize, format!("photo-{number}")));
    outlast_sdk::all(calls).await.into_iter().sum()
}

#[test]
fn a_developer_finds_and_repairs_failures() {
    let scratch = Scratch::new();
    let server = Server::start(&scratch.join("data"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime starts");
    let worker = runtime.block_on(async {
        let worker = Worker::new(server.grpc()).orchestration(album).activity(resize);
        worker.activities_max(1_000).start().expect("the address is valid")
    });
    server.run_json(&["instance", "start", "album", "--id", "album", "--input", "5000"]);
    server.poll_json(&["instance", "show", "album"], |it| it["status"] == "failed");
    runtime.block_on(worker.stop());
    let setup = json!({ "api": server.http(), "grpc": [server.grpc()], "archive": scratch.join("archive") });
    browse("investigate.mjs", &setup);
}
