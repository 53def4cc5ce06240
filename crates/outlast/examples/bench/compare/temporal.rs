//! Starts Temporal's development server on a SQLite file, with the Python worker and client.

use anyhow::{Context as _, Result};

use super::child::{Child, free_ports, installed, output};
use super::python;
use super::system::Application;

const CLI: &str = "BENCH_TEMPORAL";

pub(super) fn version() -> Result<String> {
    let server = output(installed(CLI)?.env("HOME", std::env::temp_dir()).arg("--version"))?;
    Ok(format!("{server}, {}", python::version("temporalio")?))
}

pub(super) async fn start() -> Result<(Child, Application)> {
    let [grpc, http, metrics] = free_ports()?;
    let mut command = installed(CLI)?;
    command
        .args(["server", "start-dev", "--headless", "--ip=127.0.0.1", "--log-level=error"])
        .args([format!("--port={grpc}"), format!("--http-port={http}"), format!("--metrics-port={metrics}")])
        .args(["--db-filename=temporal.db", "--sqlite-pragma=journal_mode=WAL"])
        .arg("--dynamic-config-value=frontend.enableServerVersionCheck=false")
        .env("TEMPORAL_VERSION_CHECK_DISABLED", "1");
    let mut server = Child::spawn(&mut command, None)?;
    server
        .ready(async |server: &Child| server.log().find("Server:").context("it has not printed its address"))
        .await?;
    Ok((server, python::start("temporal.py", &format!("127.0.0.1:{grpc}"))?))
}
