//! Tests TLS, authentication and authorization by role and task hub.
//!
//! The matrix test calls every method and route on a running server as each role, with a credential for that hub, for
//! another hub and for all hubs.

mod app_lease;
mod loopback;
mod monitor;
mod reach;
mod roles;

use std::path::Path;

use ::http::{HeaderValue, Request, Response, header};
use api::Need;
use engine::catalog::{Command, CreateCredential, RemoveCredential, Role};
use engine::id::NodeId;
use http_api::PERMITS;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use ingress::auth::UNAUTHENTICATED_MAX;
use ingress::grpc::Rpc;
use node::catalog::credentials::token_hash;
use outlast_proto::durable_task as proto;
use peers::credentials::{ClusterId, host_of};
use peers::identity::ca::{CertificateAuthority, new_key};
use platform::{Disk, Mode};
use proto::task_hub_sidecar_service_client::TaskHubSidecarServiceClient;
use runtime::auth::{ROLES, grants, role_name};
use runtime::config::{Loader, Profile};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

use super::*;

/// Timeout for every step.
const DEADLINE: Duration = Duration::from_secs(60);
const OWN: &str = "own";
const OTHER: &str = "other";

fn put(disk: &dyn Disk, path: &str, text: &str) {
    let file = disk.open(Path::new(path), Mode::Create).expect("a file");
    file.set_len(0).expect("it is cut");
    file.write_at(text.as_bytes(), 0).expect("it is written");
}

/// A server that requires authentication, and its clients' trust roots.
struct Guarded {
    server: Server,
    authority: CertificateAuthority,
    disk: Arc<dyn Disk>,
}

impl Guarded {
    async fn start() -> Self {
        Self::start_with(&[("security.trust_loopback", "false")]).await
    }

    async fn start_with(settings: &[(&str, &str)]) -> Self {
        let platform = Platform {
            disk: Arc::new(platform::fault::SimDisk::new(1)),
            clock: Arc::new(platform::real::RealClock::new()),
            entropy: Arc::new(platform::fault::SimEntropy::new(1)),
            calm: || {},
        };
        let disk = Arc::clone(&platform.disk);
        let now = platform.clock.wall();
        let authority = CertificateAuthority::found(ClusterId([7; 16]), now).expect("a CA");
        disk.create_dir_all(Path::new("/tls")).expect("a directory");
        renew(&*disk, &authority, now);
        put(&*disk, "/tls/clients.pem", authority.certificate_pem());
        let config = Loader::new(Profile::Dev)
            .flag("--data", "node.data_dir", "/data")
            .flag("--grpc", "grpc.listen", "127.0.0.1:0")
            .flag("--grpc-if-free", "grpc.listen_if_free", "")
            .flag("--http", "http.listen", "127.0.0.1:0")
            .flag("--partitions", "hubs.partitions", "1")
            .flag("--certificate", "tls.certificate", "/tls/server.pem")
            .flag("--key", "tls.key", "/tls/server.key")
            .flag("--clients", "tls.client_ca", "/tls/clients.pem");
        let config = settings.iter().fold(config, |config, (key, value)| config.flag("test", key, value));
        let config = config.load().expect("the settings are valid").config;
        let server = Server::start(config, platform).await.expect("the server starts");
        Self { server, authority, disk }
    }

    /// Creates a credential whose token is its name.
    async fn add_credential(&self, name: &str, role: Role, hubs: &[&str]) {
        self.add_credential_as(name, token_hash(name).to_vec(), role, hubs).await;
    }

    async fn add_credential_as(&self, name: &str, secret_hash: Vec<u8>, role: Role, hubs: &[&str]) {
        let command = Command::CreateCredential(CreateCredential {
            app: String::new(),
            name: name.to_owned(),
            secret_hash: secret_hash.into(),
            roles: vec![role.into()],
            hubs: hubs.iter().map(|hub| (*hub).to_owned()).collect(),
            expires: None,
        });
        self.server.node.catalog().propose(command).await.expect("the catalog answers");
        self.server.api.access().submit(self.server.node.credentials()).await.expect("the catalog answers");
    }

    /// `shown` is the client's certificate and key, if any.
    async fn tls(
        &self,
        address: SocketAddr,
        protocol: &[u8],
        shown: Option<(&str, &str)>,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let root = CertificateDer::from_pem_slice(self.authority.certificate_pem().as_bytes());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root.expect("a certificate")).expect("it is a CA certificate");
        let provider = runtime::crypto::provider();
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("it is known");
        let config = config.with_root_certificates(roots);
        let mut config = match shown {
            None => config.with_no_client_auth(),
            Some((certificate, key)) => {
                let certificate =
                    CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate");
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
                config.with_client_auth_cert(vec![certificate], key).expect("they fit")
            }
        };
        config.alpn_protocols = vec![protocol.to_vec()];
        let name = ServerName::try_from("127.0.0.1").expect("a name");
        TlsConnector::from(Arc::new(config)).connect(name, TcpStream::connect(address).await?).await
    }

    async fn grpc(&self) -> Channel {
        self.grpc_showing(None).await
    }

    async fn grpc_showing(&self, shown: Option<(&str, &str)>) -> Channel {
        let address = *self.server.grpc().last().expect("it listens");
        let stream = self.tls(address, b"h2", shown).await.expect("a connection");
        let mut stream = Some(TokioIo::new(stream));
        let connector = tower_service(move |_: Uri| {
            std::future::ready(stream.take().ok_or_else(|| std::io::Error::other("there is one connection")))
        });
        let endpoint = Endpoint::from_static("http://server");
        endpoint.connect_with_connector(connector).await.expect("a connection")
    }

    async fn http(&self) -> SendRequest<Full<bytes::Bytes>> {
        let address = *self.server.http().last().expect("it listens");
        let stream = self.tls(address, b"http/1.1", None).await.expect("a connection");
        let (sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.expect("it speaks HTTP");
        tokio::spawn(connection);
        sender
    }
}

fn renew(disk: &dyn Disk, authority: &CertificateAuthority, now: Duration) -> String {
    let (certificate, key) =
        authority.sign_for_clients(&["127.0.0.1".to_owned()], now).expect("a certificate");
    put(disk, "/tls/server.pem", &certificate);
    put(disk, "/tls/server.key", &key.pem);
    certificate
}

/// Wraps a function as a service for `tonic`.
fn tower_service<F>(
    function: F,
) -> impl tonic::codegen::Service<
    Uri,
    Response = TokioIo<TlsStream<TcpStream>>,
    Error = std::io::Error,
    Future = std::future::Ready<std::io::Result<TokioIo<TlsStream<TcpStream>>>>,
> + Send
+ 'static
where
    F: FnMut(Uri) -> std::future::Ready<std::io::Result<TokioIo<TlsStream<TcpStream>>>> + Send + 'static,
{
    struct Function<F>(F);
    impl<F> tonic::codegen::Service<Uri> for Function<F>
    where
        F: FnMut(Uri) -> std::future::Ready<std::io::Result<TokioIo<TlsStream<TcpStream>>>>,
    {
        type Response = TokioIo<TlsStream<TcpStream>>;
        type Error = std::io::Error;
        type Future = std::future::Ready<std::io::Result<Self::Response>>;

        fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> std::task::Poll<std::io::Result<()>> {
            std::task::Poll::Ready(Ok(()))
        }

        fn call(&mut self, address: Uri) -> Self::Future {
            (self.0)(address)
        }
    }
    Function(function)
}

/// Calls a method with an empty message and this token.
async fn call(channel: &Channel, rpc: Rpc, token: Option<&str>, hub: &str) -> Result<(), Status> {
    let mut request = tonic::Request::new(());
    let metadata = request.metadata_mut();
    metadata.insert("taskhub", hub.parse().expect("a name"));
    if let Some(token) = token {
        metadata.insert("authorization", format!("Bearer {token}").parse().expect("a token"));
    }
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("the connection is open");
    let path = rpc.path().parse().expect("a path");
    let codec = outlast_proto::codec::Codec::<(), ()>::default();
    let result = client.server_streaming(request, path, codec);
    tokio::time::timeout(DEADLINE, result).await.expect("an answer in time").map(drop)
}

async fn submit(
    http: &mut SendRequest<Full<bytes::Bytes>>,
    (method, path): (&str, &str),
    token: Option<&str>,
    hub: &str,
) -> Response<bytes::Bytes> {
    let path = path
        .replace("{hub}", hub)
        .replace("{id}", "@a@b")
        .replace("{node}", "n9")
        .replace("{service}", "web");
    let path = path.replace(['{', '}'], "");
    let query = if path.starts_with("/runtime") { format!("?taskHub={hub}") } else { String::new() };
    // No worker answers a call.
    let query = if path.contains("/calls/") { "?timeout=0".to_owned() } else { query };
    // The body decides whether a transaction needs permission to write.
    let write = r#"{"operations": [{"op": "enqueue", "queue": "q", "value": 1}]}"#;
    let body = if path.ends_with("/transactions") { write } else { "" };
    send(http, (method, &(path + &query)), token, body.to_owned()).await
}

async fn send(
    http: &mut SendRequest<Full<bytes::Bytes>>,
    (method, path): (&str, &str),
    token: Option<&str>,
    json: String,
) -> Response<bytes::Bytes> {
    let mut request = Request::builder().method(method).uri(path);
    request = request.header(header::HOST, "127.0.0.1").header(header::CONTENT_TYPE, "application/json");
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
    }
    http.ready().await.expect("the connection is open");
    let sent = http.send_request(request.body(Full::from(json)).expect("a request"));
    let answer: Response<Incoming> =
        tokio::time::timeout(DEADLINE, sent).await.expect("in time").expect("an answer");
    let (head, body) = answer.into_parts();
    Response::from_parts(head, body.collect().await.expect("a body").to_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_has_its_listed_permissions_only_on_its_own_hubs() {
    let guarded = Guarded::start().await;
    let (grpc, mut http) = (guarded.grpc().await, guarded.http().await);
    let mut wrong: Vec<String> = Vec::new();
    for role in ROLES {
        let (of_one, of_all) = (role_name(role), format!("{}-of-all", role_name(role)));
        guarded.add_credential(of_one, role, &[OWN]).await;
        guarded.add_credential(&of_all, role, &[]).await;
        for (name, hub) in [(of_one, OWN), (of_one, OTHER), (of_all.as_str(), OTHER)] {
            let is_for_all = name != of_one;
            let may = |action| (is_for_all || hub == OWN) && grants(role).contains(&action);
            for rpc in Rpc::ALL {
                let called = call(&grpc, *rpc, Some(name), hub).await;
                let is_denied = called.is_err_and(|status| status.code() == Code::PermissionDenied);
                if is_denied == may(rpc.action()) {
                    wrong.push(format!("{name} {rpc:?} {hub}: denied {is_denied}"));
                }
            }
            for (method, path, need) in PERMITS.iter() {
                let expected = match need {
                    Need::Nothing | Need::Authenticated => true,
                    // A hub-scoped credential has no cluster-wide permissions.
                    Need::Node(action) => is_for_all && may(*action),
                    Need::Hub(action) | Need::HubOr(action, ..) => may(*action),
                    Need::Somewhere(action) => grants(role).contains(action),
                };
                let status = submit(&mut http, (method, path), Some(name), hub).await.status().as_u16();
                if (status != 403) != expected || status == 401 {
                    wrong.push(format!("{name} {method} {path} {hub}: {status}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hub_security_admin_manages_and_sees_only_that_hubs_credentials() {
    const ALL: &str = "/api/v1/credentials";
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::SecurityAdmin, &[OWN]).await;
    for (name, hubs) in [("all", &[][..]), ("both", &[OWN, OTHER]), ("stranger", &[OTHER])] {
        guarded.add_credential(name, Role::Viewer, hubs).await;
    }
    let mut http = guarded.http().await;
    let mut ann = async |method, path: &str, json| send(&mut http, (method, path), Some("ann"), json).await;
    for (hubs, status) in [(&[][..], 403), (&[OWN, OTHER], 403), (&[OTHER], 403), (&[OWN], 201)] {
        let new = serde_json::json!({ "name": "shop", "roles": ["worker"], "hubs": hubs });
        assert_eq!(ann("POST", ALL, new.to_string()).await.status(), status, "{hubs:?}");
    }
    let shadow =
        serde_json::json!({ "name": "Bob", "roles": ["viewer"], "hubs": [OWN], "proof": "certificate" });
    assert_eq!(ann("POST", ALL, shadow.to_string()).await.status(), 403);
    let listed: serde_json::Value =
        serde_json::from_slice(ann("GET", ALL, String::new()).await.body()).expect("JSON");
    let names = listed["credentials"].as_array().expect("a list").iter().map(|it| &it["name"]);
    assert_eq!(names.collect::<Vec<_>>(), ["ann", "shop"]);
    for (name, status) in [("all", 404), ("both", 404), ("stranger", 404), ("shop", 204)] {
        assert_eq!(ann("DELETE", &format!("{ALL}/{name}"), String::new()).await.status(), status, "{name}");
    }
    assert_eq!(guarded.server.node.catalog().credentials().await.expect("the catalog answers").len(), 4);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_health_is_served_without_credentials() {
    let guarded = Guarded::start().await;
    assert!(guarded.server.rejects_all_callers().await, "there is no credential");
    guarded.add_credential("ann", Role::Viewer, &[]).await;
    assert!(!guarded.server.rejects_all_callers().await);
    let (grpc, mut http) = (guarded.grpc().await, guarded.http().await);
    for token in [None, Some("bob")] {
        let refused = call(&grpc, Rpc::GetInstance, token, OWN).await.expect_err("no caller is known");
        assert_eq!(refused.code(), Code::Unauthenticated, "{refused}");
        let answer = submit(&mut http, ("GET", "/api/v1/hubs"), token, OWN).await;
        assert_eq!(answer.status(), 401);
        assert_eq!(answer.headers()[header::WWW_AUTHENTICATE], HeaderValue::from_static("Bearer"));
    }
    assert_eq!(submit(&mut http, ("GET", "/healthz"), None, OWN).await.status(), 200);
    assert_eq!(submit(&mut http, ("GET", "/api/v1/hubs"), Some("ann"), OWN).await.status(), 200);
    // Plaintext clients get no response.
    let plain = TaskHubSidecarServiceClient::connect(format!("http://{}", guarded.server.grpc()[0])).await;
    if let Ok(mut plain) = plain {
        plain.hello(()).await.expect_err("it is not encrypted");
    }
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_loopback_listener_requires_credentials_and_the_open_one_does_not() {
    let settings = [
        ("grpc.listen_tls", "127.0.0.1:0"),
        ("http.listen_tls", "127.0.0.1:0"),
        ("security.insecure", "true"),
    ];
    let guarded = Guarded::start_with(&settings).await;
    let server = &guarded.server;
    assert_eq!(server.guarded(), [server.grpc()[1], server.http()[1]]);
    assert!(!server.rejects_all_callers().await, "a credential can be made at the open one");
    let open = TaskHubSidecarServiceClient::connect(format!("http://{}", server.grpc()[0])).await;
    open.expect("it listens").hello(()).await.expect("nothing is asked");
    assert_eq!(suites::Client(server.http()[0]).get("/api/v1/hubs").await.0, 200);
    let status = suites::Client(server.http()[0]).get("/api/v1/status").await.1;
    assert_eq!(status["guarded"], serde_json::json!([status["grpc"][1], status["http"][1]]));

    guarded.add_credential("ann", Role::Viewer, &[]).await;
    guarded.add_credential("worker", Role::Worker, &[]).await;
    let (grpc, mut http) = (guarded.grpc().await, guarded.http().await);
    let refused = call(&grpc, Rpc::Hello, None, OWN).await.expect_err("there are no credentials");
    assert_eq!(refused.code(), Code::Unauthenticated);
    call(&grpc, Rpc::Hello, Some("worker"), OWN).await.expect("it is known");
    for (token, status) in [(None, 401), (Some("ann"), 200)] {
        assert_eq!(submit(&mut http, ("GET", "/api/v1/hubs"), token, OWN).await.status(), status);
    }
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_token_works_immediately_on_a_node_that_was_not_notified() {
    let guarded = Guarded::start().await;
    let mut http = guarded.http().await;
    guarded.add_credential("ann", Role::Viewer, &[]).await;
    let bob = CreateCredential {
        name: "bob".to_owned(),
        secret_hash: token_hash("bob").to_vec().into(),
        roles: vec![Role::Viewer.into()],
        ..CreateCredential::default()
    };
    guarded.server.node.catalog().propose(Command::CreateCredential(bob)).await.expect("the catalog answers");
    assert_eq!(submit(&mut http, ("GET", "/api/v1/hubs"), Some("bob"), OWN).await.status(), 200);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_worker_loses_its_stream_and_its_next_call() {
    let guarded = Guarded::start().await;
    guarded.add_credential("worker", Role::Worker, &[]).await;
    let authorize = |mut request: tonic::Request<()>| {
        request.metadata_mut().insert(
            "authorization",
            HeaderValue::from_static("Bearer worker")
                .to_str()
                .map(|text| text.parse().expect("a token"))
                .expect("it is text"),
        );
        Ok::<_, Status>(request)
    };
    let mut client = TaskHubSidecarServiceClient::with_interceptor(guarded.grpc().await, authorize);
    client.hello(()).await.expect("it may connect");
    let items = client.get_work_items(proto::GetWorkItemsRequest::default()).await;
    let mut items = items.expect("it may work").into_inner();
    let node = &guarded.server.node;
    let revoke = Command::RemoveCredential(RemoveCredential { name: "worker".to_owned() });
    node.catalog().propose(revoke).await.expect("the catalog answers");
    // This node is not notified; it polls.
    let ended = tokio::time::timeout(DEADLINE, items.message()).await.expect("soon");
    assert_eq!(ended.expect_err("it is ended").code(), Code::Unauthenticated);
    assert_eq!(client.hello(()).await.expect_err("it is unknown").code(), Code::Unauthenticated);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_were_begun_before_a_revocation_do_nothing_after_it() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::Operator, &[]).await;
    let channel = guarded.grpc().await;
    let begun = |rpc: Rpc| {
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let mut request = tonic::Request::new(tokio_stream::wrappers::ReceiverStream::new(receiver));
        request.metadata_mut().insert("authorization", "Bearer ann".parse().expect("a token"));
        let path = rpc.path().parse().expect("a path");
        let codec = outlast_proto::codec::Codec::<proto::GetInstanceRequest, ()>::default();
        let mut client = tonic::client::Grpc::new(channel.clone());
        let answer = tokio::spawn(async move {
            client.ready().await.expect("the connection is open");
            client.client_streaming(request, path, codec).await
        });
        (sender, answer)
    };
    let message = proto::GetInstanceRequest { instance_id: "a".to_owned(), get_inputs_and_outputs: false };
    let ((late, purge), (soon, wait)) = (begun(Rpc::PurgeInstances), begun(Rpc::WaitForInstanceCompletion));
    soon.send(message.clone()).await.expect("it is open");
    drop(soon);
    let hub = guarded.server.node.hubs().get_or_create("default").await.expect("it is there");
    while hub.watchers().count() == 0 {
        tokio::task::yield_now().await;
    }
    let revoke = Command::RemoveCredential(RemoveCredential { name: "ann".to_owned() });
    guarded.server.node.catalog().propose(revoke).await.expect("the catalog answers");
    let refusal = async |call: tokio::task::JoinHandle<Result<_, Status>>| {
        let ended = tokio::time::timeout(DEADLINE, call).await.expect("soon").expect("no panic");
        ended.expect_err("it is refused").code()
    };
    assert_eq!(refusal(wait).await, Code::Unauthenticated);
    late.send(message).await.expect("it is open");
    drop(late);
    assert_eq!(refusal(purge).await, Code::Unauthenticated);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn urls_in_responses_use_the_requests_scheme() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::Operator, &[]).await;
    let start = ("POST", "/runtime/webhooks/durabletask/orchestrators/Order");
    let answer = send(&mut guarded.http().await, start, Some("ann"), "1".to_owned()).await;
    assert!(answer.headers()[header::LOCATION].as_bytes().starts_with(b"https://"), "{answer:?}");
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_requests_cannot_flood_the_audit_log() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::SecurityAdmin, &[OWN]).await;
    let mut http = guarded.http().await;
    let long = "x".repeat(1 << 20);
    for (name, app) in [(&long[..], "shop"), ("shop", &long)] {
        let new = serde_json::json!({ "name": name, "app": app, "roles": ["viewer"], "hubs": [OWN] });
        let answer = send(&mut http, ("POST", "/api/v1/credentials"), Some("ann"), new.to_string()).await;
        assert!(answer.status().is_client_error(), "{}", answer.status());
    }
    let page = guarded.server.node.catalog().audit_events(0, 100).await.expect("the catalog answers");
    assert!(
        page.audit_events.iter().all(|audit_event| audit_event.on.len() + audit_event.detail.len() < 1_000)
    );
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_certificate_is_reloaded_and_invalid_one_is_ignored() {
    let guarded = Guarded::start().await;
    let files = runtime::config::Tls {
        certificate: "/tls/server.pem".into(),
        key: "/tls/server.key".into(),
        client_ca: None,
    };
    let clock = Arc::clone(&guarded.server.node.platform().clock);
    let certificates =
        Certificates::open(&files, Arc::clone(&guarded.disk), Arc::clone(&clock)).expect("they fit");
    let offered = |certificates: &Certificates| Arc::as_ptr(&certificates.offered(Protocol::Grpc));
    let first = offered(&certificates);
    certificates.reload();
    assert_eq!(offered(&certificates), first, "nothing has changed");
    renew(&*guarded.disk, &guarded.authority, clock.wall());
    certificates.reload();
    let second = offered(&certificates);
    assert_ne!(second, first, "it is a new one");
    renew(
        &*guarded.disk,
        &guarded.authority,
        clock.wall().saturating_sub(Duration::from_secs(20 * 365 * 86_400)),
    );
    certificates.reload();
    assert_eq!(offered(&certificates), second, "the new one has expired");
    put(&*guarded.disk, "/tls/server.key", "no key");
    certificates.reload();
    assert_eq!(offered(&certificates), second, "the old one still works");
    assert!(
        Certificates::open(&files, Arc::clone(&guarded.disk), clock).is_err(),
        "no server starts with it"
    );
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_authenticates_as_the_credential_with_its_name() {
    let guarded = Guarded::start().await;
    let (key, now) = (new_key().expect("a key"), guarded.server.node.platform().clock.wall());
    let certificate = guarded.authority.sign(NodeId(2), &key.public, now).expect("a certificate");
    let channel = guarded.grpc_showing(Some((&certificate, &key.pem))).await;
    let refused = call(&channel, Rpc::Hello, None, OWN).await.expect_err("the name is unused");
    assert_eq!(refused.code(), Code::Unauthenticated);
    let name = host_of(ClusterId([7; 16]), NodeId(2));
    guarded.add_credential_as(&name, Vec::new(), Role::Worker, &[OWN]).await;
    call(&channel, Rpc::Hello, None, OWN).await.expect("it is known");
    let refused = call(&channel, Rpc::Hello, None, OTHER).await.expect_err("it is for one hub");
    assert_eq!(refused.code(), Code::PermissionDenied);
    let refused =
        call(&channel, Rpc::Hello, Some("none"), OWN).await.expect_err("a token that is there counts");
    assert_eq!(refused.code(), Code::Unauthenticated);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_clients_do_not_block_others() {
    let guarded = Guarded::start().await;
    let config = guarded.server.node.config().clone();
    let authenticators = Authenticators::new(&config, guarded.server.node.platform(), &guarded.server.api);
    let [grpc, _] = authenticators.expect("they fit").guarded.expect("there is a certificate");
    let short_timeout = Arc::new(Authenticator {
        protocol: Protocol::Grpc,
        verifier: Arc::clone(&grpc.verifier),
        certificates: Arc::clone(&grpc.certificates),
        unauthenticated: Arc::default(),
        timeout: Duration::from_millis(300),
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let silent = TcpStream::connect(address).await.expect("it listens");
    let (stream, _) = listener.accept().await.expect("a client connects");
    assert!(Arc::clone(&short_timeout).receive(stream).await.is_none(), "it did not encrypt");
    let (encrypted, received) = tokio::join!(guarded.tls(address, b"h2", None), async {
        let (stream, _) = listener.accept().await.expect("a client connects");
        Arc::clone(&short_timeout).receive(stream).await
    });
    assert!(encrypted.is_ok() && received.is_none(), "it completed TLS and sent nothing");
    let client_side = async {
        let mut stream = guarded.tls(address, b"h2", None).await.expect("a connection");
        tokio::io::AsyncWriteExt::write_all(&mut stream, b"PRI").await.expect("it is open");
        stream
    };
    let lenient = Arc::new(Authenticator {
        timeout: Duration::from_secs(1),
        ..Arc::into_inner(short_timeout).expect("no client is admitted")
    });
    let (_open, received) = tokio::join!(client_side, async {
        lenient.receive(listener.accept().await.expect("a client connects").0).await
    });
    let (_, connection) = received.expect("it has sent data");
    tokio::time::timeout(DEADLINE, connection.stay(std::future::pending()))
        .await
        .expect("it did not authenticate");
    drop(silent);
    guarded.server.stop().await.expect("an orderly stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_connections_are_limited_per_address() {
    let guarded = Guarded::start().await;
    guarded.add_credential("ann", Role::Worker, &[OWN]).await;
    let config = guarded.server.node.config().clone();
    let authenticators = Authenticators::new(&config, guarded.server.node.platform(), &guarded.server.api);
    let [authenticator, _] = authenticators.expect("they fit").guarded.expect("there is a certificate");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let connect = async || {
        let client_side = async {
            let mut stream = guarded.tls(address, b"h2", None).await?;
            // Otherwise the write waits for the ACK of the last handshake message.
            stream.get_ref().0.set_nodelay(true)?;
            tokio::io::AsyncWriteExt::write_all(&mut stream, b"PRI").await?;
            std::io::Result::Ok(stream)
        };
        let (_open, received) = tokio::join!(client_side, async {
            Arc::clone(&authenticator).receive(listener.accept().await.expect("a client connects").0).await
        });
        received.map(|(_, connection)| connection)
    };
    let mut connections = Vec::new();
    for _ in 0..UNAUTHENTICATED_MAX {
        connections.push(connect().await.expect("there is room"));
    }
    assert!(connect().await.is_none(), "it is one too many");
    let mut headers = ::http::HeaderMap::new();
    headers.insert(header::AUTHORIZATION, HeaderValue::from_static("Bearer ann"));
    connections[0].identify(&headers).await.expect("the caller is known");
    assert!(connect().await.is_some(), "authenticated connections do not count");
    guarded.server.stop().await.expect("an orderly stop");
}
