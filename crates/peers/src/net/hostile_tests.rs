//! Tests that unauthenticated clients and misbehaving nodes cannot affect other sessions.

use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};
use engine::id::NodeId;
use runtime::transport::frame::FRAME_BYTES_MAX;
use rustls::ClientConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::handshake::{Dialled, EstablishedConnection};
use super::table::Table;
use super::testing::{Node, PeerEvent, World, clock, own};
use super::tls;
use super::wire::{HANDSHAKE_BYTES_MAX, Incoming, Relay, Verdict, write_message};

async fn dial(world: &World, own: u64, to: &Node) -> TlsStream<TcpStream> {
    dial_with(tls::dialling(&world.identity(own), clock()).unwrap(), to).await
}

async fn dial_with(config: Arc<ClientConfig>, to: &Node) -> TlsStream<TcpStream> {
    let connector = TlsConnector::from(config);
    let stream = TcpStream::connect(to.address).await.unwrap();
    connector.connect(tls::any_name(), stream).await.unwrap()
}

/// A session whose remote end the test controls.
async fn session(world: &World, to: &Node) -> EstablishedConnection<TlsStream<TcpStream>> {
    let own = own(world.identity(2), 5);
    let stream = dial(world, 2, to).await;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
    own.greet(stream, certificate, Some(Dialled { node: NodeId(1), is_relayed: false }), &Table::new())
        .await
        .unwrap()
}

/// Checks that another node is still served normally.
async fn check_alive(world: &World, node: &Node) {
    let other = world.node(9, 99).await;
    other.know(&[(1, node.address)]);
    node.connected(&other.peer, 1).await;
}

#[tokio::test]
async fn garbage_instead_of_tls_ends_the_connection() {
    let world = World::new();
    let node = world.node(1, 11).await;
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 1_000], &[0x16, 3, 1, 0xff, 0xff, 1, 2, 3], &[]] {
        let mut stream = TcpStream::connect(node.address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut rest = Vec::new();
        // Either an alert or a reset is acceptable.
        drop(stream.read_to_end(&mut rest).await);
    }
    check_alive(&world, &node).await;
    assert_eq!(node.received.events().len(), 1, "only the real one was announced");
}

#[tokio::test]
async fn garbage_instead_of_a_hello_ends_the_connection() {
    let world = World::new();
    let node = world.node(1, 11).await;
    for garbage in [&[0xff; 100][..], &[0, 0, 0, 3, 0xff, 0xff, 0xff], &[0, 1, 0, 0, 7], &[0, 0, 0, 0]] {
        let mut stream = dial(&world, 2, &node).await;
        stream.write_all(garbage).await.unwrap();
        let mut rest = Vec::new();
        drop(stream.read_to_end(&mut rest).await);
    }
    check_alive(&world, &node).await;
    assert_eq!(node.received.events().len(), 1);
}

#[tokio::test]
async fn an_oversized_or_malformed_frame_ends_the_session() {
    let world = World::new();
    let node = world.node(1, 11).await;
    let mut too_long = BytesMut::new();
    too_long.put_u32(u32::try_from(FRAME_BYTES_MAX).unwrap() + 1);
    for garbage in [&too_long[..], &[0, 0, 0, 2, 0x0a, 0xff]] {
        let mut connection = session(&world, &node).await;
        connection.stream.write_all(garbage).await.unwrap();
        connection.stream.flush().await.unwrap();
        let mut rest = Vec::new();
        drop(connection.stream.read_to_end(&mut rest).await);
    }
    check_alive(&world, &node).await;
    let events = node.received.events();
    assert_eq!(events.len(), 5, "{events:?}");
    assert!(matches!(
        events[..4],
        [PeerEvent::Connected(_), PeerEvent::Lost(_), PeerEvent::Connected(_), PeerEvent::Lost(_)]
    ));
}

#[tokio::test]
async fn a_frame_of_a_later_version_is_ignored() {
    let world = World::new();
    let node = world.node(1, 11).await;
    let mut connection = session(&world, &node).await;
    // A one-byte field 99, followed by a `CatalogMoved` frame with index 5.
    let bytes = [0, 0, 0, 4, 0x9a, 0x06, 1, 0, 0, 0, 0, 4, 0x72, 2, 0x08, 5];
    connection.stream.write_all(&bytes).await.unwrap();
    connection.stream.flush().await.unwrap();
    let all = node.received.until(|all| all.len() >= 2).await;
    assert!(matches!(all[1], PeerEvent::Received(NodeId(2), _)), "{all:?}");
}

#[tokio::test]
async fn idle_connections_do_not_block_peers_for_long() {
    let world = World::new();
    let node = world.node(1, 11).await;
    let mut idle = Vec::new();
    for _ in 0..140 {
        idle.push(TcpStream::connect(node.address).await.unwrap());
    }
    check_alive(&world, &node).await;
}

#[tokio::test]
async fn only_nodes_are_relayed_and_only_to_a_connected_peer() {
    let world = World::new();
    let (node, other) = (world.node(1, 11).await, world.node(2, 22).await);
    node.know(&[(2, other.address), (4, other.address)]);
    node.connected(&other.peer, 1).await;
    let mine = tls::relay_config(&tls::dialling(&world.identity(3), clock()).unwrap());
    let anonymous = ClientConfig::builder_with_provider(Arc::clone(mine.crypto_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let mut foreign = (*mine).clone();
    foreign.client_auth_cert_resolver = anonymous.client_auth_cert_resolver;
    for (config, wanted, code) in [
        (Arc::clone(&mine), 2, Some("")),
        (Arc::clone(&mine), 4, Some("OL-5001")),
        (Arc::clone(&mine), 1, Some("OL-5001")),
        (Arc::new(foreign), 2, None),
    ] {
        let mut stream = dial_with(config, &node).await;
        drop(write_message(&mut stream, &Relay { node: wanted }).await);
        let verdict = Incoming::new(HANDSHAKE_BYTES_MAX).read_message::<Verdict>(&mut stream).await;
        assert_eq!(verdict.ok().map(|verdict| verdict.code).as_deref(), code, "to node {wanted}");
    }
    node.sessions.expel(NodeId(3));
    let mut stream = dial_with(mine, &node).await;
    drop(write_message(&mut stream, &Relay { node: 2 }).await);
    assert!(
        Incoming::new(HANDSHAKE_BYTES_MAX).read_message::<Verdict>(&mut stream).await.is_err(),
        "it is removed"
    );
    check_alive(&world, &node).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn one_address_does_not_keep_the_others_out() {
    let mut world = World::new();
    // Prevent timeouts while the test waits.
    world.silence_max *= 120;
    let node = world.node(1, 11).await;
    let mut idle = Vec::new();
    for _ in 0..140 {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        idle.push(socket.connect(node.address).await.unwrap());
    }
    check_alive(&world, &node).await;
}
