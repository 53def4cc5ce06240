//! `--where` and `-o csv`, over values of every stored form.

use outlast_sdk::{Client, Worker, entity};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::scratch::Scratch;
use crate::server::Server;

const USAGE: i32 = 2;

fn start(server: &Server, id: &str, input: &Value) {
    let scratch = Scratch::new();
    std::fs::write(scratch.join("input"), input.to_string()).expect("the directory is writable");
    let input = format!("@{}", scratch.join("input").display());
    server.run_json(&["instance", "start", "order", "--id", id, "--input", &input, "--tag", "country=DE"]);
}

fn ids(list: &Value, field: &str) -> Vec<String> {
    let items = list[field].as_array().unwrap_or_else(|| panic!("no {field} in {list}"));
    let mut ids = Vec::from_iter(items.iter().filter_map(|it| Some(it["id"].as_str()?.to_owned())));
    ids.sort();
    ids
}

#[test]
fn an_expression_selects_for_lists_counts_and_bulk_actions_and_counts_what_it_cannot_evaluate() {
    let scratch = Scratch::new();
    let server = &Server::start(&scratch.join("data"));
    for (id, eur, padding) in
        [("plain", 501, 0), ("packed", 600, 5_000), ("apart", 700, 1_500_000), ("cheap", 500, 0)]
    {
        start(server, id, &json!({"padding": "ab".repeat(padding), "eur": eur}));
    }
    start(server, "free", &json!({}));
    let run = |line: &str, expression: &str| {
        server.run_json(&Vec::from_iter(line.split(' ').chain(["--where", expression])))
    };
    let large = r#"input.eur > 500 && tags.country == "DE""#;
    for order in ["id", "newest"] {
        for values in ["", " --values"] {
            let list = run(&format!("instance list --sort {order}{values}"), large);
            assert_eq!(ids(&list, "instances"), ["apart", "packed", "plain"]);
            assert_eq!(list["instances"][0]["input"].is_null(), values.is_empty());
            assert_eq!([&list["scan"]["examined"], &list["scan"]["unevaluated"]], [5, 1]);
        }
        let (mut found, mut cursor) = (Vec::new(), Some(String::new()));
        while let Some(more) = cursor {
            let response = server.get(&format!(
                "/api/v1/hubs/default/instances?where=input.eur%3E500&limit=1&sort={order}{more}"
            ));
            let page: Value =
                serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
            found.extend(ids(&page, "instances"));
            cursor = page["next"].as_str().map(|next| format!("&cursor={next}"));
        }
        found.sort();
        assert_eq!(found, ["apart", "packed", "plain"]);
    }
    let said = server.outlast(&["instance", "count", "--quiet", "--where", large]).succeeded();
    assert!(
        said.contains("count  3")
            && said.contains("1 of 5")
            && said.contains("\"free\": it has no field eur"),
        "{said}"
    );

    assert_eq!(run("instance terminate --yes", "input.eur >= 600 && created < now")["changed"], 2);
    assert_eq!(run("instance purge --yes", "input.eur != 700")["changed"], 1);
    assert_eq!(
        ids(&server.run_json(&["instance", "list"]), "instances"),
        ["apart", "cheap", "free", "plain"]
    );

    for (filter, expected) in
        [(["--where", "input.eur >> 5"], "column 12"), (["--tag", "eur>500"], "--where")]
    {
        let said = server.outlast(&[&["instance", "list"], &filter[..]].concat()).failed_with(USAGE);
        assert!(said.contains(expected), "{said}");
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    balance: i64,
}

#[entity]
impl Account {
    fn add(&mut self, amount: i64) {
        self.balance += amount;
    }
}

#[test]
fn an_expression_selects_entities_by_state() {
    let (scratch, runtime) = (Scratch::new(), Runtime::new().expect("a runtime starts"));
    let server = &Server::start(&scratch.join("data"));
    let _worker = runtime.block_on(async {
        let client = Client::new(&server.grpc()).expect("the address is valid");
        for (key, amount) in [("ann", -5), ("bob", 5)] {
            client.signal::<Account>(key).add(amount).await.expect("it is accepted");
        }
        Worker::new(server.grpc()).entity::<Account>().start().expect("the address is valid")
    });
    server.poll_json(&["entity", "list", "--where", "state.balance < 0"], |list| {
        list["scan"] == json!({"examined": 2, "unevaluated": 0}) && ids(list, "entities") == ["@account@ann"]
    });
}

#[test]
fn csv_has_whole_values_and_no_formulas() {
    let scratch = Scratch::new();
    let server = &Server::start(&scratch.join("data"));
    let long = format!("=HYPERLINK(\"x\"),\n{}", "ü".repeat(3_000));
    start(server, "+49", &json!(long));
    for command in [&["instance", "list", "--values"][..], &["instance", "show", "+49"]] {
        let csv = server.outlast(&[command, &["-o", "csv", "--quiet"]].concat()).succeeded();
        assert!(csv.starts_with("\"ID\",\"NAME\",") && csv.contains("\n\"'+49\",\"order\","), "{csv}");
        assert!(csv.contains(&format!(",\"'{}\",\"\"", long.replace('"', "\"\""))), "{csv}");
    }
    for command in ["status", "hub list", "node list", "partition list", "audit list", "recovery status"] {
        let csv =
            server.outlast(&Vec::from_iter(command.split(' ').chain(["-o", "csv", "--quiet"]))).succeeded();
        assert!(csv.starts_with('"') && csv.contains("\",\""), "{command}: {csv}");
    }
}
