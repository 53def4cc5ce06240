//! Recovers three nodes with TLS, tokens and an encrypted backup by running only the commands that are printed.
//!
//! Afterwards the published Python SDK connects with the address, the CA file and the token that it had before.

use std::path::PathBuf;

use crate::cluster::free;
use crate::open::shell;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::until::until;

/// The most commands that a disaster may take, including `recovery status`.
const COMMANDS_MAX: usize = 6;
/// The node that the client calls. It does not have the CA key.
const LAST: usize = 2;

struct Production {
    nodes: Vec<Option<Server>>,
    grpc: Vec<String>,
    /// The audit log's checkpoint before the disaster.
    checkpoint: String,
    /// What the operator has run since the disaster.
    commands: Vec<String>,
    scratch: Scratch,
}

impl Production {
    fn start() -> Self {
        let (nodes, grpc) = (Vec::new(), vec![free(), free(), free()]);
        let mut it =
            Self { nodes, grpc, checkpoint: String::new(), commands: Vec::new(), scratch: Scratch::new() };
        it.sh("(umask 077; head -c 32 /dev/urandom | base64 > backup.keys)");
        for node in 0..=LAST {
            let (name, address) = (format!("n{}", node + 1), free());
            it.configure(node, &address);
            let mut serve = format!("outlast serve --config {name}.toml");
            if node == 0 {
                it.sh(&format!("outlast cluster init --config n1.toml --name n1 --address {address}"));
            } else {
                let token = it.sh("outlast -q -o ids cluster token --config n1.toml");
                serve += &format!(" --join {} --name {name} --address {address}", token.trim());
            }
            it.sh(&format!("outlast cluster certificate 127.0.0.1 --config n1.toml --out {name}-tls"));
            let server = it.serve(node, &serve);
            it.nodes.push(Some(server));
        }
        it.sh("cp n1-tls/ca.pem ca.pem");
        let store = it.store();
        for command in [
            "outlast hub create orders --partitions 2",
            "outlast credential create shop --role client --role worker --hub orders > shop.token",
            "outlast credential create oncall --role recovery-admin > oncall.token",
            &format!("outlast backup enable orders --to {store}"),
            "outlast --hub orders instance start keepsake --id keepsake",
        ] {
            shell(&it.dir(), &it.node().http(), command).succeeded();
        }
        it.node().poll_json(&["cluster", "plan"], |plan| {
            let is_safe = |hub: &serde_json::Value| hub["losses"].as_u64() > Some(1);
            plan["hubs"].as_array().is_some_and(|hubs| !hubs.is_empty() && hubs.iter().all(is_safe))
        });
        it.old_client_works();
        it.checkpoint =
            it.node().outlast(&["-q", "-o", "ids", "audit", "verify"]).succeeded().trim().to_owned();
        it.node().run_json(&["backup", "create", "orders"]);
        it
    }

    fn configure(&self, node: usize, peers: &str) {
        let (name, dir) = (format!("n{}", node + 1), self.dir().display().to_string());
        let settings = format!(
            "node.data_dir = '{dir}/{name}'
             peers.advertise = '{peers}'
             peers.listen = '{peers}'
             grpc.listen = []
             grpc.listen_tls = ['{grpc}']
             http.listen = ['{http}']
             http.listen_tls = ['{https}']
             tls.certificate = '{dir}/{name}-tls/server.pem'
             tls.key = '{dir}/{name}-tls/server.key'
             backup.encryption_key_file = '{dir}/backup.keys'
             backup.interval = '1s'
             storage.segment_bytes = '4MiB'",
            grpc = self.grpc[node],
            http = free(),
            https = free(),
        );
        std::fs::write(self.scratch.join(&format!("{name}.toml")), settings).unwrap();
    }

    fn dir(&self) -> PathBuf {
        self.scratch.join("").components().collect()
    }

    fn store(&self) -> String {
        self.scratch.join("store").display().to_string()
    }

    fn node(&self) -> &Server {
        self.nodes[LAST].as_ref().expect("the node runs")
    }

    /// Runs a script in which no variable names a server.
    fn sh(&self, script: &str) -> String {
        shell(&self.dir(), "", &format!("unset OUTLAST_SERVER; {script}")).succeeded()
    }

    fn serve(&self, node: usize, command: &str) -> Server {
        let program = shell(&self.dir(), "", &format!("unset OUTLAST_SERVER; exec {command}"));
        Server::ready(&self.scratch.join(&format!("n{}", node + 1)), program)
    }

    fn destroy(&mut self, node: usize) {
        self.nodes[node].take().expect("the node runs").kill();
        self.sh(&format!("rm -r n{0} n{0}-tls", node + 1));
    }

    /// Repeats `recovery status` until it offers the command `next`, as an operator does who is told to wait.
    fn ask(&mut self, status: &str, next: &str) -> String {
        self.commands.push(status.to_owned());
        until(|| {
            let output = self.sh(status);
            if output.contains(&format!("outlast {next} ")) { Ok(output) } else { Err(output) }
        })
    }

    /// The command `verb` as `output` prints it.
    fn printed(&mut self, output: &str, verb: &str) -> String {
        let start = format!("outlast {verb} ");
        let command =
            output.lines().find_map(|line| Some(&line[line.find(&start)?..]).filter(|it| !it.contains('`')));
        let command = command.unwrap_or_else(|| panic!("no `{start}` in:\n{output}")).to_owned();
        self.commands.push(command.clone());
        command
    }

    fn follow(&mut self, output: &str, verb: &str) -> String {
        let command = self.printed(output, verb);
        self.sh(&command)
    }

    fn follow_serve(&mut self, output: &str) {
        let command = self.printed(output, "serve");
        self.nodes[LAST] = Some(self.serve(LAST, &command));
    }

    fn old_client_works(&self) {
        let mut client = python("secured.py");
        client.args([&self.grpc[LAST], "orders"]).arg(self.scratch.join("shop.token"));
        Program::start(client.env("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", self.scratch.join("ca.pem")))
            .succeeded();
    }

    fn is_the_same_cluster(&self) {
        assert!(self.commands.len() <= COMMANDS_MAX, "{:#?}", self.commands);
        self.old_client_works();
        assert_eq!(
            self.node().run_json(&["--hub", "orders", "instance", "show", "keepsake"])["id"],
            "keepsake"
        );
        self.node().run_json(&["audit", "verify", "--checkpoint", &self.checkpoint]);
        // It still has the CA key, so it can grow again.
        let status = self.sh("outlast recovery status --config n3.toml");
        let join = status.lines().map(str::trim).find(|it| it.starts_with("outlast cluster token "));
        self.sh(join.unwrap_or_else(|| panic!("no way to add a node in:\n{status}")));
    }
}

#[test]
fn printed_commands_recover_from_the_loss_of_two_disks() {
    let mut cluster = Production::start();
    cluster.destroy(0);
    cluster.destroy(1);
    let status = cluster.ask("outlast recovery status --config n3.toml", "cluster recover plan");
    cluster.nodes[LAST].take().expect("the node runs").stop();
    let planned = cluster.follow(&status, "cluster recover plan");
    let applied = cluster.follow(&planned, "cluster recover apply");
    cluster.follow_serve(&applied);
    let status = cluster.printed(&applied, "recovery status");
    cluster.commands.pop();
    let status = cluster.ask(&status, "recovery decide orders");
    cluster.follow(&status, "recovery decide orders");
    cluster.is_the_same_cluster();
}

#[test]
fn printed_commands_recover_from_the_loss_of_the_whole_cluster() {
    let mut cluster = Production::start();
    let ask = format!("outlast recovery status --config n3.toml --from {}", cluster.store());
    cluster.destroy(LAST);
    let status = cluster.sh(&ask);
    assert!(status.contains("Do not restore") && !status.contains("outlast cluster restore"), "{status}");
    cluster.destroy(0);
    cluster.destroy(1);
    let status = cluster.ask(&ask, "cluster init");
    cluster.follow(&status, "cluster init");
    cluster.follow_serve(&status);
    cluster.follow(&status, "cluster restore");
    cluster.follow(&status, "hub thaw orders");
    cluster.is_the_same_cluster();
    let audited = cluster.node().outlast(&["-o", "wide", "audit", "list"]).succeeded();
    assert!(audited.contains("restored event") && audited.contains("oncall"), "{audited}");
}

#[test]
fn printed_command_undoes_a_purge() {
    let mut cluster = Production::start();
    cluster.node().run_json(&["--hub", "orders", "instance", "terminate", "keepsake", "--yes"]);
    cluster
        .node()
        .poll_json(&["--hub", "orders", "instance", "show", "keepsake"], |it| it["status"] == "terminated");
    cluster.node().run_json(&["--hub", "orders", "instance", "purge", "keepsake", "--yes"]);
    let status = cluster.ask("outlast recovery status --config n3.toml", "instance restore");
    cluster.follow(&status, "instance restore");
    assert_eq!(
        cluster.node().run_json(&["--hub", "orders", "instance", "show", "keepsake"])["id"],
        "keepsake"
    );
}

#[test]
fn production_check_requires_a_backup_of_every_hub() {
    let cluster = Production::start();
    cluster.node().run_json(&["--hub", "orders", "instance", "terminate", "keepsake", "--yes"]);
    let check = ["health", "show", "--warning-is-error"];
    cluster.node().run_json(&["hub", "create", "billing", "--partitions", "1"]);
    let output = cluster.node().outlast(&check).failed_with(crate::server::NOT_PASSED);
    assert!(output.contains("outlast backup enable billing"), "{output}");
    cluster.node().run_json(&["backup", "enable", "billing", "--to", &cluster.store()]);
    until(|| {
        let mut program = cluster.node().outlast(&check);
        if program.ended().success() { Ok(()) } else { Err(program.transcript()) }
    });
}
