//! Client-side encryption: enabling it on an existing archive, rotation, and clusters with the wrong key.

use super::*;
use crate::cluster::Cluster;
use crate::until::until_it_is;

const SECRET: &str = "qZ7kPw3XvJ9mT2yB";

fn write_keys(file: &Path, digits: &[&str]) {
    replace_file(file, &Vec::from_iter(digits.iter().map(|it| it.repeat(64))).join("\n"));
}

/// Creates a key file, and returns the setting that names it.
pub(super) fn key_file(file: &Path, digit: &str) -> (&'static str, String) {
    write_keys(file, &[digit]);
    ("OUTLAST_BACKUP__ENCRYPTION_KEY_FILE", file.display().to_string())
}

fn key_id(server: &Server) -> String {
    let status =
        server.poll_json(&words("backup status orders"), |it| it["hubs"][0]["encryption_key"].is_string());
    status["hubs"][0]["encryption_key"].as_str().expect("a text").to_owned()
}

#[test]
fn a_new_location_is_refused_while_the_nodes_have_different_keys() {
    let scratch = Scratch::new();
    let mut cluster = Cluster::of_three_with(settings([key_file(&scratch.join("keys"), "a")]));
    let enable = format!("backup enable default --to {}", file_url(&scratch.join("store")));
    let other = scratch.join("other-keys");
    for stray in [settings([]), settings([key_file(&other, "b")])] {
        cluster.kill(2);
        cluster.nodes[2].settings = stray;
        cluster.start_again(2);
        cluster.has_leaders();
        refused(cluster.nodes[0].server(), &enable, "encryption_key_file on n3 does not hold");
        refused(cluster.nodes[2].server(), &enable, "OL-6040");
    }
    write_keys(&other, &["a"]);
    run(cluster.nodes[2].server(), &enable);
    create(cluster.nodes[0].server(), "default");
}

#[track_caller]
fn assert_hidden(store: &Path, text: &str) {
    Program::start(Command::new("grep").args(["-r", text]).arg(store)).failed_with(1);
}

#[test]
fn nodes_without_the_key_upload_no_plaintext_while_the_one_with_it_is_down() {
    let scratch = Scratch::new();
    let mut cluster = Cluster::of_three_with(FREQUENT);
    let (store, new) = (scratch.join("store"), scratch.join("new"));
    cluster.has_leaders();
    run(cluster.nodes[0].server(), "hub create orders --partitions 1");
    run(cluster.nodes[0].server(), &format!("backup enable orders --to {}", file_url(&store)));
    create(cluster.nodes[0].server(), "orders");
    cluster.kill(2);
    cluster.nodes[2].settings = settings([key_file(&scratch.join("keys"), "a")]);
    cluster.start_again(2);
    until_it_is(|| cluster.nodes[2].log(), |log| log.contains("the cluster now encrypts its backups"));
    for node in &cluster.nodes[..2] {
        wait_for_problem(node.server(), &json!("OL-6040"));
    }
    cluster.kill(2);

    let (server, enable) = (
        cluster.nodes[0].server(),
        format!("backup enable orders --to {} --allow-incomplete-backup", file_url(&new)),
    );
    start(server, "orders", SECRET);
    refused(server, "backup create orders", "OL-6040");
    refused(server, &enable, "n3 does not respond");
    assert_hidden(&store, SECRET);
    assert!(!new.exists());
}

#[test]
fn encryption_outlasts_the_key_records_and_the_setting_until_an_operator_ends_it() {
    let scratch = Scratch::new();
    let BackedUp { mut server, store, scratch: node, .. } =
        BackedUp::start(1, settings([key_file(&scratch.join("keys"), "a")]));
    server.stop();
    std::fs::remove_dir_all(store.join("keys")).unwrap();
    let mut server = Server::start_with(&node.join("data"), FREQUENT);
    start(&server, "orders", SECRET);
    refused(&server, "backup create orders", "OL-6040");
    assert_hidden(&store, SECRET);
    server.stop();
    std::fs::remove_dir_all(&store).unwrap();
    server.restart();
    refused(&server, "backup create orders --new-store", "OL-6040");
    assert!(!store.exists());

    let enable =
        format!("backup enable orders --to {} --allow-incomplete-backup", file_url(&scratch.join("new")));
    assert!(
        run(&server, &format!("{enable} --dry-run"))["warnings"]
            .to_string()
            .contains("encryption of backups ends")
    );
    assert!(run(&server, &enable)["warnings"].to_string().contains("no longer encrypted"));
    create(&server, "orders");
    assert!(run(&server, "audit list").to_string().contains("end-backup-encryption"));
    wait_for_problem(&server, &Value::Null);
    assert_eq!(run(&server, "backup verify orders")["instances"], 2);
}

#[test]
fn a_standby_without_the_key_reports_that_before_it_is_promoted() {
    let scratch = Scratch::new();
    let keyed = settings([key_file(&scratch.join("keys"), "a")]);
    let BackedUp { server: owner, store, scratch: _node, .. } = BackedUp::start(1, keyed);
    let mut standby = Server::start_with(&scratch.join("standby"), keyed);
    run(&standby, &format!("link create orders --from {}", file_url(&store)));
    linked::wait_until_ready(&standby, "standby");
    standby.stop();
    let mut standby = Server::start_with(&scratch.join("standby"), FREQUENT);
    until_it_is(|| standby.status()["warnings"].to_string(), |it| it.contains("OL-6040"));
    let link = standby.poll_json(&words("link status orders"), |it| it["complete_through"].is_string());
    assert_eq!([&link["state"], &link["problem"]["code"]], ["syncing", "OL-6040"]);
    refused(&standby, "link switchover orders --yes", "encryption_key_file");
    let link = owner.poll_json(&words("link status orders"), |it| it["problem"]["code"] == "OL-6040");
    assert_eq!(link["state"], "syncing");

    standby.stop();
    let standby = Server::start_with(&scratch.join("standby"), keyed);
    linked::wait_until_ready(&standby, "standby");
    linked::wait_until_ready(&owner, "owner");
}

#[test]
fn an_archive_is_encrypted_and_rotated_and_only_its_key_restores_it() {
    let BackedUp { mut server, store, scratch, .. } = BackedUp::start(1, FREQUENT);
    server.stop();
    let (keys, other_keys, url) = (scratch.join("keys"), scratch.join("other-keys"), file_url(&store));
    let server = Server::start_with(&scratch.join("data"), settings([key_file(&keys, "a")]));
    start(&server, "orders", SECRET);
    create(&server, "orders");
    let retired = key_id(&server);

    write_keys(&keys, &["b"]);
    start(&server, "orders", "second");
    assert!(refused(&server, "backup create orders", "OL-6040").contains(&retired));
    refused(&server, "backup verify orders", "OL-6040");
    wait_for_problem(&server, &json!("OL-6040"));
    write_keys(&keys, &["b", "a"]);
    wait_for_problem(&server, &Value::Null);
    create(&server, "orders");
    assert_ne!(key_id(&server), retired);
    assert_eq!(objects(&store, "snapshots").len(), 1, "a wrong key is not healed like damage");
    write_keys(&keys, &["b"]);
    std::fs::rename(store.join("keys"), scratch.join("lost")).unwrap();
    until_it_is(|| store.join("keys").join(format!("{:020}", 1)).exists(), |exists| *exists);
    server.kill();
    assert_hidden(&store, SECRET);

    let other = Server::start_with(&scratch.join("other"), settings([key_file(&other_keys, "a")]));
    for command in [
        "cluster restore --yes",
        "hub restore orders --as copy --yes",
        "backup list orders",
        "link create orders",
    ] {
        refused(&other, &format!("{command} --from {url}"), "OL-6040");
    }
    refused(&other, &format!("backup enable --default --to {url}"), "OL-6040");
    write_keys(&other_keys, &["b"]);
    run(&other, &format!("cluster restore --from {url} --yes"));
    assert_eq!(instances(&other, "orders"), ["first", SECRET, "second"]);
}

#[test]
fn a_backup_starts_in_a_bucket_only_with_a_key_or_a_waiver() {
    let (bucket, scratch) = (Bucket::start(), Scratch::new());
    let server = start_on(&bucket, &scratch, "node", &[("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "false")]);
    run(&server, "hub create orders --partitions 1");
    let file = scratch.join("cluster.toml");
    let apply = |backup: &str| {
        replace_file(&file, &format!("hubs.orders.backup = {{ {backup} }}"));
        format!("cluster apply {}", file.display())
    };
    for scope in ["orders", "orders --dry-run", "--default"] {
        refused(&server, &format!("backup enable {scope} --to s3://bucket"), "OL-6260");
    }
    refused(&server, &apply("to = 's3://bucket'"), "OL-6260");
    run(&server, &apply("to = 's3://bucket', allow_unencrypted = true"));
    refused(&server, "backup create orders", "OL-6010");

    run(&server, "backup enable orders --to s3://bucket --allow-unencrypted");
    run(&server, "backup enable orders --to s3://bucket --keep 30d");
    run(&server, &apply("to = 's3://bucket'"));
    create(&server, "orders");
    refused(&server, "backup enable orders --to s3://other", "OL-6260");
}
