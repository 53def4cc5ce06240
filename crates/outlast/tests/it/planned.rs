//! Planned events and a bad release under load. The workers, the load and the checks are in `planned.py`.

use std::process::ExitStatus;

use crate::cluster::Cluster;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::until::until_it_is;

#[test]
fn no_activity_runs_twice_through_deployments_leader_moves_and_a_rollback() {
    // A starved node must not be taken for a failed one, whose workers' activities would rightly run again.
    let mut cluster = Cluster::of_three_with(&[("OUTLAST_PEERS__FAILURE_TIMEOUT", "60s")]);
    cluster.is_at_rest();
    cluster.move_leaders("n1");
    let scratch = Scratch::new();
    let mut shop = Program::start(
        python("planned.py").arg("drive").arg(scratch.join("shop")).args([cluster.grpc(0), cluster.grpc(1)]),
    );
    let mut step = |name: &str| {
        shop.write_line(name);
        shop.wait_for(name, |line| (line.strip_prefix("done ") == Some(name)).then_some(()));
    };

    step("deploy good");
    step("block");
    step("deploy good");
    // From here on, both stopping and connected workers hold running work.
    step("block");
    for partition in ["0", "1", "2", "3"] {
        // Under load, a target that lags may be refused at first.
        let command = ["partition", "move-leader", "default", partition, "--to", "n3"];
        until_it_is(|| cluster.nodes[0].server().outlast(&command).ended(), ExitStatus::success);
    }
    // This moves every leader again, to the workers' own nodes.
    cluster.stop(2);
    cluster.start_again(2);
    step("unblock");

    step("deploy bad");
    step("approve");
    cluster.poll_json(0, &["instance", "list", "--status", "held"], |held| {
        held["instances"].as_array().is_some_and(|all| all.len() == 16)
    });
    step("deploy good");
    step("verify");
    shop.close_stdin();
    shop.succeeded();
}
