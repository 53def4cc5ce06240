//! Probes an instance. Network probes connect only to the instance's port on loopback.

use std::net::Ipv4Addr;
use std::time::Duration;

use engine::catalog::services::Probe;
use http::response::Parts;
use runtime::auth::PROBE_HEADER;
use runtime::http_client;
use runtime::observe::log::with_causes;
use rustls::RootCertStore;
use tokio::net::TcpStream;

use super::environment::Prepared;
use super::process::Process;
use super::shim::{Exit, Launch};

const TIMEOUT: Duration = Duration::from_secs(5);
const BODY_BYTES_MAX: usize = 64 << 10;

pub(super) async fn run(probe: &Probe, instance: &Prepared) -> Result<(), String> {
    let port = instance.port;
    let check = Box::pin(async {
        match probe {
            Probe::Tcp(()) => TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .await
                .map(drop)
                .map_err(|why| format!("port {port}: {why}")),
            Probe::Http(path) => {
                get(port, path).await.map_err(|why| format!("GET {path} on port {port}: {why}"))
            }
            Probe::Exec(program) => execute(program, &instance.launch).await,
        }
    });
    let outcome = tokio::time::timeout(TIMEOUT, check).await;
    outcome
        .unwrap_or_else(|_| Err(format!("no result within {TIMEOUT:?}")))
        .map_err(|why| format!("probe failed: {why}"))
}

async fn get(port: u16, path: &str) -> Result<(), String> {
    let request = http_client::new(RootCertStore::empty()).get(format!("http://127.0.0.1:{port}{path}"));
    let response = http_client::send(request.header(PROBE_HEADER, "1")).await;
    let (Parts { status, .. }, body) = response.map_err(|error| with_causes(&error))?;
    // Closing earlier would make many servers log a broken pipe.
    drop(http_client::read(body, BODY_BYTES_MAX).await);
    if status.is_success() || status.is_redirection() { Ok(()) } else { Err(format!("status {status}")) }
}

async fn execute(program: &str, service: &Launch) -> Result<(), String> {
    let launch =
        Launch { command: vec![program.to_owned()], cgroup_root: None, records: None, ..service.clone() };
    let mut process = Process::start(&launch, None).await?;
    let exit = process.wait().await;
    if exit == Exit::Status(0) { Ok(()) } else { Err(format!("{program:?} {exit}")) }
}
