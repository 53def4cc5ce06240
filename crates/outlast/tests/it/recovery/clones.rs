//! A second process on a copy of a node's data directory.

use std::process::Command;

use crate::cluster::{Cluster, free};
use crate::program::Program;
use crate::scratch::Scratch;
use crate::server::outlast;

#[test]
fn a_clone_declares_no_quorum_loss_stops_and_never_takes_the_place_of_its_original() {
    let (mut cluster, scratch) = (Cluster::of_each(&[&[], &[], &[]]), Scratch::new());
    let data = scratch.join("clone");
    cluster.kill(2);
    Program::start(Command::new("cp").arg("-a").args([&cluster.nodes[2].data, &data])).succeeded();
    cluster.start_again(2);
    cluster.is_at_rest();
    let start_clone = || {
        let mut command = outlast();
        for listener in ["GRPC", "HTTP", "PEERS"] {
            command.env(format!("OUTLAST_{listener}__LISTEN"), free());
        }
        Program::start(command.args(["serve", "--data"]).arg(&data))
    };

    let log = start_clone().failed_with(1);
    assert!(log.contains("this is a clone of node \"n3\"") && !log.contains("OL-7040"), "{log}");
    cluster.is_at_rest();

    cluster.kill(2);
    let error = start_clone().failed_with(1);
    assert!(error.contains("OL-5280") && error.contains("nothing was started"), "{error}");
    let mut inspect = outlast();
    inspect
        .args(["cluster", "recover", "inspect", "--data"])
        .arg(&data)
        .arg("--out")
        .arg(scratch.join("report"));
    let error = Program::start(&mut inspect).failed_with(1);
    assert!(error.contains("OL-5280"), "{error}");
}
