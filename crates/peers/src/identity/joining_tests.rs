//! Tests of cluster creation and joining, over real sockets and on disks that can lose power.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::id::NodeId;
use platform::fault::{Restart, SimClock, SimDisk, SimEntropy};
use platform::{Disk, Mode};
use runtime::observe::codes::{self, Code};
use runtime::transport::cluster_version::ClusterVersion;
use tokio::net::TcpListener;

use super::admission::{AdmissionRequest, Admitted, Joins, NodeAdmitter};
use super::bootstrap::found;
use super::files::{Files, NodeRecord};
use super::joining::{JoinProperties, join, move_to};
use super::tokens::{JoinToken, make};
use crate::Refusal;
use crate::net::testing::{NOW, RecordingHandler, SILENCE_MAX, clock};
use crate::net::{Connector, Sessions, Settings, Start};

const DATA: &str = "/data";
const HOUR: Duration = Duration::from_secs(3_600);

/// Assigns ids from 2, idempotently. Rejects the name "taken".
#[derive(Debug, Default)]
pub(super) struct Catalog(Mutex<Vec<AdmissionRequest>>);

impl NodeAdmitter for Catalog {
    fn admit(&self, request: AdmissionRequest) -> Admitted<'_> {
        Box::pin(async move {
            if request.name == "taken" {
                return Err(Refusal::new(&codes::JOIN_REFUSED, "the name is taken"));
            }
            let mut all = self.0.lock().unwrap();
            let at = all.iter().position(|known| known.join == request.join).unwrap_or_else(|| {
                all.push(request);
                all.len() - 1
            });
            Ok(NodeId(u64::try_from(at).unwrap() + 2))
        })
    }
}

struct First {
    files: Files,
    kept: NodeRecord,
    catalog: Arc<Catalog>,
    sessions: Arc<Sessions>,
}

fn files(disk: &SimDisk) -> Files {
    Files::new(Arc::new(disk.clone()), Path::new(DATA))
}

fn empty(seed: u64) -> (SimDisk, Files) {
    let disk = SimDisk::new(seed);
    let files = files(&disk);
    (disk, files)
}

async fn first(seed: u64) -> First {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (_, files) = empty(seed);
    let kept = found(&files, "a", &address, NOW, &SimEntropy::new(seed)).unwrap();
    let catalog = Arc::new(Catalog::default());
    let joins = Joins::new(files.clone(), kept.clone(), catalog.clone(), clock()).unwrap();
    let sessions =
        start(&files, &kept, listener, Some(Arc::new(joins)), Arc::new(RecordingHandler::default()));
    First { files, kept, catalog, sessions }
}

fn start(
    files: &Files,
    kept: &NodeRecord,
    listener: TcpListener,
    joins: Option<Arc<dyn crate::net::JoinHandler>>,
    handler: Arc<RecordingHandler>,
) -> Arc<Sessions> {
    let start = Start {
        expelled: Vec::new(),
        cluster_version: ClusterVersion::not_yet(),
        identity: Arc::new(files.identity(kept).unwrap()),
        incarnation: kept.node.0,
        listener,
        handler,
        settings: Settings { silence_max: SILENCE_MAX },
        way: Connector::default(),
        joins,
        clock: clock(),
        entropy: Arc::new(SimEntropy::new(kept.node.0)),
        sent: Default::default(),
    };
    Sessions::start(start).unwrap()
}

fn token(first: &First, seed: u64) -> JoinToken {
    make(&first.files, HOUR, NOW, &SimEntropy::new(seed)).unwrap()
}

pub(super) fn wanted(name: &str) -> JoinProperties {
    JoinProperties {
        name: name.to_owned(),
        address: "127.0.0.1:4003".to_owned(),
        ..JoinProperties::default()
    }
}

async fn check_refused(files: &Files, token: &JoinToken, name: &str, code: &Code) -> Refusal {
    let refusal =
        join(files, token, wanted(name), &Connector::default(), clock()).await.expect_err("refused");
    assert_eq!(refusal.code.id, code.id, "{refusal}");
    refusal
}

#[tokio::test]
async fn a_node_joins_with_a_token_and_has_a_session_at_once() {
    let first = first(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (disk, files) = empty(2);
    let text = token(&first, 7).encode();
    let wanted = JoinProperties { address: address.clone(), site: "s1".to_owned(), ..wanted("b") };
    let kept = join(&files, &JoinToken::parse(&text).unwrap(), wanted, &Connector::default(), clock())
        .await
        .unwrap();
    assert_eq!((kept.cluster, kept.node), (first.kept.cluster, NodeId(2)));
    assert_eq!(kept.nodes, [(NodeId(1), first.kept.address.clone())].into());
    assert_eq!(first.catalog.0.lock().unwrap()[0].site, "s1");
    disk.restart(Restart::PowerCut);
    assert_eq!(files.read().unwrap(), Some(kept.clone()), "all of it is on the disk");
    let recorder = Arc::new(RecordingHandler::default());
    let sessions = start(&files, &kept, listener, None, recorder.clone());
    sessions.know(kept.nodes.clone());
    recorder.until(|all| !all.is_empty()).await;
    assert_eq!(sessions.peers()[0].node, NodeId(1));
    sessions.stop().await;
    first.sessions.stop().await;
}

#[tokio::test]
async fn a_token_admits_one_node_which_may_retry() {
    let first = first(1).await;
    let token = token(&first, 7);
    let (disk, files) = empty(2);
    check_refused(&files, &token, "taken", &codes::JOIN_REFUSED).await;
    let kept = join(&files, &token, wanted("b"), &Connector::default(), clock())
        .await
        .expect("the same node, another name");
    // Simulate a lost response: the key exists, but the identity does not.
    let identity = Path::new(DATA).join("cluster/identity.json");
    disk.remove(&identity).unwrap();
    assert_eq!(
        join(&files, &token, wanted("b"), &Connector::default(), clock()).await.unwrap().node,
        kept.node
    );
    let (_, other) = empty(3);
    let refusal = check_refused(&other, &token, "c", &codes::JOIN_TOKEN_INVALID).await;
    assert!(refusal.text.contains("another node"), "{refusal}");
    assert_eq!(
        join(&files, &token, wanted("b"), &Connector::default(), clock()).await.unwrap(),
        kept,
        "it is a node already"
    );
}

#[tokio::test]
async fn a_key_that_joined_under_one_ca_is_unknown_under_another() {
    let (old, new) = (first(1).await, first(2).await);
    let ((_, node), (_, thief)) = (empty(3), empty(4));
    join(&node, &token(&old, 7), wanted("b"), &Connector::default(), clock()).await.unwrap();
    thief.write_file("node.key", &node.own_key().unwrap().pem, super::files::Readers::OwnerAlone).unwrap();
    join(&thief, &token(&new, 8), wanted("c"), &Connector::default(), clock()).await.unwrap();
    assert_eq!(thief.own_key().unwrap().public, node.own_key().unwrap().public);
    assert_ne!(old.catalog.0.lock().unwrap()[0].join, new.catalog.0.lock().unwrap()[0].join);
}

#[tokio::test]
async fn invalid_or_expired_tokens_are_rejected_on_either_side() {
    let first = first(1).await;
    let (_, files) = empty(2);
    let good = token(&first, 7);
    let text = good.encode();
    for invalid in ["", "x", &text[1..], &text[..text.len() - 4], &text.replace('A', "B")] {
        let refusal = JoinToken::parse(invalid).expect_err("no token");
        assert_eq!(refusal.code, &codes::JOIN_TOKEN_INVALID);
    }
    let guessed = JoinToken { secret: [1; 32], ..good.clone() };
    check_refused(&files, &guessed, "b", &codes::JOIN_TOKEN_INVALID).await;
    let late = Arc::new(SimClock::new(NOW + HOUR));
    let refusal = join(&files, &good, wanted("b"), &Connector::default(), late).await.expect_err("over");
    assert_eq!(refusal.code, &codes::JOIN_TOKEN_EXPIRED);
    assert!(refusal.text.contains("check the clock"), "{refusal}");
    // The issuer checks too, in case the joiner's clock is behind or the token's expiry was altered.
    let over = make(&first.files, Duration::ZERO, NOW, &SimEntropy::new(8)).unwrap();
    let changed = JoinToken { expires: NOW + HOUR, ..over };
    check_refused(&files, &changed, "b", &codes::JOIN_TOKEN_EXPIRED).await;
    assert!(first.catalog.0.lock().unwrap().is_empty(), "the catalog was not asked");
    assert!(format!("{good:?}").len() < 80, "the secret is not logged by accident");
}

#[tokio::test]
async fn a_directory_that_belongs_elsewhere_does_not_join() {
    let (here, there) = (first(1).await, first(2).await);
    let refusal = check_refused(&here.files, &token(&there, 7), "b", &codes::IDENTITY_EXISTS).await;
    assert!(refusal.text.contains(&here.kept.cluster.to_string()), "{refusal}");
    let (disk, files) = empty(3);
    disk.create_dir_all(&Path::new(DATA).join("log")).unwrap();
    disk.open(&Path::new(DATA).join("log/format"), Mode::Create).unwrap();
    check_refused(&files, &token(&there, 8), "b", &codes::JOIN_DATA_EXISTS).await;
    let again = found(&here.files, "a", "h:1", NOW, &SimEntropy::new(1)).expect_err("once");
    assert_eq!(again.code, &codes::IDENTITY_EXISTS);
}

#[tokio::test]
async fn a_token_that_leads_to_another_cluster_is_refused_by_the_fingerprint() {
    let (here, there) = (first(1).await, first(2).await);
    let (_, files) = empty(3);
    let misled = JoinToken { address: here.kept.address.clone(), ..token(&there, 7) };
    check_refused(&files, &misled, "b", &codes::PEER_NOT_TRUSTED).await;
    let unreachable = JoinToken { address: "127.0.0.1:1".to_owned(), ..token(&there, 8) };
    check_refused(&files, &unreachable, "b", &codes::PEER_UNREACHABLE).await;
    for (name, address) in [("no name", "h:1"), ("b", "no address"), ("b", "h:0"), ("b", "0.0.0.0:1")] {
        let wanted = JoinProperties { address: address.to_owned(), ..wanted(name) };
        let refusal = join(&files, &token(&there, 9), wanted, &Connector::default(), clock())
            .await
            .expect_err("refused");
        assert_eq!(refusal.code, &codes::PARAMETER_INVALID);
    }
}

#[tokio::test]
async fn a_tokens_secret_is_sent_only_to_its_issuer() {
    let first = first(1).await;
    let ((_, other), (_, new)) = (empty(2), empty(3));
    let kept = join(&other, &token(&first, 7), wanted("b"), &Connector::default(), clock()).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let sessions = start(&other, &kept, listener, None, Arc::new(RecordingHandler::default()));
    check_refused(&new, &JoinToken { address, ..token(&first, 8) }, "c", &codes::PEER_OTHER_NODE).await;
    sessions.stop().await;
}

#[tokio::test]
async fn a_node_that_others_could_not_reach_does_not_join() {
    let first = first(1).await;
    let (_, files) = empty(2);
    let far = JoinToken { address: "a.example:4003".to_owned(), ..token(&first, 7) };
    for address in ["127.0.0.1:4003", "localhost:4003", "[::1]:4003"] {
        let wanted = JoinProperties { address: address.to_owned(), ..wanted("b") };
        let refusal = join(&files, &far, wanted, &Connector::default(), clock()).await.expect_err("refused");
        assert_eq!(refusal.code, &codes::JOIN_REFUSED);
        assert!(refusal.text.contains("--address") && refusal.text.contains(address), "{refusal}");
    }
    assert!(first.catalog.0.lock().unwrap().is_empty(), "the catalog was not asked");
}

#[tokio::test]
async fn a_node_that_joins_again_keeps_its_new_address() {
    let first = first(1).await;
    let (_, files) = empty(2);
    let token = token(&first, 7);
    let kept = join(&files, &token, wanted("b"), &Connector::default(), clock()).await.unwrap();
    let far = JoinToken { address: "a.example:4003".to_owned(), ..token };
    for (wrong, code) in [("b.example", &codes::PARAMETER_INVALID), ("localhost:5", &codes::JOIN_REFUSED)] {
        let refusal = move_to(&files, &far, kept.clone(), wrong).expect_err("refused");
        assert_eq!(refusal.code, code);
    }
    let moved = move_to(&files, &far, kept.clone(), "b.example:4003").unwrap();
    assert_eq!(moved, NodeRecord { address: "b.example:4003".to_owned(), ..kept });
    assert_eq!(files.read().unwrap(), Some(moved), "it is on the disk");
}

#[tokio::test]
async fn only_a_node_with_the_ca_key_issues_tokens_and_admits_nodes() {
    let first = first(1).await;
    let (_, files) = empty(2);
    let kept = join(&files, &token(&first, 7), wanted("b"), &Connector::default(), clock()).await.unwrap();
    let none = make(&files, HOUR, NOW, &SimEntropy::new(1)).expect_err("no key");
    assert_eq!(none.code, &codes::NO_IDENTITY);
    let (_, empty) = empty(3);
    let none = make(&empty, HOUR, NOW, &SimEntropy::new(1)).expect_err("no identity");
    assert_eq!(none.code, &codes::NO_IDENTITY);
    let joins = Joins::new(files.clone(), kept.clone(), first.catalog.clone(), clock()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let sessions =
        start(&files, &kept, listener, Some(Arc::new(joins)), Arc::new(RecordingHandler::default()));
    // The key is added, removed and added again while the node runs.
    let authority = first.files.authority(&first.kept).unwrap().unwrap();
    files.persist_ca_key(&authority).unwrap();
    let token = JoinToken { address, ..make(&files, HOUR, NOW, &SimEntropy::new(8)).unwrap() };
    files.remove_file("ca.key").unwrap();
    check_refused(&empty, &token, "c", &codes::NO_IDENTITY).await;
    files.persist_ca_key(&authority).unwrap();
    join(&empty, &token, wanted("c"), &Connector::default(), clock()).await.unwrap();
    sessions.stop().await;
}

#[test]
fn creating_a_token_deletes_expired_ones() {
    let (disk, files) = empty(1);
    found(&files, "a", "h:1", NOW, &SimEntropy::new(1)).unwrap();
    let tokens = || disk.list(&Path::new(DATA).join("cluster/tokens")).unwrap().len();
    make(&files, HOUR, NOW, &SimEntropy::new(2)).unwrap();
    make(&files, HOUR, NOW, &SimEntropy::new(3)).unwrap();
    assert_eq!(tokens(), 2);
    // Another token is being written concurrently.
    let unfinished = Path::new(DATA).join("cluster/tokens/ab.json.new");
    disk.open(&unfinished, Mode::Create).unwrap();
    make(&files, HOUR, NOW + HOUR, &SimEntropy::new(4)).unwrap();
    assert_eq!(tokens(), 2);
    assert!(disk.exists(&unfinished).unwrap());
}

#[test]
fn cluster_creation_is_atomic_across_power_cuts() {
    let mut outcomes = [0; 2];
    for io in 1..80 {
        let disk = SimDisk::new(io);
        disk.crash_at_io(io);
        let begun = found(&files(&disk), "a", "h:1", NOW, &SimEntropy::new(1));
        disk.restart(Restart::PowerCut);
        let files = files(&disk);
        match files.read().unwrap() {
            Some(kept) => {
                files.identity(&kept).expect("all that goes with it is there");
                assert!(files.authority(&kept).unwrap().is_some());
                outcomes[1] += 1;
            }
            None => {
                assert!(begun.is_err(), "acknowledged changes are durable");
                found(&files, "a", "h:1", NOW, &SimEntropy::new(2)).expect("it can be done again");
                outcomes[0] += 1;
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[test]
fn an_identity_whose_log_was_wiped_is_refused() {
    let (disk, files) = empty(1);
    let kept = found(&files, "a", "h:1", NOW, &SimEntropy::new(1)).unwrap();
    files.check_data(&kept).expect("it has not run yet");
    let log = Path::new(DATA).join("log");
    disk.create_dir_all(&log).unwrap();
    let format = disk.open(&log.join("format"), Mode::Create).unwrap();
    format.sync_all().unwrap();
    files.check_data(&kept).expect("there is a log");
    files.has_run(&kept).unwrap();
    files.has_run(&kept).expect("and again");
    disk.restart(Restart::ProcessKilled);
    files.check_data(&kept).expect("there is a log");
    let (disk, wiped) = empty(2);
    found(&wiped, "a", "h:1", NOW, &SimEntropy::new(1)).unwrap();
    wiped.has_run(&kept).unwrap();
    // Simulate an unmounted WAL disk.
    disk.create_dir_all(&Path::new(DATA).join("log")).unwrap();
    disk.restart(Restart::PowerCut);
    assert_eq!(wiped.check_data(&kept).expect_err("gone").code, &codes::DATA_GONE);
}

#[test]
fn a_wal_and_its_identity_can_only_be_used_together() {
    let ran = || {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let files = Files::new(Arc::clone(&disk), Path::new(DATA));
        let found = |files: &Files| found(files, "a", "127.0.0.1:1", NOW, &SimEntropy::new(1));
        let kept = found(&files).expect("a cluster");
        let log = Path::new(DATA).join("log");
        drop(storage::Wal::open(Arc::clone(&disk), &log, storage::log::Options::small()).expect("room"));
        files.has_run(&kept).expect("room");
        let remove = move |file: &str| disk.remove(&Path::new(DATA).join(file)).expect("it is there");
        (files, kept, remove, found)
    };
    let (files, kept, remove, _) = ran();
    assert!(files.check_data(&NodeRecord { node: NodeId(2), ..kept.clone() }).is_err(), "another's log");
    remove("log/owner");
    assert_eq!(files.check_data(&kept).expect_err("a recreated log").code, &codes::DATA_GONE);
    for gone in ["log/owner", "cluster/has-run"] {
        let (files, _, remove, found) = ran();
        [gone, "cluster/identity.json"].into_iter().for_each(remove);
        assert_eq!(files.read().expect_err("it would run alone").code, &codes::IDENTITY_UNUSABLE);
        assert_eq!(found(&files).expect_err("the CA key would be lost").code, &codes::IDENTITY_UNUSABLE);
    }
}

#[test]
fn errors_name_corrupt_or_missing_files() {
    for (name, text) in [
        ("identity.json", "{"),
        ("identity.json", "{}"),
        ("ca.pem", "x"),
        ("node.pem", ""),
        ("node.key", "x"),
    ] {
        let (disk, files) = empty(1);
        found(&files, "a", "h:1", NOW, &SimEntropy::new(1)).unwrap();
        let path = Path::new(DATA).join("cluster").join(name);
        disk.remove(&path).unwrap();
        disk.open(&path, Mode::Create).unwrap().write_at(text.as_bytes(), 0).unwrap();
        let read = files.read().and_then(|kept| files.identity(&kept.expect("an identity")));
        let refusal = read.expect_err(name);
        assert_eq!(refusal.code, &codes::IDENTITY_UNUSABLE);
        assert!(refusal.text.contains("/data/cluster"), "{refusal}");
    }
}

#[test]
fn an_unreadable_directory_is_not_reported_as_a_corrupt_identity() {
    // A file in place of the directory gives the same error as missing permissions.
    let files = Files::new(Arc::new(platform::real::RealDisk), Path::new("Cargo.toml"));
    let refusal = files.read().expect_err("no directory");
    assert_eq!(refusal.code, &codes::DATA_DIR_UNUSABLE, "{refusal}");
}
