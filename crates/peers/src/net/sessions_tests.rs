//! Tests of sessions over real sockets: ordering, reconnection, one session per pair, and full lanes.

use std::time::Duration;

use bytes::Bytes;
use engine::id::NodeId;
use runtime::transport::frame::{CatalogMoved, Frame, Kind};
use runtime::transport::links::{Lane, Transport as _};

use super::testing::{Node, PeerEvent, Proxy, TIMEOUT, Wire, World, rows};

fn moved(index: u64) -> Frame {
    Kind::CatalogMoved(CatalogMoved { index }).into()
}

fn send(from: &Node, to: &Node, index: u64) {
    assert!(from.sessions.send(to.peer.node, Lane::Urgent, moved(index)), "there is room");
}

fn received_from(node: NodeId, all: &[PeerEvent]) -> Vec<u64> {
    let index = |event: &PeerEvent| match event {
        PeerEvent::Received(from, Frame { kind: Some(Kind::CatalogMoved(moved)), .. }) if *from == node => {
            Some(moved.index)
        }
        PeerEvent::Received(..) | PeerEvent::Connected(_) | PeerEvent::Lost(_) | PeerEvent::Removed => None,
    };
    all.iter().filter_map(index).collect()
}

/// Two nodes that both know the other.
async fn pair(world: &World) -> (Node, Node) {
    let (a, b) = (world.node(1, 11).await, world.node(2, 22).await);
    a.know(&[(1, a.address), (2, b.address)]);
    b.know(&[(1, a.address), (2, b.address)]);
    a.connected(&b.peer, 1).await;
    b.connected(&a.peer, 1).await;
    (a, b)
}

#[tokio::test]
async fn frames_go_both_ways_in_order() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    let all: Vec<u64> = (0..2_000).collect();
    for index in &all {
        send(&a, &b, *index);
        send(&b, &a, *index);
    }
    b.received.until(|events| received_from(a.peer.node, events) == all).await;
    a.received.until(|events| received_from(b.peer.node, events) == all).await;
    assert_eq!(a.received.events(), [PeerEvent::Connected(b.peer.clone())], "one session, though both dial");
    assert_eq!(a.sessions.peers(), std::slice::from_ref(&b.peer));
    assert!(!a.sessions.send(NodeId(3), Lane::Urgent, moved(1)), "node 3 is unknown");
}

#[tokio::test]
async fn a_long_frame_arrives_whole() {
    let mut world = World::new();
    // Both nodes share one thread, so neither sends keepalives while the frame is encoded.
    world.silence_max *= 120;
    let (a, b) = pair(&world).await;
    let long = rows(5, 33 << 20);
    assert!(a.sessions.send(b.peer.node, Lane::Bulk, long.clone()));
    let wanted = PeerEvent::Received(a.peer.node, long);
    b.received.until(|all| all.contains(&wanted)).await;
}

#[tokio::test]
async fn either_node_alone_can_make_the_session() {
    let world = World::new();
    for knows in [1, 2] {
        let (a, b) = (world.node(1, 11).await, world.node(2, 22).await);
        if knows == 1 {
            a.know(&[(2, b.address)])
        } else {
            b.know(&[(1, a.address)])
        }
        a.connected(&b.peer, 1).await;
        b.connected(&a.peer, 1).await;
    }
}

#[tokio::test]
async fn a_cut_session_is_reported_lost_and_reconnects() {
    let world = World::new();
    let (a, b) = (world.node(1, 11).await, world.node(2, 22).await);
    let proxy = Proxy::to(b.address).await;
    a.know(&[(2, proxy.address)]);
    a.connected(&b.peer, 1).await;
    b.connected(&a.peer, 1).await;
    for times in 2..5 {
        proxy.cut();
        a.connected(&b.peer, times).await;
        b.connected(&a.peer, times).await;
    }
    for (node, peer) in [(&a, &b.peer), (&b, &a.peer)] {
        for (at, recorded) in node.received.events().iter().enumerate() {
            let is_begin = at % 2 == 0;
            let wanted =
                if is_begin { PeerEvent::Connected(peer.clone()) } else { PeerEvent::Lost(peer.clone()) };
            assert_eq!(*recorded, wanted, "begin and end take turns");
        }
    }
    send(&a, &b, 1);
    b.received.until(|recorded| received_from(a.peer.node, recorded) == [1]).await;
}

#[tokio::test]
async fn an_unresponsive_peer_times_out_on_both_sides() {
    let world = World::new();
    let (a, b) = (world.node(1, 11).await, world.node(2, 22).await);
    let proxy = Proxy::to(b.address).await;
    a.know(&[(2, proxy.address)]);
    a.connected(&b.peer, 1).await;
    b.connected(&a.peer, 1).await;
    proxy.wire.send_replace(Wire::Mute);
    a.lost(&b.peer).await;
    b.lost(&a.peer).await;
    assert_eq!(b.sessions.peers(), []);
    proxy.wire.send_replace(Wire::Whole);
    a.connected(&b.peer, 2).await;
}

#[tokio::test]
async fn nodes_use_a_relay_until_a_direct_path_exists() {
    let world = World::new();
    let (a, b, c) = (world.node(1, 11).await, world.node(2, 22).await, world.node(3, 33).await);
    let nowhere = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
    a.know(&[(2, nowhere), (3, c.address)]);
    b.know(&[(1, nowhere), (3, c.address)]);
    c.know(&[(1, a.address), (2, b.address)]);
    a.connected(&b.peer, 1).await;
    b.connected(&a.peer, 1).await;
    let all: Vec<u64> = (0..100).collect();
    for index in &all {
        send(&a, &b, *index);
        send(&b, &a, *index);
    }
    assert!(a.sessions.send(b.peer.node, Lane::Bulk, rows(5, 5 << 20)));
    b.received.until(|events| received_from(a.peer.node, events) == all).await;
    a.received.until(|events| received_from(b.peer.node, events) == all).await;
    b.received.until(|events| events.contains(&PeerEvent::Received(a.peer.node, rows(5, 5 << 20)))).await;

    b.know(&[(1, a.address), (3, c.address)]);
    a.connected(&b.peer, 2).await;
    b.connected(&a.peer, 2).await;
    // The relay is no longer needed.
    c.sessions.stop().await;
    a.lost(&c.peer).await;
    send(&a, &b, 100);
    b.received.until(|events| received_from(a.peer.node, events).last() == Some(&100)).await;
    assert_eq!(
        a.received.events().iter().filter(|events| **events == PeerEvent::Lost(b.peer.clone())).count(),
        1
    );
}

#[tokio::test]
async fn a_restarted_process_is_a_new_peer() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    b.sessions.stop().await;
    assert_eq!(
        b.received.events().last(),
        Some(&PeerEvent::Lost(a.peer.clone())),
        "notified before stop returns"
    );
    a.lost(&b.peer).await;
    let again = world.node(2, 23).await;
    a.know(&[(2, again.address)]);
    a.connected(&again.peer, 1).await;
    again.connected(&a.peer, 1).await;
}

#[tokio::test]
async fn frames_sent_before_a_stop_are_delivered() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    for index in 0..50 {
        assert!(a.sessions.send(b.peer.node, Lane::Bulk, rows(index, 100 << 10)));
    }
    send(&a, &b, 1);
    a.sessions.stop().await;
    assert!(!a.sessions.send(b.peer.node, Lane::Urgent, moved(2)), "no session any more");
    b.lost(&a.peer).await;
    let parts = b.received.until(|_| true).await;
    let is_part =
        |event: &&PeerEvent| matches!(event, PeerEvent::Received(_, Frame { kind: Some(Kind::Rows(_)), .. }));
    assert_eq!(parts.iter().filter(is_part).count(), 50);
}

#[tokio::test]
async fn a_node_dropped_from_the_peer_list_has_no_session() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    b.know(&[]);
    a.know(&[]);
    a.lost(&b.peer).await;
    b.lost(&a.peer).await;
    assert_eq!((a.sessions.peers(), b.sessions.peers()), (vec![], vec![]));
}

#[tokio::test]
async fn a_removed_node_is_rejected() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    a.sessions.expel(b.peer.node);
    a.lost(&b.peer).await;
    b.lost(&a.peer).await;
    let c = world.node(3, 33).await;
    c.know(&[(1, a.address), (2, b.address)]);
    a.connected(&c.peer, 1).await;
    b.connected(&c.peer, 1).await;
    assert_eq!(a.sessions.peers(), std::slice::from_ref(&c.peer), "the others continue");
    b.received.until(|events| events.contains(&PeerEvent::Removed)).await;
    assert_eq!(
        a.received.events().iter().filter(|events| **events == PeerEvent::Connected(b.peer.clone())).count(),
        1
    );
}

#[tokio::test]
async fn a_stalled_receiver_fills_its_lane_without_delaying_others() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    let c = world.node(3, 33).await;
    let proxy = Proxy::to(c.address).await;
    a.know(&[(2, b.address), (3, proxy.address)]);
    a.connected(&c.peer, 1).await;
    proxy.wire.send_replace(Wire::Mute);
    let long = Bytes::from(vec![1; 1 << 20]);
    let row = runtime::transport::frame::Work { worker: 1, item: long };
    let fits = (0..1_000)
        .take_while(|_| a.sessions.send(c.peer.node, Lane::Urgent, Kind::Work(row.clone()).into()))
        .count();
    assert!((60..200).contains(&fits), "{fits} frames of 1 MiB were taken");
    send(&a, &b, 1);
    b.received.until(|events| received_from(a.peer.node, events) == [1]).await;
    a.lost(&c.peer).await;
    assert_eq!(a.sessions.peers(), std::slice::from_ref(&b.peer));
}

#[tokio::test]
async fn many_nodes_have_one_session_with_each_other() {
    let world = World::new();
    let mut nodes = Vec::new();
    for node in 1..=5 {
        nodes.push(world.node(node, node).await);
    }
    let all: Vec<_> = nodes.iter().map(|node| (node.peer.node.0, node.address)).collect();
    nodes.iter().for_each(|node| node.know(&all));
    for node in &nodes {
        for other in nodes.iter().filter(|other| other.peer != node.peer) {
            node.connected(&other.peer, 1).await;
        }
        assert_eq!(node.sessions.peers().len(), 4);
    }
    let stopping = nodes.iter().map(|node| node.sessions.stop());
    let stopped = futures_util::future::join_all(stopping);
    tokio::time::timeout(Duration::from_secs(10), stopped).await.expect("they stop");
}

#[tokio::test]
async fn a_second_process_knows_that_it_is_contested_until_the_first_has_gone() {
    let world = World::new();
    let (a, b) = pair(&world).await;
    let second = world.node(2, 23).await;
    second.know(&[(1, a.address)]);
    let contested = async {
        while !second.sessions.is_contested() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, contested).await.expect("it is rejected");
    assert!(!a.sessions.is_contested() && !b.sessions.is_contested());
    b.sessions.stop().await;
    second.connected(&a.peer, 1).await;
    assert!(!second.sessions.is_contested());
}
