//! What one version of a hosted service runs, and the limits on it.

use std::collections::BTreeMap;

use prost::Message as _;

use crate::catalog::{is_hub_name, lease};

/// Encoded size of a definition. Every node reads all versions of all services in one reply.
const DEFINITION_BYTES_MAX: usize = 16 << 10;

/// The process that an instance runs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Definition {
    /// The program and its arguments. No shell interprets them.
    #[prost(string, repeated, tag = "1")]
    pub command: Vec<String>,
    /// Added to the variables that the node sets, and overrides them.
    #[prost(btree_map = "string, string", tag = "2")]
    pub environment: BTreeMap<String, String>,
    /// The task hub that the instance's credential is valid for.
    #[prost(string, tag = "3")]
    pub hub: String,
    /// The credential's app; empty for the service's name.
    #[prost(string, tag = "4")]
    pub app: String,
    /// Absolute, or relative to the default working directory.
    #[prost(string, tag = "5")]
    pub working_dir: String,
    /// The port that the process listens on; 0 lets each node choose.
    #[prost(uint32, tag = "6")]
    pub port: u32,
    /// Without a probe, a process is ready once it stays up.
    #[prost(oneof = "Probe", tags = "7, 8, 9")]
    pub probe: Option<Probe>,
    /// Installed before the process starts.
    #[prost(message, optional, tag = "10")]
    pub artifact: Option<Artifact>,
    /// Deadline for the first successful probe.
    #[prost(uint64, tag = "11")]
    pub start_timeout_ms: u64,
    /// Time between SIGTERM and SIGKILL.
    #[prost(uint64, tag = "12")]
    pub stop_timeout_ms: u64,
    /// Limit for all processes of an instance, and its reservation on the node; 0 for neither.
    #[prost(uint64, tag = "13")]
    pub memory_bytes: u64,
    /// Variables that each node reads from a file, as paths within its secrets directory.
    #[prost(btree_map = "string, string", tag = "14")]
    pub secrets: BTreeMap<String, String>,
}

/// A readiness and liveness check.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Probe {
    /// The instance's port accepts a connection.
    #[prost(message, tag = "7")]
    Tcp(()),
    /// A GET of this path on the instance's port returns 2xx or 3xx.
    #[prost(string, tag = "8")]
    Http(String),
    /// This program exits with status 0.
    #[prost(string, tag = "9")]
    Exec(String),
}

/// A file that each node fetches and verifies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Artifact {
    /// A URL, or an absolute path on the nodes.
    #[prost(string, tag = "1")]
    pub url: String,
    /// 64 lower-case hex digits.
    #[prost(string, tag = "2")]
    pub sha256: String,
}

impl Definition {
    /// Returns the first rule that the definition breaks.
    pub fn validate(&self) -> Result<(), &'static str> {
        let mut texts = self.command.iter().chain(self.environment.values()).chain([&self.working_dir]);
        let is_variable =
            |name: &String| !name.is_empty() && name.bytes().all(|it| it.is_ascii_graphic() && it != b'=');
        let is_hash =
            |hash: &str| hash.len() == 64 && hash.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        let is_probe_valid = match &self.probe {
            Some(Probe::Http(path)) => path.starts_with('/') && path.bytes().all(|it| it.is_ascii_graphic()),
            Some(Probe::Exec(program)) => !program.is_empty() && !program.contains('\0'),
            Some(Probe::Tcp(())) | None => true,
        };
        let is_confined = |path: &String| {
            !path.contains(char::is_control) && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
        };
        let rules = [
            (
                self.command.first().is_some_and(|program| !program.is_empty()),
                "the command must name a program",
            ),
            (texts.all(|text| !text.contains('\0')), "arguments, variables and paths cannot contain NUL"),
            (
                self.environment.keys().chain(self.secrets.keys()).all(is_variable),
                "a variable name must be printable ASCII without spaces or '='",
            ),
            (
                self.secrets.values().all(is_confined),
                "a secret names a file within the nodes' hosting.secrets_dir, without a leading '/', '.' or '..'",
            ),
            (
                self.secrets.keys().all(|name| !self.environment.contains_key(name)),
                "a variable cannot have both a value and a secret file",
            ),
            (is_hub_name(&self.hub), "the task hub name is invalid"),
            (lease::is_app(&self.app), "the app name is invalid"),
            (u16::try_from(self.port).is_ok(), "the port must be at most 65535"),
            (
                is_probe_valid,
                "an HTTP probe needs a URL path that starts with '/', and an exec probe a program",
            ),
            (
                self.artifact.as_ref().is_none_or(|it| is_hash(&it.sha256)),
                "the SHA-256 hash must be 64 hex digits",
            ),
            (self.encoded_len() <= DEFINITION_BYTES_MAX, "the command and environment exceed 16 KiB"),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))
    }
}
