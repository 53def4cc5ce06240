//! Memory limits, secret files, artifact sources and log files, on one node.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::cluster::free;
use crate::program::given;
use crate::scratch::Scratch;
use crate::server::dev;

/// A restricted node that was started with an extra descriptor.
fn start(scratch: &Scratch) -> Server {
    let data = scratch.join("data");
    let (node, mut command) = (dev(&data, &free(), &free()), Command::new("sh"));
    command.args(["-c", r#"exec "$0" "$@" 9</dev/null"#]).arg(node.get_program()).args(node.get_args());
    command.envs([
        ENABLED,
        SAME_USER,
        ("OUTLAST_HUBS__PARTITIONS", "1"),
        ("OUTLAST_HOSTING__MEMORY_BYTES_MAX", "100MiB"),
        ("OUTLAST_HOSTING__ARTIFACT_BYTES_MAX", "1KiB"),
        ("OUTLAST_HOSTING__LOG_BYTES_MAX", "64KiB"),
    ]);
    command.env("OUTLAST_HOSTING__SECRETS_DIR", scratch.join("allowed"));
    command.env("OUTLAST_HOSTING__ARTIFACT_SOURCES", scratch.join("allowed"));
    Server::ready(&data, Program::start(&mut command))
}

fn until_metric(server: &Server, line: &str) {
    until_it_is(|| server.metrics().iter().any(|it| it == line), |found| *found);
}

#[test]
fn memory_files_and_descriptors_are_restricted() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.join("allowed")).unwrap();
    fs::write(scratch.join("allowed/large"), [0_u8; 1025]).unwrap();
    fs::write(scratch.join("outside"), "text").unwrap();
    std::os::unix::fs::symlink(scratch.join("outside"), scratch.join("allowed/link")).unwrap();
    let server = start(&scratch);
    let artifact =
        |file: &str| format!("--artifact {} --sha256 {}", scratch.join(file).display(), "0".repeat(64));
    for (name, options, expected) in [
        ("large", artifact("allowed/large"), "larger than hosting.artifact_bytes_max (1KiB)"),
        ("linked", artifact("allowed/link"), "outside this node's hosting.artifact_sources"),
        ("secret", "--secret KEY=link".to_owned(), "a link that leaves the directory"),
    ] {
        create(&server, &format!("{name} --instances 1 {options}"), &["true"]);
        until_reported(&server, &format!("service show {name}"), expected);
    }

    let python = given("OUTLAST_PYTHON").display().to_string();
    let script = r#"setsid "$0" -c 'import signal; kept = b"x" * (64 << 20); signal.pause()' & wait"#;
    create(&server, "hog --instances 1 --memory 32MiB", &["sh", "-c", script, &python]);
    until_reported(&server, "service show hog", "exceeded its memory limit of 32MiB");
    create(&server, "big --instances 1 --memory 80MiB", &["sleep", "600"]);
    assert_eq!(until_reported(&server, "service show big", "has 68MiB of memory left")["health"], "error");
    until_metric(&server, r#"outlast_service_instances_ready{service="big"} 0"#);
    until_metric(&server, r#"outlast_service_instances_desired{service="big"} 1"#);
    run(&server, "service scale hog --instances 0");
    let descriptor = |pid: u64| fs::read_link(format!("/proc/{pid}/fd/9")).is_ok();
    assert!(descriptor(server.id().into()) && !descriptor(ready_on(&server, "big", &["local"])[0]));
    assert_eq!(run(&server, "service show hog")["health"], "ok");
}

#[test]
fn output_and_secrets_reach_only_the_rotated_service_log() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.join("allowed")).unwrap();
    fs::write(scratch.join("allowed/key"), "canary-7c1f9\n").unwrap();
    let mut server = start(&scratch);
    create(&server, "web --instances 1", &["sh", "-c", "seq 30000; exec sleep 600"]);
    until_reported(&server, "service logs web", "\"30000\"");
    create(&server, "app --instances 1 --secret KEY=key --wait", &["sleep", "600"]);
    let upgrade = [&words("service upgrade app -- sh -c")[..], &["echo \"[$KEY]\"; exit 1"]].concat();
    server.outlast(&upgrade).failed_with(8);
    assert!(!run(&server, "audit list").to_string().contains("canary"));
    for name in ["web", "app"] {
        run(&server, &format!("service delete {name} --yes"));
    }
    assert!(server.stop().success() && !server.log().contains("canary"));
    for file in ["web.log", "web.log.1"] {
        let file = scratch.join("data/service-logs").join(file).metadata().unwrap();
        assert!(file.len() <= 32 << 10 && file.permissions().mode() & 0o077 == 0, "{file:?}");
    }

    let server = start(&scratch);
    until_reported(&server, "service logs app --tail 1000", "[canary-7c1f9]");
    run(&server, "service delete app --purge --yes");
    until_it_is(|| scratch.join("data/service-logs/app.log").exists(), |exists| !exists);
}
