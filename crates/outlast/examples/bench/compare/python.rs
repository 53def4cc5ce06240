//! Runs a script of `python/` as a worker and as a client, and sends loads to the client.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};

use super::child::{Child, installed, output};
use super::load::Load;
use super::system::{Application, Driver};

const INTERPRETER: &str = "BENCH_PYTHON";
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bench/python");

pub(super) fn version(package: &str) -> Result<String> {
    let script = "import importlib.metadata as m, sys; \
                  print(sys.argv[1], m.version(sys.argv[1]), 'on Python', sys.version.split()[0])";
    output(installed(INTERPRETER)?.args(["-c", script, package]))
}

pub(super) fn start(script: &str, address: &str) -> Result<Application> {
    let script = Path::new(SCRIPTS).join(script);
    let spawn = |role: &str, stdout| -> Result<Child> {
        Child::spawn(installed(INTERPRETER)?.arg(&script).args([role, address]), stdout)
    };
    Ok(Application {
        worker: spawn("worker", None)?,
        driver: Driver::Python(spawn("client", Some(Stdio::piped()))?),
    })
}

/// Returns the latency of each sequence in seconds.
pub(super) fn generate(client: &mut Child, load: Load) -> Result<Vec<f64>> {
    client.check_running()?;
    let stdin = client.process.stdin.as_mut().context("the client has no input pipe")?;
    writeln!(stdin, "{}", serde_json::to_string(&load)?)?;
    let stdout = client.process.stdout.as_mut().context("the client has no output pipe")?;
    let mut answer = String::new();
    BufReader::new(stdout).read_line(&mut answer)?;
    serde_json::from_str(&answer).with_context(|| format!("the Python client failed:\n{}", client.log()))
}
