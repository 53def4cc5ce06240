//! Tests that a caller cannot exceed its credential by using a node as a proxy, by taking a reserved name, or after the
//! credential ends.

use futures_util::FutureExt as _;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_operator_cannot_make_a_node_post_to_a_url() {
    let guarded =
        Guarded::start_with(&[("security.trust_loopback", "false"), ("location.site", "east")]).await;
    guarded.add_credential("team", Role::Operator, &[OWN]).await;
    guarded.add_credential("all", Role::Operator, &[]).await;
    guarded.server.node.hubs().get_or_create(OWN).await.expect("it is there");
    let (mut http, path) = (guarded.http().await, format!("/api/v1/hubs/{OWN}/lease/policy"));
    let (one, other) = (Some("http://127.0.0.1:4002/api/v1/approvals/1"), Some("https://probe.example/"));
    let tries = [
        ("team", one, 403),
        ("all", other, 200),
        ("team", other, 200),
        ("team", one, 403),
        ("team", None, 200),
    ];
    for (seconds, (name, ask, status)) in tries.into_iter().enumerate() {
        let back = json!({ "stable_seconds": seconds, "times_a_day": 1, "ask": ask });
        let back = json!({ "preferred": "east", "fail_back": back });
        let answer = send(&mut http, ("POST", &path), Some(name), back.to_string()).await;
        assert_eq!(answer.status(), status, "{name} {ask:?}: {answer:?}");
    }
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_over_http_ends_with_its_credential() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::Client, &[]).await;
    let hub = guarded.server.node.hubs().get_or_create(OWN).await.expect("it is there");
    let (mut http, path) = (guarded.http().await, format!("/api/v1/hubs/{OWN}/instances"));
    let start = json!({ "name": "Order", "id": "a" }).to_string();
    assert_eq!(send(&mut http, ("POST", &path), Some("ann"), start).await.status(), 201);
    let wait = format!("{path}/a/wait?timeout=60s");
    let revoke = async {
        while hub.watchers().count() == 0 {
            tokio::task::yield_now().await;
        }
        let revoke = Command::RemoveCredential(RemoveCredential { name: "ann".to_owned() });
        guarded.server.node.catalog().propose(revoke).await.expect("the catalog answers");
    };
    let (answer, ()) = tokio::join!(send(&mut http, ("GET", &wait), Some("ann"), String::new()), revoke);
    assert_eq!(answer.status(), 401);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credentials_cannot_use_reserved_audit_names() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::SecurityAdmin, &[OWN]).await;
    let mut http = guarded.http().await;
    for name in [runtime::auth::Principal::Local.name(), "outlast"] {
        let new = json!({ "name": name, "roles": ["operator"], "hubs": [OWN] }).to_string();
        assert_eq!(send(&mut http, ("POST", "/api/v1/credentials"), Some("ann"), new).await.status(), 422);
    }
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_delayed_until_after_revocation_has_no_effect() {
    let guarded = Guarded::start().await;
    guarded.add_credential("thief", Role::SecurityAdmin, &[]).await;
    let address = *guarded.server.http().last().expect("it listens");
    let mut stream = guarded.tls(address, b"http/1.1", None).await.expect("a connection");
    let body = json!({ "name": "again", "roles": ["security-admin"] }).to_string();
    let head = format!(
        "POST /api/v1/credentials HTTP/1.1\r\nhost: a\r\nauthorization: Bearer thief\r\nexpect: 100-continue\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await.expect("it reads");
    let mut continue_line = *b"HTTP/1.1 100 Continue\r\n\r\n";
    stream.read_exact(&mut continue_line).await.expect("the body is asked for");
    let revoke = Command::RemoveCredential(RemoveCredential { name: "thief".to_owned() });
    guarded.server.node.catalog().propose(revoke).await.expect("the catalog answers");
    guarded.server.api.access().submit(guarded.server.node.credentials()).await.expect("the catalog answers");
    stream.write_all(body.as_bytes()).await.expect("it reads");
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.expect("an answer");
    assert_eq!(&status, b"HTTP/1.1 401");
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_closes_when_its_certificates_ca_is_removed() {
    let guarded = Guarded::start().await;
    let now = guarded.server.node.platform().clock.wall();
    let next = CertificateAuthority::found(ClusterId([8; 16]), now).expect("a CA");
    put(
        &*guarded.disk,
        "/tls/clients.pem",
        &[guarded.authority.certificate_pem(), next.certificate_pem()].concat(),
    );
    let authenticators = Authenticators::new(
        guarded.server.node.config(),
        guarded.server.node.platform(),
        &guarded.server.api,
    );
    let [authenticator, _] = authenticators.expect("they fit").guarded.expect("there is a certificate");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let connect = async |authority: &CertificateAuthority| {
        let key = new_key().expect("a key");
        let certificate = authority.sign(NodeId(2), &key.public, now).expect("a certificate");
        let client_side = async {
            let address = listener.local_addr().expect("it is bound");
            let mut stream = guarded.tls(address, b"h2", Some((&certificate, &key.pem))).await?;
            stream.write_all(b"PRI").await.map(|()| stream)
        };
        let (_open, received) = tokio::join!(client_side, async {
            Arc::clone(&authenticator).receive(listener.accept().await.expect("a client connects").0).await
        });
        received.expect("its CA is trusted").1
    };
    let connections = [connect(&guarded.authority).await, connect(&next).await];
    let ended = || connections.each_ref().map(|it| it.stay(std::future::pending()).now_or_never().is_some());
    assert_eq!(ended(), [false, false]);
    put(&*guarded.disk, "/tls/clients.pem", next.certificate_pem());
    authenticator.certificates.reload();
    assert_eq!(ended(), [true, false]);
    guarded.server.stop().await.expect("an orderly stop");
}
