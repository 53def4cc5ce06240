//! Tests of handshake rejections over real sockets, and of the error that each side gets.

use std::sync::Arc;
use std::time::Duration;

use engine::id::NodeId;
use runtime::observe::codes::{self, Code};
use runtime::transport::cluster_version::ClusterVersion;
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use super::handshake::{Dialled, HandshakeError, LocalSide};
use super::table::{Place, Table};
use super::testing::{NOW, World, clock, own};
use super::tls;
use super::wire::{HANDSHAKE_BYTES_MAX, Hello, Incoming, PROTOCOL, Verdict, write_message};
use crate::credentials::ClusterId;

type Ends = (client::TlsStream<TcpStream>, server::TlsStream<TcpStream>);

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (near, far) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (near.unwrap(), far.unwrap().0)
}

async fn tls(dialler: &LocalSide, listener: &LocalSide) -> Ends {
    let (near, far) = sockets().await;
    let connector = TlsConnector::from(tls::dialling(&dialler.identity, clock()).unwrap());
    let acceptor = TlsAcceptor::from(tls::listening(&listener.identity, clock()).unwrap());
    let (near, far) = tokio::join!(connector.connect(tls::any_name(), near), acceptor.accept(far));
    (near.unwrap(), far.unwrap())
}

fn shown(chain: Option<&[CertificateDer<'static>]>) -> Option<CertificateDer<'static>> {
    chain.and_then(|chain| chain.first()).cloned()
}

/// The outcome of a connection on the dialler's side and on the listener's.
async fn meet(
    (dialler, theirs): (&LocalSide, &Arc<Table>),
    (listener, ours): (&LocalSide, &Arc<Table>),
    wanted: NodeId,
) -> (Result<Place, HandshakeError>, Result<Place, HandshakeError>) {
    let (near, far) = tls(dialler, listener).await;
    let near_shown = shown(near.get_ref().1.peer_certificates());
    let far_shown = shown(far.get_ref().1.peer_certificates());
    let (near, far) = tokio::join!(
        dialler.greet(near, near_shown, Some(Dialled { node: wanted, is_relayed: false }), theirs),
        listener.greet(far, far_shown, None, ours)
    );
    (near.map(|connection| connection.place), far.map(|connection| connection.place))
}

fn refused(result: &Result<Place, HandshakeError>) -> &'static Code {
    match result {
        Err(HandshakeError::Refused(refusal) | HandshakeError::RefusedBy(refusal)) => refusal.code,
        other => panic!("not refused: {other:?}"),
    }
}

/// Checks that both sides get the same error code.
async fn check_refused(dialler: &LocalSide, listener: &LocalSide, wanted: u64, code: &Code) {
    let (ours, theirs) = (Table::new(), Table::new());
    let (near, far) = meet((dialler, &theirs), (listener, &ours), NodeId(wanted)).await;
    assert_eq!((refused(&near).id, refused(&far).id), (code.id, code.id), "{near:?} {far:?}");
    assert_eq!((ours.peers(), theirs.peers()), (vec![], vec![]));
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused() {
    let world = World::new();
    let mut foreign = world.identity(2);
    foreign.cluster = ClusterId([8; 16]);
    let (foreign, node) = (own(foreign, 1), own(world.identity(1), 1));
    check_refused(&foreign, &node, 1, &codes::PEER_OTHER_CLUSTER).await;
    check_refused(&node, &foreign, 2, &codes::PEER_OTHER_CLUSTER).await;
}

#[tokio::test]
async fn a_node_with_the_certificate_of_another_is_refused() {
    let world = World::new();
    let mut liar = world.identity(3);
    liar.node = NodeId(2);
    let (liar, node) = (own(liar, 1), own(world.identity(1), 1));
    check_refused(&liar, &node, 1, &codes::PEER_OTHER_NODE).await;
    check_refused(&node, &liar, 2, &codes::PEER_OTHER_NODE).await;
}

#[tokio::test]
async fn another_node_at_the_address_is_refused() {
    let world = World::new();
    let (one, two) = (own(world.identity(1), 1), own(world.identity(2), 1));
    check_refused(&one, &two, 3, &codes::PEER_OTHER_NODE).await;
    check_refused(&two, &one, 3, &codes::PEER_OTHER_NODE).await;
}

#[tokio::test]
async fn a_duplicate_node_identity_is_refused_by_a_peer_that_sees_both_processes() {
    let world = World::new();
    for (here, there) in [(1, 2), (2, 1)] {
        let node = own(world.identity(here), 1);
        let (first, second) = (own(world.identity(there), 7), own(world.identity(there), 8));
        let (table, firsts, seconds) = (Table::new(), Table::new(), Table::new());
        let held = meet((&first, &firsts), (&node, &table), NodeId(here)).await;
        assert!(held.0.is_ok() && held.1.is_ok());
        let (near, far) = meet((&second, &seconds), (&node, &table), NodeId(here)).await;
        assert_eq!((refused(&near), refused(&far)), (&codes::PEER_TWICE, &codes::PEER_TWICE));
        drop(held);
        let (near, far) = meet((&second, &seconds), (&node, &table), NodeId(here)).await;
        assert!(near.is_ok() && far.is_ok(), "once the first is gone, the second is accepted");
        table.refuse(table.peers().into_iter().collect());
        drop((near, far));
        let (near, far) = meet((&second, &seconds), (&node, &table), NodeId(here)).await;
        assert_eq!((refused(&near), refused(&far)), (&codes::PEER_TWICE, &codes::PEER_TWICE));
    }
    let (one, other) = (own(world.identity(1), 1), own(world.identity(1), 2));
    check_refused(&one, &other, 1, &codes::PEER_TWICE).await;
    check_refused(&one, &one, 1, &codes::PEER_TWICE).await;
}

#[tokio::test]
async fn the_lower_id_decides_whether_a_second_connection_replaces_the_session() {
    let world = World::new();
    let (low, high) = (own(world.identity(1), 1), own(world.identity(2), 1));
    let (lows, highs) = (Table::new(), Table::new());
    let (at_low, at_high) = meet((&low, &lows), (&high, &highs), NodeId(2)).await;
    let (at_low, at_high) = (at_low.unwrap(), at_high.unwrap());
    let (near, far) = meet((&high, &highs), (&low, &lows), NodeId(1)).await;
    assert!(matches!((near, far), (Err(HandshakeError::Spare), Err(HandshakeError::Spare))));
    // The lower node has lost the session, and the higher one has not noticed yet.
    drop(at_low);
    let ended = async {
        at_high.lanes.cut().await;
        drop(at_high);
    };
    let (again, ()) = tokio::join!(meet((&high, &highs), (&low, &lows), NodeId(1)), ended);
    assert!(again.0.is_ok() && again.1.is_ok());
}

/// A node's verdict and handshake result for a peer that supports only this protocol version.
async fn verdict_on(
    node: &LocalSide,
    other: &LocalSide,
    protocol: u32,
) -> (Verdict, Result<Place, HandshakeError>) {
    let (mut near, far) = tls(other, node).await;
    let certificate = shown(far.get_ref().1.peer_certificates());
    let table = Table::new();
    let send_hello = async {
        let (cluster, node) = (other.identity.cluster.0.to_vec(), other.identity.node.0);
        let hello = Hello { protocol, protocol_oldest: protocol, cluster, node, ..Hello::default() };
        write_message(&mut near, &hello).await.unwrap();
        write_message(&mut near, &Verdict::default()).await.unwrap();
        let mut incoming = Incoming::new(HANDSHAKE_BYTES_MAX);
        let _theirs: Hello = incoming.read_message(&mut near).await.unwrap();
        let verdict: Verdict = incoming.read_message(&mut near).await.unwrap();
        drop(near);
        verdict
    };
    let (verdict, found) = tokio::join!(send_hello, node.greet(far, certificate, None, &table));
    (verdict, found.map(|connection| connection.place))
}

#[tokio::test]
async fn an_unsupported_version_is_refused_with_the_reason() {
    let world = World::new();
    let (low, high) = (own(world.identity(1), 1), own(world.identity(2), 1));
    // All nodes of its cluster know this version by now.
    let late = LocalSide { cluster_version: ClusterVersion::default(), ..own(world.identity(1), 1) };
    let cases =
        [(&low, &high, 9), (&high, &low, 9), (&low, &high, PROTOCOL - 2), (&late, &high, PROTOCOL - 1)];
    for (node, other, protocol) in cases {
        let (verdict, found) = verdict_on(node, other, protocol).await;
        assert_eq!(verdict.code, codes::PEER_VERSION.id);
        let theirs = format!("{protocol} to {protocol}");
        assert!(verdict.text.contains(&theirs), "{}", verdict.text);
        assert_eq!(refused(&found), &codes::PEER_VERSION);
    }
}

#[tokio::test]
async fn the_previous_version_is_accepted_during_an_upgrade() {
    let world = World::new();
    let (low, high) = (own(world.identity(1), 1), own(world.identity(2), 1));
    for (node, other) in [(&low, &high), (&high, &low)] {
        let (verdict, found) = verdict_on(node, other, PROTOCOL - 1).await;
        assert!(verdict == Verdict::default() && found.is_ok(), "{verdict:?}");
    }
}

/// Checks a rejection by TLS itself, which surfaces on the first read at the latest.
async fn check_tls(dialler: &LocalSide, listener: &LocalSide, late: Duration, code: &Code) {
    let (near, far) = sockets().await;
    let late_clock = clock();
    late_clock.jump_wall(late);
    let connector = TlsConnector::from(tls::dialling(&dialler.identity, late_clock).unwrap());
    let acceptor = TlsAcceptor::from(tls::listening(&listener.identity, clock()).unwrap());
    let near = async {
        let mut stream = connector.connect(tls::any_name(), near).await.map_err(tls::classify_error)?;
        Incoming::new(HANDSHAKE_BYTES_MAX)
            .read_message::<Hello>(&mut stream)
            .await
            .map_err(tls::classify_error)
    };
    let far = async { acceptor.accept(far).await.map_err(tls::classify_error) };
    let (near, far) = tokio::join!(near, far);
    for found in [near.map(drop), far.map(drop)] {
        match found {
            Err(HandshakeError::Refused(refusal) | HandshakeError::RefusedBy(refusal)) => {
                assert_eq!(refusal.code.id, code.id, "{refusal}");
            }
            other => panic!("not refused: {other:?}"),
        }
    }
}

#[tokio::test]
async fn a_node_of_another_ca_is_refused() {
    let (world, other) = (World::new(), World::new());
    let (node, foreign) = (own(world.identity(1), 1), own(other.identity(2), 1));
    check_tls(&node, &foreign, NOW, &codes::PEER_NOT_TRUSTED).await;
    check_tls(&foreign, &node, NOW, &codes::PEER_NOT_TRUSTED).await;
}

#[tokio::test]
async fn a_clock_that_is_weeks_off_is_reported() {
    let world = World::new();
    let (one, two) = (own(world.identity(1), 1), own(world.identity(2), 1));
    let weeks = Duration::from_secs(14 * 86_400);
    check_tls(&one, &two, NOW - weeks, &codes::PEER_CLOCK).await;
    check_tls(&one, &two, NOW * 2, &codes::PEER_CLOCK).await;
}

#[test]
fn an_expired_certificate_is_distinguished_from_a_clock_that_is_behind() {
    use rustls::pki_types::UnixTime;
    use rustls::{AlertDescription, CertificateError, Error};
    let classify =
        |error: Error| match tls::classify_error(std::io::Error::new(std::io::ErrorKind::InvalidData, error))
        {
            HandshakeError::Refused(refusal) | HandshakeError::RefusedBy(refusal) => refusal.text,
            other => panic!("not refused: {other:?}"),
        };
    let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let expired = CertificateError::ExpiredContext { time: at(90_000), not_after: at(86_400) };
    let expired = classify(Error::InvalidCertificate(expired));
    assert!(expired.contains("peer's certificate has expired (1970-01-02T00:00:00.000Z)"), "{expired}");
    let early = CertificateError::NotValidYetContext { time: at(1), not_before: at(2) };
    assert!(classify(Error::InvalidCertificate(early)).contains("check the clocks"));
    let own = classify(Error::AlertReceived(AlertDescription::CertificateExpired));
    assert!(own.contains("cluster/node.pem"), "{own}");
}
