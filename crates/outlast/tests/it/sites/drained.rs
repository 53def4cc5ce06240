//! A drained site hands over its task hub and receives none, not even new or undeleted ones.

use serde_json::{Value, json};

use super::has_one_owner;
use super::receiver::Receiver;
use crate::cluster::Cluster;
use crate::scratch::Scratch;

#[test]
fn drained_site_hands_over_its_hub_and_receives_none_until_resumed() {
    let reported = Receiver::start();
    let cluster = Cluster::of_three_sites(reported.url(), "10m");
    // Commands go to a node at the drained site.
    let run_json = |words: &[&str]| cluster.run_json(0, words);
    let of_default = |reported: &Value| {
        let hubs = reported["hubs"].as_array().expect("a list");
        hubs.iter().find(|hub| hub["hub"] == "default").expect("it is there").clone()
    };
    for hub in ["back", "planned"] {
        run_json(&["hub", "create", hub, "--partitions", "1"]);
        run_json(&["hub", "delete", hub, "--yes"]);
    }
    run_json(&["hub", "create", "other", "--partitions", "1"]);
    let only = run_json(&["lease", "drain", "south", "--hub", "other"]);
    assert_eq!((only["hubs"].as_array().map(Vec::len), &only["hubs"][0]["hub"]), (Some(1), &json!("other")));
    run_json(&["--hub", "other", "lease", "resume", "south"]);
    run_json(&["hub", "delete", "other", "--yes"]);
    for slip in [&["resume", "wset"][..], &["revoke", "default", "--site", "wset"]] {
        assert!(
            cluster.run_expecting_exit(0, &[&["lease"], slip].concat(), 2).contains("no node is at site")
        );
    }
    let dry = of_default(&run_json(&["lease", "drain", "west", "--dry-run"]));
    assert_eq!(dry["moved"]["go"], true, "{dry}");
    has_one_owner(&cluster, "west");
    let drained = of_default(&run_json(&["lease", "drain", "west"]));
    assert_eq!(drained["drained"], json!(["west"]), "{drained}");
    let successor = drained["owner"].as_str().unwrap_or_default();
    assert!(["east", "south"].contains(&successor), "{drained}");
    has_one_owner(&cluster, successor);
    let of = |hub: &str, what: &str| run_json(&["lease", "show", hub])[what].clone();
    run_json(&["hub", "undelete", "back"]);
    assert_eq!(of("back", "drained"), json!(["west"]));
    let scratch = Scratch::new();
    let file = scratch.join("cluster.toml");
    std::fs::write(&file, "hubs.planned.lease.preferred = 'east'").expect("it is written");
    let apply = ["cluster", "apply", file.to_str().expect("a UTF-8 path")];
    let plan = run_json(&apply);
    run_json(&[&apply[..], &["--plan", plan["plan"].as_str().expect("its name")]].concat());
    assert_eq!([of("planned", "drained"), of("planned", "preferred")], [json!(["west"]), json!("east")]);
    run_json(&["hub", "create", "late"]);
    assert_eq!(of("late", "drained"), json!(["west"]));
    assert_ne!(of("late", "owner"), "west");
    run_json(&["lease", "resume", "west"]);
    assert_eq!([of("default", "drained"), of("late", "drained")], [Value::Null, Value::Null]);
    run_json(&["hub", "create", "later"]);
    assert_eq!(of("later", "owner"), "west");
}
