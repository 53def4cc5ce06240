//! Tests whom a loopback listener trusts, and the audit of denied calls.

use super::*;

const HUBS: (&str, &str) = ("GET", "/api/v1/hubs");
const WITHOUT_TLS: [(&str, &str); 1] = [("tls.certificate", "none")];

async fn http(address: SocketAddr) -> SendRequest<Full<bytes::Bytes>> {
    let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

async fn grpc(server: &Server) -> Channel {
    Endpoint::try_from(format!("http://{}", server.grpc()[0])).unwrap().connect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_limits_its_caller_with_or_without_tls() {
    for settings in [&[][..], &WITHOUT_TLS] {
        let guarded = Guarded::start_with(settings).await;
        guarded.add_credential("ann", Role::Viewer, &[]).await;
        guarded.add_credential("former", Role::Operator, &[]).await;
        let revoke = Command::RemoveCredential(RemoveCredential { name: "former".to_owned() });
        guarded.server.node.catalog().propose(revoke).await.unwrap();
        let (mut http, grpc) = (http(guarded.server.http()[0]).await, grpc(&guarded.server).await);
        for (token, status) in [(Some("former"), 401), (Some("ann"), 200), (None, 200)] {
            assert_eq!(submit(&mut http, HUBS, token, OWN).await.status(), status, "{token:?}");
        }
        let purge = ("DELETE", "/api/v1/hubs/own/instances/a");
        assert_eq!(submit(&mut http, purge, Some("ann"), OWN).await.status(), 403);
        for (token, code) in [("former", Code::Unauthenticated), ("ann", Code::PermissionDenied)] {
            assert_eq!(call(&grpc, Rpc::PurgeInstances, Some(token), OWN).await.unwrap_err().code(), code);
        }
        guarded.server.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_request_needs_a_token() {
    let guarded = Guarded::start_with(&WITHOUT_TLS).await;
    guarded.add_credential("ann", Role::Viewer, &[]).await;
    let mut http = http(guarded.server.http()[0]).await;
    let cookie = ("cookie", "__Secure-outlast-token=ann");
    for (path, (name, value), status) in [
        ("/api/v1/hubs", cookie, 401),
        ("/api/v1/hubs", ("authorization", "Bearer ann"), 200),
        ("/ui/", ("accept", "*/*"), 401),
        ("/ui/", cookie, 200),
        ("/healthz", cookie, 200),
    ] {
        let request = Request::get(path).header("host", "localhost").header("x-forwarded-for", "192.0.2.1");
        http.ready().await.unwrap();
        let answer =
            http.send_request(request.header(name, value).body(Full::default()).unwrap()).await.unwrap();
        assert_eq!(answer.status(), status, "{path} {name}");
        answer.collect().await.unwrap();
    }
    let mut request = tonic::Request::new(());
    request.metadata_mut().insert("forwarded", "for=192.0.2.1".parse().unwrap());
    let refused =
        TaskHubSidecarServiceClient::new(grpc(&guarded.server).await).hello(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    guarded.server.stop().await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_an_authenticated_listener_other_users_need_a_token() {
    let guarded = Guarded::start_with(&[("http.listen_tls", "127.0.0.1:0")]).await;
    guarded.add_credential("ann", Role::Viewer, &[]).await;
    let Server { node, api, .. } = &guarded.server;
    assert_eq!(submit(&mut http(guarded.server.http()[0]).await, HUBS, None, OWN).await.status(), 200);

    let loopback = Authenticators::new(node.config(), node.platform(), api).unwrap().loopback;
    assert_eq!(loopback.trusted, Trusted::own_user_and_root());
    let others = Trusted::Users([platform::real::own_user() + 1; 2]);
    let auth = ListenerAuth::Loopback(Arc::new(LoopbackAuth::new(Arc::clone(&loopback.verifier), others)));
    let router = http_api::router(Arc::clone(api), Arc::clone(node.metrics()), &node.config().http, &auth);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(http_api::serve(listener, router, auth, std::future::pending()));
    for (token, status) in [(None, 401), (Some("ann"), 200)] {
        assert_eq!(submit(&mut http(address).await, HUBS, token, OWN).await.status(), status);
    }
    guarded.server.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_terminations_and_purges_are_audited_once() {
    let guarded = Guarded::start_with(&[]).await;
    guarded.add_credential("ann", Role::Viewer, &[]).await;
    let (mut http, grpc) = (http(guarded.server.http()[0]).await, grpc(&guarded.server).await);
    let routes = [
        ("POST", "/api/v1/hubs/own/instances/a/terminate"),
        ("DELETE", "/api/v1/hubs/own/instances/a"),
        ("POST", "/api/v1/hubs/own/instance-actions"),
        ("POST", "/runtime/webhooks/durabletask/instances/a/terminate"),
    ];
    for _ in 0..2 {
        for route in routes.into_iter().chain([("POST", "/api/v1/hubs/own/instances")]) {
            assert_eq!(submit(&mut http, route, Some("ann"), OWN).await.status(), 403);
        }
        for rpc in [Rpc::TerminateInstance, Rpc::PurgeInstances, Rpc::StartInstance] {
            assert_eq!(call(&grpc, rpc, Some("ann"), OWN).await.unwrap_err().code(), Code::PermissionDenied);
        }
    }
    let events = guarded.server.node.catalog().audit_events(0, 100).await.unwrap().audit_events;
    let audited: Vec<String> = events.into_iter().filter(|it| it.by == "ann").map(|it| it.on).collect();
    let mut expected = Vec::from(routes.map(|(method, path)| format!("{method} {path}")));
    expected.extend(["TerminateInstance own", "PurgeInstances own"].map(str::to_owned));
    assert_eq!(audited, expected);
    guarded.server.stop().await.unwrap();
}
