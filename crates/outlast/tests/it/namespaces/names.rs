//! Tests nodes that address each other by host name, through the system resolver.
//!
//! The resolver's files are overmounted for the whole test process. Other tests use IP addresses.

use std::process::Command;

use super::wires::Wires;
use super::{PEERS, degraded_network};
use crate::cluster::{Cluster, Reached};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::until::until_it_is;

#[test]
fn nodes_reconnect_despite_a_dead_dns_server_and_unresolvable_names() {
    let (wires, etc, dead) = (Wires::new(3, degraded_network()), Scratch::new(), Wires::address(3));
    // Must precede the mounts: it fails outside `cargo xtask test`, where they would affect the real machine.
    let reached = [0, 1, 2].map(|host| Reached {
        address: format!("n{host}.test:{PEERS}"),
        proxy: None,
        host: wires.host(host),
    });
    let write = |file: &str, text: &str| std::fs::write(etc.join(file), text).expect("it is our own file");
    let living = [0, 1, 2].map(|host| format!("{} n{host}.test\n", Wires::address(host))).concat();
    for (file, text) in [("hosts", &living[..]), ("nsswitch.conf", "hosts: dns files\n"), ("resolv.conf", "")]
    {
        write(file, text);
        Program::start(Command::new("mount").arg("--bind").arg(etc.join(file)).arg(format!("/etc/{file}")))
            .succeeded();
    }
    let mut cluster = Cluster::start(reached, &[], |_, _| {});

    // Each lookup takes longer than `peers.failure_timeout`, and no address is cached.
    write("resolv.conf", &format!("nameserver {dead}\nsearch .\noptions timeout:3 attempts:1\n"));
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_again(node));
    (0..3).for_each(|node| wait_for_sessions(&mut cluster, node));
    cluster.has_leaders();

    // The first node cannot resolve its peers, so they must dial it. First they resolve its name, which an inbound
    // session has not required so far. Then the name is gone too, and they use the cached address.
    for hosts in [format!("{} n0.test\n", Wires::address(0)), String::new()] {
        write("hosts", &hosts);
        cluster.kill(0);
        cluster.start_again(0);
        wait_for_sessions(&mut cluster, 0);
        cluster.has_leaders();
    }
}

/// Waits until a node has connected to both peers since it started.
fn wait_for_sessions(cluster: &mut Cluster, node: usize) {
    for peer in (0..3).filter(|peer| *peer != node) {
        let line = format!(r#""msg":"peer session established","name":"n{}""#, peer + 1);
        until_it_is(|| cluster.nodes[node].log(), |log| log.contains(&line));
    }
}
