//! Backup and restore through the CLI, against real nodes and local object stores.

mod after_backup;
mod clocks;
mod clustered;
mod copies;
mod damage;
mod directory;
mod disaster;
mod encryption;
mod erasure;
mod expiry;
mod history;
pub(crate) mod hub_settings;
mod last_upload;
mod linked;
mod linked_store_loss;
mod locations;
mod replace;
mod replay;
mod rollback;
mod store_faults;
mod transfers;
mod trusted_time;
mod undo;

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::model::store::Store as Bucket;
use crate::program::{Program, python};
use crate::scratch::Scratch;
use crate::server::{Server, Settings};

/// Uploads, heartbeats and checkpoints come often, so that short tests span many of them.
const FREQUENT: Settings =
    &[("OUTLAST_BACKUP__INTERVAL", "500ms"), ("OUTLAST_STORAGE__CHECKPOINT_INTERVAL", "1s")];

/// Uploads happen only on request.
const SELDOM: Settings = &[("OUTLAST_BACKUP__INTERVAL", "10m")];

fn settings(more: impl IntoIterator<Item = (&'static str, String)>) -> Settings {
    let more = more.into_iter().map(|(name, value)| (name, &*value.leak()));
    FREQUENT.iter().copied().chain(more).collect::<Vec<_>>().leak()
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Runs a command that must succeed, and returns its JSON.
pub(crate) fn run(server: &Server, command: &str) -> Value {
    server.run_json(&words(command))
}

/// Runs and confirms the `remedy` of a receipt's entry, split into words by a shell.
pub(crate) fn run_remedy(server: &Server, entry: &Value) -> Value {
    let line = format!("printf '%s\\n' {} --yes", entry["remedy"].as_str().expect("a remedy"));
    let split = Program::start(Command::new("sh").args(["-c", &line])).succeeded();
    server.run_json(&Vec::from_iter(split.lines().skip(1)))
}

/// Runs a command that must fail with an error code, and returns its output.
#[track_caller]
pub(crate) fn refused(server: &Server, command: &str, code: &str) -> String {
    let mut program = server.outlast(&words(command));
    let (status, output) = (program.ended(), program.so_far());
    assert!(
        !status.success() && output.contains(code),
        "`{command}` should fail with {code}: {status}\n{output}"
    );
    output
}

pub(crate) fn file_url(directory: &Path) -> String {
    format!("file://{}", directory.display()).replace(' ', "%20")
}

/// Makes everything acknowledged so far restorable. Returns the restore point.
fn create(server: &Server, hub: &str) -> String {
    run(server, &format!("backup create {hub}"))["at"].as_str().expect("a restore point").to_owned()
}

pub(crate) fn start(server: &Server, hub: &str, id: &str) {
    run(server, &format!("--hub {hub} instance start unhandled --id {id}"));
}

fn field(list: &Value, name: &str) -> Vec<String> {
    let items = list.as_array().expect("a list").iter();
    let mut values: Vec<String> = items.map(|item| item[name].as_str().expect("a text").to_owned()).collect();
    values.sort();
    values
}

pub(crate) fn instances(server: &Server, hub: &str) -> Vec<String> {
    field(&run(server, &format!("--hub {hub} instance list"))["instances"], "id")
}

fn wait_for_problem(server: &Server, code: &Value) {
    server.poll_json(&words("backup status orders"), |it| {
        it["hubs"][0].is_object() && it["hubs"][0]["problem"]["code"] == *code
    });
}

/// Checks that a previous owner refuses writes already, as it must once a takeover has returned.
#[track_caller]
fn assert_fenced(server: &Server) {
    refused(server, "--hub orders instance start unhandled", "OL-6");
    wait_for_problem(server, &json!("OL-6016"));
}

/// The objects in a folder of the first archive's partition 0, oldest first.
fn objects(store: &Path, folder: &str) -> Vec<PathBuf> {
    let list = |directory: PathBuf| {
        let entries = std::fs::read_dir(directory).expect("the folder exists");
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("it is readable").path()).collect();
        paths.sort();
        paths
    };
    list(list(store.join("data"))[0].join("1/0").join(folder))
}

/// A running node never sees the file half written.
pub(crate) fn replace_file(file: &Path, text: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, file)).expect("the directory is writable");
}

/// Replaces an object by a named pipe, on which a reader blocks. The returned function puts the object back.
fn block_reads(object: &Path) -> impl FnOnce() {
    let content = std::fs::read(object).expect("the object exists");
    std::fs::remove_file(object).expect("it can be removed");
    Program::start(Command::new("mkfifo").arg(object)).succeeded();
    move || {
        std::fs::remove_file(object).expect("the pipe can be removed");
        std::fs::write(object, content).expect("the object can be written");
    }
}

fn own_archive(server: &Server) -> String {
    run(server, "backup status orders")["hubs"][0]["archive"].as_str().expect("an archive id").to_owned()
}

/// The settings of a node that the bucket knows by `name`.
fn access_to(bucket: &Bucket, name: &str) -> Settings {
    let endpoint = format!("http://{}", bucket.address);
    let access = [
        ("AWS_ENDPOINT", &*endpoint),
        ("OUTLAST_BACKUP__ALLOW_UNENCRYPTED", "true"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_USER_AGENT", name),
    ];
    settings(access.map(|(key, value)| (key, value.to_owned())))
}

/// Starts a node that the bucket knows by the name of its data directory.
fn start_on(bucket: &Bucket, scratch: &Scratch, name: &str, more: Settings) -> Server {
    Server::start_with(&scratch.join(name), [access_to(bucket, name), more].concat().leak())
}

/// Creates the hub `orders` with the instance `first`. Returns its restore point.
fn back_up(server: &Server, partitions: u32, url: &str) -> String {
    run(server, &format!("hub create orders --partitions {partitions}"));
    start(server, "orders", "first");
    run(server, &format!("backup enable orders --to {url}"));
    create(server, "orders")
}

/// One node whose hub `orders` has the instance `first` and is backed up to a directory.
struct BackedUp {
    server: Server,
    store: PathBuf,
    /// A restore point with just that instance.
    first: String,
    scratch: Scratch,
}

impl BackedUp {
    fn start(partitions: u32, settings: Settings) -> Self {
        let scratch = Scratch::new();
        let (server, store) = (Server::start_with(&scratch.join("data"), settings), scratch.join("store"));
        Self { first: back_up(&server, partitions, &file_url(&store)), server, store, scratch }
    }
}

/// A Python client and worker that place orders until they are dropped.
pub(crate) struct Orders(Program);

impl Orders {
    pub(crate) fn place(server: &Server, hub: &str) -> Self {
        Self(Program::start(python("backup_orders.py").args(["place", &server.grpc(), hub])))
    }

    /// Waits for `more` orders, and returns how many are acknowledged at least.
    pub(crate) fn advance(&mut self, more: usize) -> usize {
        let count = self.0.so_far().lines().filter(|line| line.starts_with("acknowledged")).count() + more;
        self.0.wait_for_lines(count, "acknowledged");
        count
    }

    /// Finishes all orders of a hub, which must include the first `acknowledged`. Returns how many there are.
    pub(crate) fn finish(server: &Server, hub: &str, acknowledged: usize) -> usize {
        let mut program = Program::start(python("backup_orders.py").args(["finish", &server.grpc(), hub]));
        let verdict = program.wait_for("the verdict", |line| serde_json::from_str::<Value>(line).ok());
        let orders = verdict["orders"].as_array().expect("a list");
        assert!((0..acknowledged).all(|number| orders.contains(&json!(number))), "{acknowledged}: {verdict}");
        // Every order moved exactly one item, under the locks.
        let count = i64::try_from(orders.len()).expect("few orders");
        let expected = json!({"orders": orders, "intact": true, "sold": Vec::from_iter(1..=count), "totals": [-count, count]});
        assert_eq!(verdict, expected);
        orders.len()
    }
}
