//! Erasure: a marker is planted in everything that a hub stores, and then searched in all files and restores.

use engine::payload::packed;

use super::linked::SharedStore;
use super::*;
use crate::cluster::Cluster;
use crate::guards::call;
use crate::until::until_it_is;

const MARKER: &str = "ann.marker.example";
/// One day of retention lasts a second.
const SHORT_DAYS: Settings = &[
    ("OUTLAST_EVENTS__HUBS", "orders"),
    ("OUTLAST_FAULTS__ENABLED", "true"),
    ("OUTLAST_FAULTS__RETENTION_SPEEDUP", "86400"),
];

/// A JSON text that is stored compressed.
fn compressible() -> String {
    format!("\"{MARKER}{}\"", "-".repeat(2_000))
}

/// A JSON text that is stored apart from its row, in more pages than the next checkpoints reuse.
fn large() -> String {
    let noise =
        |seed: u64| format!("{:016x}", (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_pow(3));
    let line = |line: u64| MARKER.to_owned() + &String::from_iter((0..60).map(|it| noise(line * 60 + it)));
    format!("\"{}\"", String::from_iter((0..100).map(line)))
}

fn orders(server: &Server, command: &str) -> Value {
    run(server, &format!("--hub orders {command}"))
}

fn with(settings: Settings, more: &[(&'static str, &'static str)]) -> Settings {
    [FREQUENT, settings, more].concat().leak()
}

/// The files under these directories that hold the marker: as it is, in a compressed value, or in a backup object.
fn holders(directories: &[&Path]) -> Vec<PathBuf> {
    let mut compressed = compressible();
    packed::pack(&mut compressed);
    let needles = [MARKER.as_bytes(), &compressed.as_bytes()[compressed.len() - 40..][..24]];
    let holds = |bytes: &[u8]| {
        // Most of a data directory is unwritten, and this code is not optimised.
        let written = Vec::from_iter(bytes.chunks(4_096).filter(|it| **it != [0; 4_096])).concat();
        needles
            .iter()
            .any(|needle| written.windows(needle.len()).any(|it| it[0] == needle[0] && it == *needle))
    };
    let object = |bytes: &[u8]| {
        let (length, block) = bytes.get(40..)?.split_first_chunk()?;
        let length = Some(u32::from_be_bytes(*length) as usize).filter(|it| *it < 1 << 24)?;
        lz4_flex::block::decompress(block, length).ok()
    };
    let (mut unread, mut found) = (Vec::from_iter(directories.iter().map(|it| it.to_path_buf())), Vec::new());
    while let Some(path) = unread.pop() {
        unread.extend(std::fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
        let bytes = std::fs::read(&path).unwrap_or_default();
        found.extend((holds(&bytes) || object(&bytes).is_some_and(|it| holds(&it))).then_some(path));
    }
    found
}

#[track_caller]
fn assert_clean(directories: &[&Path]) {
    assert_eq!(holders(directories), Vec::<PathBuf>::new());
}

/// Runs an order with two levels of children, and signals a cart. Returns a restore point at which the order waits.
fn plant(server: &Server) -> String {
    let _worker = Program::start(python("erasure.py").arg(server.grpc()));
    let id = format!("order-{MARKER}");
    orders(server, &format!("instance start order --id {id} --tag email={MARKER} --input {}", large()));
    orders(server, &format!("entity call @cart@{MARKER} put --data {}", compressible()));
    orders(server, "entity call @cart@bob put --data 7");
    until_it_is(|| instances(server, "orders"), |it| it.contains(&format!("{id}-ship-ship")));
    orders(server, &format!("instance raise {id}-ship-ship packed --data {}", compressible()));
    server
        .poll_json(&words(&format!("--hub orders instance show {id}")), |it| it["custom_status"].is_object());
    let waiting = create(server, "orders");
    let output = refused(server, &format!("--hub orders instance purge {id} --erase --yes"), "OL-6023");
    assert!(output.contains("has not ended"), "{output}");
    orders(server, &format!("instance raise {id} paid --data {}", compressible()));
    assert!(orders(server, &format!("instance wait {id}"))["output"].as_str().unwrap().starts_with(MARKER));
    waiting
}

/// Waits for a checkpoint with the marker, and copies it to where a repair and a recovery would leave it.
fn quarantine(data: &Path) {
    let table = until_it_is(|| holders(&[&data.join("tables")]), |it| !it.is_empty()).remove(0);
    std::fs::create_dir_all(data.join("quarantine")).unwrap();
    for copy in [table.with_extension("damaged"), data.join("quarantine").join(table.file_name().unwrap())] {
        std::fs::copy(&table, copy).unwrap();
    }
}

/// Erases the order and the cart by filter. Returns the last receipt.
fn erase(server: &Server) -> Value {
    let receipt = orders(server, &format!("instance purge --tag email={MARKER} --erase --yes"));
    assert_eq!(receipt["instances"], 3, "{receipt}");
    let receipt = orders(
        server,
        &format!("entity delete --where string(state).startsWith(\"{MARKER}\") --erase --yes"),
    );
    assert_eq!(receipt["entities"], 1, "{receipt}");
    receipt
}

/// Restores a copy of the hub. Returns its instances and entities.
fn restore_copy(server: &Server, at: &str) -> Vec<String> {
    run(server, &format!("hub restore orders --at {at} --as copy --yes"));
    [instances(server, "copy"), field(&run(server, "--hub copy entity list")["entities"], "id")].concat()
}

fn keep_days(server: &Server, store: &Path, days: u32) {
    run(server, &format!("backup enable orders --to {} --keep {days}d", file_url(store)));
}

#[test]
fn an_erased_customer_is_in_no_file_of_three_nodes_in_no_restore_and_at_last_in_no_object() {
    let (mut cluster, scratch) = (Cluster::of_each(&[with(SHORT_DAYS, &[]); 3]), Scratch::new());
    let (store, data) = (scratch.join("store"), [0, 1, 2].map(|it| cluster.nodes[it].data.clone()));
    back_up(cluster.nodes[0].server(), 2, &file_url(&store));
    cluster.is_at_rest();
    let waiting = plant(cluster.nodes[0].server());
    data.iter().for_each(|it| quarantine(it));
    cluster.stop(2);

    let receipt = erase(cluster.nodes[0].server());
    assert_eq!((&receipt["state"], &receipt["nodes_down"]), (&json!("awaiting_nodes"), &json!(["n3"])));
    assert_clean(&[&data[0], &data[1]]);
    assert!(!holders(&[&data[2]]).is_empty() && !holders(&[&store]).is_empty());

    cluster.start_again(2);
    until_it_is(|| cluster.nodes[2].server().get("/readyz"), |it| it.ends_with("ready\n"));
    assert_clean(&[&data[2]]);
    let server = cluster.nodes[0].server();
    assert_eq!(field(&orders(server, "instance erasures")["erasures"], "state"), ["done", "done"]);
    assert!(!run(server, "audit list").to_string().contains(MARKER));

    let restore = format!("--hub orders entity restore @cart@{MARKER} --at {waiting} --yes");
    assert!(refused(server, &restore, "OL-6011").contains("it was erased"));
    assert_eq!(restore_copy(server, &waiting), ["first", "@cart@bob"]);
    assert_clean(&[&data[0], &data[1], &data[2]]);

    keep_days(server, &store, 3_650);
    until_it_is(|| (run(server, "backup verify orders"), holders(&[&store])).1, Vec::is_empty);
    assert_eq!(instances(server, "orders"), ["first"]);
}

/// What a single node with this seeded bug keeps in its files, and what a restore brings back.
fn left_on_the_node(bug: &'static str) -> (Vec<PathBuf>, Vec<String>) {
    let BackedUp { server, scratch, .. } = BackedUp::start(1, with(&[], &[("INJECT_SEEDED_BUG", bug)]));
    let waiting = plant(&server);
    quarantine(&scratch.join("data"));
    erase(&server);
    (holders(&[&scratch.join("data")]), restore_copy(&server, &waiting))
}

/// A single node whose retention runs every 2 s, and the receipt of an erasure whose data is in its backup.
fn erased_in_a_backup(more: &[(&'static str, &'static str)]) -> (BackedUp, Value) {
    let settings = [SHORT_DAYS, &[("OUTLAST_BACKUP__VERIFY_INTERVAL", "2s")]].concat().leak();
    let node = BackedUp::start(1, with(settings, more));
    orders(&node.server, &format!("instance start unhandled --id a --input {}", compressible()));
    orders(&node.server, "instance terminate a --yes");
    run(&node.server, "backup create orders --snapshot");
    let receipt = orders(&node.server, "instance purge a --erase --yes");
    (node, receipt)
}

/// The objects with the marker once the receipt's date has passed, although the retention was lengthened meanwhile.
fn left_in_the_store(more: &[(&'static str, &'static str)]) -> Vec<PathBuf> {
    let (BackedUp { server, store, scratch: _scratch, .. }, receipt) = erased_in_a_backup(more);
    keep_days(&server, &store, 3_650);
    let time = |text: &Value| text.as_str().and_then(|it| it.parse::<jiff::Timestamp>().ok());
    let verified = |status: &Value| time(&status["hubs"][0]["verification"]["at"]);
    // Retention runs between two verifications.
    let mut after = time(&receipt["backup_until"]);
    assert!(after.is_some(), "{receipt}");
    for _ in 0..2 {
        after = verified(&server.poll_json(&words("backup status orders"), |it| verified(it) > after));
    }
    holders(&[&store])
}

#[test]
fn retention_keeps_the_date_of_the_receipt() {
    assert_eq!(left_in_the_store(&[]), Vec::<PathBuf>::new());
}

/// Runs commands that end the uploads to a store. Its archive must lose the marker, and keep its last restore point.
fn assert_date_is_kept_after(leave: impl FnOnce(&Server, &Scratch)) {
    let (BackedUp { server, store, scratch, .. }, _) = erased_in_a_backup(&[]);
    leave(&server, &scratch);
    until_it_is(|| holders(&[&store]), Vec::is_empty);
    run(&server, &format!("hub restore orders --from {} --as copy --yes", file_url(&store)));
    assert_eq!(instances(&server, "copy"), ["first"]);
}

#[test]
fn retention_keeps_the_date_in_a_store_that_the_backup_has_left() {
    assert_date_is_kept_after(|server, scratch| keep_days(server, &scratch.join("moved"), 30));
}

#[test]
fn retention_keeps_the_date_after_the_hub_is_removed() {
    assert_date_is_kept_after(|server, _| {
        run(server, "hub delete orders --yes");
        run(server, "hub remove orders --confirm orders");
    });
}

#[test]
fn a_hub_cannot_leave_its_store_until_an_erasure_has_reached_it() {
    let BackedUp { server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    // The erasure cannot write its record below a file.
    std::fs::write(store.join("erasures"), "").unwrap();
    let begun =
        call(&server, None, "POST /api/v1/hubs/orders/erasures", Some(json!({ "instances": ["gone"] })));
    assert_eq!(begun["state"], "removing", "{begun}");
    let moving = format!("backup enable orders --to {}", file_url(&scratch.join("moved")));
    for command in
        [&moving, "backup disable orders --yes --allow-incomplete-backup", "hub delete orders --yes"]
    {
        refused(&server, command, "an erasure has not reached the backup");
    }

    std::fs::remove_file(store.join("erasures")).unwrap();
    server.poll_json(&words("--hub orders instance erasures"), |it| it["erasures"][0]["state"] == "done");
    run(&server, &moving);
}

#[test]
fn a_prefix_erases_scheduled_signals_and_a_rewound_parent_keeps_its_child() {
    let BackedUp { server, scratch, .. } = BackedUp::start(2, FREQUENT);
    let _worker = Program::start(python("erasure.py").arg(server.grpc()));
    orders(&server, &format!("entity call @cart@ann-1 put --data {}", compressible()));
    let set = orders(&server, "entity delete --prefix @cart@ann --erase --dry-run")["set"].take();
    for id in ["@cart@ann-2", "@cart@bob"] {
        let data = if id.contains("ann") { compressible() } else { "7".to_owned() };
        orders(&server, &format!("entity signal {id} put --data {data} --at 2100-01-01T00:00Z"));
    }
    let previewed = json!({ "entity_prefix": "@cart@ann", "set": set });
    let problem = call(&server, None, "POST /api/v1/hubs/orders/erasures", Some(previewed));
    assert!(problem.to_string().contains("changed since its preview"), "{problem}");
    let receipt = orders(&server, "entity delete --prefix @cart@ann --erase --yes");
    assert_eq!((&receipt["entities"], &receipt["absent"]), (&json!(2), &json!(0)));
    assert_clean(&[&scratch.join("data")]);
    assert!(orders(&server, "entity signals @cart@bob").to_string().contains("2100-01-01"));
    refused(
        &server,
        "--hub orders entity delete --prefix @cart@ann --erase --yes",
        "no entity id starts with",
    );

    let has_failed =
        || server.poll_json(&words("--hub orders instance show b"), |it| it["status"] == "failed");
    orders(&server, "instance start declined_order --id b --input 7");
    has_failed();
    orders(&server, "instance rewind b --yes");
    has_failed();
    let output = refused(&server, "--hub orders instance purge b-invoice --erase --yes", "OL-6023");
    assert!(output.contains("erase it too"), "{output}");
}

#[test]
fn the_marker_is_found_if_any_step_of_the_erasure_is_skipped() {
    let is_in = |files: &[PathBuf], folder| files.iter().any(|it| it.parent().unwrap().ends_with(folder));
    let check = |bug: &'static str| match bug {
        "erasure-not-recorded" => left_on_the_node(bug).1.iter().any(|it| it.contains(MARKER)),
        "erased-rows-left-in-tables" => is_in(&left_on_the_node(bug).0, "tables"),
        "erased-entries-left-in-the-wal" => is_in(&left_on_the_node(bug).0, "log"),
        "erased-data-left-in-quarantine" => is_in(&left_on_the_node(bug).0, "quarantine"),
        _ => !left_in_the_store(&[("INJECT_SEEDED_BUG", bug)]).is_empty(),
    };
    for bug in archive::mutants::ERASURE {
        assert!(check(bug), "{bug}");
    }
}

#[test]
fn a_family_that_was_purged_before_its_erasure_returns_by_no_undo_restore_or_replay() {
    let BackedUp { mut server, first, scratch, .. } = BackedUp::start(2, FREQUENT);
    let (waiting, id) = (plant(&server), format!("order-{MARKER}"));
    let output = refused(&server, &format!("--hub orders instance purge {id}-ship --erase --yes"), "OL-6023");
    assert!(output.contains("erase it too"), "{output}");
    start(&server, "orders", "kept");
    orders(&server, "instance terminate kept --yes");
    orders(&server, &format!("instance purge {id} kept --recursive --yes"));
    until_it_is(|| instances(&server, "orders"), |it| *it == ["first"]);

    let receipt = orders(&server, &format!("instance purge {id} --erase --yes"));
    assert_eq!((&receipt["state"], &receipt["absent"]), (&json!("done"), &json!(1)));
    orders(&server, &format!("entity delete @cart@{MARKER} --erase --yes"));
    server.kill_and_restart();
    assert_eq!(field(&orders(&server, "instance erasures")["erasures"], "state"), ["done", "done"]);
    let diff = run(&server, &format!("backup diff orders --at {waiting}")).to_string();
    assert!(!diff.contains(&format!("{id}\"")) && !diff.contains(&format!("{id}-ship\"")), "{diff}");
    assert_eq!(orders(&server, &format!("instance restore --purged-since {first} --yes"))["restored"], 1);
    assert_eq!(instances(&server, "orders"), ["first", "kept"]);
    assert_eq!(restore_copy(&server, &waiting), ["first", "@cart@bob"]);

    run(&server, &format!("hub restore orders --at {first} --replace --yes"));
    run(&server, "hub thaw orders --yes");
    let replayed = server.outlast(&words("--quiet -o json backup replay orders --yes")).failed_with(1);
    let commands = &serde_json::from_str::<Value>(&replayed).unwrap()["commands"];
    assert_eq!(field(commands, "id"), ["@cart@bob", "kept", &format!("{id}-ship-ship")]);
    assert!(replayed.contains("erased with an ancestor"), "{replayed}");
    assert_clean(&[&scratch.join("data")]);
    let output = refused(&server, "--hub orders entity delete @cart@bob --erase --yes", "OL-6023");
    assert!(output.contains("outlast hub remove orders-replaced-"), "{output}");
}

#[test]
fn a_standby_erases_its_files_and_is_named_while_it_is_down() {
    let store = SharedStore::new();
    let [east, mut west] = ["east", "west"].map(|name| Server::start_with(&store.0.join(name), FREQUENT));
    store.link(&east, &west);
    plant(&east);
    until_it_is(
        || holders(&[&store.0.join("west")]),
        |it| it.iter().any(|it| it.extension().is_some_and(|it| it == "redb")),
    );
    assert_eq!(orders(&east, &format!("instance purge order-{MARKER} --erase --yes"))["state"], "done");
    refused(&west, "--hub orders instance erasures", "this cluster is the standby");
    west.stop();
    let receipt = orders(&east, &format!("entity delete @cart@{MARKER} --erase --yes"));
    assert_eq!(
        (&receipt["state"], &receipt["nodes_down"]),
        (&json!("awaiting_nodes"), &json!(["the standby"]))
    );

    west.restart();
    until_it_is(
        || field(&orders(&east, "instance erasures")["erasures"], "state"),
        |it| *it == ["done", "done"],
    );
    assert_clean(&[&store.0.join("west")]);
    run(&west, "link switchover orders --abort-after 2m");
    assert_eq!(field(&orders(&west, "entity list")["entities"], "id"), ["@cart@bob"]);
}
