//! Freezing a hub and replacing it in place, also across kills.

use super::*;
use crate::sites::receiver::Receiver;
use crate::until::until_it_is;

#[test]
fn a_replaced_hub_goes_back_and_the_old_one_can_be_undeleted() {
    let BackedUp { mut server, first, scratch: _scratch, .. } = BackedUp::start(2, FREQUENT);
    start(&server, "orders", "second");
    let second = create(&server, "orders");
    let preview =
        server.outlast(&words(&format!("hub restore orders --at {first} --replace --dry-run"))).succeeded();
    assert!(preview.contains("second"), "{preview}");
    assert_eq!(instances(&server, "orders"), ["first", "second"]);

    let receipt = run(&server, &format!("hub restore orders --at {first} --replace --yes"));
    run(&server, "hub thaw orders --yes");
    start(&server, "orders", "third");
    let old = format!("orders-replaced-{}", receipt["restores"][0]["id"]);
    run(&server, &format!("hub undelete {old}"));
    for _ in 0..2 {
        assert_eq!(
            [instances(&server, "orders"), instances(&server, &old)],
            [["first", "third"], ["first", "second"]]
        );
        refused(&server, &format!("--hub {old} instance start order"), "OL-6001");
        server.kill_and_restart();
    }
    // A time before the replacement is in the previous archive.
    run(&server, &format!("hub restore orders --at {second} --as undone --yes"));
    assert_eq!(instances(&server, "undone"), ["first", "second"]);
}

#[test]
fn a_restore_resumes_after_a_kill_and_a_cancelled_one_changes_nothing() {
    let BackedUp { mut server, first, store, scratch: _scratch } = BackedUp::start(2, FREQUENT);
    let page = &objects(&store, "pages")[0];
    let unblock = block_reads(page);
    let begin = |server: &Server| {
        let command =
            server.outlast(&words(&format!("hub restore orders --at {first} --replace --no-preview --yes")));
        let status =
            server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["freezes"][0].is_string());
        (command, status["hubs"][0]["freezes"][0].as_str().expect("a reason").replace("restore-", ""))
    };
    let (mut cancelled, id) = begin(&server);
    refused(&server, "hub thaw orders --yes", "OL-6011");
    run(&server, &format!("backup cancel {id}"));
    assert!(!cancelled.ended().success());
    start(&server, "orders", "second");

    let (resumed, _) = begin(&server);
    server.signal("STOP");
    unblock();
    server.kill_and_restart();
    resumed.succeeded();
    assert_eq!(instances(&server, "orders"), ["first"]);
}

#[test]
fn work_and_webhooks_resume_after_a_freeze() {
    let (scratch, mut receiver) = (Scratch::new(), Receiver::start());
    let webhook =
        [("HUB", "orders"), ("URL", receiver.url()), ("SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")];
    let webhook =
        webhook.map(|(key, value)| (&*format!("OUTLAST_EVENTS__MAIL__{key}").leak(), value.to_owned()));
    let server = Server::start_with(&scratch.join("data"), settings(webhook));
    run(&server, "hub create orders --partitions 3");
    let mut orders = Orders::place(&server, "orders");
    let acknowledged = orders.advance(6);
    run(&server, "hub freeze orders --yes");
    drop(orders);
    // `waiting_for` describes dispatch, which still notices that the worker has left.
    let stored = || {
        let mut listed = run(&server, "--hub orders instance list");
        listed["instances"].as_array_mut().unwrap().iter_mut().for_each(|it| it["waiting_for"] = Value::Null);
        listed
    };
    let frozen = stored();
    refused(&server, "--hub orders instance raise order-0 paid", "OL-6001");
    run(&server, &format!("backup enable orders --to {}", file_url(&scratch.join("store"))));
    create(&server, "orders");
    until_it_is(
        || server.metrics(),
        |all| all.iter().any(|it| it == r#"outlast_backup_rpo_seconds{hub="orders"} 0"#),
    );
    assert_eq!(stored(), frozen);

    run(&server, "hub thaw orders --yes");
    Orders::finish(&server, "orders", acknowledged);
    receiver.wait_for("order-0 completed", |it| {
        it["subject"] == "order-0" && it["type"] == "outlast.instance.completed"
    });
}

#[test]
fn a_copy_takes_the_current_placement_policy_of_its_original() {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), FREQUENT);
    let [first, second] = ["first", "second"].map(|it| file_url(&scratch.join(it)));
    run(&server, "hub create orders --partitions 1");
    run(&server, "hub place orders --invalid-domain /old --force");
    run(&server, &format!("backup enable orders --to {first}"));
    create(&server, "orders");
    run(&server, &format!("backup enable orders --to {second}"));
    run(&server, "hub place orders --invalid-domain /new --force");
    // A standalone node satisfies neither policy, so the plan names the one that it drops.
    let shown = run(&server, &format!("hub restore orders --from {first} --as copy --dry-run")).to_string();
    assert!(shown.contains("/new") && !shown.contains("/old"), "{shown}");
}
