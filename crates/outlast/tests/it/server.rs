//! The server under test: `outlast dev` as a process, on ports that stay free while it is down.
//!
//! A server is ready once it has published and announced its addresses. It can be killed, stopped, and restarted on the
//! same directory and ports.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use serde_json::Value;

use crate::cluster::free;
use crate::namespaces::host::Host;
use crate::program::Program;
use crate::until::until;

/// The CLI's exit code when the server is unreachable or not ready.
pub(crate) const UNAVAILABLE: i32 = 6;
/// The exit code of a write that may have been applied.
pub(crate) const OUTCOME_UNKNOWN: i32 = 7;
/// The CLI's exit code when a check or dry run does not pass.
pub(crate) const NOT_PASSED: i32 = 8;

/// A running server.
#[derive(Debug)]
pub(crate) struct Server {
    data: PathBuf,
    program: Program,
    grpc: SocketAddr,
    http: SocketAddr,
    settings: Settings,
    host: Host,
}

/// Settings by the names of their environment variables.
pub(crate) type Settings = &'static [(&'static str, &'static str)];

impl Server {
    /// Starts a server on free ports.
    pub(crate) fn start(data: &Path) -> Self {
        Self::start_with(data, &[])
    }

    /// Starts a server with settings that also apply to its restarts.
    pub(crate) fn start_with(data: &Path, settings: Settings) -> Self {
        let mut command = dev(data, &free(), &free());
        let program = Program::start(command.envs(settings.iter().copied()));
        Self { settings, ..Self::ready(data, program) }
    }

    /// Waits until the server on this data directory is ready.
    pub(crate) fn ready(data: &Path, mut program: Program) -> Self {
        let id = program.id();
        let published = |data: &Path| endpoints(data).filter(|published| published["pid"] == id);
        let published = program.wait_for("the server is ready", |_| published(data));
        let address = |kind: &str| {
            let text = published[kind][0].as_str().unwrap_or_else(|| panic!("no {kind} in {published}"));
            text.parse().unwrap_or_else(|error| panic!("{kind} {text}: {error}"))
        };
        let (grpc, http) = (address("grpc"), address("http"));
        Self { data: data.to_owned(), program, grpc, http, settings: &[], host: Host::default() }
    }

    /// Records the server's host, on which its commands then run.
    pub(crate) fn on(self, host: &Host) -> Self {
        Self { host: host.clone(), ..self }
    }

    /// Kills the server and restarts it on the same directory and ports.
    pub(crate) fn kill_and_restart(&mut self) {
        self.program.kill();
        self.restart();
    }

    /// Restarts the server on the same directory and ports. It must have exited.
    pub(crate) fn restart(&mut self) {
        let mut command = dev(&self.data, &self.grpc.to_string(), &self.http.to_string());
        let again = Program::start(command.envs(self.settings.iter().copied()));
        *self = Self { settings: self.settings, ..Self::ready(&self.data, again) };
    }

    pub(crate) fn kill(mut self) {
        self.program.kill();
    }

    /// Stops the server gracefully and waits for its exit.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.program.signal("TERM");
        self.ended()
    }

    /// Waits for it to exit.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        self.program.ended()
    }

    /// Sends it a signal by name.
    pub(crate) fn signal(&self, name: &str) {
        self.program.signal(name);
    }

    /// The gRPC address.
    pub(crate) fn grpc(&self) -> String {
        self.grpc.to_string()
    }

    /// The HTTP address.
    pub(crate) fn http(&self) -> String {
        format!("http://{}", self.http)
    }

    /// The lines of `/metrics`.
    pub(crate) fn metrics(&self) -> Vec<String> {
        self.get("/metrics").lines().map(str::to_owned).collect()
    }

    /// The full HTTP response, including its head.
    pub(crate) fn get(&self, path: &str) -> String {
        self.request("GET", path)
    }

    /// The same for any method, without a body.
    pub(crate) fn request(&self, method: &str, path: &str) -> String {
        let mut stream = TcpStream::connect(self.http).expect("it listens");
        stream
            .write_all(format!("{method} {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())
            .expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("it answers");
        response
    }

    /// The address of the peer listener.
    pub(crate) fn peers(&self) -> Option<SocketAddr> {
        endpoints(&self.data)?["peers"].as_str()?.parse().ok()
    }

    /// Waits for a line of its log.
    pub(crate) fn says(&mut self, words: &str) {
        self.program.wait_for(words, |line| line.contains(words).then_some(()));
    }

    /// The server's log since its last start.
    pub(crate) fn log(&mut self) -> String {
        self.program.so_far()
    }

    /// The process id.
    pub(crate) fn id(&self) -> u32 {
        self.program.id()
    }

    /// Runs a CLI command against the server.
    pub(crate) fn outlast(&self, arguments: &[&str]) -> Program {
        let mut command = outlast();
        command.args(["--server", &self.http()]).args(arguments);
        Program::start(&mut self.host.run(command))
    }

    /// Runs a CLI command that must succeed, and returns its JSON.
    pub(crate) fn run_json(&self, arguments: &[&str]) -> Value {
        json(arguments, &self.asks(arguments).succeeded())
    }

    /// The server's status, even while it is not ready.
    pub(crate) fn status(&self) -> Value {
        json(&["status"], &self.asks(&["status"]).succeeded_or(UNAVAILABLE))
    }

    /// Repeats a command until its output matches, tolerating a node that is not ready yet.
    pub(crate) fn poll_json(&self, arguments: &[&str], is: impl Fn(&Value) -> bool) -> Value {
        until(|| {
            let output = self.asks(arguments).succeeded_unless(UNAVAILABLE);
            let answer = output.map(|output| json(arguments, &output)).unwrap_or_default();
            if is(&answer) { Ok(answer) } else { Err(format!("{arguments:?}: {answer}")) }
        })
    }

    fn asks(&self, arguments: &[&str]) -> Program {
        self.outlast(&[&["--quiet", "-o", "json"], arguments].concat())
    }
}

/// Prepares the binary under test.
pub(crate) fn outlast() -> Command {
    let binary = std::env::var_os("OUTLAST_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_outlast").into());
    let mut command = Command::new(binary);
    // A restart reads the whole last segment, which at the default size is most of its cost.
    command.env("OUTLAST_STORAGE__SEGMENT_BYTES", "4MiB");
    // A failover would wait out the default lease.
    command.env("OUTLAST_LINK__LEASE", "0s");
    command
}

/// Prepares a server.
pub(crate) fn dev(data: &Path, grpc: &str, http: &str) -> Command {
    let mut command = outlast();
    command.arg("dev").arg("--data").arg(data).args(["--grpc", grpc, "--http", http]);
    command
}

fn json(arguments: &[&str], output: &str) -> Value {
    serde_json::from_str(output).unwrap_or_else(|error| panic!("{arguments:?}: {error} in {output}"))
}

pub(crate) fn endpoints(data: &Path) -> Option<Value> {
    let text = std::fs::read_to_string(data.join("endpoints.json")).ok()?;
    serde_json::from_str(&text).ok()
}
