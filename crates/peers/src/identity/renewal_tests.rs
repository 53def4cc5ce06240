//! Tests of certificate expiry and renewal, over real sockets with a simulated clock.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use platform::fault::{SimClock, SimDisk, SimEntropy};
use runtime::observe::codes;
use runtime::transport::cluster_version::ClusterVersion;
use tokio::net::TcpListener;

use super::admission::Joins;
use super::bootstrap::found;
use super::files::{Files, NodeRecord};
use super::joining::join;
use super::joining_tests::{Catalog, wanted};
use super::renewal::CertificateRenewer;
use super::tokens::make;
use super::validity::{begins_after, end_of};
use crate::credentials::{Identity, is_for};
use crate::net::testing::{NOW, RecordingHandler, SILENCE_MAX};
use crate::net::{Connector, Sessions, Settings, Start};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// A node that has started at the clock's time.
struct Started {
    identity: Arc<Identity>,
    renewing: CertificateRenewer,
    sessions: Arc<Sessions>,
    received: Arc<RecordingHandler>,
}

fn renewing(files: &Files, kept: &NodeRecord, clock: &Arc<SimClock>) -> CertificateRenewer {
    CertificateRenewer {
        files: files.clone(),
        kept: kept.clone(),
        identity: Arc::new(files.identity(kept).unwrap()),
        way: Connector::default(),
        clock: clock.clone(),
        signing_clock: clock.clone(),
    }
}

async fn start(files: &Files, kept: &NodeRecord, clock: &Arc<SimClock>) -> Started {
    let renewing = renewing(files, kept, clock);
    let identity = Arc::clone(&renewing.identity);
    let joins = Joins::new(files.clone(), kept.clone(), Arc::new(Catalog::default()), clock.clone());
    renewing.sign_here().unwrap();
    let recorder = Arc::new(RecordingHandler::default());
    let sessions = Sessions::start(Start {
        expelled: Vec::new(),
        cluster_version: ClusterVersion::not_yet(),
        identity: Arc::clone(&identity),
        incarnation: kept.node.0,
        listener: TcpListener::bind(&kept.address).await.unwrap(),
        handler: recorder.clone(),
        settings: Settings { silence_max: SILENCE_MAX },
        way: Connector::default(),
        joins: Some(Arc::new(joins.unwrap())),
        clock: clock.clone(),
        entropy: Arc::new(SimEntropy::new(kept.node.0)),
        sent: Default::default(),
    });
    let sessions = sessions.unwrap();
    sessions.know(kept.nodes.clone());
    Started { identity, renewing, sessions, received: recorder }
}

fn files(seed: u64) -> Files {
    Files::new(Arc::new(SimDisk::new(seed)), Path::new("/data"))
}

async fn free_address() -> String {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string()
}

/// The files and records of a two-node cluster. The first node has the CA key.
async fn two(clock: &Arc<SimClock>) -> [(Files, NodeRecord); 2] {
    let (one, two) = (files(1), files(2));
    let mut first = found(&one, "a", &free_address().await, NOW, &SimEntropy::new(1)).unwrap();
    let running = start(&one, &first, clock).await;
    let token = make(&one, YEAR, NOW, &SimEntropy::new(7)).unwrap();
    let about = super::joining::JoinProperties { address: free_address().await, ..wanted("b") };
    let second = join(&two, &token, about, &Connector::default(), clock.clone()).await.unwrap();
    running.sessions.stop().await;
    first.nodes.insert(second.node, second.address.clone());
    [(one, first), (two, second)]
}

#[tokio::test]
async fn a_cluster_recovers_after_all_certificates_expire_including_the_ca() {
    let clock = Arc::new(SimClock::new(NOW));
    let [(one, first), (two, second)] = two(&clock).await;
    clock.jump_wall(NOW + YEAR * 25);
    let second = start(&two, &second, &clock).await;
    let before = second.renewing.renew_if_due(second.renewing.kept.nodes.clone()).await.unwrap_err();
    assert_eq!(before.code, &codes::CERTIFICATE_ENDS, "the node with the key is down: {before}");
    let first = start(&one, &first, &clock).await;
    second.renewing.renew_if_due(second.renewing.kept.nodes.clone()).await.unwrap();
    // The new certificate is used without a restart, and is persisted.
    second.received.until(|all| !all.is_empty()).await;
    let kept = two.identity(&second.renewing.kept).unwrap();
    assert_eq!(kept.shown.now(), second.identity.shown.now());
    assert!(end_of(&kept.shown.now()).unwrap() > NOW + YEAR * 34);
    for node in [first, second] {
        node.sessions.stop().await;
    }
}

#[tokio::test]
async fn a_certificate_is_renewed_in_its_last_year_unless_the_node_was_removed() {
    let clock = Arc::new(SimClock::new(NOW));
    let [(one, mut first), (two, second)] = two(&clock).await;
    first.nodes.insert(NodeId(3), "127.0.0.1:1".to_owned());
    let running = start(&one, &first, &clock).await;
    let node = start(&two, &second, &clock).await;
    let shown = || node.identity.shown.now();
    let (old, nodes) = (shown(), second.nodes.clone());
    assert!(is_for(&old, second.cluster, second.node));
    clock.jump_wall(NOW + YEAR * 9 - Duration::from_secs(60));
    node.renewing.renew_if_due(nodes.clone()).await.unwrap();
    assert_eq!(shown(), old, "it is valid for more than a year");
    clock.jump_wall(NOW + YEAR * 9);
    running.sessions.know([(NodeId(3), "127.0.0.1:1".to_owned())].into());
    let refused = node.renewing.renew_if_due(nodes.clone()).await.unwrap_err();
    assert!(refused.text.contains("removed"), "{refused}");
    assert_eq!(shown(), old);
    running.sessions.know(first.nodes.clone());
    node.renewing.renew_if_due(nodes).await.unwrap();
    assert_eq!(end_of(&shown()), Some(NOW + YEAR * 19));
    for node in [running, node] {
        node.sessions.stop().await;
    }
}

#[tokio::test]
async fn a_certificate_signed_while_the_clock_was_years_ahead_is_renewed() {
    let clock = Arc::new(SimClock::new(NOW));
    let [(one, first), _] = two(&clock).await;
    for (now, ends) in [(NOW + YEAR * 10, 20), (Duration::from_secs(7_200), 20), (NOW, 10)] {
        clock.jump_wall(now);
        let node = start(&one, &first, &clock).await;
        assert_eq!(end_of(&node.identity.shown.now()), Some(NOW + YEAR * ends));
        node.sessions.stop().await;
    }
}

#[test]
fn a_certificate_is_valid_at_once_however_far_ahead_its_signers_clock_was() {
    for hours in [2, 6 * 24, 10 * 24] {
        let (one, clock) = (files(1), Arc::new(SimClock::new(NOW)));
        let first = found(&one, "a", "a.example:4003", NOW, &SimEntropy::new(1)).unwrap();
        let due = NOW + YEAR * 9;
        for now in [due + Duration::from_secs(hours * 3_600), due] {
            clock.jump_wall(now);
            renewing(&one, &first, &clock).sign_here().unwrap();
        }
        let shown = one.identity(&first).unwrap().shown.now();
        assert!(!begins_after(&shown, due), "{hours} hours");
    }
}

#[tokio::test]
async fn a_renewed_certificate_from_another_ca_is_rejected() {
    let clock = Arc::new(SimClock::new(NOW));
    let [_, (two, second)] = two(&clock).await;
    let (node, key) = (start(&two, &second, &clock).await, two.own_key().unwrap());
    let other = super::ca::CertificateAuthority::found(second.cluster, NOW).unwrap();
    let forged = other.sign(second.node, &key.public, NOW + YEAR).unwrap();
    assert!(node.renewing.take(&forged, &key.public).is_err());
}

#[tokio::test]
async fn a_renewal_response_reveals_no_node_addresses() {
    let clock = Arc::new(SimClock::new(NOW));
    let [(one, first), (two, second)] = two(&clock).await;
    let running = start(&one, &first, &clock).await;
    let request = super::admission::Request {
        public_key: two.own_key().unwrap().public,
        certificate: two.identity(&second).unwrap().shown.now().to_vec(),
        ..Default::default()
    };
    let (any_node, way) = ((running.identity.fingerprint(), None), Connector::default());
    let answer =
        super::joining::submit(&first.address, any_node, &request, &way, clock.clone()).await.unwrap();
    assert!(answer.code.is_empty() && answer.nodes.is_empty());
}
