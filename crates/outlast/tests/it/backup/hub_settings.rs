//! A hub's own retention and webhook subscriptions: on running nodes, and after a restore or a failover.

use super::encryption::key_file;
use super::linked::{SharedStore, wait_until_ready};
use super::*;
use crate::cluster::Cluster;
use crate::guards::plan;
use crate::sites::receiver::Receiver;
use crate::until::until_it_is;

pub(crate) const KEY: &[u8] = b"twenty-four bytes of key";
const SECRET: &str = "whsec_dHdlbnR5LWZvdXIgYnl0ZXMgb2Yga2V5";

/// Settings under which an hour of retention lasts a second, and whose secrets directory has the file `mail`.
pub(crate) fn with_secret(scratch: &Scratch, more: &[(&'static str, &str)]) -> Settings {
    let directory = scratch.join("secrets");
    std::fs::create_dir_all(&directory).unwrap();
    replace_file(&directory.join("mail"), &format!("{SECRET}\n"));
    let directory = directory.display().to_string();
    let own = [
        ("OUTLAST_EVENTS__SECRETS_DIR", directory.as_str()),
        ("OUTLAST_FAULTS__ENABLED", "true"),
        ("OUTLAST_FAULTS__RETENTION_SPEEDUP", "3600"),
        ("OUTLAST_WORK__TERMINATION_WAIT", "0s"),
    ];
    settings(own.iter().chain(more).map(|(name, value)| (*name, (*value).to_owned())))
}

pub(crate) fn subscribe(server: &Server, hub: &str, receiver: &Receiver) {
    let command = format!("--hub {hub} events subscribe mail --url {} --secret-file mail", receiver.url());
    assert_eq!(run(server, &command)["active"], true);
}

fn finish(server: &Server, hub: &str, id: &str) {
    start(server, hub, id);
    run(server, &format!("--hub {hub} instance terminate {id} --yes"));
}

fn wait_for_event(receiver: &mut Receiver, kind: &str, id: &str) {
    let kind = format!("outlast.instance.{kind}");
    receiver.wait_for(&format!("{kind} of {id}"), |it| it["type"] == kind && it["subject"] == id);
}

/// Finishes an instance, and waits until retention has purged it and the receiver knows.
pub(crate) fn check_both(server: &Server, receiver: &mut Receiver, id: &str) {
    finish(server, "orders", id);
    wait_for_event(receiver, "started", id);
    wait_for_event(receiver, "purged", id);
    assert!(!instances(server, "orders").iter().any(|it| it == id));
}

fn wait_until_feed_is_off(server: &Server, hub: &str) {
    let list = || {
        let mut program = server.outlast(&["--hub", hub, "events", "subscriptions"]);
        (program.ended(), program.so_far()).1
    };
    until_it_is(list, |output| output.contains("OL-2050"));
}

fn assert_no_secret(path: &Path) {
    if path.is_dir() {
        std::fs::read_dir(path).unwrap().for_each(|entry| assert_no_secret(&entry.unwrap().path()));
    } else if let Ok(bytes) = std::fs::read(path) {
        let has = |text: &[u8]| bytes.windows(text.len()).any(|it| it == text);
        assert!(!has(KEY) && !has(&SECRET.as_bytes()[6..]), "{}", path.display());
    }
}

/// Fails if an object holds the URL, compressed or not. Returns the number of plaintext objects.
fn assert_no_url(path: &Path, url: &str) -> usize {
    if path.is_dir() {
        return std::fs::read_dir(path)
            .unwrap()
            .map(|entry| assert_no_url(&entry.unwrap().path(), url))
            .sum();
    }
    let stored = std::fs::read(path).unwrap_or_default();
    // See `archive::frame` for the header.
    let body =
        stored.split_at_checked(44).filter(|(header, _)| header[32..36] == [0, 0, 0, 1]).and_then(|it| {
            let length = u32::from_be_bytes(it.0[40..].try_into().unwrap());
            lz4_flex::block::decompress(it.1, length as usize).ok()
        });
    for bytes in body.iter().chain([&stored]) {
        assert!(!bytes.windows(url.len()).any(|it| it == url.as_bytes()), "{}", path.display());
    }
    usize::from(body.is_some())
}

/// Like [`with_secret`], with a key for the backups.
fn encrypted(scratch: &Scratch) -> Settings {
    let (setting, file) = key_file(&scratch.join("key"), "1");
    with_secret(scratch, &[(setting, &file)])
}

#[test]
fn retention_and_webhooks_need_no_restart_and_survive_the_loss_of_the_cluster() {
    let (scratch, mut receiver) = (Scratch::new(), Receiver::verifying(KEY));
    let (settings, url) = (encrypted(&scratch), file_url(&scratch.join("store")));
    let mut cluster = Cluster::of_three_with(settings);
    let server = cluster.nodes[1].server();
    run(server, "hub create orders --partitions 3");
    run(server, &format!("backup enable orders --to {url} --keep 3650d"));
    finish(server, "orders", "old");
    server.poll_json(&words("hub retention orders 1h --dry-run"), |it| it["expired"] == 1);
    refused(server, "hub retention orders 1h", "(1 now)");
    assert_eq!(instances(server, "orders"), ["old"]);

    subscribe(server, "orders", &receiver);
    let page = format!("--url {} --secret-file mail --types node_down", receiver.url());
    run(server, &format!("--hub orders events subscribe page {page}"));
    run(server, "hub retention orders 1h --yes");
    wait_for_event(&mut receiver, "purged", "old");
    for id in ["a", "b", "c", "d"] {
        check_both(cluster.nodes[2].server(), &mut receiver, id);
    }
    create(server, "orders");
    cluster.kill(2);
    receiver.wait_for("node_down", |it| it["type"] == "outlast.node.down");
    drop(cluster);
    assert_no_secret(&scratch.join("store"));
    assert!(assert_no_url(&scratch.join("store"), receiver.url()) > 0);

    // The new node lacks the secret at first.
    std::fs::rename(scratch.join("secrets/mail"), scratch.join("mail")).unwrap();
    let mut server = Server::start_with(&scratch.join("new"), settings);
    run(&server, &format!("cluster restore --from {url} --skip default --skip attic --yes"));
    run(&server, "hub thaw orders --yes");
    start(&server, "orders", "waiting");
    until_it_is(
        || server.status().to_string(),
        |it| it.contains("OL-3024") && it.contains("events.secrets_dir"),
    );
    std::fs::rename(scratch.join("mail"), scratch.join("secrets/mail")).unwrap();
    wait_for_event(&mut receiver, "started", "waiting");
    check_both(&server, &mut receiver, "restored");
    let shown = [run(&server, "audit list"), run(&server, "--hub orders events subscriptions")];
    assert!(!format!("{shown:?}{}", server.log()).contains(&SECRET[6..]));

    for name in ["mail", "page"] {
        run(&server, &format!("--hub orders events unsubscribe {name} --yes"));
    }
    wait_until_feed_is_off(&server, "orders");
}

#[test]
fn a_standby_takes_the_settings_over_and_a_copy_or_rehearsal_posts_nothing() {
    let (store, mut receiver) = (SharedStore::new(), Receiver::verifying(KEY));
    let settings = encrypted(&store.0);
    let [east, west, lab] = ["east", "west", "lab"].map(|it| Server::start_with(&store.0.join(it), settings));
    store.link(&east, &west);
    run(&east, &format!("backup enable orders --to {} --keep 3650d", store.url()));
    subscribe(&east, "orders", &receiver);
    run(&east, "hub retention orders 1h --yes");
    wait_until_ready(&west, "standby");
    run(&west, "link switchover orders --abort-after 2m");
    check_both(&west, &mut receiver, "moved");

    create(&west, "orders");
    run(&west, "hub restore orders --as copy --yes");
    run(&lab, &format!("hub restore orders --from {} --as orders --rehearsal --yes", store.url()));
    for (server, hub) in [(&west, "copy"), (&lab, "orders")] {
        run(server, &format!("hub thaw {hub} --yes"));
        wait_until_feed_is_off(server, hub);
        assert_eq!(run(server, &format!("hub retention {hub}"))["retention"], "1h");
    }
    let again = format!("--hub orders events subscribe mail --url {} --secret-file mail", receiver.url());
    refused(&lab, &again, "rehearsal");
    assert!(assert_no_url(&store.0.join("up"), receiver.url()) > 0);
}

#[test]
fn subscriptions_survive_a_failover_without_the_store_and_a_restore_from_it() {
    let (store, mut receiver) = (SharedStore::new(), Receiver::verifying(KEY));
    let settings = encrypted(&store.0);
    let [east, mut west, lab] =
        ["east", "west", "lab"].map(|it| Server::start_with(&store.0.join(it), settings));
    run(&east, "hub create orders --partitions 2");
    subscribe(&east, "orders", &receiver);
    run(&east, &format!("backup enable orders --to {}", store.url()));
    create(&east, "orders");
    run(&west, &format!("link create orders --from {}", store.url()));
    wait_until_ready(&west, "standby");
    store.set("down");
    drop(east);
    west.kill_and_restart();
    run(&west, "link failover orders --without-store --yes");
    start(&west, "orders", "promoted");
    wait_for_event(&mut receiver, "started", "promoted");
    drop(west);

    store.set("up");
    let restored = run(&lab, &format!("hub restore orders --from {} --as copy --yes", store.url()));
    assert!(restored.to_string().contains("Subscription mail stays with task hub orders"), "{restored}");
    assert!(assert_no_url(&store.0.join("up"), receiver.url()) > 0);
}

#[test]
fn a_cluster_file_overrides_the_node_settings_until_it_removes_its_own() {
    let (scratch, mut of_node, mut of_hub) =
        (Scratch::new(), Receiver::verifying(KEY), Receiver::verifying(KEY));
    let node = [
        ("OUTLAST_HUBS__RETENTION", "orders=1h"),
        ("OUTLAST_EVENTS__MAIL__HUB", "orders"),
        ("OUTLAST_EVENTS__MAIL__URL", of_node.url()),
        ("OUTLAST_EVENTS__MAIL__SECRET", SECRET),
    ];
    let server = Server::start_with(&scratch.join("data"), with_secret(&scratch, &node));
    let file = format!(
        "locked = true\n[hubs.orders]\npartitions = 1\nretention = 'forever'\n\
         subscriptions.mail = {{ url = '{}', secret_file = 'mail' }}",
        of_hub.url()
    );
    run(&server, &plan(&server, &scratch, &file));
    assert_eq!(run(&server, &plan(&server, &scratch, &file))["changes"], json!([]));
    finish(&server, "orders", "kept");
    wait_for_event(&mut of_hub, "terminated", "kept");
    assert_eq!(run(&server, "hub retention orders")["effective"], "forever");
    refused(&server, "hub retention orders 30d --yes", "OL-2080");
    refused(&server, "--hub orders events unsubscribe mail --yes", "OL-2080");
    server
        .poll_json(&words("--hub orders events subscriptions"), |it| it["subscriptions"][0]["waiting"] == 0);
    assert_eq!(instances(&server, "orders"), ["kept"]);

    run(&server, &plan(&server, &scratch, "[hubs.orders]\nsubscriptions.mail = {}"));
    run(&server, &plan(&server, &scratch, "[hubs.orders]\nretention = 'inherit'"));
    let (_, first) = of_node.wait_for("any event", |_| true);
    assert_eq!(first["type"], "outlast.instance.purged", "it continues where the hub's subscription ended");
}

#[test]
fn bad_settings_are_refused_without_quoting_a_secret() {
    let (scratch, receiver) = (Scratch::new(), Receiver::start());
    let server = Server::start_with(&scratch.join("data"), with_secret(&scratch, &[]));
    run(&server, "hub create orders --partitions 1");
    replace_file(&scratch.join("secrets/short"), "whsec_hunter2");
    let url = receiver.url();
    for (arguments, error) in [
        (String::new(), "secret_file is required"),
        (" --secret-file whsec_hunter2".to_owned(), "not a path or the secret itself"),
        (" --secret-file ../hunter2".to_owned(), "not a path or the secret itself"),
        (" --secret-file hunter2".to_owned(), "OL-2250"),
        (" --secret-file short".to_owned(), "OL-2250"),
        (" --header-file authorization=hunter2".to_owned(), "OL-2250"),
        (" --header-file host=mail".to_owned(), "Outlast sets itself"),
        ("?code=hunter2 --secret-file mail".to_owned(), "seems to hold a credential"),
        (" --secret-file mail --types ended".to_owned(), "allowed: started"),
    ] {
        let output =
            refused(&server, &format!("--hub orders events subscribe mail --url {url}{arguments}"), error);
        assert!(!output.contains("hunter2"), "{output}");
    }
    assert!(!run(&server, "audit list").to_string().contains("hunter2"));
    refused(&server, "--hub orders events unsubscribe mail --yes", "OL-2052");
    refused(&server, "hub retention orders 6m --yes", "at least 1h");
    assert_eq!(run(&server, "hub retention orders")["retention"], "inherit");

    // The node trusts local clients, but not its own webhooks.
    let own = format!("{}/api/v1/hubs/orders/freeze", server.http());
    run(&server, &format!("--hub orders events subscribe loop --url {own} --secret-file mail"));
    start(&server, "orders", "a");
    until_it_is(|| server.status().to_string(), |it| it.contains("answered 403"));
}
