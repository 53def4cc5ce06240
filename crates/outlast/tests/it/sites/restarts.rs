//! A member restarts without its flags, and then without its data.

use serde_json::Value;

use super::receiver::Receiver;
use crate::cluster::{Cluster, free};
use crate::program::Program;
use crate::server::outlast;

fn wait_for_node(cluster: &Cluster, name: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let find = |list: &Value| {
        list["nodes"].as_array()?.iter().find(|it| it["name"] == name && is_wanted(it)).cloned()
    };
    find(&cluster.poll_json(0, &["node", "list"], |list| find(list).is_some())).expect("it was just listed")
}

/// Restarts `n2` and returns its site. The new upgrade domain shows when it has registered again.
fn site_after_restart(cluster: &mut Cluster, domain: &str, flags: &[&str]) -> Value {
    cluster.kill(1);
    cluster.nodes[1].start_as(outlast(), &[&["--upgrade-domain", domain], flags].concat());
    wait_for_node(cluster, "n2", |node| node["upgrade_domain"] == domain)["site"].clone()
}

#[test]
fn a_member_keeps_its_site_and_rejoins_under_its_name_after_losing_its_data() {
    let events = Receiver::start();
    let mut cluster = Cluster::of_three_sites(events.url(), "10m");
    let data = cluster.nodes[1].data.clone();
    cluster.nodes[1].omit_site();
    assert_eq!(site_after_restart(&mut cluster, "u1", &[]), "east");
    // As in a directory of the previous release.
    std::fs::remove_file(data.join("location.json")).expect("the location was stored");
    assert_eq!(site_after_restart(&mut cluster, "u2", &[]), "east");
    assert_eq!(site_after_restart(&mut cluster, "u3", &["--site", "north"]), "north");
    assert_eq!(site_after_restart(&mut cluster, "u4", &[]), "north");

    cluster.run_json(0, &["instance", "start", "hello", "--id", "kept"]);
    let old = wait_for_node(&cluster, "n2", |_| true);
    cluster.kill(1);
    std::fs::remove_dir_all(&data).expect("the directory is ours");
    wait_for_node(&cluster, "n2", |node| !node["silent_since"].is_null());
    let is_refused = |flags: &str, why: &str| {
        let output = Program::start(outlast().args(["serve", "--data"]).arg(&data).args(flags.split(' ')))
            .failed_with(1);
        assert!(output.contains(why), "{flags}: {output}");
    };
    is_refused("--site north", "OL-1041");
    assert!(!data.exists(), "a refused start leaves nothing under the mount point");
    let join = |scope: &[&str], name: &str, address: &str| {
        let token = cluster.admin("token", scope);
        format!("--join {} --name {name} --address {address}", token["token"].as_str().expect("a token"))
    };
    is_refused(&(join(&["--rejoin", "n3"], "n3", &free()) + " --rejoin"), "n3 is still running");
    let address = old["address"].as_str().expect("an address");
    is_refused(&join(&[], "n2", address), "add --rejoin");
    is_refused(&(join(&[], "n2", address) + " --rejoin"), "this token cannot replace a member");
    is_refused(
        &(join(&["--rejoin", "n3"], "n2", address) + " --rejoin"),
        "only works with `--name n3 --rejoin`",
    );
    let join = join(&["--rejoin", "n2"], "n2", address);
    is_refused(&format!("{join} --rejoin"), "add --site=north --upgrade-domain=u4");

    let rejoin = format!("{join} --rejoin --site=north --upgrade-domain=u4");
    cluster.nodes[1].start_as(outlast(), &Vec::from_iter(rejoin.split(' ')));
    assert_ne!(wait_for_node(&cluster, "n2", |_| true)["id"], old["id"]);
    wait_for_node(&cluster, "n2-replaced-2", |node| node["state"] == "draining");
    cluster.has_replaced("n2-replaced-2", 0);
    cluster.run_json(0, &["node", "decommission", "n2-replaced-2", "--force", "--yes"]);
    cluster.kill(0);
    cluster.poll_json(1, &["instance", "show", "kept"], |it| it["status"] == "pending");
}
