//! From `backup enable` to a new cluster that finishes every order, for each kind of store.

use super::*;
use crate::stores::Store;

fn survives_the_loss_of_all_data(url: &str, settings: Settings) {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("old"), settings);
    run(&server, "hub create orders --partitions 3");
    let mut orders = Orders::place(&server, "orders");
    orders.advance(4);
    run(&server, &format!("backup enable orders --to {url}"));
    let early = orders.advance(4);
    let at = create(&server, "orders");
    orders.advance(4);
    run(&server, "backup verify orders");
    run(&server, &format!("hub restore orders --at {at} --as earlier --yes"));
    let late = orders.advance(4);
    create(&server, "orders");
    drop(orders);

    refused(&server, "--hub earlier instance start order", "OL-6001");
    run(&server, "hub thaw earlier --yes");
    assert!(Orders::finish(&server, "earlier", early) < late, "later orders are not in the earlier cut");

    server.kill();
    std::fs::remove_dir_all(scratch.join("old")).expect("the data directory can be removed");
    let mut server = Server::start_with(&scratch.join("new"), settings);
    run(&server, &format!("cluster restore --from {url} --skip earlier --yes"));
    run(&server, "hub thaw orders --yes");
    server.kill_and_restart();
    let finished = Orders::finish(&server, "orders", late);
    create(&server, "orders");
    assert_eq!(run(&server, "backup verify orders")["instances"], 2 * finished + 1);
}

#[test]
fn orders_are_restored_from_a_directory() {
    let store = Scratch::new();
    survives_the_loss_of_all_data(&file_url(&store.join("my backups")), FREQUENT);
}

#[test]
fn orders_are_restored_from_s3() {
    let store = Store::s3();
    let access = store.credentials().into_iter().chain([
        ("AWS_ENDPOINT", store.endpoint()),
        ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true".to_owned()),
    ]);
    survives_the_loss_of_all_data(&format!("{}/prod/eu", store.url()), settings(access));
}

#[test]
fn orders_are_restored_from_an_encrypted_backup_in_azure_blob_storage() {
    let (store, scratch) = (Store::azure(), Scratch::new());
    let [(_, account), (_, key)] = store.credentials();
    let connection = format!("AccountName={account};AccountKey={key};BlobEndpoint={};", store.endpoint());
    let access =
        [("AZURE_STORAGE_CONNECTION_STRING", connection), encryption::key_file(&scratch.join("keys"), "a")];
    survives_the_loss_of_all_data(&store.url(), settings(access));
}

#[test]
fn a_source_that_returns_is_frozen_and_the_next_restore_follows_its_successor() {
    let BackedUp { server: mut source, store, scratch, .. } = BackedUp::start(2, FREQUENT);
    let restore = format!("cluster restore --from {} --yes", file_url(&store));
    refused(&source, &restore, "OL-6011");
    source.stop();
    let [successor, rehearsal] =
        ["successor", "rehearsal"].map(|name| Server::start_with(&scratch.join(name), FREQUENT));
    run(&rehearsal, &restore);
    run(&successor, &restore);
    run(&successor, &restore);
    run(&successor, "hub thaw orders --yes");
    refused(&rehearsal, "hub thaw orders --yes", "OL-6016");
    start(&successor, "orders", "second");
    create(&successor, "orders");

    source.restart();
    wait_for_problem(&source, &json!("OL-6016"));
    // Its lineage is below the successor's, which force does not change.
    let output = refused(&source, "hub thaw orders --yes --force", "OL-6016");
    assert!(output.contains("outlast hub restore orders --replace"), "{output}");

    successor.kill();
    let third = Server::start_with(&scratch.join("third"), FREQUENT);
    run(&third, &restore);
    assert_eq!(instances(&third, "orders"), ["first", "second"]);
}

#[test]
fn a_cluster_restore_leaves_out_a_hub_without_a_backup_only_if_it_is_named() {
    let scratch = Scratch::new();
    let (server, url) =
        (Server::start_with(&scratch.join("old"), FREQUENT), file_url(&scratch.join("store")));
    run(&server, "hub create billing --partitions 1");
    back_up(&server, 1, &url);
    server.kill();
    let new = Server::start(&scratch.join("new"));
    let restore = format!("cluster restore --from {url} --yes");
    let output = new.outlast(&words(&restore)).failed_with(1);
    assert!(output.contains("OL-6261") && output.contains("pass --skip billing"), "{output}");
    refused(&new, "hub show orders", "OL-2001");
    run(&new, &format!("{restore} --skip billing"));
    assert_eq!(instances(&new, "orders"), ["first"]);
}

#[test]
fn the_cluster_default_covers_old_and_new_hubs_and_they_restore_to_one_time() {
    let scratch = Scratch::new();
    let server = Server::start_with(&scratch.join("data"), FREQUENT);
    run(&server, "hub create old --partitions 1");
    refused(&server, "backup create old", "OL-6010");
    run(&server, &format!("backup enable --default --to {}", file_url(&scratch.join("store"))));
    run(&server, "hub create new --partitions 1");
    let [_, at] = ["old", "new"].map(|hub| {
        start(&server, hub, "before");
        create(&server, hub)
    });
    for hub in ["old", "new"] {
        start(&server, hub, "after");
    }
    run(&server, &format!("hub restore old new --at {at} --replace --yes"));
    assert_eq!(["old", "new"].map(|hub| instances(&server, hub)), [["before"], ["before"]]);
}
