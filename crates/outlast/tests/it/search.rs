//! Search, counts and bulk actions, through a node that leads no partition.

use outlast_sdk::{ActivityContext, Context, Failure, Running, Worker, activity, orchestration};
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::runtime::Runtime;

use crate::cluster::Cluster;
use crate::scratch::Scratch;
use crate::server::Server;

const USAGE: i32 = 2;
const NOT_CONFIRMED: i32 = 5;

#[orchestration]
async fn invoice(ctx: Context, step: String) -> Result<u32, Failure> {
    // Escaped as the Python SDK does it.
    let status = if step == "packing" { r"Pr\u00fcfung" } else { step.as_str() };
    ctx.set_custom_status(RawValue::from_string(format!("\"{status}\"")).expect("a JSON string"));
    if step == "declined" {
        Err(Failure::new("Declined", "no funds"))
    } else {
        ctx.wait_event::<u32>("go").await
    }
}

fn words(line: &str) -> Vec<&str> {
    ["instance"].into_iter().chain(line.split_whitespace()).collect()
}

fn run_json(server: &Server, line: &str) -> Value {
    server.poll_json(&words(line), |answer| !answer.is_null())
}

fn await_count(server: &Server, filter: &str, count: u32) {
    server.poll_json(&words(&format!("count {filter}")), |it| it["count"] == count);
}

/// Starts the instances that [`assert_filters`] expects, and returns their worker.
pub(crate) fn populate(server: &Server) -> (Running, Runtime) {
    let runtime = Runtime::new().expect("a runtime starts");
    let worker = runtime.block_on(async { Worker::new(server.grpc()).orchestration(invoice).start() });
    for line in [
        r#"start invoice --id .. --input "packing" --tag tenant=a --tag city=Paris,FR"#,
        r#"start invoice --id a/b --input "shipping" --tag tenant=a"#,
        r#"start invoice --id unpaid --input "declined" --tag tenant=ab"#,
        "start refund --id refund-1 --version 2 --tag tenant=b",
    ] {
        run_json(server, line);
    }
    await_count(server, "--name invoice --status running,failed", 3);
    (worker.expect("the address is valid"), runtime)
}

/// Checks the list and the count of each filter.
pub(crate) fn assert_filters(server: &Server, options: &str) {
    let causes = run_json(server, &format!("list --by-cause --name invoice {options}"))["causes"].take();
    assert!(causes[0]["message"] == "no funds" && causes[0]["count"] == 1 && causes[1].is_null(), "{causes}");
    let by_cause = format!("--cause {}", causes[0]["id"].as_str().expect("a cause has an id"));
    for (filter, expected) in [
        (by_cause.as_str(), "unpaid"),
        ("--cause 0000000000000000", ""),
        (r#"--where input=="packing"||status=="failed"&&name=="invoice""#, ".. unpaid"),
        (r#"--where tags.tenant=="a"&&custom_status=="Prüfung""#, ".."),
        (r#"--name invoice --where status_changed>created&&name=="invoice""#, ".. a/b unpaid"),
        (r#"--where input.startsWith("ship")"#, "a/b"),
        ("--name invoice", ".. a/b unpaid"),
        ("--name invoice --status failed", "unpaid"),
        ("--version 2", "refund-1"),
        ("--unversioned --tag tenant", ".. a/b unpaid"),
        ("--tag tenant=a", ".. a/b"),
        ("--tag tenant=a --tag city=Paris,FR", ".."),
        ("--custom-status ship", "a/b"),
        ("--custom-status Prüfung", ".."),
        ("--id-contains fund", "refund-1"),
        ("--name refund --updated-from 2020-01-01T00:00:00Z", "refund-1"),
        ("--updated-before 2020-01-01T00:00:00Z", ""),
    ] {
        let list = run_json(server, &format!("list {filter} {options}"));
        let instances = list["instances"].as_array().expect("the list has instances");
        let mut ids = Vec::from_iter(instances.iter().filter_map(|it| it["id"].as_str()));
        ids.sort_unstable();
        assert_eq!(ids.join(" "), expected, "{filter}");
        assert_eq!(run_json(server, &format!("count {filter} {options}"))["count"], ids.len(), "{filter}");
    }
}

/// Pages through all instances, two at a time. `between` runs before each further page.
pub(crate) fn assert_newest_first(server: &Server, between: &dyn Fn()) {
    let keys = |list: &Value| -> Vec<(String, String)> {
        let instances = list["instances"].as_array().unwrap_or_else(|| panic!("no instances in {list}"));
        instances.iter().map(|it| (it["created_at"].to_string(), it["id"].to_string())).collect()
    };
    let (mut all, sorted) =
        (keys(&run_json(server, "list --all")), keys(&run_json(server, "list --all --sort newest")));
    assert!(sorted.is_sorted_by(|a, b| a.0 >= b.0) && sorted.len() == all.len(), "{sorted:?}");
    all.retain(|it| !sorted.contains(it));
    assert!(all.is_empty(), "missing: {all:?}");
    let mut cursor = Some(String::new());
    for expected in sorted.chunks(2) {
        let query = cursor.expect("another page follows");
        let response =
            server.get(&format!("/api/v1/hubs/default/instances?sort=newest&limit=2&values=true{query}"));
        let page: Value =
            serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
        assert_eq!(keys(&page), expected);
        cursor = page["next"].as_str().map(|next| format!("&cursor={next}"));
        between();
    }
    assert_eq!(cursor, None);
}

fn assert_bulk_actions(server: &Server) {
    let totals = |line: &str| {
        let result = run_json(server, line);
        format!("{} of {}", result["changed"], result["matched"])
    };
    for line in ["purge --yes", "purge unpaid --name other --yes"] {
        server.outlast(&words(line)).failed_with(USAGE);
    }
    let refusal = server.outlast(&words("suspend --name invoice")).failed_with(NOT_CONFIRMED);
    assert!(refusal.contains("suspend 2 instances"), "{refusal}");
    assert_eq!(totals("suspend --name invoice --dry-run"), "0 of 2");
    assert_eq!(totals("suspend --name invoice --yes"), "2 of 2");
    assert_eq!(totals("resume --tag tenant --yes"), "2 of 2");
    assert_eq!(totals("rewind --tag tenant --yes"), "1 of 1");
    await_count(server, "--status failed", 1);

    let preview = run_json(server, "restart --name invoice --dry-run");
    let cutoff = preview["created_before"].as_str().expect("a preview has a cutoff");
    for expected in ["1 of 1", "0 of 0"] {
        assert_eq!(totals(&format!("restart --name invoice --created-before {cutoff} --yes")), expected);
        await_count(server, "--status failed", 1);
    }

    run_json(server, "start mistake");
    assert_eq!(totals("purge --name mistake --yes"), "0 of 0");
    assert_eq!(totals("terminate --name mistake --yes"), "1 of 1");
    await_count(server, "--status terminated", 1);
    assert_eq!(totals("purge --name mistake --yes"), "1 of 1");
    assert!(server.run_json(&["audit", "list"]).to_string().contains("name=mistake"));
}

fn assert_purge_needs_approval(server: &Server) {
    let scratch = Scratch::new();
    let file = scratch.join("cluster.toml").display().to_string();
    std::fs::write(&file, "two_person_approval = true").expect("the directory is writable");
    let plan = server.run_json(&["cluster", "apply", &file]);
    server.run_json(&["cluster", "apply", &file, "--plan", plan["plan"].as_str().expect("a plan has an id")]);
    let refusal = server.outlast(&words("purge --name invoice --yes")).failed_with(NOT_CONFIRMED);
    assert!(refusal.contains("OL-2083"), "{refusal}");
}

#[test]
fn filters_select_instances_on_a_cluster_and_on_its_lone_survivor() {
    let mut cluster = Cluster::of_three_with(&[]);
    cluster.move_leaders("n1");
    let server = cluster.nodes[2].server();
    let worker = populate(server);
    assert_filters(server, "");
    for (path, expected) in [
        ("-?id=..", r#""id":"..""#),
        ("a%2Fb", r#""id":"a/b""#),
        ("-/history?limit=5&id=a/b", "shipping"),
        ("-?id=..&id=unpaid", "id must be given once"),
    ] {
        let response = server.get(&format!("/api/v1/hubs/default/instances/{path}"));
        assert!(response.contains(expected), "{path}: {response}");
    }
    assert_newest_first(server, &|| ());
    assert_bulk_actions(server);
    assert_purge_needs_approval(server);
    await_count(server, "--local", 4);
    await_count(server, "--local --status running,failed", 3);
    drop(worker);

    cluster.kill(0);
    cluster.kill(1);
    let survivor = cluster.nodes[2].server();
    assert_filters(survivor, "--local");
    assert!(run_json(survivor, "count --local")["as_of"].is_object());
}

#[activity]
async fn weigh(_: ActivityContext, parcel: u32) -> Result<u32, Failure> {
    if parcel == 599 { Err(Failure::new("Scale", "parcel 599 is too heavy")) } else { Ok(2 * parcel) }
}

#[orchestration]
async fn shipment(ctx: Context, first: u32) -> Result<u32, Failure> {
    outlast_sdk::all((first..600).map(|parcel| ctx.call(weigh, parcel))).await.into_iter().sum()
}

#[test]
fn a_cause_leads_to_its_instances_and_their_failed_step() {
    let (scratch, runtime) = (Scratch::new(), Runtime::new().expect("a runtime starts"));
    let server = &Server::start(&scratch.join("data"));
    let worker = || Worker::new(server.grpc()).orchestration(shipment).orchestration(invoice).activity(weigh);
    let _worker = runtime.block_on(async { worker().start() }).expect("the address is valid");
    for line in ["shipment --id wide --input 0", "shipment --input 598", r#"invoice --input "declined""#] {
        run_json(server, &format!("start {line}"));
    }
    await_count(server, "--status failed", 3);

    // The results are on a later page of the history than their calls.
    let steps = run_json(server, "history wide --steps");
    let fan_out = &steps["steps"][0]["fan_out"];
    assert!(steps["total"] == 1 && fan_out["completed"] == 599 && fan_out["failed"] == 1, "{steps}");
    let failed = run_json(server, &format!("history wide --step {}", fan_out["failures"][0]["number"]));
    assert_eq!(failed["input"]["text"], "599");
    assert_eq!(failed["attempts"][0]["failure"]["message"], "parcel 599 is too heavy");
    let members = run_json(server, &format!("history wide --fan-out {}", steps["steps"][0]["number"]));
    assert_eq!(members["steps"][598]["output"]["text"], "1196");

    let causes = run_json(server, "list --by-cause")["causes"].take();
    assert!(causes[0]["count"] == 2 && causes[1]["count"] == 1, "{causes}");
    let cause = causes[0]["id"].as_str().expect("a cause has an id");
    assert_eq!(run_json(server, &format!("rewind --cause {cause} --yes"))["changed"], 2);
    assert_newest_first(server, &|| drop(run_json(server, "start newer")));
}
