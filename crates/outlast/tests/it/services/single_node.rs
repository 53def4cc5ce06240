//! Bad services, artifacts, probes, `cluster apply` and restore, on one node.

use std::fs;

use sha2::{Digest as _, Sha256};

use super::*;
use crate::program::given;
use crate::scratch::Scratch;
use crate::until::until;

const LOCAL: &[&str] = &["local"];

fn start(scratch: &Scratch) -> Server {
    let settings = &[ENABLED, SAME_USER, ("OUTLAST_HUBS__PARTITIONS", "1"), ("NODE_SECRET", "hunter2")];
    Server::start_with(&scratch.join("data"), settings)
}

fn fails(server: &Server, line: &str, expected: &str) {
    let mut command = server.outlast(&words(line));
    assert!(!command.ended().success() && command.so_far().contains(expected), "{}", command.transcript());
}

#[test]
fn bad_services_are_rejected_or_reported() {
    let scratch = Scratch::new();
    let server = start(&scratch);
    for (arguments, expected) in [
        ("missing --instances 1 --wait -- /no/such/program", "No such file"),
        ("missing --instances 1 -- true", "already exists"),
        ("../up --instances 1 -- true", "a service name is"),
        ("a --instances 0 -- true", "instance count"),
        ("a --instances -2 -- true", "instance count"),
        ("a --instances 1 --probe ping -- true", "the probe must be"),
        ("a --instances 1 --artifact /a.tgz -- true", "needs its sha256"),
    ] {
        fails(&server, &format!("service create {arguments}"), expected);
    }
    let looping = create(&server, "loop --instances 1", &["sh", "-c", "echo '<b>boom' >&2; exit 3"]);
    assert!(looping["warnings"].to_string().contains("OL-8006"), "{looping}");
    create(&server, "literal --instances 2", &["echo", "$HOME; *"]);
    create(&server, "env --instances 1 --env KEY=s3cret", &["env"]);
    create(&server, "flood --instances 1", &["yes"]);

    until_reported(&server, "service logs flood", "older output were dropped");
    run(&server, "service delete flood --purge --yes");
    fails(&server, "service show flood", "OL-8001");
    until_reported(&server, "service logs literal", "$HOME; *");
    until_reported(&server, "service show literal", "too few eligible nodes, 1 of 2");
    let environment = until_reported(&server, "service logs env", "exited").to_string();
    assert!(environment.contains("KEY=s3cret") && !environment.contains("hunter2"), "{environment}");
    for line in ["service list", "audit list"] {
        assert!(!run(&server, line).to_string().contains("s3cret"), "{line}");
    }

    let failure = "exited with status 3; last output: <b>boom";
    until_reported(&server, "service show loop", failure);
    let status = until_reported(&server, "status", "exited with status 3");
    assert!(
        status["notices"].to_string().contains("OL-8007") && !status.to_string().contains("boom"),
        "{status}"
    );
    let health =
        until_it_is(|| server.get("/api/v1/health"), |health| health.contains("exited with status 3"));
    assert!(!health.contains("boom"), "{health}");
    let page = until_it_is(|| server.get("/ui/service?id=loop"), |page| page.contains("&lt;b&gt;boom"));
    assert!(!page.contains("<b>boom"), "{page}");
    assert!(server.get("/metrics").contains("outlast_service_failures_total{service=\"loop\"}"));
}

/// The main process of the service `tree`, its child, and a child in another session.
fn process_tree(server: &Server) -> Vec<u64> {
    until(|| {
        let prefix = format!("local | {} ", ready_on(server, "tree", LOCAL)[0]);
        let logs = server.outlast(&words("service logs tree")).succeeded();
        let line = logs.lines().find(|line| line.starts_with(&prefix)).ok_or_else(|| logs.clone())?;
        Ok(line.split(' ').filter_map(|word| word.parse().ok()).collect())
    })
}

#[test]
fn no_process_outlives_its_instance_shim_or_node() {
    let scratch = Scratch::new();
    let mut server = start(&scratch);
    let script = "trap '' TERM; sleep 600 & child=$!; setsid sleep 600 & echo $$ $child $!; wait";
    create(&server, "tree --instances 1 --stop-timeout 200ms", &["sh", "-c", script]);
    let restarted = process_tree(&server);
    assert_eq!(restarted.len(), 3);
    run(&server, "service restart tree");
    until_ended(&restarted);
    until_reported(&server, "service logs tree", "still running 200ms after SIGTERM");

    let crashed = process_tree(&server);
    kill(crashed[0]);
    until_ended(&crashed);
    let orphaned = until_it_is(|| process_tree(&server), |tree| *tree != crashed);
    server.kill_and_restart();
    until_ended(&orphaned);

    let unwatched = process_tree(&server);
    let shim = process_field(unwatched[0], "PPid:").unwrap();
    let record =
        || fs::read_to_string(scratch.join("data/service-processes").join(&shim)).unwrap_or_default();
    until_it_is(record, |record| record.contains(&format!("[{},", unwatched[2])));
    kill(shim.parse().unwrap());
    until_ended(&unwatched);
    let last = until_it_is(|| process_tree(&server), |tree| *tree != unwatched);
    assert!(server.stop().success());
    until_ended(&last);
}

#[test]
fn a_program_can_clean_up_after_its_wrapper_has_ended() {
    let scratch = Scratch::new();
    let server = start(&scratch);
    let python = given("OUTLAST_PYTHON").display().to_string();
    let program = "from signal import *; pthread_sigmask(SIG_BLOCK, [SIGTERM, SIGUSR1]); import os; \
                   print('pid', os.getpid()); sigwait([SIGTERM]); sigwait([SIGUSR1]); print('cleaned up')";
    create(
        &server,
        "app --instances 1 --stop-timeout 1h",
        &["sh", "-c", r#""$0" -c "$1"; exit"#, &python, program],
    );
    let wrapper = ready_on(&server, "app", LOCAL);
    let pid = until(|| {
        let logs = server.outlast(&words("service logs app")).succeeded();
        let pid = logs.lines().find_map(|line| line.strip_prefix("local | pid ")?.parse::<u32>().ok());
        pid.ok_or(logs)
    });
    run(&server, "service delete app --yes");
    until_ended(&wrapper);
    assert_eq!(until_reported(&server, "service show app", "stopping")["ready"], 0);
    Program::start(Command::new("sh").args(["-c", &format!("kill -USR1 {pid}")])).succeeded();
    until_reported(&server, "service logs app", "cleaned up");
    ready_on(&server, "app", &[]);
}

#[test]
fn artifacts_are_verified_and_probes_restart_instances() {
    let scratch = Scratch::new();
    let server = start(&scratch);
    let (directory, python) =
        (scratch.join("").display().to_string(), given("OUTLAST_PYTHON").display().to_string());
    fs::write(scratch.join("run.sh"), "echo unpacked; exec sleep 600").unwrap();
    Program::start(Command::new("tar").args(words("czf app.tgz run.sh")).current_dir(&directory)).succeeded();
    let hash = runtime::hex::encode(&Sha256::digest(fs::read(scratch.join("app.tgz")).unwrap()));
    let serve = r#"exec "$0" -m http.server --bind 127.0.0.1 --directory "$1" "$OUTLAST_SERVICE_PORT""#;
    create(
        &server,
        "web --instances 1 --probe http:/run.sh --wait",
        &["sh", "-c", serve, &python, &directory],
    );
    let resolved = until_reported(&server, "service resolve web", "127.0.0.1:");
    let artifact = format!(
        "--instances 1 --artifact http://{}/app.tgz",
        resolved["endpoints"][0]["address"].as_str().unwrap()
    );

    create(&server, &format!("good {artifact} --sha256 {hash} --probe exec:true --wait"), &["sh", "run.sh"]);
    until_reported(&server, "service logs good", "unpacked");
    let wrong = format!("service create bad {artifact} --sha256 {} --wait -- sh run.sh", "0".repeat(64));
    fails(&server, &wrong, &format!("has the SHA-256 hash {hash}"));
    assert!(!scratch.join("data/services/bad").exists());
    run(&server, "service delete good --yes");
    until_it_is(|| fs::read_dir(scratch.join("data/services/good")).unwrap().count(), |left| *left == 0);

    let unhealthy = ready_on(&server, "web", LOCAL);
    fs::remove_file(scratch.join("run.sh")).unwrap();
    until_ended(&unhealthy);
    assert_eq!(until_reported(&server, "service show web", "status 404")["ready"], 0);
}

#[test]
fn a_declared_service_runs_and_is_restored_stopped() {
    let scratch = Scratch::new();
    let server = start(&scratch);
    let [file, store] = ["cluster.toml", "store"].map(|name| scratch.join(name).display().to_string());
    for seconds in [600, 601] {
        let text = format!(
            "[hubs.orders]\n[services.idle]\nupgrade.observe = '0s'\ninstances = -1\nrun.command = ['sleep', '{seconds}']"
        );
        fs::write(&file, text).unwrap();
        let plan = server.run_json(&["cluster", "apply", &file]);
        server.run_json(&["cluster", "apply", &file, "--plan", plan["plan"].as_str().unwrap()]);
        assert_eq!(server.run_json(&["cluster", "apply", &file])["changes"], serde_json::json!([]));
    }
    server.poll_json(&words("service resolve idle"), |it| it["endpoints"][0]["version"] == 2);
    run(&server, "service delete idle --yes");
    ready_on(&server, "idle", &[]);
    run(&server, "service undelete idle");
    ready_on(&server, "idle", LOCAL);

    fs::create_dir(&store).unwrap();
    server.run_json(&["backup", "enable", "orders", "--to", &store]);
    run(&server, "backup create orders");
    server.kill();
    let restored = Server::start(&scratch.join("restored"));
    restored.run_json(&["cluster", "restore", "--from", &store, "--yes"]);
    let service = run(&restored, "service show idle");
    assert!(service["deleted_at"].is_string() && service["versions"][0]["command"][1] == "601", "{service}");
    fails(&restored, "service create other --instances 1 -- true", "OL-8003");
}
