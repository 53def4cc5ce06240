//! Makes each kind of job panic, and checks that health reports it and that the job then finishes its work.

use serde_json::{Value, json};

use crate::backup::{file_url, instances, run, start, words};
use crate::cluster::Cluster;
use crate::recovery::online::{self, holders, says};
use crate::scratch::Scratch;
use crate::server::{Server, Settings};
use crate::until::until_it_is;

/// Controls the injected panics of one node. They need a binary with debug assertions.
struct Injector(Scratch);

impl Injector {
    fn new() -> Self {
        Self(Scratch::new())
    }

    fn settings(&self) -> Settings {
        let settings = vec![
            ("INJECT_TASK_PANICS", &*self.0.join("").display().to_string().leak()),
            ("OUTLAST_BACKUP__INTERVAL", "500ms"),
            ("OUTLAST_FAULTS__ENABLED", "true"),
            ("OUTLAST_HOSTING__ENABLED", "true"),
            ("OUTLAST_HOSTING__ALLOW_SAME_USER", "true"),
            ("OUTLAST_PLACEMENT__REPLACE_AFTER", "1h"),
            ("OUTLAST_SERVING__LEASE", "6s"),
            ("OUTLAST_SERVING__RENEW", "500ms"),
        ];
        settings.leak()
    }

    fn server(&self) -> Server {
        Server::start_with(&self.0.join("data"), self.settings())
    }

    fn store(&self) -> String {
        file_url(&self.0.join("store"))
    }

    /// A server whose hub `orders` has the instance `first` in its backup.
    fn backed_up_server(&self) -> Server {
        let server = self.server();
        run(&server, "hub create orders --partitions 1");
        start(&server, "orders", "first");
        run(&server, &format!("backup enable orders --to {}", self.store()));
        run(&server, "backup create orders");
        server
    }

    /// Makes the tasks of one kind panic from before `give_work` until `observer` reports it.
    fn panic_during<T>(&self, kind: &str, observer: &Server, give_work: impl FnOnce() -> T) -> T {
        std::fs::write(self.0.join(kind), "").unwrap();
        let result = give_work();
        let expected = ["OL-1027", &format!(r#"task \"{kind}"#), ": see the log"];
        until_it_is(|| health(observer), |health| expected.iter().all(|it| health.contains(it)));
        std::fs::remove_file(self.0.join(kind)).unwrap();
        result
    }
}

fn health(server: &Server) -> String {
    let mut command = server.outlast(&words("--quiet -o json health show"));
    command.ended();
    command.so_far()
}

fn wait_for(server: &Server, command: &str, pointer: &str, expected: impl Into<Value>) {
    let expected = expected.into();
    server.poll_json(&words(command), |it| it.pointer(pointer) == Some(&expected));
}

#[test]
fn backup_resumes_and_the_finding_clears() {
    let injector = Injector::new();
    let server = injector.backed_up_server();
    injector.panic_during("backup", &server, || {
        // A new hub wakes the task that owns all archivers.
        run(&server, "hub create other --partitions 1");
        start(&server, "orders", "second");
    });
    online::run(&server, "backup create orders");
    run(&server, "hub restore orders --as copy --no-preview --yes");
    assert_eq!(instances(&server, "copy"), ["first", "second"]);
    until_it_is(|| server.get("/api/v1/health"), |it| it.contains("subjects") && !it.contains("OL-1027"));
}

#[test]
fn restore_resumes() {
    let injector = Injector::new();
    let server = injector.backed_up_server();
    let restoring = injector.panic_during("restore", &server, || {
        let restoring = server.outlast(&words("hub restore orders --as copy --no-preview --yes"));
        wait_for(&server, "backup restores", "/restores/0/state", "staging");
        restoring
    });
    restoring.succeeded();
    assert_eq!(instances(&server, "copy"), ["first"]);
}

#[test]
fn link_resumes() {
    let (east, west) = (Injector::new(), Injector::new());
    let (owner, standby) = (east.backed_up_server(), west.server());
    run(&standby, &format!("link create orders --from {}", east.store()));
    wait_for(&standby, "link status orders", "/state", "ready");
    west.panic_during("link", &standby, || start(&owner, "orders", "second"));
    // The recorded state may still be the one from before the panic.
    until_it_is(
        || standby.outlast(&words("link switchover orders --abort-after 2m")).ended(),
        |it| it.success(),
    );
    assert_eq!(Vec::from_iter(online::instances(&standby, "orders").keys()), ["first", "second"]);
}

#[test]
fn upgrade_resumes() {
    let injector = Injector::new();
    let server = injector.server();
    run(&server, "service create app --instances 1 -- sleep 1000");
    wait_for(&server, "service show app", "/instances/0/state", "ready");
    injector.panic_during("upgrade", &server, || {
        run(&server, "service upgrade app --no-wait --observe 0s -- sleep 2000")
    });
    wait_for(&server, "upgrade status 1", "/state", "completed");
    wait_for(&server, "service show app", "/instances/0/version", 2);
}

#[test]
fn drill_cleanup_resumes() {
    let injector = Injector::new();
    let server = injector.server();
    let command = format!("drill run restore --settle 1m --rto 2m --rpo 2m --backup-to {}", injector.store());
    let _client = injector.panic_during("drill", &server, || {
        let client = server.outlast(&words(&command));
        wait_for(&server, "drill list", "/drills/0/state", "passed");
        assert_eq!(run(&server, "drill show 1")["cleaned_up"], false);
        client
    });
    wait_for(&server, "drill show 1", "/cleaned_up", true);
    assert_eq!(run(&server, "hub list")["hubs"], json!([]));
}

#[test]
fn recovery_resumes_and_another_node_reports_the_panic() {
    let injectors = [(); 3].map(|()| Injector::new());
    let mut cluster = Cluster::of_each(&injectors.each_ref().map(Injector::settings));
    online::run(cluster.nodes[0].server(), "hub create pair --partitions 1 --replicas 2");
    online::run(cluster.nodes[0].server(), "--hub pair instance start unhandled --id first");
    let [lost, survivor] = holders(&cluster, "pair").remove(0).try_into().unwrap();
    cluster.kill(lost);
    let other = cluster.nodes[3 - lost - survivor].server();
    says(other, "partition recover pair 0 --dry-run", "data loss is impossible");
    let _client = injectors[survivor].panic_during("recovery", other, || {
        let client = other.outlast(&words(&format!("partition recover pair 0 --dead n{} --yes", lost + 1)));
        wait_for(other, "recovery list", "/recoveries/0/id", 1);
        client
    });
    wait_for(other, "recovery show 1", "/stage", "done");
    assert_eq!(Vec::from_iter(online::instances(other, "pair").keys()), ["first"]);
}
