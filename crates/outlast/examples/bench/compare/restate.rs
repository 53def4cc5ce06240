//! Starts Restate nodes with the handler of `restate/`, and calls the first through its HTTP/2 ingress.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;

use super::child::{Child, free_ports, installed, output};
use super::load::{Caller, TIMEOUT};
use super::results::{self, Payload};
use super::system::{Application, Driver};

const SERVER: &str = "BENCH_RESTATE";
const HANDLER: &str = "BENCH_RESTATE_HANDLER";
const SEQUENCE: &str = "/restate/call/Bench/sequence";
/// Enough that a limit on streams per connection does not reduce the sequences in flight.
const CONNECTIONS: usize = 4;
/// Time for a new cluster to spread its partitions over the nodes that have joined.
const SETTLES: Duration = Duration::from_secs(6);
const SETTINGS: [(&str, &str); 7] = [
    ("RESTATE_ADVERTISED_HOST", "127.0.0.1"),
    ("RESTATE_BIND_IP", "127.0.0.1"),
    ("RESTATE_DEFAULT_NUM_PARTITIONS", "4"),
    ("RESTATE_DISABLE_TELEMETRY", "true"),
    ("RESTATE_LISTEN_MODE", "tcp"),
    ("RESTATE_LOG_FILTER", "warn"),
    ("DO_NOT_TRACK", "true"),
];

pub(super) fn version() -> Result<String> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bench/restate/Cargo.toml");
    let manifest: toml::Table = std::fs::read_to_string(manifest).context(manifest)?.parse()?;
    let sdk =
        manifest["dependencies"]["restate-sdk"]["version"].as_str().context("restate-sdk has no version")?;
    let server = output(installed(SERVER)?.arg("--version"))?;
    Ok(format!("{server}, restate-sdk {}", sdk.trim_start_matches('=')))
}

/// Starts one node or three.
pub(super) async fn start(nodes: usize, payload: Payload) -> Result<(Vec<Child>, Application)> {
    let [handler, ports @ ..] = free_ports::<10>()?;
    let ports = &ports.as_chunks::<3>().0[..nodes];
    let [first, ingress, admin] = ports[0];
    let mut worker = Child::spawn(
        installed(HANDLER)?.arg(handler.to_string()).env(results::VARIABLE, payload.name),
        None,
    )?;
    worker.ready(async |_: &Child| Connection::open(handler, "/").await).await?;
    let mut servers = Vec::new();
    for &[node, ingress, admin] in ports {
        let mut command = installed(SERVER)?;
        command.arg("--no-logo").envs(SETTINGS).envs([
            ("RESTATE_NODE_NAME", format!("n{}", servers.len() + 1)),
            ("RESTATE_BIND_PORT", node.to_string()),
            ("RESTATE_INGRESS__BIND_ADDRESS", format!("127.0.0.1:{ingress}")),
            ("RESTATE_ADMIN__BIND_ADDRESS", format!("127.0.0.1:{admin}")),
        ]);
        if nodes > 1 {
            command.env("RESTATE_DEFAULT_REPLICATION", "2").envs([
                ("RESTATE_AUTO_PROVISION", (node == first).to_string()),
                ("RESTATE_METADATA_CLIENT__ADDRESSES", format!(r#"["http://127.0.0.1:{first}"]"#)),
            ]);
        }
        servers.push(Child::spawn(&mut command, None)?);
    }
    let deployment = format!(r#"{{"uri":"http://127.0.0.1:{handler}"}}"#);
    servers[0]
        .ready(async |_: &Child| {
            Connection::open(admin, "/deployments").await?.post(deployment.clone()).await
        })
        .await?;
    for (server, &[_, ingress, _]) in servers.iter_mut().zip(ports) {
        server
            .ready(async |_: &Child| Connection::open(ingress, SEQUENCE).await?.run_sequence(0).await)
            .await?;
    }
    if nodes > 1 {
        tokio::time::sleep(SETTLES).await;
    }
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(ingress, SEQUENCE).await?);
    }
    Ok((servers, Application { driver: Driver::Restate(connections), worker }))
}

/// An HTTP/2 connection for requests to one path.
#[derive(Clone)]
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    uri: http::Uri,
}

impl Connection {
    async fn open(port: u16, path: &str) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self { sender, uri: format!("http://127.0.0.1:{port}{path}").parse()? })
    }

    async fn post(&mut self, json: String) -> Result<Bytes> {
        let request = http::Request::post(self.uri.clone())
            .header(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/json"))
            .body(Full::new(Bytes::from(json)))?;
        let response = tokio::time::timeout(TIMEOUT, self.sender.send_request(request)).await??;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        ensure!(status.is_success(), "{} answered {status}: {body:?}", self.uri);
        Ok(body)
    }
}

impl Caller for Connection {
    async fn run_sequence(&mut self, first: u32) -> Result<String> {
        Ok(serde_json::from_slice(&self.post(first.to_string()).await?)?)
    }
}
