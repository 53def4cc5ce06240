//! Follows the page from three empty machines to a passed drill.
//!
//! A machine is a directory and a loopback address, and the bucket is a directory. The packaging test covers `apt`
//! and the unit file.

use std::fs;

use serde_json::json;

use super::page::Page;
use super::{items, wait_until_redundant};
use crate::open::shell;
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::{Server, outlast};
use crate::until::until;

const PAGE: &str = "docs/operations/production.md";
const MACHINES: [&str; 3] = ["a", "b", "c"];

/// The page's ports are free at these addresses, which no other test uses.
fn address(machine: &str) -> String {
    format!("127.88.{}.{}", std::process::id() % 250, machine.as_bytes()[0])
}

/// A text of the page, as it applies to one machine.
fn on(machine: &str, text: &str, scratch: &Scratch) -> String {
    let root = scratch.join("machines").display().to_string();
    let text = text
        .replace("ssh $m.example tar -C /etc/outlast", &format!("tar -C {root}/$m/etc"))
        .replace("runuser -u outlast -- ", "")
        .replace("-o outlast ", "")
        .replace("/var/lib/outlast", &format!("{root}/{machine}/data"))
        .replace("/etc/outlast", &format!("{root}/{machine}/etc"))
        .replace("s3://backups/outlast", &format!("file://{root}/store"));
    MACHINES.iter().fold(text, |text, name| {
        let host = format!("{name}.example");
        // A node takes its name from its host's.
        text.replace(&format!("\"{host}:"), &format!("\"{name}={host}:")).replace(&host, &address(name))
    })
}

fn install(machine: &str, settings: &str, scratch: &Scratch) {
    let (etc, address) = (scratch.join(&format!("machines/{machine}/etc")), address(machine));
    let settings = on(machine, settings, scratch)
        .replace("\"/eu/a\"", &format!("\"/eu/{machine}\""))
        .replace(r#"["0.0.0.0:4001"]"#, &format!("[]\ngrpc.listen_tls = [\"{address}:4001\"]"))
        .replace(
            r#"["127.0.0.1:4002", "0.0.0.0:4443"]"#,
            &format!("[\"{address}:4002\"]\nhttp.listen_tls = [\"{address}:4443\"]"),
        );
    assert!(!settings.contains("0.0.0.0"), "the page has other addresses: {settings}");
    fs::create_dir_all(&etc).unwrap();
    fs::write(etc.join("outlast.toml"), settings).unwrap();
}

fn start(machine: &str, scratch: &Scratch) -> Server {
    let (root, mut command) = (scratch.join(&format!("machines/{machine}")), outlast());
    command.args(["serve", "--config"]).arg(root.join("etc/outlast.toml"));
    Server::ready(&root.join("data"), Program::start(&mut command))
}

#[test]
fn twelve_commands_lead_from_empty_machines_to_a_passed_drill() {
    let (page, scratch) = (Page::read(PAGE), Scratch::new());
    let (home, local) = (scratch.join("."), format!("http://{}:4002", address("a")));
    let run = |line: &str| shell(&home, &local, &on("a", line, &scratch));
    let (mut nodes, mut printed) = (Vec::new(), String::new());
    assert_eq!(page.commands.len(), 12);
    for (_, line) in &page.commands {
        if line.starts_with("apt ") {
            MACHINES.iter().for_each(|it| install(it, &page.settings, &scratch));
        } else if line.starts_with("systemctl ") {
            nodes.extend(MACHINES.map(|it| start(it, &scratch)));
            wait_until_redundant(&nodes[0]);
        } else if line.starts_with("outlast health ") {
            // The crashed node may still be catching up.
            until(|| run(line).succeeded_unless(8).ok_or_else(|| line.clone()));
        } else {
            printed += &run(line).succeeded();
        }
    }
    assert!(printed.contains("verdict: PASS"), "{printed}");

    let remote = |token: &str, command: &str| {
        let access = "--server https://b.example:4443 --ca /etc/outlast/ca.pem --hub orders";
        run(&format!("outlast {access} {token} {command}"))
    };
    remote("", "status").failed_with(3);
    remote("--token-file prometheus.token", "status").succeeded();
    assert!(remote("--token-file prometheus.token", "instance list").failed_with(1).contains("OL-2027"));
    remote("--token-file shop.token", "instance start greet --id plain-marker").succeeded();
    run("outlast backup create orders && outlast backup verify orders").succeeded();
    run("grep -rq plain-marker machines/store").failed_with(1);
    let zones = nodes[0].run_json(&["node", "list"]);
    let zones = Vec::from_iter(items(&zones["nodes"]).iter().map(|it| &it["fault_domain"]));
    assert_eq!(json!(zones), json!(["/eu/a", "/eu/b", "/eu/c"]));
}
